//! The disk thread's queue, and how its requests are collected into batches.

use super::group_commit::Wait;
use super::metadata_thread::MetadataQueue;
use crate::observability::metrics::groups::DiskMetrics;
use crate::shared::history::{DataFiles, ReceivedSnapshot};
use crate::shared::options::Batching;
use crate::shared::space::SpaceState;
use crate::util::lock::lock;
use oxkeeper_machine::sync::{Arc, Condvar, Mutex, PoisonError};
use oxkeeper_machine::time::Instant;
use oxkeeper_replica::internal::weight;
use oxkeeper_types::persist::Persist;
use std::collections::VecDeque;

/// The entries for which the queue keeps memory once it is empty.
const CAPACITY_KEPT: usize = 1024;

pub enum DiskRequest {
    Persist(Persist),
    /// Replaces all data with a completely received snapshot from the leader.
    Install(Box<ReceivedSnapshot>),
}

/// The disk thread's input. It never blocks the core, which must keep handling timers and disk
/// results, so the bound is upstream: while the [`crate::shared::history::Backlog`] is full, the
/// server reads neither client writes nor its leader. Requests that were already on their way to
/// the core come on top. A voter whose disk does not respond for `syncLimit` also gives up its role,
/// and then receives nothing.
#[derive(Default)]
pub struct DiskQueue {
    waiting: Mutex<Waiting>,
    wake: Condvar,
    history: Arc<DataFiles>,
    pub(super) space: Arc<SpaceState>,
    pub(super) metadata: Arc<MetadataQueue>,
}

#[derive(Default)]
struct Waiting {
    requests: VecDeque<DiskRequest>,
    /// When each `put` happened, and how many of its requests still wait.
    arrivals: VecDeque<(Instant, usize)>,
    stopped: bool,
    /// The thread is blocked on `wake`.
    sleeping: bool,
    /// The history record has changed.
    woken: bool,
    /// An election waits for all `requests`.
    hurried: bool,
    /// During a group commit's wait: how many requests end it.
    awaited: usize,
}

impl Waiting {
    /// Other requests belong to an election, and wait for no batch to fill.
    fn is_only_logging(&self) -> bool {
        let mut requests = self.requests.iter();
        requests.all(|request| matches!(request, DiskRequest::Persist(it) if is_logging(it)))
    }

    /// Records that the oldest `count` requests leave the queue.
    fn measure(&mut self, mut count: usize, metrics: &DiskMetrics) {
        metrics.queue_size.add(self.requests.len() as u64);
        let now = Instant::now();
        while count > 0
            && let Some((since, waiting)) = self.arrivals.pop_front()
        {
            metrics
                .queue_ms
                .add_many((now - since).as_millis() as u64, waiting.min(count) as u64);
            if waiting > count {
                self.arrivals.push_front((since, waiting - count));
            }
            count = count.saturating_sub(waiting);
        }
    }
}

/// Bytes of transactions.
pub(super) fn bytes(request: &Persist) -> usize {
    match request {
        Persist::Append { txn, .. } => txn.len(),
        _ => 0,
    }
}

/// What a request adds to the backlog.
pub(super) fn backlog_bytes(request: &Persist) -> usize {
    match request {
        Persist::Append { txn, .. } => weight(txn.len()),
        _ => 0,
    }
}

/// Whether a request only continues the log.
pub(super) fn is_logging(request: &Persist) -> bool {
    matches!(request, Persist::Append { .. } | Persist::RollLog)
}

impl DiskQueue {
    pub fn new(history: Arc<DataFiles>) -> DiskQueue {
        DiskQueue::with_budget(history, Arc::default())
    }

    pub(crate) fn with_budget(history: Arc<DataFiles>, space: Arc<SpaceState>) -> DiskQueue {
        DiskQueue {
            history,
            space,
            ..DiskQueue::default()
        }
    }

    /// Queues all `requests`. `received` holds the snapshots that they install, in the same order.
    pub fn put(&self, requests: &mut Vec<Persist>, received: &mut VecDeque<Box<ReceivedSnapshot>>) {
        if requests.is_empty() {
            return;
        }

        let backlog = &self.history.backlog;
        backlog.grow(requests.iter().map(backlog_bytes).sum());
        self.space.on_queued(requests.iter().map(bytes).sum());

        let mut waiting = lock(&self.waiting);
        if waiting.awaited > 0 && !requests.iter().all(is_logging) {
            waiting.awaited = 0;
        }
        waiting.arrivals.push_back((Instant::now(), requests.len()));
        waiting
            .requests
            .extend(requests.drain(..).map(|request| match request {
                Persist::InstallSnapshot { zxid } => {
                    let snapshot = received
                        .pop_front()
                        .expect("a snapshot is installed after it was received");
                    assert_eq!(
                        snapshot.tree.last_processed(),
                        zxid,
                        "the received snapshot has another zxid"
                    );
                    DiskRequest::Install(snapshot)
                }
                request => DiskRequest::Persist(request),
            }));

        // During a group commit's wait, only the last awaited request wakes the thread.
        let sleeping =
            waiting.requests.len() >= waiting.awaited && std::mem::take(&mut waiting.sleeping);
        drop(waiting);
        if sleeping {
            self.wake.notify_one();
        }
    }

    /// Makes the thread take all that is queued now, without delay and in one batch.
    pub(crate) fn hurry(&self) {
        let mut waiting = lock(&self.waiting);
        waiting.hurried = !waiting.requests.is_empty();
        waiting.awaited = 0;
        self.wake.notify_one();
    }

    /// Makes the thread take an empty batch.
    pub(crate) fn wake(&self) {
        lock(&self.waiting).woken = true;
        self.wake.notify_one();
    }

    pub(super) fn is_stopped(&self) -> bool {
        lock(&self.waiting).stopped
    }

    /// Whether it is stopped, and all that remains would continue the log.
    pub(super) fn is_stopped_with_only_appends(&self) -> bool {
        let waiting = lock(&self.waiting);
        waiting.stopped && waiting.is_only_logging()
    }

    pub(super) fn len(&self) -> usize {
        lock(&self.waiting).requests.len()
    }

    /// Lets the next batch grow, and returns its size. An election's requests end the wait.
    pub(super) fn gather(&self, wait: Wait, synced: Instant) -> usize {
        let mut waiting = lock(&self.waiting);
        if waiting.is_only_logging() && !waiting.hurried {
            waiting.awaited = wait.count;
        }

        while waiting.requests.len() < waiting.awaited && !waiting.stopped {
            let timeout = wait.timeout.saturating_sub(synced.elapsed());
            if timeout.as_micros() == 0 {
                break;
            }
            waiting.sleeping = true;
            waiting = self
                .wake
                .wait_timeout(waiting, timeout)
                .unwrap_or_else(PoisonError::into_inner);
        }

        waiting.sleeping = false;
        waiting.awaited = 0;
        waiting.requests.len()
    }

    /// Ends the thread once the queue is empty.
    pub fn stop(&self) {
        self.space.stop();
        lock(&self.waiting).stopped = true;
        self.wake.notify_one();
    }

    /// The next batch, or `None` if the queue is stopped and empty. `synced` is when the previous
    /// batch was synced.
    pub(super) fn take(
        &self,
        batching: &Batching,
        synced: Instant,
        metrics: &DiskMetrics,
    ) -> Option<Vec<DiskRequest>> {
        let batch_max = batching.transactions_max;
        let mut waiting = lock(&self.waiting);
        while waiting.requests.is_empty() && !waiting.stopped && !waiting.woken {
            waiting.sleeping = true;
            waiting = self
                .wake
                .wait(waiting)
                .unwrap_or_else(PoisonError::into_inner);
        }

        let woken = std::mem::take(&mut waiting.woken);
        if waiting.requests.is_empty() {
            return woken.then(Vec::new);
        }

        // As in ZooKeeper's `SyncRequestProcessor`: wait until the batch is full, the delay is
        // over, or nothing arrives for one poll interval. Both times are 0 by default.
        while waiting.requests.len() < batch_max && !waiting.stopped && !waiting.hurried {
            let timeout = batching
                .delay
                .saturating_sub(synced.elapsed())
                .min(batching.poll);
            if timeout.is_zero() || !waiting.is_only_logging() {
                break;
            }

            let before = waiting.requests.len();
            waiting.sleeping = true;
            waiting = self
                .wake
                .wait_timeout(waiting, timeout)
                .unwrap_or_else(PoisonError::into_inner);
            waiting.sleeping = false;
            if waiting.requests.len() == before {
                break;
            }
        }

        let is_awaited = std::mem::take(&mut waiting.hurried) || waiting.stopped;
        let mut count = waiting.requests.len();
        if !is_awaited && !self.history.backlog.has_slow_syncs() {
            count = count.min(batch_max);
        }
        waiting.measure(count, metrics);
        let batch = waiting.requests.drain(..count).collect();

        if waiting.requests.is_empty() {
            waiting.requests.shrink_to(CAPACITY_KEPT);
            waiting.arrivals.shrink_to(CAPACITY_KEPT);
        }
        Some(batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_machine::time::Duration;

    const LONG: Duration = Duration::from_secs(3600);

    fn queue_of(requests: usize) -> DiskQueue {
        let queue = DiskQueue::default();
        queue.put(&mut vec![Persist::RollLog; requests], &mut VecDeque::new());
        queue
    }

    fn batching(transactions_max: usize, delay: Duration, poll: Duration) -> Batching {
        Batching {
            transactions_max,
            delay,
            poll,
        }
    }

    fn taken(queue: &DiskQueue, batching: &Batching, synced: Instant) -> usize {
        queue
            .take(batching, synced, &DiskMetrics::default())
            .map_or(0, |batch| batch.len())
    }

    #[test]
    fn batch_without_delay_takes_the_queue_up_to_its_limit() {
        let queue = queue_of(5);
        let at_once = batching(3, Duration::ZERO, Duration::ZERO);
        assert_eq!(
            [0; 2].map(|_| taken(&queue, &at_once, Instant::now())),
            [3, 2]
        );
    }

    #[test]
    fn a_slow_sync_takes_the_whole_queue() {
        let queue = queue_of(5);
        queue.history.backlog.time_sync(100, 50);
        let at_once = batching(3, Duration::ZERO, Duration::ZERO);
        assert_eq!(taken(&queue, &at_once, Instant::now()), 5);
    }

    #[test]
    fn full_batch_or_stop_ends_the_delay() {
        let queue = queue_of(5);
        let delayed = batching(3, LONG, LONG);
        assert_eq!(taken(&queue, &delayed, Instant::now()), 3);

        std::thread::scope(|scope| {
            let rest = scope.spawn(|| taken(&queue, &delayed, Instant::now()));
            queue.put(&mut vec![Persist::RollLog], &mut VecDeque::new());
            assert_eq!(rest.join().unwrap(), 3, "a later request joins the batch");

            let rest = scope.spawn(|| taken(&queue, &delayed, Instant::now()));
            queue.put(&mut vec![Persist::RollLog], &mut VecDeque::new());
            queue.stop();
            assert_eq!(rest.join().unwrap(), 1);
        });
        assert!(
            queue
                .take(&delayed, Instant::now(), &DiskMetrics::default())
                .is_none()
        );
    }

    #[test]
    fn an_epoch_ends_the_delay() {
        let queue = queue_of(1);
        let epoch = Persist::AcceptedEpoch(oxkeeper_types::Epoch(1));
        queue.put(&mut vec![epoch], &mut VecDeque::new());
        assert_eq!(taken(&queue, &batching(3, LONG, LONG), Instant::now()), 2);
    }

    #[test]
    fn an_election_or_a_stop_takes_the_whole_queue_without_delay() {
        for hurry in [DiskQueue::hurry, DiskQueue::stop] {
            for count in [2, 5] {
                let queue = queue_of(count);
                hurry(&queue);
                let taken = taken(&queue, &batching(3, LONG, LONG), Instant::now());
                assert_eq!(taken, count);
                assert!(!lock(&queue.waiting).hurried);
            }
        }
    }

    #[test]
    fn delay_ends_when_no_request_arrives() {
        let start = Instant::now();
        let poll = Duration::from_millis(20);
        assert_eq!(taken(&queue_of(1), &batching(3, LONG, poll), start), 1);
        assert!(start.elapsed() >= poll, "{:?}", start.elapsed());
    }

    #[test]
    fn delay_counts_from_the_last_sync() {
        let synced = Instant::now();
        let delay = Duration::from_millis(30);
        assert_eq!(taken(&queue_of(1), &batching(3, delay, LONG), synced), 1);
        assert!(synced.elapsed() >= delay, "{:?}", synced.elapsed());
        // The delay has passed, so the next batch does not wait.
        assert_eq!(taken(&queue_of(1), &batching(3, delay, LONG), synced), 1);
    }

    #[test]
    fn the_awaited_requests_or_an_epoch_end_a_group_commit() {
        let epoch = Persist::AcceptedEpoch(oxkeeper_types::Epoch(1));

        for (mut arriving, expected) in [(vec![Persist::RollLog; 2], 3), (vec![epoch], 2)] {
            let queue = queue_of(1);
            std::thread::scope(|scope| {
                scope.spawn(|| queue.put(&mut arriving, &mut VecDeque::new()));
                assert_eq!(
                    queue.gather(
                        Wait {
                            count: 3,
                            timeout: LONG
                        },
                        Instant::now()
                    ),
                    expected
                );
            });
        }
    }
}
