//! Counts leader transfers by their result on this server.

use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};
use oxkeeper_replica::transfer::TransferError;

#[derive(Debug, Default)]
pub(crate) struct TransferMetrics {
    pub completed: AtomicU64,
    pub cancelled: AtomicU64,
    pub disconnected: AtomicU64,
    refused: AtomicU64,
}

impl TransferMetrics {
    /// Counts a `move-leader` request to this server if it failed and left the leader unchanged.
    pub(crate) fn count_request(&self, result: Result<(), TransferError>) {
        if result.is_err_and(|error| error != TransferError::Interrupted) {
            self.refused.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn by_result(&self, emit: &mut dyn FnMut(&str, u64)) {
        emit("completed", self.completed.load(Relaxed));
        emit("cancelled", self.cancelled.load(Relaxed));
        emit("disconnected", self.disconnected.load(Relaxed));
        emit("refused", self.refused.load(Relaxed));
    }
}
