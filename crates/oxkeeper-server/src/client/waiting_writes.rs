//! Admits waiting writes roughly in their order of arrival, so that no connection or I/O thread
//! takes all the room.

use oxkeeper_machine::sync::atomic::{AtomicI64, Ordering::Relaxed};
use oxkeeper_types::Millis;

/// Writes that arrived within this time proceed in any order. Strict turns would cost a polling
/// interval each.
const TOLERANCE: Millis = Millis(20);

/// By I/O thread: since when its oldest write has waited.
pub(super) struct WaitingWrites(Vec<AtomicI64>);

impl WaitingWrites {
    pub(crate) fn new(threads: usize) -> WaitingWrites {
        WaitingWrites((0..threads).map(|_| AtomicI64::new(i64::MAX)).collect())
    }

    pub(crate) fn publish(&self, thread: usize, oldest: Option<Millis>) {
        let oldest = oldest.map_or(i64::MAX, |since| since.0);
        // The threads share a cache line.
        if self.0[thread].load(Relaxed) != oldest {
            self.0[thread].store(oldest, Relaxed);
        }
    }

    pub(crate) fn has_older(&self, since: Millis) -> bool {
        self.0
            .iter()
            .any(|oldest| oldest.load(Relaxed) < since.0 - TOLERANCE.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_yields_to_clearly_older_ones_on_any_thread() {
        let waiting = WaitingWrites::new(2);
        waiting.publish(0, Some(Millis(500)));
        waiting.publish(1, Some(Millis(100)));
        assert!(waiting.has_older(Millis(500)));
        assert!(!waiting.has_older(Millis(100) + TOLERANCE));

        waiting.publish(1, None);
        assert!(!waiting.has_older(Millis(500)));
    }
}
