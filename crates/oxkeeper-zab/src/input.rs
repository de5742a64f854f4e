//! Every event that consensus handles.

use oxkeeper_proto::election::Notification;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::persist::{Persisted, TxnBytes};
use oxkeeper_types::{Millis, ServerId, Zxid};

#[allow(deprecated)]
pub use crate::legacy::input::Input;

/// A connection on the quorum port, at either end. The I/O layer assigns IDs that are unique within
/// the process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct LinkId(pub u64);

/// Everything that [`crate::Zab::handle`] accepts.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    // ---- lifecycle
    /// Starts the first election. Comes once, before any other event.
    Start,
    /// Must arrive no later than `Zab::next_deadline`.
    Tick,
    /// Ends the current role without starting an election, because the server is about to stop.
    Retire,

    // ---- election
    /// A notification from another member; never this server's own.
    Notification {
        from: ServerId,
        notification: Notification,
    },
    /// The election connection to `peer` came up, was lost or was refused. It only shortens waits,
    /// so safety does not depend on it. Each failed dial repeats it, which tells a dead peer from
    /// one that is reconnecting.
    ElectionLink {
        peer: ServerId,
        up: bool,
    },
    /// How this server takes part in elections from now on. One in progress starts again, so that
    /// it forgets its votes.
    Participate(Participation),
    /// The response to [`crate::Outputs::query_oracle`]: whether this server may proceed without
    /// the other voter.
    Oracle {
        is_granted: bool,
    },

    // ---- quorum port, as a learner
    /// [`crate::Output::DialLeader`] succeeded.
    LeaderConnected {
        link: LinkId,
    },
    /// [`crate::Output::DialLeader`] failed, after the same retries as in ZooKeeper.
    LeaderUnreachable {
        leader: ServerId,
    },

    // ---- quorum port, as a leader
    /// A peer connected. Its first packet identifies it.
    LearnerConnected {
        link: LinkId,
    },

    // ---- quorum port, both
    /// Any packet except REQUEST, REVALIDATE and SYNC, which the replica handles. A PING arrives
    /// after the replica has processed its sessions. `Packet::Snap` arrives with its header;
    /// [`Event::SnapshotReceived`] or the loss of the link ends its stream.
    Packet {
        link: LinkId,
        packet: Packet,
    },
    /// The stream after `Packet::Snap` is complete, including its signature. It takes effect only
    /// with [`oxkeeper_types::persist::Persist::InstallSnapshot`], and is discarded if the link
    /// closes first.
    SnapshotReceived {
        link: LinkId,
    },
    /// The connection was closed, or delivered malformed bytes.
    LinkClosed {
        link: LinkId,
    },

    // ---- disk
    Persisted(Persisted),
    /// [`oxkeeper_types::persist::Persist::InstallSnapshot`] or
    /// [`oxkeeper_types::persist::Persist::TruncateLog`] is durable, and the tree and log now end
    /// at `last`. It arrives in order with the other disk completions, even if the role has
    /// changed. An impossible truncation yields `Persisted::CannotTruncate` instead.
    StateReplaced {
        last: Zxid,
    },
    /// The response to [`crate::Output::ReadHistory`]: contiguous transactions after `after`.
    /// `None` if they are too large compared with a snapshot, have a gap, or `after` is neither in
    /// the log nor its start.
    HistoryRead {
        link: LinkId,
        after: Zxid,
        txns: Option<Vec<(Zxid, TxnBytes)>>,
    },

    // ---- broadcast
    /// Leading only: a prepared transaction. `zxid` must be `Zab::next_zxid`.
    Propose {
        zxid: Zxid,
        txn: TxnBytes,
    },
    /// Leading only: confirms with a quorum that this server still led at some time after this
    /// input. The response is an [`crate::Output::LeadershipConfirmed`] whose number is at least
    /// `Zab::confirm_number` right after this input. Concurrent requests share rounds.
    ConfirmLeadership,

    // ---- synchronisation
    /// The response to [`crate::Output::FreezeImage`]: the tree was frozen at `zxid`, and SNAP and
    /// its stream are queued on the link.
    ImageFrozen {
        link: LinkId,
        zxid: Zxid,
    },
    /// The link has taken more of the snapshot, so its learner is alive. Not API.
    #[doc(hidden)]
    ImageProgress {
        link: LinkId,
    },
    /// The snapshot was sent completely, which starts the learner's timeout.
    ImageSent {
        link: LinkId,
    },
    /// Until then, the window is limited only by its size, so that learners that are late for an
    /// election still get a DIFF.
    KeepHistory {
        until: Millis,
    },
    /// The local history is wrong: ends the role and requests a snapshot from the next leader. With
    /// `abstain`, the server is degraded until then, and the caller must have stored that first.
    /// See [`crate::Outputs::repair_started`].
    RequestSnapshot {
        abstain: bool,
    },
    /// The history is intact, but a snapshot is cheaper than what it lacks: ends the role and requests
    /// one. The request lapses if a leader does not respond to it. Not API.
    #[doc(hidden)]
    PreferSnapshot,
    /// Precedes LEADERINFO: this leader must send a snapshot. With `disown`, the learner reports an
    /// empty history, so that it counts towards the leader's quorum whatever it holds.
    ExpectSnapshot {
        disown: bool,
    },

    // ---- leader transfer
    /// Ends the current role and starts discovery with `leader`, which may be this
    /// server.
    SwitchLeader {
        leader: ServerId,
    },
    /// Starts an election if the designated leader has not proposed an epoch,
    /// instead of waiting for `initLimit`.
    AbandonSwitch,

    // ---- leases
    /// A learner that is synchronising still followed this leader at least `after` LEADERINFO was
    /// sent. See [`crate::Zab::led_at`].
    StillFollows {
        link: LinkId,
        after: Millis,
    },
    /// Whether this server has left a link's input waiting. On a leader, the response to a later PING
    /// also ends that, and so do ten seconds without this event. See [`crate::Zab::unread_since`].
    /// Not API.
    #[doc(hidden)]
    LinkUnread {
        link: LinkId,
        is_unread: bool,
    },
    /// A learner still followed this leader at this time. See [`crate::Zab::led_at`]. Not API.
    #[doc(hidden)]
    Followed {
        server: ServerId,
        at: Millis,
    },
    /// The leader is alive, although its packets may be delayed. This postpones suspicion, but not
    /// `syncLimit`. Not API.
    #[doc(hidden)]
    LeaderResponded,
    /// The leader, which may be this server, has lost its quorum: ends the role and starts an
    /// election. Not API.
    #[doc(hidden)]
    LeaderLost,

    #[doc(hidden)]
    #[deprecated(note = "use the variant that has the input's name")]
    #[allow(deprecated)]
    Input(Input),

    // ---- observer masters
    /// Sends a PING to this follower's observers now.
    PingObservers,
}

/// A voter's part in an election.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Participation {
    #[default]
    Candidate,
    /// It votes for others, even if it is degraded, but cannot be elected.
    Supporter,
    /// It only searches for an existing leader.
    Abstainer,
}
