//! What a machine reports to the checkers.

use oxkeeper_proto::internal::lease::HolderId;
use oxkeeper_replica::Control;
use oxkeeper_replica::internal::Denial;
use oxkeeper_replica::output::PeerOutput;
use oxkeeper_replica::transfer::TransferEvent;
use oxkeeper_types::persist::{Persist, Persisted};
use oxkeeper_types::{ConnId, Epoch, Millis, ServerId, SessionId, Xid, Zxid};
use oxkeeper_zab::{LinkId, Members, ZabReport};

/// What the checkers observe of a server.
pub enum Observation {
    /// A process has recovered its state, and begins.
    Started {
        last: Zxid,
        digest: u64,
        epochs: Option<(Epoch, Epoch)>,
    },
    /// A line of its log.
    Logged(String),
    /// An input. The text is empty unless the trace is printed.
    Step(String),
    /// Session activity, and the link on which it arrived.
    Heard(SessionActivity, Option<LinkId>),
    /// The disk has confirmed this.
    Durable(Persisted),
    /// The state was reloaded from disk.
    Replaced(Zxid),
    /// An epoch was offered by a leader.
    Offered(Epoch),
    LinkClosed(LinkId),
    /// An ACK was processed: the last commit before it, and Zab's state after it.
    Acked {
        link: LinkId,
        zxid: Zxid,
        committed: Zxid,
        zab: Box<ZabReport>,
    },
    /// A learner's request was processed, with the resulting disk requests.
    Request {
        request: LearnerRequest,
        persists: Vec<Persist>,
        is_closed: bool,
    },
    /// A request from this learner waits for a leader transfer.
    Held(LinkId),
    Transfer(TransferEvent),
    Persist(Persist),
    Control(Control),
    Peer(PeerOutput),
    Members(Members),
    /// How the server has exceeded its memory budget.
    OverBudget(String),
    /// A write of this connection has failed for lack of space.
    Denied(ConnId),
    /// The replica has refused or denied this write without a transaction.
    Verdict(SessionId, Xid, Denial),
    /// A case that `coverage` counts.
    Counted(&'static str),
    /// How a timer has stayed in the past.
    PastDeadline(String),
    /// All outputs of a step have been observed.
    EndOfStep,
    Applied {
        last: Zxid,
        digest: u64,
    },
}

/// An input of a server that bears on session expiry.
pub(crate) enum LeaseObservation {
    /// Any message of a learner.
    Heard(ServerId),
    /// A connected learner still followed this long ago.
    Followed { server: ServerId, age: Millis },
    /// Sessions, each with its idle time.
    Activity {
        holder: HolderId,
        sessions: Vec<(SessionId, Millis)>,
    },
    /// A learner has reported all activity that is older than `age`.
    Report { holder: HolderId, age: Millis },
    /// The quorum is back after more than `syncLimit`, so every session gets a full timeout.
    QuorumReturned,
}

/// What one input means for session tracking.
pub enum SessionActivity {
    /// Activity on the sessions' own connections.
    OfClients(Vec<SessionId>),
    /// Activity reported by a learner.
    OfLearner(Vec<SessionId>),
    /// A client requests to resume the session, on this connection or else through a learner.
    Handshake(SessionId, Option<ConnId>),
    /// A handshake ends, or a held request is replayed. The server may renew the session.
    Resumed(SessionId),
    Disconnected(ConnId),
    /// A tick, at which the replica checks for expiry.
    Tick,
}

/// What the checker records of a REQUEST packet.
pub struct LearnerRequest {
    pub(crate) link: LinkId,
    pub(crate) session: SessionId,
    pub(crate) xid: Xid,
    pub(crate) is_sync: bool,
}
