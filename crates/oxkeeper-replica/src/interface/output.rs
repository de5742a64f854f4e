//! Every effect that a server can produce.

use super::footprint::BATCH_DELIVERIES_MAX;
use crate::interface::admission_io::AdmissionEffects;
use crate::interface::denial::Denial;
use crate::interface::leadership::{FailoverEvent, FinishedCommand, TransferEvent, TransferResult};
use crate::interface::lease_io::LeaseEffects;
use crate::observability::audit::AuditRecord;
use crate::observability::report::{DigestMismatch, QuotaExceeded};
use crate::read::pipelined::ReadEffects;
use oxkeeper_proto::election::Notification;
use oxkeeper_proto::frame;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_tree::ImageId;
use oxkeeper_types::persist::Persist;
use oxkeeper_types::{ConnId, Millis, ServerId, SessionId, Zxid};
use oxkeeper_zab::{LinkEnd, LinkId, Members, Notice, RoleChange};
use std::collections::BTreeMap;
use std::ops::Range;

/// Everything that the replica produces. It only appends and sets; the I/O layer drains the value
/// and reuses it.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Effects {
    pub io: Outputs,
    pub signals: Signals,
}

/// Queries and results for the I/O layer itself.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Signals {
    /// Read the quorum oracle at the start of the next round, and pass [`crate::Event::Oracle`]
    /// before that round's inputs.
    pub query_oracle: bool,
    /// [`crate::Event::RequestSnapshot`] took effect. If not, the disk is finishing an earlier
    /// repair; retry later.
    pub repair_started: bool,
    /// The result of the last [`crate::Event::TransferLeadership`], or `None` if
    /// [`TransferEvent::Finished`] will carry it.
    pub transfer_result: Option<TransferResult>,
    /// In order. The I/O layer must process them before it sends the packets of the same round.
    pub transfer_events: Vec<TransferEvent>,
    pub finished_commands: Vec<FinishedCommand>,
    /// For the log and the metrics, in order.
    pub failover_events: Vec<FailoverEvent>,
    /// Whether the new leader accepts [Keeper's writes](crate::keeper). The I/O layer must store it
    /// before it processes [`Control::Serve`]. A standalone server always accepts them.
    pub keeper_writes: Option<bool>,
    /// For the log: the session and size of the last multi that was malformed or too large for a
    /// transaction.
    pub unloggable_multi: Option<(SessionId, usize)>,
    /// The same for one whose parts did not fit in memory. Not API.
    #[doc(hidden)]
    pub multi_without_memory: Option<(SessionId, usize)>,
    /// For the log: the last session whose forwarded write found no memory to wait in. Not API.
    #[doc(hidden)]
    pub overrun_by: Option<SessionId>,
    /// The number of such writes. Not API.
    #[doc(hidden)]
    pub overruns: u64,
    /// The number of sessions that this server has expired.
    pub sessions_expired: usize,
    /// A new monotonic time from which no request may get a response. The I/O layer must store it
    /// before it processes [`Control::Serve`].
    pub lease_end: Option<Millis>,
    /// Set from the commit of a reconfiguration until the end of the role that it supersedes.
    /// Meanwhile the I/O layer sends responses, but otherwise acts as in [`Mode::Looking`], so that
    /// the new membership is never served in the old role. Not API.
    #[doc(hidden)]
    pub is_role_ending: bool,
    pub admission: AdmissionEffects,
    /// Changed leases, and messages for the lease connections. Not API.
    #[doc(hidden)]
    pub leases: LeaseEffects,
    /// The pipelined reads that were served. Not API.
    #[doc(hidden)]
    pub reads: ReadEffects,
    /// The connections whose retries the I/O layer should pace. Not API.
    #[doc(hidden)]
    pub denials: BTreeMap<ConnId, Denial>,
    /// For the simulator, which sets it to `Some`: the writes that a shortage has failed without a
    /// transaction, at the time of the decision. Not API.
    #[doc(hidden)]
    pub verdicts: Option<Vec<(SessionId, oxkeeper_types::Xid, Denial)>>,
}

impl Signals {
    pub(crate) fn note_verdict(&mut self, request: &super::input::Submitted, denial: Denial) {
        if let Some(verdicts) = &mut self.verdicts {
            verdicts.push((request.session, request.xid, denial));
        }
    }
}

/// Work for the disk, the sockets and the logs. Released programs build it with struct literals:
/// new fields belong in [`Signals`].
#[derive(Debug, Default)]
pub struct Outputs {
    /// For the disk thread, in order.
    pub persist: Vec<Persist>,
    /// Concatenated frames, which [`Delivery`] assigns to connections. Several may share a frame.
    pub frames: Vec<u8>,
    /// In the order in which each connection is to send them.
    pub deliveries: Vec<Delivery>,
    /// Processed in order, after the deliveries.
    pub controls: Vec<Control>,
    /// For the other servers, in order. Nothing here waits for the disk: such outputs are produced
    /// only after `Persisted`.
    pub peers: Vec<PeerOutput>,
    /// Learners whose clients wait for the new commits. Their packets are sent last, so that the
    /// COMMIT has left for all other learners by the time such a client has its response.
    pub last: Vec<LinkId>,
    /// A new active or proposed membership, which must be stored for the next start.
    pub members: Option<Box<Members>>,
    /// For the log and the metrics, in order.
    pub quotas_exceeded: Vec<QuotaExceeded>,
    /// Transactions after which the tree's digest differed from the leader's.
    pub digest_mismatches: Vec<DigestMismatch>,
    /// For the audit log, in order. Empty unless it is enabled.
    pub audited: Vec<AuditRecord>,
}

/// Work for the election and quorum ports.
#[derive(Clone, Debug)]
pub enum PeerOutput {
    /// As [`oxkeeper_zab::Output::Notify`].
    Notify {
        to: ServerId,
        notification: Notification,
    },
    /// As [`oxkeeper_zab::Output::Ask`].
    Ask {
        to: ServerId,
        notification: Notification,
    },
    /// As [`oxkeeper_zab::Output::DialLeader`].
    DialLeader {
        leader: ServerId,
    },
    Send {
        link: LinkId,
        packet: Packet,
    },
    /// As [`oxkeeper_zab::Output::CloseLink`].
    CloseLink {
        link: LinkId,
        why: LinkEnd,
    },
    /// Stream the frozen image (sessions, ACLs, nodes, "/", then the signature) at this position
    /// among the link's packets, then send `Event::ImageSent`.
    SendImage {
        link: LinkId,
        image: ImageId,
    },
    /// As [`oxkeeper_zab::Output::ReadHistory`]. The response is `Event::Peer(HistoryRead)`.
    ReadHistory {
        link: LinkId,
        after: Zxid,
    },
    /// The server's role has changed. A pending dial is abandoned; the old role's links are closed
    /// by separate outputs. For `epoch_began`, see `Zab::epoch_began`.
    Role {
        role: RoleChange,
        epoch_began: Option<Zxid>,
    },
    /// For the log.
    Tell(Notice),
}

/// How clients are served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    Standalone,
    Leader,
    Follower,
    Observer,
    ReadOnly,
    /// Clients are not served. Connections that are still open get no response until the mode
    /// changes.
    Looking,
}

/// `frames[range]` goes to the outbox of `conn`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Delivery {
    pub conn: ConnId,
    pub range: Range<usize>,
    /// A response, which lets the connection submit another request, as opposed to a watch event.
    pub is_reply: bool,
}

/// A change in the state of a connection or the server.
#[derive(Clone, Debug)]
pub enum Control {
    /// The handshake succeeded, and its response is already in the frames.
    Established {
        conn: ConnId,
        session: SessionId,
        timeout: Millis,
    },
    /// Send what is in the outbox, then close.
    Close { conn: ConnId, reason: CloseReason },
    /// The serving mode has changed. Connections that must end get their own `Close`. A leader
    /// reports its role even with `leaderServes=no`.
    Serve { mode: Mode },
    /// Write a snapshot from this frozen image, then send `Event::SnapshotDone`.
    Snapshot { image: ImageId, zxid: Zxid },
}

/// Why the server closes a connection. The I/O layer logs it with the address and session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CloseReason {
    /// The client sent closeSession.
    SessionClosed,
    /// The session timed out.
    SessionExpired,
    /// The session is served by another connection now.
    SessionMoved,
    /// Unknown session, wrong password, or a session that is being closed.
    ConnectRefused,
    /// The client has seen a later zxid than this server has.
    ClientAhead {
        client: Zxid,
        server: Zxid,
    },
    /// `connection_throttle_*` had no token.
    ConnectThrottled,
    /// An op that clients may not send. A response with error -6 precedes the close.
    Unimplemented {
        op: i32,
    },
    AuthFailed,
    /// This server is not serving clients, usually because it has no leader.
    NotServing,
    /// This server is in read-only mode, and the client did not allow that.
    ReadOnlyServer,
    /// This server is in read-only mode, and the client tried to resume a global session.
    SessionOfEnsemble,
}

impl Outputs {
    /// Appends a frame whose body `write` encodes. Once a connection is closed in place of a
    /// response, all later ones are withheld too: clients match responses to requests by order.
    pub fn send(&mut self, conn: ConnId, is_reply: bool, write: impl FnOnce(&mut Vec<u8>)) {
        if self.withholds(conn) {
            return;
        }

        let start = self.frames.len();
        frame::append(&mut self.frames, write);
        self.deliveries.push(Delivery {
            conn,
            range: start..self.frames.len(),
            is_reply,
        });
    }

    /// Whether the connection is being closed in place of a response, so that no later one may be
    /// sent.
    #[inline]
    pub(crate) fn withholds(&self, conn: ConnId) -> bool {
        self.controls.iter().any(|control| match control {
            Control::Close {
                conn: closed,
                reason: CloseReason::SessionMoved | CloseReason::NotServing,
            } => *closed == conn,
            _ => false,
        })
    }

    pub fn send_packet(&mut self, link: LinkId, packet: Packet) {
        self.peers.push(PeerOutput::Send { link, packet });
    }

    pub(crate) fn close(&mut self, conn: ConnId, reason: CloseReason) {
        self.controls.push(Control::Close { conn, reason });
    }

    /// Adds a learner to [`Outputs::last`].
    pub(crate) fn send_last_to(&mut self, link: LinkId) {
        if !self.last.contains(&link) {
            self.last.push(link);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.persist.is_empty()
            && self.deliveries.is_empty()
            && self.controls.is_empty()
            && self.peers.is_empty()
            && self.members.is_none()
            && self.quotas_exceeded.is_empty()
            && self.digest_mismatches.is_empty()
            && self.audited.is_empty()
    }

    /// Empties it and keeps its usual memory.
    pub fn clear(&mut self) {
        self.persist.clear();
        self.frames.clear();
        self.deliveries.clear();
        self.deliveries.shrink_to(BATCH_DELIVERIES_MAX);
        self.controls.clear();
        self.peers.clear();
        self.last.clear();
        self.members = None;
        self.quotas_exceeded.clear();
        self.digest_mismatches.clear();
        self.audited.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_follows_a_withheld_response() {
        let moved = ConnId(1);
        let other = ConnId(2);
        let mut out = Outputs::default();

        out.send(moved, true, |b| b.push(1));
        out.controls.push(Control::Close {
            conn: moved,
            reason: CloseReason::SessionMoved,
        });
        out.controls.push(Control::Close {
            conn: other,
            reason: CloseReason::SessionClosed,
        });
        out.send(moved, true, |b| b.push(2));
        out.send(other, true, |b| b.push(3));

        let conns: Vec<ConnId> = out
            .deliveries
            .iter()
            .map(|delivery| delivery.conn)
            .collect();
        assert_eq!(conns, [moved, other]);
    }
}
