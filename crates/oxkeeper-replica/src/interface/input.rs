//! Every event that a server can receive.

use crate::interface::admission_io::AdmissionEvent;
use crate::interface::footprint::request_weight;
use crate::interface::leadership::TransferGoal;
use crate::interface::lease_io::LeaseEvent;
use crate::read::pipelined::PipelinedRead;
use bytes::Bytes;
use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_tree::internal::ImageMark;
use oxkeeper_tree::{ImageId, Tree};
use oxkeeper_types::persist::Persisted;
use oxkeeper_types::{ConnId, Id, Millis, OpCode, SessionId, Xid, Zxid};
use std::sync::Arc;

#[allow(deprecated)]
pub use crate::legacy::input::Input;

/// The two clocks, which the I/O layer reads once per wake-up.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Now {
    /// Used for deadlines and session expiry.
    pub monotonic: Millis,
    /// Unix time, for the ctime and mtime of znodes.
    pub wall: Millis,
}

/// Everything that [`crate::Replica::handle`] takes.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event {
    // ---- lifecycle
    /// An ensemble member starts to look for a leader. It must be the first event.
    Start,
    /// Due at [`crate::Replica::next_deadline`] at the latest.
    Tick,

    // ---- clients
    /// A connect request. It results in `Control::Established` or `Control::Close`.
    Connect {
        conn: ConnId,
        request: ConnectRequest,
    },
    /// A request that becomes a transaction, or that must keep its place among those (sync).
    Submit(Submitted),
    /// A read that follows a write or sync in flight. Not API.
    #[doc(hidden)]
    Read(Box<PipelinedRead>),
    /// The sessions that were active since the last such input, at most `TOUCH_DELAY_MS_MAX` ago.
    Touched(Vec<SessionId>),
    /// Either side has closed the connection. Its session stays alive until it expires.
    Disconnected {
        conn: ConnId,
    },

    // ---- other servers
    /// An event on the election or quorum port, or `HistoryRead`. All packets of a link arrive here
    /// in order. Only the replica creates Zab's other events, so they must not arrive here.
    Peer(oxkeeper_zab::Event),
    /// The image of [`crate::output::PeerOutput::SendImage`] was sent, or its link is gone.
    ImageSent {
        image: ImageId,
    },
    /// The link's PINGs wait behind a stalled read of the log. It is repeated while that lasts. Not
    /// API.
    #[doc(hidden)]
    PingsHeldUp {
        link: oxkeeper_zab::LinkId,
    },
    Admission(AdmissionEvent),
    /// Lease traffic from the I/O layer. Not API.
    #[doc(hidden)]
    Lease(LeaseEvent),
    /// The response to [`crate::Signals::query_oracle`]: whether this server may serve without the
    /// other voter.
    Oracle {
        is_granted: bool,
    },

    // ---- disk
    /// A completed disk request. After a [`oxkeeper_types::persist::Persist::TruncateLog`] the I/O
    /// layer rebuilds the tree and sends [`Event::StateReplaced`] instead of
    /// `Persisted::Truncated`; `Persisted::CannotTruncate` arrives here.
    Persisted(Persisted),
    /// Reduce the tree to [an outline](Tree::is_outline), to make room for the one in the pending
    /// [`Event::StateReplaced`]. Not API.
    #[doc(hidden)]
    DropTree,
    /// The tree on disk after `Persist::InstallSnapshot` or `Persist::TruncateLog`, in order with
    /// the other disk completions.
    StateReplaced {
        tree: Box<Tree>,
    },
    /// Leave the role and request a snapshot from the next leader. With `abstain` the server is
    /// degraded until then, which the caller must have stored. [`crate::Signals::repair_started`]
    /// confirms it.
    RequestSnapshot {
        abstain: bool,
    },

    // ---- snapshots
    /// Take a snapshot now, for example because a file that recovery needs is corrupt.
    SnapshotWanted,
    /// An image's only cursor has come this far, so the nodes that were saved for it can be freed.
    /// Not API.
    #[doc(hidden)]
    ImageWritten(ImageMark),
    /// The snapshot of `Control::Snapshot` is written, or has failed (`None`).
    SnapshotDone {
        zxid: Option<Zxid>,
    },

    // ---- budgets
    /// The bytes of transactions that the local disk can still take, if known. Sent before each
    /// batch of inputs.
    DiskRoom(Option<u64>),
    /// The bytes of transactions up to which small writes continue once the disk is full. Not API.
    #[doc(hidden)]
    DiskReserve(u64),
    /// The most that the tree may [need](oxkeeper_tree::Memory::needed) from now on, if its memory
    /// is limited.
    MemoryBudget(Option<u64>),
    /// What small writes may add to the tree once the memory is full. Not API.
    #[doc(hidden)]
    MemoryReserve(u64),
    /// The memory that the writes in flight may take. Not API.
    #[doc(hidden)]
    WritesRoom(u64),
    /// The memory limit has changed. See [`oxkeeper_zab::Zab::limit_history`]. Not API.
    #[doc(hidden)]
    HistoryLimit {
        bytes: usize,
        observer_master_bytes: Option<usize>,
    },

    // ---- operators
    /// Start a leader transfer for an authorised caller. The response is
    /// [`crate::Signals::transfer_result`].
    TransferLeadership(TransferGoal),
    /// End a session for an authorised caller, as if it had expired. It has no effect during a
    /// change of leader, so the caller repeats it until the session is gone.
    KillSession(SessionId),

    #[doc(hidden)]
    #[deprecated(note = "use the variant that has the input's name")]
    #[allow(deprecated)]
    Input(Input),
}

impl Event {
    /// Whether it travels outside the main stream of timers, requests, packets and disk
    /// completions. Such an event is never held during a change of leader, and does not wake a
    /// transfer. Not API.
    #[doc(hidden)]
    pub fn is_out_of_band(&self) -> bool {
        !matches!(
            self,
            Event::Tick
                | Event::Connect { .. }
                | Event::Submit(_)
                | Event::Touched(_)
                | Event::Disconnected { .. }
                | Event::Peer(_)
                | Event::ImageSent { .. }
                | Event::Persisted(_)
                | Event::StateReplaced { .. }
                | Event::SnapshotWanted
                | Event::SnapshotDone { .. }
        )
    }
}

/// A request as it enters the pipeline.
#[derive(Clone, Debug)]
pub struct Submitted {
    pub conn: ConnId,
    pub session: SessionId,
    pub xid: Xid,
    /// A write, sync or closeSession. `State::read` or the I/O layer serves everything else.
    pub op: OpCode,
    /// The undecoded body after the request header.
    pub body: Bytes,
    /// The connection's identities when the request arrived.
    pub auth: Arc<[Id]>,
}

impl Submitted {
    #[inline]
    pub(crate) fn weight(&self) -> usize {
        request_weight(self.op, &self.body, &self.auth)
    }
}
