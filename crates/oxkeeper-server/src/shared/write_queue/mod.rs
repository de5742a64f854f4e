//! Admits the writes of this server's clients.
//!
//! A write counts from its admission until the replica has finished it, whether or not its
//! connection is still open. While the [`CommitWindow`] or the memory's window is full, further
//! writes stay in their connections' input, and each takes a [`Place`] in one [`fair`] queue.
//! Without a queue, a write costs no lock.
//!
//! A few large writes can fill a window for a whole commit, which takes seconds on a lagging member.
//! Each write therefore leaves some *slack*, within which much smaller ones need not wait. It is a
//! fixed part of what the queue has admitted, so those cannot starve the queue.

mod commit_window;
mod fair;

pub(crate) use commit_window::{CommitWindow, Round};
pub(crate) use fair::Debt;

use super::backlog::Backlog;
use super::memory::{Account, MemoryState};
use crate::util::lock::lock;
use fair::{FairQueue, Key};
use oxkeeper_machine::sync::atomic::AtomicUsize;
use oxkeeper_machine::sync::atomic::Ordering::{Relaxed, SeqCst};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_types::{ConnId, Millis};
use std::collections::BTreeMap;

const SLACK_DIVISOR: usize = 16;

/// What may still be admitted. The last write may exceed it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Room {
    /// For writes, by what the quorum commits soon.
    pub to_commit: usize,
    /// For writes and the reads between them.
    pub in_memory: usize,
}

/// What a connection has waiting.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Writes {
    pub first: usize,
    pub following: usize,
    /// How much of the rest it could submit in the same turn.
    pub spare_max: usize,
}

/// Sizes are [weights](oxkeeper_replica::internal::request_weight).
#[derive(Debug, Default)]
pub(crate) struct WriteQueue {
    /// Admitted, and not yet passed to the replica.
    admitted: AtomicUsize,
    in_replica: AtomicUsize,
    /// By how much the commit window exceeds its floor.
    window_growth: AtomicUsize,
    slack: AtomicUsize,
    /// The length of the queue. A thread that frees room reads this afterwards, and one that joins
    /// the queue reads the room afterwards, so that one of them sees the other.
    waiters: AtomicUsize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Each with its I/O thread and connection.
    queue: FairQueue<(usize, ConnId)>,
    /// The part of `admitted` whose connections have yet to take their turn.
    granted: usize,
    /// What the granted places of batches have got beyond their size.
    extensions: BTreeMap<Key, usize>,
    granted_at: Option<Millis>,
}

impl State {
    fn extend(&mut self, key: Key, bytes: usize) {
        if bytes > 0 {
            *self.extensions.entry(key).or_default() += bytes;
            self.granted += bytes;
        }
    }

    fn extension_of(&self, key: Key) -> usize {
        self.extensions.get(&key).copied().unwrap_or(0)
    }
}

impl WriteQueue {
    #[inline]
    pub(crate) fn has_waiters(&self) -> bool {
        self.waiters.load(SeqCst) > 0
    }

    #[inline]
    pub(crate) fn room(&self, memory: &MemoryState) -> Room {
        let writes = self.admitted.load(SeqCst) + self.in_replica.load(SeqCst);
        let reads = memory.ledger.balance(Account::PipelinedReads) as usize;
        let window = commit_window::FLOOR_BYTES + self.window_growth.load(Relaxed);

        Room {
            to_commit: window.saturating_sub(writes),
            in_memory: memory.window().saturating_sub(writes + reads),
        }
    }

    /// Call this before a write or a sync is passed to the core.
    #[inline]
    pub(crate) fn on_submitted(&self, weight: usize) {
        self.admitted.fetch_add(weight, SeqCst);

        let slack = weight / SLACK_DIVISOR;
        if slack > self.slack.load(Relaxed) {
            self.slack.store(slack, Relaxed);
        }
    }

    /// Returns whether the write fits into the slack, and so may proceed without room.
    pub(crate) fn take_slack(&self, weight: usize) -> bool {
        let take = |slack: usize| slack.checked_sub(weight);
        self.slack.try_update(Relaxed, Relaxed, take).is_ok()
    }

    /// For the core: the replica has `taken` further requests, and has yet to finish `unfinished`.
    #[inline]
    pub(crate) fn publish(&self, taken: usize, unfinished: usize, window_growth: usize) {
        self.window_growth.store(window_growth, Relaxed);
        if self.in_replica.load(Relaxed) != unfinished {
            self.in_replica.store(unfinished, SeqCst);
        }

        // Programs written for earlier releases pass requests to the core without admitting them.
        if taken > 0 {
            let subtract = |admitted: usize| Some(admitted.saturating_sub(taken));
            let _ = self.admitted.try_update(SeqCst, SeqCst, subtract);
        }
    }

    /// Queues a connection's next write. The caller's thread must then call [`WriteQueue::grant`].
    ///
    /// The place also covers those of its following writes that fit into an average place.
    /// Otherwise a pipeline of small writes would get only one of them through in each turn.
    pub(crate) fn join(
        self: &Arc<WriteQueue>,
        owner: (usize, ConnId),
        writes: Writes,
        debt: Debt,
    ) -> Place {
        let mut state = lock(&self.state);
        let room = state.queue.average().saturating_sub(writes.first);
        let spare = writes.spare_max.min(room);
        let weight = writes.first + spare;
        let key = state.queue.push(debt, weight, writes.following, owner);
        self.waiters.store(state.queue.len(), SeqCst);

        Place {
            queue: self.clone(),
            key,
            spare,
        }
    }

    /// Gives the room to the writes that are next. Returns their threads and connections, which the
    /// caller must wake.
    pub(crate) fn grant(
        &self,
        memory: &MemoryState,
        disk: &Backlog,
        now: Millis,
    ) -> Vec<(usize, ConnId)> {
        let mut state = lock(&self.state);
        let room = self.room(memory);
        let on_disk = disk.room_for_clients().saturating_sub(state.granted);
        let mut left = room.to_commit.min(room.in_memory).min(on_disk);

        let mut granted = Vec::new();
        let mut batches = Vec::new();
        let granted_before = state.granted;
        while left > 0
            && let Some((key, extension, owner)) = state.queue.pop(left)
        {
            state.granted += key.bytes;
            state.extend(key, extension);
            state.granted_at = Some(now);
            left = left.saturating_sub(key.bytes + extension);

            granted.push(owner);
            batches.extend(key.is_batch.then_some(key));
        }

        // A slow disk frees more room at once than the queue needs. The writers that it has just served
        // would take the rest before a batch had its turns, so they get one share of it, as each batch does.
        let share = left / (batches.len() + 1);
        for key in batches {
            state.extend(key, share);
        }

        self.admitted
            .fetch_add(state.granted - granted_before, SeqCst);
        self.waiters.store(state.queue.len(), SeqCst);
        granted
    }

    pub(crate) fn has_moved_since(&self, time: Millis) -> bool {
        lock(&self.state).granted_at.is_some_and(|at| at >= time)
    }
}

/// A write's place in the queue, and then the room that it was granted. Dropping it gives up either.
#[derive(Debug)]
pub(crate) struct Place {
    queue: Arc<WriteQueue>,
    key: Key,
    /// The part of its size for the requests after the first write.
    pub spare: usize,
}

impl Place {
    pub(crate) fn is_granted(&self) -> bool {
        !lock(&self.queue.state).queue.contains(self.key)
    }

    /// `debt` is the one with which it joined.
    pub(crate) fn deepen(&mut self, debt: Debt, following: usize) {
        self.key = lock(&self.queue.state)
            .queue
            .deepen(self.key, debt, following);
    }

    /// For the connection's next [`WriteQueue::join`], once the first write has proceeded.
    pub(crate) fn debt(&self) -> Debt {
        let state = lock(&self.queue.state);
        state.queue.debt(self.key, state.extension_of(self.key))
    }

    /// The further room that it was granted as a batch, which may take several turns to use.
    pub(crate) fn extension(&self) -> usize {
        lock(&self.queue.state).extension_of(self.key)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut state = lock(&self.queue.state);
        if state.queue.remove(self.key).is_some() {
            self.queue.waiters.store(state.queue.len(), SeqCst);
        } else {
            let weight = self.key.bytes + state.extensions.remove(&self.key).unwrap_or(0);
            state.granted -= weight;
            self.queue.admitted.fetch_sub(weight, SeqCst);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::commit_window::FLOOR_BYTES;
    use super::*;

    #[test]
    fn only_a_bounded_amount_of_much_smaller_writes_passes_a_large_one() {
        let queue = WriteQueue::default();
        let pass = |weight| {
            let passes = || queue.take_slack(weight).then(|| queue.on_submitted(weight));
            std::iter::from_fn(passes).take(1000).count()
        };

        queue.on_submitted(160_000);
        assert_eq!([10_001, 1000, 1000].map(pass), [0, 10, 0]);
    }

    #[test]
    fn a_batch_gets_half_of_a_large_commits_room_until_it_drops_its_place() {
        let queue = Arc::new(WriteQueue::default());
        let memory = MemoryState::default();
        let join = |n, following| {
            let writes = Writes {
                first: 10_000,
                following,
                spare_max: 0,
            };
            queue.join((0, ConnId(n)), writes, Debt::default())
        };

        let first = Vec::from_iter((1..=4).map(|n| join(n, 0)));
        let batch = join(5, 10 << 20);
        let later = Vec::from_iter((6..300).map(|n| join(n, 0)));
        queue.grant(&memory, &Backlog::default(), Millis(0));

        assert_eq!(batch.extension(), (FLOOR_BYTES - 10_000) / 2);
        assert!(first.iter().all(Place::is_granted));
        assert_eq!(later.iter().filter(|place| place.is_granted()).count(), 48);
        assert_eq!(queue.room(&memory).to_commit, 0);

        drop((first, batch, later));
        assert_eq!(queue.room(&memory).to_commit, FLOOR_BYTES);
    }

    #[test]
    fn batches_share_the_room_that_the_whole_queue_leaves() {
        let queue = Arc::new(WriteQueue::default());
        let memory = MemoryState::default();
        let join = |n, following| {
            let writes = Writes {
                first: 1000,
                following,
                spare_max: 0,
            };
            queue.join((0, ConnId(n)), writes, Debt::default())
        };

        let single = Vec::from_iter((1..=8).map(|n| join(n, 0)));
        let batches = [9, 10].map(|n| join(n, 10 << 20));
        queue.grant(&memory, &Backlog::default(), Millis(0));

        // They are also due about as much as the others have waiting.
        let is_a_third = |bytes: usize| bytes.abs_diff(FLOOR_BYTES / 3) < 10_000;
        assert!(single.iter().all(|place| place.extension() == 0));
        assert!(batches.iter().all(|place| is_a_third(place.extension())));
        assert!(is_a_third(queue.room(&memory).to_commit));

        drop((single, batches));
        assert_eq!(queue.room(&memory).to_commit, FLOOR_BYTES);
    }

    #[test]
    fn room_returns_when_the_replica_finishes_a_write_or_a_grant_goes_unused() {
        let queue = Arc::new(WriteQueue::default());
        let memory = MemoryState::default();
        let grant = || queue.grant(&memory, &Backlog::default(), Millis(7));

        queue.on_submitted(FLOOR_BYTES);
        queue.publish(FLOOR_BYTES, FLOOR_BYTES, 0);
        let writes = Writes {
            first: FLOOR_BYTES,
            ..Writes::default()
        };
        let [first, second, third] =
            [1, 2, 3].map(|n| queue.join((0, ConnId(n)), writes, Debt::default()));
        assert_eq!(grant(), []);
        assert!(!queue.has_moved_since(Millis(0)));

        queue.publish(0, 0, 0);
        assert_eq!(grant(), [(0, ConnId(1))]);
        assert!(first.is_granted() && !second.is_granted());
        assert!(queue.has_moved_since(Millis(7)) && !queue.has_moved_since(Millis(8)));

        drop((first, second));
        assert_eq!(grant(), [(0, ConnId(3))]);

        drop(third);
        assert!(!queue.has_waiters());
        assert_eq!(queue.room(&memory).to_commit, FLOOR_BYTES);
    }
}
