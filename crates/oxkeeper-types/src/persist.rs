//! The contract between consensus and storage: disk requests and their completions. An
//! acknowledgement is only ever built from a [`Persisted`].

use crate::id::{Epoch, Zxid};
use bytes::Bytes;

/// A transaction as it is framed in the log and in proposals: `TxnHeader`, record, optional
/// `TxnDigest`.
pub type TxnBytes = Bytes;

/// One request to the disk. Requests are carried out in order.
#[derive(Clone, Debug)]
pub enum Persist {
    /// Append to the transaction log. Completed by [`Persisted::Log`] once `fdatasync` has
    /// returned.
    Append {
        zxid: Zxid,
        txn: TxnBytes,
    },
    /// Close the current log file; the next append starts a new one, named after its zxid.
    RollLog,
    /// Durably truncate the log after `zxid`, and drop later files. Completed by
    /// [`Persisted::Truncated`] or [`Persisted::CannotTruncate`].
    TruncateLog {
        zxid: Zxid,
    },
    /// Durably replace all history with the snapshot received from a leader. The log continues
    /// after `zxid`. Like a truncation, it completes with the resulting tree.
    InstallSnapshot {
        zxid: Zxid,
    },
    AcceptedEpoch(Epoch),
    CurrentEpoch(Epoch),
    /// A leader's history has replaced a corrupt one: durably remove the marker, after all earlier
    /// requests.
    Healed,
}

/// What the disk has done, durably.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Persisted {
    /// Every append up to and including this zxid is on stable storage.
    Log {
        through: Zxid,
    },
    Truncated {
        zxid: Zxid,
    },
    /// Nothing was truncated, because the snapshots and log do not reach that zxid. Everything
    /// through `last` is unchanged.
    CannotTruncate {
        last: Zxid,
    },
    AcceptedEpoch(Epoch),
    CurrentEpoch(Epoch),
    Healed,
}
