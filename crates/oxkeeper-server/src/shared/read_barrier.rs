//! Makes a read wait until every commit that reached this server before it has been applied.
//!
//! The core works in rounds: take all pending events, step the replica, apply what is committed. If
//! a commit is queued or being processed, a read waits for the end of that round, and for nothing
//! that arrives later. Packets still in the leader's socket are queued first (`peer::quorum::intake`);
//! `docs/internals/ZAB.md` gives the whole rule. `tests/read_barrier_model.rs` checks every
//! interleaving; locks come from `super::primitives` so that it can substitute loom's.

use super::primitives::{AtomicU64, Mutex, MutexGuard, Ordering};

/// Rounds are numbered from 1. `W` identifies a waiting reader.
#[derive(Debug)]
pub struct ReadBarrier<W> {
    /// The latest round that has begun. Written under the queue's lock.
    begun: AtomicU64,
    /// The round by whose end every commit received so far is applied.
    wanted: AtomicU64,
    /// The latest round that has ended.
    over: AtomicU64,
    waiting: Mutex<Vec<(u64, W)>>,
}

impl<W> Default for ReadBarrier<W> {
    fn default() -> ReadBarrier<W> {
        ReadBarrier {
            begun: AtomicU64::new(0),
            wanted: AtomicU64::new(0),
            over: AtomicU64::new(0),
            waiting: Mutex::new(Vec::new()),
        }
    }
}

impl<W> ReadBarrier<W> {
    /// Records that a commit was queued. The caller holds the queue's lock.
    pub fn commit_arrived(&self) {
        self.wanted
            .fetch_max(self.begun.load(Ordering::Relaxed) + 1, Ordering::AcqRel);
    }

    /// Begins a round, as the core takes the pending events. The caller holds the queue's lock.
    pub fn begin(&self) {
        self.begun
            .store(self.begun.load(Ordering::Relaxed) + 1, Ordering::Release);
    }

    /// Records a commit made in the current round. The core must call this before it announces the
    /// commit.
    pub fn committed_here(&self) {
        self.wanted
            .fetch_max(self.begun.load(Ordering::Relaxed), Ordering::AcqRel);
    }

    /// Ends the round, once the core has applied all commits, and passes the readers waiting for it
    /// to `wake`.
    pub fn end(&self, wake: impl FnMut(W)) {
        let round = self.begun.load(Ordering::Relaxed);
        let mut waiting = self.lock();
        self.over.store(round, Ordering::Release);
        if !waiting.is_empty() {
            waiting
                .extract_if(.., |(until, _)| *until <= round)
                .map(|(_, reader)| reader)
                .for_each(wake);
        }
    }

    /// The round that a read starting now must wait for, if any.
    pub fn outstanding(&self) -> Option<u64> {
        let wanted = self.wanted.load(Ordering::Acquire);
        (!self.is_over(wanted)).then_some(wanted)
    }

    pub fn is_over(&self, round: u64) -> bool {
        self.over.load(Ordering::Acquire) >= round
    }

    /// Registers `reader` to be woken when `round` ends. Returns false if it has already ended.
    pub fn wait(&self, round: u64, reader: W) -> bool {
        let mut waiting = self.lock();
        if self.is_over(round) {
            return false;
        }
        waiting.push((round, reader));
        true
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(u64, W)>> {
        self.waiting
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}
