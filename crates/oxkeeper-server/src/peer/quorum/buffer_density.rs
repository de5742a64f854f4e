//! Decides whether a transaction from the leader may remain a slice of the receive buffer.
//!
//! The commit history keeps a transaction, and with it its whole buffer. On a quiet link, the rest of
//! that buffer is PINGs, and on a short-lived one it is unused. The ledger counts neither.

#[derive(Default)]
pub(super) struct BufferDensity {
    /// The bytes of transactions that the current buffer lacks to be half full of them.
    missing: Option<usize>,
    was_dense: bool,
}

impl BufferDensity {
    pub(super) fn on_new_buffer(&mut self, capacity: usize) {
        self.was_dense = self.missing == Some(0);
        self.missing = Some(capacity / 2);
    }

    /// Counts a transaction, and returns whether it may share the buffer. A busy link copies none,
    /// and keeps at most one sparse buffer alive for each dense one.
    #[inline]
    pub(super) fn shares(&mut self, txn_bytes: usize) -> bool {
        self.missing = self.missing.map(|bytes| bytes.saturating_sub(txn_bytes));
        self.was_dense || self.missing == Some(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_dense_buffer_and_the_next_one_are_shared() {
        let mut density = BufferDensity::default();
        let mut receive = |txns: &[usize]| {
            density.on_new_buffer(1000);
            Vec::from_iter(txns.iter().map(|bytes| density.shares(*bytes)))
        };

        assert_eq!(receive(&[10, 10]), [false, false]);
        assert_eq!(receive(&[300, 300]), [false, true]);
        assert_eq!(receive(&[10]), [true]);
        assert_eq!(receive(&[10]), [false]);
        assert_eq!(receive(&[900]), [true]);
    }
}
