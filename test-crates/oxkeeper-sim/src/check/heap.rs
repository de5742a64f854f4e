//! The rules for a server with a memory limit. They compare its real heap, as the simulator's
//! allocator measures it, with its limit and with its own ledger.
//!
//! | Rule | Violated when |
//! |---|---|
//! | Heap | the heap exceeds the limit, less what the program needs outside it |
//! | Ledger | the heap and the ledger differ by more than a margin, for longer than a round |
//! | Leak | after a load has ended, the ledger is not back where it began |

use super::Checks;

/// Of the 12 MiB that a server sets aside for the program: what its code, its stacks and the
/// allocator's unused pages may take.
const OUTSIDE_HEAP_BYTES: u64 = 7 << 20;

/// The rest of those 12 MiB, for the fixed buffers of the threads, the log and the links.
const UNLISTED_BYTES_MAX: u64 = 5 << 20;

/// The ledger reserves for some copies before they are made, and for others that are shared.
const UNUSED_BYTES_MAX: u64 = 1 << 20;

/// The core updates its part of the ledger only at the end of a round.
const STALE_MICROS: u64 = 10_000;

/// Data, writes, buffers, snapshots and caches.
pub(crate) type Ledger = [u64; 5];

/// The tree's tables keep some capacity, and the sessions of clients that gave up are still open.
const KEPT_DATA_BYTES_MAX: u64 = 64 << 10;

impl Checks {
    /// Call this before a load that the rule Leak covers.
    pub(crate) fn note_idle_ledger(&mut self, h: usize, [data, ..]: Ledger, limit: u64) {
        // The commit history stays, and may exceed its share by the largest transaction.
        let caches = limit / 64 + crate::settings::LIMITED_FRAME_BYTES as u64;
        let most = [data + KEPT_DATA_BYTES_MAX, 0, 0, 0, caches];
        self.idle_ledgers_max.insert(h, most);
    }

    pub(crate) fn is_at_rest(&self, h: usize, ledger: Ledger) -> bool {
        let without_limit = &[u64::MAX, 0, 0, 0, u64::MAX];
        let most = self.idle_ledgers_max.get(&h).unwrap_or(without_limit);
        ledger.iter().zip(most).all(|(bytes, most)| bytes <= most)
    }

    pub(crate) fn check_heap(&mut self, h: usize, heap: u64, ledger: Ledger, limit: u64) {
        let listed: u64 = ledger.iter().sum();
        let differs = heap > listed + UNLISTED_BYTES_MAX || listed > heap + UNUSED_BYTES_MAX;
        if !differs {
            self.ledger_differs_since.remove(&h);
        }

        let rule = if heap + OUTSIDE_HEAP_BYTES > limit {
            "Heap"
        } else if differs
            && self.now > *self.ledger_differs_since.entry(h).or_insert(self.now) + STALE_MICROS
        {
            "Ledger"
        } else {
            return;
        };

        let text = format!(
            "server {} has {heap} bytes on its heap and {ledger:?} in its ledger, under a limit of \
             {limit}",
            h + 1
        );
        self.fail(rule, text);
    }
}
