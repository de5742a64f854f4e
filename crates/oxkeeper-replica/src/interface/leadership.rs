//! What the I/O layer requests of a change of leader, and what it learns about it.

use oxkeeper_proto::extension::TransferError;
use oxkeeper_types::{Id, Millis, ServerId, SessionId};
use std::sync::Arc;

/// The new leader, or why there is none.
pub type TransferResult = Result<ServerId, TransferError>;

/// The purpose of a transfer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TransferGoal {
    /// Make this server the leader.
    Server(ServerId),
    /// The leader is about to stop: choose any follower. On success the old leader stays out of the
    /// ensemble.
    Shutdown,
}

/// Progress of a transfer, for the I/O layer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TransferEvent {
    /// Writes are held. From now on `target` must not turn away learners, which may switch before
    /// it does.
    Paused { target: ServerId },
    /// This server has joined the new epoch with its connections open. `Resumed` follows.
    Completed,
    /// The leader gave up before the switch. `Resumed` follows.
    Cancelled,
    /// Writes continue, under the old or the new leader.
    Resumed,
    /// The pause ended with all client connections closed, as in an election.
    Disconnected,
    /// The result of a transfer that [`crate::Event::TransferLeadership`] has started.
    Finished(TransferResult),
}

/// A client's `move-leader` command and its result, for the audit log and metrics.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct FinishedCommand {
    pub session: SessionId,
    pub auth: Arc<[Id]>,
    pub target: ServerId,
    pub result: Result<(), TransferError>,
}

/// What a change of leader means for this server's connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum FailoverEvent {
    /// The server has lost its leader, and holds its connections.
    Began,
    /// The connections have resumed, except for `timed_out` ones, whose sessions were too short for
    /// the wait.
    Kept {
        held: Millis,
        timed_out: usize,
    },
    /// All connections were closed, at once or after a hold.
    Closed {
        held: Millis,
        reason: DisconnectReason,
    },
    /// The server keeps its role, but has no recent evidence of a quorum. It has closed its
    /// connections and refuses new ones.
    LeaseEnded,
    LeaseRenewed,
    /// These connections were closed after half of their session timeout without evidence of a
    /// quorum. Not API.
    #[doc(hidden)]
    Evicted {
        connections: usize,
    },
}

/// Why connections did not survive a change of leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum DisconnectReason {
    /// [`crate::ReplicaSettings::keep_connections`] is off.
    Disabled,
    /// The old or the new leader does not log session moves.
    Unsupported,
    /// No leader was found in time, or none can be.
    Timeout,
    /// The hold has exceeded its byte limit.
    Overflow,
    /// This server's data is being replaced.
    Snapshot,
    /// Sessions or requests may have reached a leader without this server's knowledge, or the
    /// membership has changed without a transaction.
    Uncertain,
    /// This server is stopping, or leads with `leaderServes=no`.
    NotServing,
}
