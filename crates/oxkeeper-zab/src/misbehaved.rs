//! Protocol violations on the quorum port. Each closes the link, with what was expected and what
//! arrived.
//!
//! ZooKeeper only warns about some of them (BG032), but continuing is never safe.

use std::fmt;

use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::{Epoch, ServerId, Zxid};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Misbehaved {
    /// A packet that is invalid in the current phase, from either side.
    Unexpected {
        expected: &'static str,
        got: &'static str,
    },
    /// A protocol older than 0x10000 (Zab before ZooKeeper 3.4). Either side.
    OldProtocol { got: i32 },

    // ---- by a leader
    /// LEADERINFO with an epoch below the one that we have promised.
    EpochBehind { accepted: Epoch, got: Epoch },
    /// LEADERINFO with an epoch close to the maximum.
    EpochNearEnd { accepted: Epoch, got: Epoch },
    /// NEWLEADER of another epoch than LEADERINFO.
    OtherEpoch { agreed: Epoch, got: Epoch },
    /// TRUNC to a zxid that is not below our last one.
    TruncAhead { last_logged: Zxid, got: Zxid },
    /// TRUNC or SNAP that would remove a transaction known to be committed.
    Uncommit { committed: Zxid, got: Zxid },
    /// TRUNC to a transaction that our log does not hold.
    TruncAway { wanted: Zxid, got: Zxid },
    /// A proposal that does not follow the last one (ZOOKEEPER-4925, QP077).
    Gap { last: Zxid, got: Zxid },
    /// A proposal or snapshot from a later epoch than the leader's.
    LaterEpoch { agreed: Epoch, got: Zxid },
    /// COMMIT of anything but the oldest proposal (QP086; ZooKeeper exits with status 12).
    CommitMismatch { oldest: Option<Zxid>, got: Zxid },

    // ---- by a learner
    /// A learner with this server's ID.
    OurId { id: ServerId },
    /// It has activated a later configuration (QP028).
    ConfigAhead { ours: Zxid, got: Zxid },
    /// A negative epoch.
    BadEpoch { got: Epoch },
    /// An implausibly high accepted epoch.
    EpochFar { at_most: Epoch, got: Epoch },
    /// There is no epoch left to be proposed.
    EpochsUsedUp { accepted: Epoch },
    /// ACKEPOCH with a history from the epoch being promised, or from a later one.
    HistoryAhead { promised: Epoch, got: Epoch },
    /// ACK of something that was never proposed.
    AckAhead { proposed: Zxid, got: Zxid },
    /// More PING responses than PINGs.
    UnsolicitedPing,
}

impl fmt::Display for Misbehaved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Misbehaved::Unexpected { expected, got } => write!(f, "expected {expected}, got {got}"),
            Misbehaved::OldProtocol { got } => {
                write!(
                    f,
                    "expected protocol 0x10000 or later, got 0x{got:x}: servers before 3.4 are \
                     not supported"
                )
            }
            Misbehaved::EpochBehind { accepted, got } => {
                write!(
                    f,
                    "expected an epoch of at least {} in LEADERINFO, got {}",
                    accepted.0, got.0
                )
            }
            Misbehaved::EpochNearEnd { accepted, got } => write!(
                f,
                "expected a plausible epoch in LEADERINFO, got {}, which is close to the maximum \
                 (the accepted epoch is {}). Check the leader's acceptedEpoch file and restrict \
                 access to its quorum port",
                got.0, accepted.0
            ),
            Misbehaved::EpochFar { at_most, got } => write!(
                f,
                "expected an accepted epoch of at most {}, got {}: the peer is not a real member, \
                 or its acceptedEpoch file is corrupt. In that case, run `oxkeeper resolve \
                 --discard` there, which keeps a copy",
                at_most.0, got.0
            ),
            Misbehaved::EpochsUsedUp { accepted } => write!(
                f,
                "expected an unused epoch, got to the maximum, {}: export the data and start a \
                 new ensemble",
                accepted.0
            ),
            Misbehaved::HistoryAhead { promised, got } => {
                write!(
                    f,
                    "expected a history from before the new epoch {}, got one of epoch {}",
                    promised.0, got.0
                )
            }
            Misbehaved::OtherEpoch { agreed, got } => {
                write!(
                    f,
                    "expected NEWLEADER of epoch {}, got epoch {}",
                    agreed.0, got.0
                )
            }
            Misbehaved::TruncAhead { last_logged, got } => {
                write!(
                    f,
                    "expected TRUNC to a zxid below the last one in the log, {last_logged}, got \
                     {got}"
                )
            }
            Misbehaved::Uncommit { committed, got } => {
                write!(
                    f,
                    "expected a history with everything through {committed}, which is committed, \
                     got one through {got}"
                )
            }
            Misbehaved::TruncAway { wanted, got } => {
                write!(
                    f,
                    "expected TRUNC to a transaction of our log, got {wanted}; the log ends at \
                     {got} now"
                )
            }
            Misbehaved::Gap { last, got } => {
                write!(f, "expected a proposal that follows {last}, got {got}")
            }
            Misbehaved::LaterEpoch { agreed, got } => {
                write!(
                    f,
                    "expected transactions up to the leader's epoch {}, got {got}",
                    agreed.0
                )
            }
            Misbehaved::CommitMismatch {
                oldest: Some(oldest),
                got,
            } => {
                write!(
                    f,
                    "expected COMMIT of the oldest proposal, {oldest}, got COMMIT of {got}"
                )
            }
            Misbehaved::CommitMismatch { oldest: None, got } => {
                write!(
                    f,
                    "expected no COMMIT without a proposal, got COMMIT of {got}"
                )
            }
            Misbehaved::OurId { id } => write!(
                f,
                "expected another server, got one that also has myid {}",
                id.0
            ),
            Misbehaved::ConfigAhead { ours, got } => write!(
                f,
                "expected a configuration of at most version {:x}, got version {:x}: the learner \
                 is ahead of the leader",
                ours.0, got.0
            ),
            Misbehaved::BadEpoch { got } => write!(f, "expected an epoch from 0, got {}", got.0),
            Misbehaved::AckAhead { proposed, got } => {
                write!(
                    f,
                    "expected ACK of at most {proposed}, the last proposal, got {got}"
                )
            }
            Misbehaved::UnsolicitedPing => f.write_str("expected no unsolicited PING, got one"),
        }
    }
}

pub(crate) fn unexpected(expected: &'static str, got: &Packet) -> Misbehaved {
    Misbehaved::Unexpected {
        expected,
        got: got.name(),
    }
}
