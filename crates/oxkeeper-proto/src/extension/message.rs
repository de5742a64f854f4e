//! The private messages on the quorum port: those of leader transfer, failover and leases, and disk
//! space reports. Each travels as a REQUEST packet, and only to a peer with its
//! [capability](super::capability).

use super::TransferError;
use super::lease::LeaseMessage;
use crate::quorum::{Forwarded, Packet};
use bytes::Bytes;
use oxkeeper_types::{Epoch, Millis, ServerId, SessionId, Xid, Zxid};
use std::sync::Arc;

/// The message types on the wire. The `lease` module continues the numbering.
mod kind {
    pub(super) const REQUEST: i32 = 1;
    pub(super) const ALIVE: i32 = 2;
    pub(super) const CONNECTED: i32 = 3;
    pub(super) const DRAINED: i32 = 4;
    pub(super) const REFUSED: i32 = 5;
    pub(super) const PROBE: i32 = 6;
    pub(super) const PAUSE: i32 = 7;
    pub(super) const RESUME: i32 = 8;
    pub(super) const MOVED: i32 = 9;
    pub(super) const SWITCH: i32 = 10;
    pub(super) const CLAIM: i32 = 11;
    pub(super) const LOGS_MOVES: i32 = 12;
    pub(super) const RENEW: i32 = 13;
    pub(super) const GRANT: i32 = 14;
    pub(super) const REMAINING: i32 = 15;
    pub(super) const SESSION_ALIVE: i32 = 16;
    pub(super) const STILL_FOLLOWING: i32 = 17;
    pub(super) const JOINED: i32 = 18;
}

/// The op of a REQUEST packet that carries a [`Message`]. The xid is its type, and the body a list
/// of longs.
const OP: i32 = 0x4f58_0001;

/// The op of a REQUEST packet that carries a [`SpaceReport`]. The xid is 1 for "full" and 0 for
/// "has room".
const SPACE_OP: i32 = 0x4f58_0010;

/// Keeps a message below 1 KiB, whatever the peer's `jute.maxbuffer`.
pub const SESSIONS_PER_MESSAGE: usize = 60;

/// Sessions with their negotiated timeouts.
pub type SessionList = Vec<(SessionId, Millis)>;

/// Whether the packet belongs to a leader transfer, a failover or a lease.
pub fn is_transfer_packet(packet: &Packet) -> bool {
    matches!(packet, Packet::Request { request, .. } if request.op == OP)
}

#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Message {
    // From a learner.
    Request {
        target: ServerId,
    },
    Alive {
        attempt: i64,
    },
    /// The sessions connected to the learner.
    Connected(SessionList),
    /// The same after a hold, when the learner has closed the connections that the history shows to
    /// be stale.
    Claim(SessionList),
    Drained {
        attempt: i64,
        applied: Zxid,
    },
    /// Requests a lease. `sent` is on the learner's clock. All activity before `reported`, on the
    /// grantor's clock, has been reported.
    Renew {
        sent: Millis,
        reported: Millis,
    },
    /// Precedes a claim: the time for which each session stays alive without further activity.
    Remaining(SessionList),
    /// From a follower that is synchronising, and gets no PINGs: the time since it received
    /// LEADERINFO.
    StillFollowing(Millis),
    /// From an observer master: this observer has joined the epoch.
    Joined(ServerId),
    // From the leader.
    /// `end` is on the learner's clock, and `sent` on the grantor's.
    Grant {
        end: Millis,
        sent: Millis,
    },
    /// The leader has accepted the session's oldest `count` revalidations, whose responses wait for
    /// a commit.
    SessionAlive {
        session: SessionId,
        count: usize,
    },
    /// The leader logs session moves. So did the leaders of all established epochs after `after`.
    LogsMoves {
        after: Epoch,
    },
    Refused {
        target: ServerId,
        error: TransferError,
    },
    Probe {
        attempt: i64,
    },
    Pause {
        attempt: i64,
        target: ServerId,
    },
    Resume,
    /// These sessions have since connected to another server.
    Moved(Vec<SessionId>),
    Switch {
        target: ServerId,
    },
    /// In either direction, between peers with
    /// [`SESSION_LEASES`](crate::internal::SESSION_LEASES). Not API.
    #[doc(hidden)]
    Lease(LeaseMessage),
}

impl Message {
    /// Whether only peers with [`LEASES`](super::capability::LEASES) send it.
    pub fn needs_leases(&self) -> bool {
        use Message::{Grant, Joined, Remaining, Renew, SessionAlive, StillFollowing};
        matches!(
            self,
            Renew { .. }
                | Grant { .. }
                | Remaining(_)
                | SessionAlive { .. }
                | StillFollowing(_)
                | Joined(_)
        )
    }

    pub fn encode(self) -> Packet {
        let flatten = |sessions: SessionList| {
            sessions
                .iter()
                .flat_map(|(id, timeout)| [id.0, timeout.0])
                .collect()
        };

        let (kind, fields) = match self {
            Message::Request { target } => (kind::REQUEST, vec![target.0]),
            Message::Alive { attempt } => (kind::ALIVE, vec![attempt]),
            Message::Connected(sessions) => (kind::CONNECTED, flatten(sessions)),
            Message::Drained { attempt, applied } => (kind::DRAINED, vec![attempt, applied.0]),
            Message::Refused { target, error } => (kind::REFUSED, vec![target.0, error as i64]),
            Message::Probe { attempt } => (kind::PROBE, vec![attempt]),
            Message::Pause { attempt, target } => (kind::PAUSE, vec![attempt, target.0]),
            Message::Resume => (kind::RESUME, Vec::new()),
            Message::Moved(sessions) => (kind::MOVED, sessions.iter().map(|id| id.0).collect()),
            Message::Switch { target } => (kind::SWITCH, vec![target.0]),
            Message::Claim(sessions) => (kind::CLAIM, flatten(sessions)),
            Message::LogsMoves { after } => (kind::LOGS_MOVES, vec![after.0]),
            Message::Renew { sent, reported } => (kind::RENEW, vec![sent.0, reported.0]),
            Message::Grant { end, sent } => (kind::GRANT, vec![end.0, sent.0]),
            Message::Remaining(sessions) => (kind::REMAINING, flatten(sessions)),
            Message::SessionAlive { session, count } => {
                (kind::SESSION_ALIVE, vec![session.0, count as i64])
            }
            Message::StillFollowing(after) => (kind::STILL_FOLLOWING, vec![after.0]),
            Message::Joined(observer) => (kind::JOINED, vec![observer.0]),
            Message::Lease(message) => message.to_fields(),
        };

        packet(
            OP,
            Xid(kind),
            fields.into_iter().flat_map(i64::to_be_bytes).collect(),
        )
    }

    pub fn decode(request: &Forwarded) -> Option<Message> {
        let fields = read_longs(&request.body)?;
        let session = |pair: &[i64]| {
            Some((
                SessionId(pair[0]),
                Millis(i32::try_from(*pair.get(1)?).ok()?.into()),
            ))
        };

        Some(match (request.xid.0, &fields[..]) {
            (kind::REQUEST, &[target]) => Message::Request {
                target: ServerId(target),
            },
            (kind::ALIVE, &[attempt]) => Message::Alive { attempt },
            (kind::CONNECTED, pairs) => {
                Message::Connected(pairs.chunks(2).map(session).collect::<Option<_>>()?)
            }
            (kind::DRAINED, &[attempt, applied]) => Message::Drained {
                attempt,
                applied: Zxid(applied),
            },
            (kind::REFUSED, &[id, error]) => Message::Refused {
                target: ServerId(id),
                error: TransferError::from_number(error),
            },
            (kind::PROBE, &[attempt]) => Message::Probe { attempt },
            (kind::PAUSE, &[attempt, target]) => Message::Pause {
                attempt,
                target: ServerId(target),
            },
            (kind::RESUME, []) => Message::Resume,
            (kind::MOVED, sessions) => {
                Message::Moved(sessions.iter().copied().map(SessionId).collect())
            }
            (kind::SWITCH, &[target]) => Message::Switch {
                target: ServerId(target),
            },
            (kind::CLAIM, pairs) => {
                Message::Claim(pairs.chunks(2).map(session).collect::<Option<_>>()?)
            }
            (kind::LOGS_MOVES, &[after]) => Message::LogsMoves {
                after: Epoch(after),
            },
            (kind::RENEW, &[sent, reported]) => Message::Renew {
                sent: Millis(sent),
                reported: Millis(reported),
            },
            (kind::GRANT, &[end, sent]) => Message::Grant {
                end: Millis(end),
                sent: Millis(sent),
            },
            (kind::REMAINING, pairs) => {
                Message::Remaining(pairs.chunks(2).map(session).collect::<Option<_>>()?)
            }
            (kind::SESSION_ALIVE, &[id, count]) => Message::SessionAlive {
                session: SessionId(id),
                count: count.try_into().ok()?,
            },
            (kind::STILL_FOLLOWING, &[after]) => Message::StillFollowing(Millis(after)),
            (kind::JOINED, &[observer]) => Message::Joined(ServerId(observer)),
            (kind, fields) => Message::Lease(LeaseMessage::from_fields(kind, fields)?),
        })
    }
}

pub(super) fn read_longs(body: &[u8]) -> Option<Vec<i64>> {
    body.chunks(8)
        .map(|bytes| bytes.try_into().ok().map(i64::from_be_bytes))
        .collect()
}

/// Whether the packet reports on disk space.
pub fn is_space_packet(packet: &Packet) -> bool {
    matches!(packet, Packet::Request { request, .. } if request.op == SPACE_OP)
}

/// From a learner: whether its disk is full. From the leader: whether it refuses growth.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SpaceReport {
    pub is_full: bool,
}

impl SpaceReport {
    pub fn encode(self) -> Packet {
        packet(SPACE_OP, Xid(self.is_full.into()), Bytes::new())
    }

    pub fn decode(request: &Forwarded) -> Option<SpaceReport> {
        matches!(request.xid.0, 0 | 1).then_some(SpaceReport {
            is_full: request.xid.0 == 1,
        })
    }
}

/// A [`SpaceReport`] with its cause, in order of severity. Older peers ignore the cause, and take
/// both for a full disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[non_exhaustive]
pub enum Shortage {
    #[default]
    None,
    /// The tree must not grow.
    Memory,
    /// The log must not grow either.
    Disk,
}

const MEMORY_BODY: Bytes = Bytes::from_static(&[1]);

impl Shortage {
    pub fn encode(self) -> Packet {
        match self {
            Shortage::Memory => packet(SPACE_OP, Xid(1), MEMORY_BODY),
            _ => SpaceReport {
                is_full: self == Shortage::Disk,
            }
            .encode(),
        }
    }

    pub fn decode(request: &Forwarded) -> Option<Shortage> {
        Some(match SpaceReport::decode(request)?.is_full {
            false => Shortage::None,
            true if request.body == MEMORY_BODY => Shortage::Memory,
            true => Shortage::Disk,
        })
    }
}

pub(super) fn packet(op: i32, xid: Xid, body: Bytes) -> Packet {
    Packet::Request {
        request: Forwarded {
            session: SessionId::NONE,
            xid,
            op,
            body,
        },
        auth: Arc::new([]),
    }
}
