//! Every event that a server can receive.

use crate::interface::admission_io::AdmissionEvent;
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
    Input(Input),
    /// An ensemble member starts to look for a leader. It must be the first event.
    Start,
    /// The bytes of transactions that the local disk can still take, if known. Sent before each
    /// batch of inputs.
    DiskRoom(Option<u64>),
    /// The most that the tree may [need](oxkeeper_tree::Memory::needed) from now on, if its memory
    /// is limited.
    MemoryBudget(Option<u64>),
    /// The memory limit has changed. See [`oxkeeper_zab::Zab::limit_history`].
    HistoryLimit {
        bytes: usize,
        observer_master_bytes: Option<usize>,
    },
    /// The response to [`crate::Signals::query_oracle`]: whether this server may serve without the
    /// other voter.
    Oracle {
        is_granted: bool,
    },
    /// Leave the role and request a snapshot from the next leader. With `abstain` the server is
    /// degraded until then, which the caller must have stored. [`crate::Signals::repair_started`]
    /// confirms it.
    RequestSnapshot {
        abstain: bool,
    },
    /// Start a leader transfer for an authorised caller. The response is
    /// [`crate::Signals::transfer_result`].
    TransferLeadership(TransferGoal),
    /// End a session for an authorised caller, as if it had expired. It has no effect during a
    /// change of leader, so the caller repeats it until the session is gone.
    KillSession(SessionId),
    /// Reduce the tree to [an outline](Tree::is_outline), to make room for the one in the pending
    /// [`Input::StateReplaced`].
    DropTree,
    /// An image's only cursor has come this far, so the nodes that were saved for it can be freed.
    ImageWritten(ImageMark),
    Admission(AdmissionEvent),
    #[doc(hidden)]
    Lease(LeaseEvent),
    #[doc(hidden)]
    Read(Box<PipelinedRead>),
    /// The bytes of transactions up to which small writes continue once the disk is full.
    DiskReserve(u64),
    /// What small writes may add to the tree once the memory is full.
    MemoryReserve(u64),
}

impl From<Input> for Event {
    fn from(input: Input) -> Event {
        Event::Input(input)
    }
}

/// The events that other threads queue for the core. A released exhaustive enum: new kinds belong
/// in [`Event`].
#[derive(Debug)]
pub enum Input {
    /// Due at [`crate::Replica::next_deadline`] at the latest.
    Tick,
    /// A connect request. It results in `Control::Established` or `Control::Close`.
    Connect {
        conn: ConnId,
        request: ConnectRequest,
    },
    /// A request that becomes a transaction, or that must keep its place among those (sync).
    Submit(Submitted),
    /// The sessions that were active since the last such input, at most `TOUCH_DELAY_MS_MAX` ago.
    Touched(Vec<SessionId>),
    /// Either side has closed the connection. Its session stays alive until it expires.
    Disconnected { conn: ConnId },
    /// A completed disk request. After a [`oxkeeper_types::persist::Persist::TruncateLog`] the I/O
    /// layer rebuilds the tree and sends [`Input::StateReplaced`] instead of
    /// `Persisted::Truncated`; `Persisted::CannotTruncate` arrives here.
    Persisted(Persisted),
    /// An event on the election or quorum port. All packets of a link arrive here in order; Zab's
    /// `Tick`, `Persisted`, `StateReplaced`, `Propose`, `ImageFrozen` and `ConfirmLeadership` never
    /// do.
    Peer(oxkeeper_zab::Input),
    /// The tree on disk after `Persist::InstallSnapshot` or `Persist::TruncateLog`, in order with
    /// the other disk completions.
    StateReplaced { tree: Box<Tree> },
    /// The image of [`crate::output::PeerOutput::SendImage`] was sent, or its link is gone.
    ImageSent { image: ImageId },
    /// The snapshot of `Control::Snapshot` is written, or has failed (`None`).
    SnapshotDone { zxid: Option<Zxid> },
    /// Take a snapshot now, for example because a file that recovery needs is corrupt.
    SnapshotWanted,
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
