//! The disk thread: writes everything that is queued, syncs once, and reports its progress to the core. A failed write or sync
//! halts the server, because the disk's content is then unknown and nothing may be acknowledged.
//!
//! In an ensemble it also replaces the history: it truncates the log and recovers the rest, or installs a leader's snapshot.

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::startup::{EXIT_DISK_FAILED, EXIT_TRUNCATE_FAILED};

use super::metadata_thread::{self, MetadataQueue};
use super::{history_file, replacement};
use crate::observability::journal::{Event, Kind};
use crate::observability::metrics::groups::DiskMetrics;
use crate::observability::metrics::{Metrics, bump};
use crate::shared::core_queue::{CoreEvent, CoreQueue};
use crate::shared::history::ReceivedSnapshot;
use crate::shared::history::{DataFiles, StorageContext};
use crate::shared::options::Batching;
use crate::shared::space::SpaceState;
use crate::util::clock::millis_between;
use crate::util::lock::lock;
use crate::util::supervisor::FailureKind;
use oxkeeper_machine::sync::atomic::Ordering::Release;
use oxkeeper_machine::sync::{Arc, Condvar, Mutex, PoisonError};
use oxkeeper_machine::thread::Member;
use oxkeeper_machine::time::Instant;
use oxkeeper_replica::Input;
use oxkeeper_replica::admission_io::{AdmissionEvent, Store, When};
use oxkeeper_storage::log::SyncObserver;
use oxkeeper_storage::log::writer::slow_sync_text;
use oxkeeper_storage::recovery::anchor::Anchor;
use oxkeeper_storage::recovery::degraded::is_loss;
use oxkeeper_storage::recovery::startup::{RecoverOptions, recover};
use oxkeeper_storage::{Persister, StorageError, StorageResult};
use oxkeeper_types::persist::{Persist, Persisted};
use std::collections::VecDeque;
use std::path::Path;

pub enum DiskRequest {
    Persist(Persist),
    /// Replaces all data with a completely received snapshot from the leader.
    Install(Box<ReceivedSnapshot>),
}

/// The disk thread's input. It never blocks the core, which must keep handling timers and disk results, so the bound is
/// upstream: above `DISK_BYTES_MAX` of unsynced transactions, the server reads neither client writes nor its leader
/// ([`crate::shared::history::Backlog`]). Requests that were already on their way to the core come on top. An ensemble member
/// whose disk does not respond for `syncLimit` also gives up its role, and then receives nothing.
#[derive(Default)]
pub struct DiskQueue {
    waiting: Mutex<Waiting>,
    wake: Condvar,
    history: Arc<DataFiles>,
    space: Arc<SpaceState>,
    metadata: Arc<MetadataQueue>,
}

#[derive(Default)]
struct Waiting {
    requests: Vec<DiskRequest>,
    /// When each `put` happened, and how many of its requests still wait.
    arrivals: VecDeque<(Instant, usize)>,
    stopped: bool,
    /// The thread is blocked on `wake`.
    sleeping: bool,
    /// The history record has changed.
    woken: bool,
}

impl Waiting {
    /// Records that the oldest `count` requests leave the queue.
    fn measure(&mut self, mut count: usize, metrics: &DiskMetrics) {
        metrics.queue_size.add(self.requests.len() as u64);
        let now = Instant::now();
        while count > 0
            && let Some((since, waiting)) = self.arrivals.pop_front()
        {
            metrics.queue_ms.add_many((now - since).as_millis() as u64, waiting.min(count) as u64);
            if waiting > count {
                self.arrivals.push_front((since, waiting - count));
            }
            count = count.saturating_sub(waiting);
        }
    }
}

/// Bytes of transactions.
fn bytes(request: &Persist) -> usize {
    match request {
        Persist::Append { txn, .. } => txn.len(),
        _ => 0,
    }
}

impl DiskQueue {
    pub fn new(history: Arc<DataFiles>) -> DiskQueue {
        DiskQueue::with_budget(history, Arc::default())
    }

    pub(crate) fn with_budget(history: Arc<DataFiles>, space: Arc<SpaceState>) -> DiskQueue {
        DiskQueue { history, space, ..DiskQueue::default() }
    }

    /// Queues all `requests`. `received` holds the snapshots that they install, in the same order.
    pub fn put(&self, requests: &mut Vec<Persist>, received: &mut VecDeque<Box<ReceivedSnapshot>>) {
        if requests.is_empty() {
            return;
        }
        let total = requests.iter().map(bytes).sum();
        self.history.backlog.grow(total);
        self.space.on_queued(total);
        let mut waiting = lock(&self.waiting);
        waiting.arrivals.push_back((Instant::now(), requests.len()));
        waiting.requests.extend(requests.drain(..).map(|request| match request {
            Persist::InstallSnapshot { zxid } => {
                let snapshot = received.pop_front().expect("a snapshot is installed after it was received");
                assert_eq!(snapshot.tree.last_processed(), zxid, "the received snapshot has another zxid");
                DiskRequest::Install(snapshot)
            }
            request => DiskRequest::Persist(request),
        }));
        let sleeping = std::mem::take(&mut waiting.sleeping);
        drop(waiting);
        if sleeping {
            self.wake.notify_one();
        }
    }
    /// Makes the thread take an empty batch.
    pub(crate) fn wake(&self) {
        lock(&self.waiting).woken = true;
        self.wake.notify_one();
    }
    fn is_empty(&self) -> bool {
        lock(&self.waiting).requests.is_empty()
    }
    /// Ends the thread once the queue is empty.
    pub fn stop(&self) {
        self.space.stop();
        lock(&self.waiting).stopped = true;
        self.wake.notify_one();
    }
    /// The next batch, or `None` if the queue is stopped and empty. `synced` is when the previous batch was synced.
    fn take(&self, batching: &Batching, synced: Instant, metrics: &DiskMetrics) -> Option<Vec<DiskRequest>> {
        let batch_max = batching.transactions_max;
        let mut waiting = lock(&self.waiting);
        while waiting.requests.is_empty() && !waiting.stopped && !waiting.woken {
            waiting.sleeping = true;
            waiting = self.wake.wait(waiting).unwrap_or_else(PoisonError::into_inner);
        }
        let woken = std::mem::take(&mut waiting.woken);
        if waiting.requests.is_empty() {
            return woken.then(Vec::new);
        }
        // As in ZooKeeper's `SyncRequestProcessor`: wait until the batch is full, the delay is over, or nothing arrives for one
        // poll interval. Both times are 0 by default.
        while waiting.requests.len() < batch_max && !waiting.stopped {
            let timeout = batching.delay.saturating_sub(synced.elapsed()).min(batching.poll);
            if timeout.is_zero() {
                break;
            }
            let before = waiting.requests.len();
            waiting.sleeping = true;
            waiting = self.wake.wait_timeout(waiting, timeout).unwrap_or_else(PoisonError::into_inner);
            waiting.sleeping = false;
            if waiting.requests.len() == before {
                break;
            }
        }
        waiting.measure(batch_max, metrics);
        if waiting.requests.len() <= batch_max {
            return Some(std::mem::take(&mut waiting.requests));
        }
        let rest = waiting.requests.split_off(batch_max);
        Some(std::mem::replace(&mut waiting.requests, rest))
    }
}

/// The state of the disk thread.
pub struct DiskThread {
    pub core: Arc<CoreQueue>,
    pub metrics: Arc<Metrics>,
    pub server: StorageContext,
    pub queue: Arc<DiskQueue>,
    pub persister: Persister,
    /// `myid`, or 0 on a standalone server, as in the name of ZooKeeper's `SyncThread`.
    pub server_id: i64,
}

/// The server is halted, so the thread must not touch the files again.
struct Halted;

impl DiskThread {
    fn note_repair(&self, text: String) {
        self.core.incidents.journal.note(Kind::Repair, text);
    }

    /// Runs until the queue is stopped, and closes the log unless the server was halted.
    pub fn run(mut self) {
        self.persister.observe(Box::new(SlowSyncs {
            core: self.core.clone(),
            metrics: self.metrics.clone(),
            thread: format!("SyncThread:{}", self.server_id),
            threshold_ms: self.server.files.slow_sync.as_millis(),
            began: Instant::now(),
        }));

        let Ok(metadata_thread) = self.start_metadata_thread() else { return };
        let written = self.write_batches();
        self.queue.metadata.stop();
        self.core.supervisor.join(metadata_thread);

        if written.is_ok()
            && let Err(error) = self.persister.close()
        {
            tracing::warn!("cannot close the transaction log cleanly; the next start will recover it: {error}");
        }
    }

    fn start_metadata_thread(&mut self) -> Result<Member, Halted> {
        let queue = self.queue.metadata.clone();
        let server = self.server.clone();
        let supervisor = self.core.supervisor.clone();

        self.persister.defer_last_synced();
        supervisor.on_halt(&queue, MetadataQueue::stop);

        let spawned =
            self.core.supervisor.spawn("metadata", move || metadata_thread::run(&queue, &server, &supervisor));
        spawned.map_err(|error| self.fail(FailureKind::Disk, format!("cannot start the metadata thread: {error}")))
    }

    /// Passes the log's progress to the metadata thread.
    fn update_metadata(&mut self) {
        let last_synced = self.persister.take_last_synced();
        let new_log = self.persister.take_anchor();

        if new_log.is_some() {
            *lock(&self.server.history.member.new_log) = new_log;
        }
        if new_log.is_some() || last_synced.is_some() {
            self.queue.metadata.put(last_synced);
        }
    }

    /// Call this before any request but an append or a roll, so that an older update cannot overwrite what it records.
    fn flush_metadata(&self) -> Result<(), Halted> {
        self.queue.metadata.flush();
        self.check_running()
    }

    fn write_batches(&mut self) -> Result<(), Halted> {
        let queue = self.queue.clone();
        let mut synced = Instant::now();
        while let Some(batch) = queue.take(&self.server.files.batching, synced, &self.metrics.disk) {
            self.store_history(self.server.history.member.take_due())?;
            let mut persists = Vec::with_capacity(batch.len());
            for request in batch {
                match request {
                    DiskRequest::Persist(request @ Persist::TruncateLog { .. }) => {
                        self.persist(&mut persists)?;
                        self.truncate(request)?;
                    }
                    DiskRequest::Persist(request @ Persist::CurrentEpoch(epoch)) => {
                        self.persist(&mut persists)?;
                        let member = &self.server.history.member;
                        self.store_history(member.take_until(|when| when == When::BeforeEpoch(epoch)))?;
                        persists.push(request);
                    }
                    DiskRequest::Persist(request) => persists.push(request),
                    DiskRequest::Install(snapshot) => {
                        self.persist(&mut persists)?;
                        self.install(*snapshot)?;
                    }
                }
            }
            self.persist(&mut persists)?;
            self.store_history(self.server.history.member.take_due())?;
            synced = Instant::now();
        }
        self.flush_metadata()
    }

    fn check_running(&self) -> Result<(), Halted> {
        if self.core.supervisor.is_halted() { Err(Halted) } else { Ok(()) }
    }

    fn fail(&self, kind: FailureKind, message: String) -> Halted {
        self.core.supervisor.fail(kind, message);
        Halted
    }

    fn write_failed(&self, error: &StorageError) -> Halted {
        let message = format!(
            "the transaction log cannot be written, so the server stops. No acknowledged write is lost. Cause: {error}"
        );
        self.fail(FailureKind::Disk, message)
    }

    fn store_history(&self, stores: Vec<Store>) -> Result<(), Halted> {
        self.check_running()?;
        let Some(identity) = stores.last().map(|store| store.record.identity) else { return Ok(()) };
        history_file::store(&self.server, stores, false).map_err(|error| self.write_failed(&error))?;
        self.core.enqueue(oxkeeper_replica::Event::Admission(AdmissionEvent::Stored(identity)));
        Ok(())
    }

    /// After a truncation or a snapshot installation.
    fn bind_history(&mut self) -> StorageResult<()> {
        self.persister.take_anchor();
        history_file::bind(&self.server, Anchor::of_files(&*self.server.disk, &self.server.files.dirs)?)
    }

    /// Syncs and reports once per batch. A large batch is split, so that a slow disk is not mistaken for an unresponsive one.
    fn persist(&mut self, batch: &mut Vec<Persist>) -> Result<(), Halted> {
        // A roll waits for the end of its batch, which would otherwise have to sync two files.
        let count = batch.len();
        batch.retain(|request| !matches!(request, Persist::RollLog));
        if batch.len() < count {
            batch.push(Persist::RollLog);
        }

        let part_max = self.server.files.log.unsynced_bytes_max;
        while !batch.is_empty() {
            let mut length = 0;
            let is_full = |request: &Persist| {
                length += bytes(request);
                length >= part_max
            };
            let rest = match batch.iter().position(is_full) {
                Some(last) if last + 1 < batch.len() => batch.split_off(last + 1),
                _ => Vec::new(),
            };
            self.persist_part(batch)?;
            batch.extend(rest);
        }
        Ok(())
    }

    fn persist_part(&mut self, batch: &mut Vec<Persist>) -> Result<(), Halted> {
        if !batch.iter().all(|request| matches!(request, Persist::Append { .. } | Persist::RollLog)) {
            self.flush_metadata()?;
        }

        self.persister.roll_at(self.queue.space.roll_bytes());
        let (done, start, end) = self.metrics.disk.timed(|| self.persister.persist(batch));
        let done = done.map_err(|error| self.write_failed(&error))?;
        self.update_metadata();
        let appends = batch.iter().filter(|request| matches!(request, Persist::Append { .. })).count() as u64;
        if appends > 0 {
            self.metrics.core.batch_size.add(appends);
            self.metrics.disk.flush_ms.add(millis_between(start, end));
            self.metrics.disk.append_ms.add_shared(millis_between(start, end), appends);
        }
        let total = batch.iter().map(bytes).sum();
        self.server.history.backlog.shrink(total);
        self.queue.space.on_written(total);
        batch.clear();
        self.note_synced();
        if done.contains(&Persisted::Healed) {
            tracing::warn!("repaired from the leader's snapshot: this server is no longer degraded");
            self.note_repair("repaired from the leader's snapshot; no longer degraded".into());
        }
        let mut events: Vec<CoreEvent> = done.into_iter().map(|d| CoreEvent::Input(Input::Persisted(d))).collect();
        if self.queue.is_empty() {
            self.core.put_and_work(&mut events);
        } else {
            self.core.put(&mut events);
        }
        Ok(())
    }

    fn note_synced(&self) {
        self.server.history.synced.store(self.persister.last().0, Release);
    }

    /// Truncates the log to the leader's history, and rebuilds the tree from the rest (QP040, QP057).
    fn truncate(&mut self, request: Persist) -> Result<(), Halted> {
        let Persist::TruncateLog { zxid } = request else { unreachable!("not a truncation request") };
        tracing::warn!("Truncating log to get in sync with the leader {zxid}");
        self.note_repair(format!("truncating the uncommitted transactions after {zxid}"));
        self.flush_metadata()?;
        let history = self.server.history.clone();
        let _files = history.end_generation();
        self.check_running()?;
        let truncated =
            replacement::prepare(&self.server, None, zxid).and_then(|()| self.truncate_and_recover(request));
        match truncated.and_then(|event| self.bind_history().map(|()| event)) {
            Ok(event) => self.core.put_one(event),
            Err(error) if self.server.files.recover.heals && is_loss(&error) => {
                let message = format!("the truncated log is unreadable; restarting to be repaired by peers: {error}");
                return Err(self.fail(FailureKind::RestartRequired, message));
            }
            Err(error) => {
                let message = format!("Not able to truncate the log {zxid}: {error}. The server stops");
                return Err(self.fail(FailureKind::Truncation, message));
            }
        }
        Ok(())
    }

    fn truncate_and_recover(&mut self, request: Persist) -> StorageResult<CoreEvent> {
        let done = self.persister.persist(&[request])?;
        match done[..] {
            [Persisted::Truncated { .. }] => {}
            [cannot @ Persisted::CannotTruncate { .. }] => return Ok(CoreEvent::Input(Input::Persisted(cannot))),
            _ => unreachable!("unexpected result of a truncation: {done:?}"),
        }
        let options = RecoverOptions {
            epochs: false,
            heals: false,
            recent_max: 0,
            in_service: true,
            ..self.server.files.recover.clone()
        };
        let recovered = recover(self.server.disk.clone(), &self.server.files.dirs, &options)?;
        self.persister.restart_after(recovered.last)?;
        self.note_synced();
        Ok(CoreEvent::Input(Input::StateReplaced { tree: Box::new(recovered.tree) }))
    }

    /// Nothing of the old history may be replayed on top of the snapshot (BG013).
    fn install(&mut self, snapshot: ReceivedSnapshot) -> Result<(), Halted> {
        let ReceivedSnapshot { tree, writer } = snapshot;
        let zxid = tree.last_processed();
        let trailers = self.server.files.snapshot.trailers(zxid, tree.digest());
        self.flush_metadata()?;
        let history = self.server.history.clone();
        let _files = history.end_generation();
        self.check_running()?;
        let space = self.queue.space.clone();
        let _waits = space.installing();
        let prepared = replacement::prepare(&self.server, Some(&tree), zxid);
        let installed = prepared.and_then(|()| self.persister.install(writer, &trailers, zxid));
        match installed.and_then(|file| self.bind_history().map(|()| file)) {
            Ok(file) => {
                tracing::info!("installed the leader's snapshot as {}", file.path.display());
                self.note_repair(format!("replaced its data with the leader's snapshot at {}", file.zxid));
            }
            Err(error) => return Err(self.write_failed(&error)),
        }
        self.note_synced();
        self.core.put_one(CoreEvent::Input(Input::StateReplaced { tree: Box::new(tree) }));
        Ok(())
    }
}

/// Logs slow syncs with the text of ZooKeeper's `FileTxnLog.commit`, which alerts match.
struct SlowSyncs {
    core: Arc<CoreQueue>,
    metrics: Arc<Metrics>,
    thread: String,
    threshold_ms: u128,
    began: Instant,
}

impl SyncObserver for SlowSyncs {
    fn sync_begins(&mut self, _: &Path) {
        self.began = Instant::now();
    }
    fn sync_ended(&mut self, _: &Path, file_bytes: u64) {
        let took = self.began.elapsed();
        let took_ms = took.as_millis();
        self.metrics.core.sync_ms.add(took_ms as u64);
        self.metrics.disk.fsync.add(took.as_micros() as u64, 1);
        if took_ms > self.threshold_ms {
            bump(&self.metrics.core.slow_syncs, 1);
            tracing::warn!("{}", slow_sync_text(&self.thread, took_ms as u64, file_bytes));
            let stall = Event::lasting(Kind::DiskStall, took_ms as i64, "a sync of the transaction log was slow");
            self.core.incidents.journal.record(stall);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::field::{Field, Visit};
    use tracing::span;

    /// Keeps the text of every event.
    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<String>>>);

    impl Visit for Lines {
        fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
            if field.name() == "message" {
                lock(&self.0).push(format!("{value:?}"));
            }
        }
    }

    impl tracing::Subscriber for Lines {
        fn enabled(&self, _: &tracing::Metadata<'_>) -> bool {
            true
        }
        fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
            span::Id::from_u64(1)
        }
        fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
        fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
        fn event(&self, event: &tracing::Event<'_>) {
            event.record(&mut self.clone());
        }
        fn enter(&self, _: &span::Id) {}
        fn exit(&self, _: &span::Id) {}
    }

    #[test]
    fn slow_sync_is_counted_and_logged_with_zookeepers_text() {
        let (lines, metrics, log) = (Lines::default(), Arc::new(Metrics::new(1)), Path::new("log.1"));
        let thread = "SyncThread:3".to_owned();
        let mut syncs = SlowSyncs {
            core: Arc::default(),
            metrics: metrics.clone(),
            thread,
            threshold_ms: 1000,
            began: Instant::now(),
        };
        tracing::subscriber::with_default(lines.clone(), || {
            syncs.sync_begins(log);
            syncs.threshold_ms = u128::MAX;
            syncs.sync_ended(log, 8208);
            assert!(lock(&lines.0).is_empty(), "it was not slow");
            syncs.threshold_ms = 1000;
            syncs.began -= Duration::from_millis(1500);
            syncs.sync_ended(log, 8208);
        });
        let logged = lock(&lines.0).join("\n");
        let rest = logged.strip_prefix("fsync-ing the write ahead log in SyncThread:3 took ").expect(&logged);
        let took_ms: u64 = rest.split("ms").next().unwrap().parse().unwrap();
        assert!(took_ms >= 1500, "{logged}");
        assert!(
            logged.contains("ms which will adversely effect operation latency.File size is 8208 bytes. "),
            "{logged}"
        );
        assert_eq!(metrics.core.slow_syncs.load(std::sync::atomic::Ordering::Relaxed), 1);
    }
    use oxkeeper_machine::time::Duration;

    const LONG: Duration = Duration::from_secs(3600);

    fn queue_of(requests: usize) -> DiskQueue {
        let queue = DiskQueue::default();
        queue.put(&mut vec![Persist::RollLog; requests], &mut VecDeque::new());
        queue
    }
    fn batching(transactions_max: usize, delay: Duration, poll: Duration) -> Batching {
        Batching { transactions_max, delay, poll }
    }
    fn taken(queue: &DiskQueue, batching: &Batching, synced: Instant) -> usize {
        queue.take(batching, synced, &DiskMetrics::default()).map_or(0, |batch| batch.len())
    }

    #[test]
    fn batch_without_delay_takes_the_queue_up_to_its_limit() {
        let (queue, at_once) = (queue_of(5), batching(3, Duration::ZERO, Duration::ZERO));
        assert_eq!([0; 2].map(|_| taken(&queue, &at_once, Instant::now())), [3, 2]);
    }

    #[test]
    fn full_batch_or_stop_ends_the_delay() {
        let (queue, delayed) = (queue_of(5), batching(3, LONG, LONG));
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
        assert!(queue.take(&delayed, Instant::now(), &DiskMetrics::default()).is_none());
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
        let (synced, delay) = (Instant::now(), Duration::from_millis(30));
        assert_eq!(taken(&queue_of(1), &batching(3, delay, LONG), synced), 1);
        assert!(synced.elapsed() >= delay, "{:?}", synced.elapsed());
        // The delay has passed, so the next batch does not wait.
        assert_eq!(taken(&queue_of(1), &batching(3, delay, LONG), synced), 1);
    }
}
