//! Every effect that consensus can request.

use crate::input::LinkId;
use oxkeeper_proto::election::Notification;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::persist::{Persist, TxnBytes};
use oxkeeper_types::{Epoch, ServerId, Zxid};

/// Everything that [`crate::Zab::handle`] produces. Zab only appends and sets flags; the caller
/// drains and clears them.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Outputs {
    /// Effects that must be carried out in this order.
    pub ordered: Vec<Output>,
    /// Read the oracle once the next batch of inputs has arrived, and pass [`crate::Event::Oracle`]
    /// ahead of that batch. So a grant is never older than the disk completion or `sync` that it
    /// lets through, even if the process was paused. [`crate::Zab::next_deadline`] bounds the wait
    /// for that batch.
    pub query_oracle: bool,
    /// [`crate::Event::RequestSnapshot`] took effect. It does not while the disk is finishing an
    /// earlier repair; retry later.
    pub repair_started: bool,
}

/// One effect in [`Outputs::ordered`].
#[derive(Clone, Debug)]
pub enum Output {
    /// Send to a member's election port, dialling if necessary. The I/O layer queues only the
    /// newest notification per member, and resends it on a new connection (EL031).
    Notify {
        to: ServerId,
        notification: Notification,
    },
    /// A probe. Unlike `Notify`, it is sent only on an open, idle connection, replaces nothing and
    /// is never resent. Without a connection, one is dialled for the next probe.
    Ask {
        to: ServerId,
        notification: Notification,
    },
    /// Connect to this member's quorum port. The response is `LeaderConnected` or
    /// `LeaderUnreachable`. A role change cancels the dial.
    DialLeader {
        leader: ServerId,
    },
    Send {
        link: LinkId,
        packet: Packet,
    },
    /// Flush without blocking, then close. No `LinkClosed` is required, and later input from the
    /// link is ignored.
    CloseLink {
        link: LinkId,
        why: LinkEnd,
    },
    /// A disk request. The disk must complete them in order.
    Persist(Persist),
    /// Learners only: the next transaction in the log, for the replica to queue. Its append
    /// precedes this output.
    Proposed {
        zxid: Zxid,
        txn: TxnBytes,
    },
    /// Queued transactions up to this zxid may be applied.
    Commit {
        through: Zxid,
    },
    /// Freeze the tree once exactly the commits so far are applied, and respond with `ImageFrozen`.
    FreezeImage {
        link: LinkId,
    },
    /// Read the log after `after`, and respond with `HistoryRead`.
    ReadHistory {
        link: LinkId,
        after: Zxid,
    },
    /// The role has changed. All earlier outputs belong to the old role.
    Role(RoleChange),
    /// The active or the proposed membership has changed. Only with `reconfigEnabled`.
    Members(Box<Members>),
    /// An event to log for the operator.
    Tell(Notice),
    /// See `Event::ConfirmLeadership`.
    LeadershipConfirmed {
        number: u64,
    },
}

/// The memberships in force.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Members {
    pub active: Ensemble,
    /// A newer, uncommitted membership. Until it commits, a quorum must satisfy both.
    pub proposed: Option<Ensemble>,
}

/// An event for the operator's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notice {
    /// The local disk has completed nothing for `syncLimit`, so the server gave up its role.
    DiskSilent,
    /// The disk responds again.
    DiskAnswers,
    /// The leader proposed a failed write under a zxid that it had already used. It was skipped.
    PassedOver { zxid: Zxid },
}

/// A server's role. It serves clients only in `Leading`, and as a learner with `serving: true`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RoleChange {
    /// In an election. The replica serves no clients and applies all queued proposals.
    Looking,
    /// Elected, not established yet.
    Preparing {
        epoch: Option<Epoch>,
    },
    /// A quorum has acknowledged NEWLEADER: the first transaction gets the zxid `Zab::next_zxid`.
    Leading {
        epoch: Epoch,
    },
    /// Following or observing this leader; `serving` from UPTODATE on.
    Following {
        leader: ServerId,
        serving: bool,
    },
    Observing {
        leader: ServerId,
        serving: bool,
    },
}

/// Why a quorum connection is closed. The I/O layer logs it once, with the peer's ID and address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LinkEnd {
    /// The role it belonged to is over.
    RoleOver,
    /// A newer connection from the same server replaced it.
    Replaced,
    /// The peer was silent for `initLimit` or `syncLimit`.
    Silent,
    /// This server and a quorum of voters have lost the leader.
    Unheard,
    /// The local disk has completed nothing for `syncLimit`.
    DiskSilent,
    /// The requested truncation is impossible. The server requests a snapshot from the next leader.
    CannotTruncate,
    /// The peer violated the protocol or a limit. The text gives what was expected and what arrived.
    Misbehaved(String),
}
