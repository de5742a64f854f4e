//! The disk thread: writes everything that is queued, syncs once, and reports its progress to the
//! core. A failed write or sync halts the server, because the disk's content is then unknown and
//! nothing may be acknowledged.
//!
//! In an ensemble it also replaces the history: it truncates the log and recovers the rest, or
//! installs a leader's snapshot.

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::startup::{EXIT_DISK_FAILED, EXIT_TRUNCATE_FAILED};

pub use super::disk_queue::{DiskQueue, DiskRequest};

use super::disk_queue::{backlog_bytes, bytes, is_logging};
use super::group_commit::{GroupCommit, Synced};
use super::history_file;
use super::metadata_thread::{self, MetadataQueue};
use super::pieces::{Pieces, count_to_fill};
use super::replacement::Plan;
use crate::observability::journal::{Event, Kind};
use crate::observability::metrics::{Metrics, bump};
use crate::shared::core_message::CoreMessage;
use crate::shared::core_queue::CoreQueue;
use crate::shared::history::{ReceivedSnapshot, StorageContext};
use crate::shared::needed_files::NeededFiles;
use crate::util::clock::millis_between;
use crate::util::command_target::command_target;
use crate::util::lock::lock;
use crate::util::supervisor::FailureKind;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::SeqCst;
use oxkeeper_machine::thread::Member;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_replica::Event as ReplicaEvent;
use oxkeeper_replica::admission_io::{AdmissionEvent, Store, When};
use oxkeeper_storage::log::SyncObserver;
use oxkeeper_storage::log::writer::slow_sync_text;
use oxkeeper_storage::names::SnapshotFile;
use oxkeeper_storage::recovery::anchor::Anchor;
use oxkeeper_storage::recovery::degraded::is_loss;
use oxkeeper_storage::recovery::startup::{RecoverOptions, recover};
use oxkeeper_storage::snapshot::{SnapshotDigest, Trailers};
use oxkeeper_storage::{Persister, StorageError, StorageResult, snapshot};
use oxkeeper_tree::Tree;
use oxkeeper_types::persist::{Persist, Persisted};
use oxkeeper_types::{Epoch, Millis, Zxid};
use std::path::Path;

/// The polling interval while the core drops the tree.
const DROP_POLL: Duration = Duration::from_millis(1);

/// How long a stop may spend on a backlog that it could abandon.
const STOP_PATIENCE: Millis = Millis(2000);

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

/// The first requests of a batch, which one sync has made durable.
struct Part {
    count: usize,
    done: Vec<Persisted>,
    /// In microseconds.
    start: u64,
    end: u64,
}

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

        let Ok(metadata_thread) = self.start_metadata_thread() else {
            return;
        };
        let written = self.write_batches();
        self.queue.metadata.stop();
        self.core.supervisor.join(metadata_thread);

        if written.and_then(|()| self.check_running()).is_ok() {
            self.close();
        }
    }

    /// No acknowledged write depends on this, so a full disk does not fail a clean stop.
    fn close(mut self) {
        let member = &self.server.history.member;
        let mut stores = member.take_until(|when| when == When::AtStop);
        stores.extend(member.take_due());

        let close = |history: Option<&_>| self.persister.close_with(history);
        if let Err(error) = history_file::store_with(&self.server, stores, false, close) {
            tracing::warn!(
                "cannot close the transaction log cleanly; the next start will recover it: {error}"
            );
        }
    }

    fn start_metadata_thread(&mut self) -> Result<Member, Halted> {
        let queue = self.queue.metadata.clone();
        let server = self.server.clone();
        let supervisor = self.core.supervisor.clone();

        self.persister.defer_last_synced();
        supervisor.on_halt(&queue, MetadataQueue::stop);

        let spawned = self.core.supervisor.spawn("metadata", move || {
            metadata_thread::run(&queue, &server, &supervisor)
        });
        spawned.map_err(|error| {
            self.fail(
                FailureKind::Disk,
                format!("cannot start the metadata thread: {error}"),
            )
        })
    }

    /// Passes the log's progress to the metadata thread.
    fn update_metadata(&mut self) {
        let last_synced = self.persister.take_last_synced();
        let new_log = self.persister.take_anchor();

        if let Some(log) = new_log {
            lock(&self.server.history.needed).on_new_log(log.zxid());
            *lock(&self.server.history.member.new_log) = new_log;
        }
        if new_log.is_some() || last_synced.is_some() {
            self.queue.metadata.put(last_synced);
        }
    }

    /// Call this before a step that rewrites `.lastSynced` itself, so that an older update cannot
    /// overwrite it. That is every step but an append or a roll. A new log stays pending for
    /// `.history`.
    fn take_over_metadata(&self) -> Result<(), Halted> {
        self.queue.metadata.cancel();
        self.check_running()
    }

    /// Carries out the queued requests in order until the queue is stopped. A truncation, a new
    /// current epoch or a snapshot first makes everything before it durable.
    fn write_batches(&mut self) -> Result<(), Halted> {
        let queue = self.queue.clone();
        let mut synced = Instant::now();
        let mut group_commit = GroupCommit::new();

        while let Some(batch) = queue.take(&self.server.files.batching, synced, &self.metrics.disk)
        {
            self.store_history(self.server.history.member.take_due())?;
            let mut persists = Vec::with_capacity(batch.len());
            for request in batch {
                match request {
                    DiskRequest::Persist(request @ Persist::TruncateLog { .. }) => {
                        self.persist(&mut persists)?;
                        self.truncate(request)?;
                    }
                    DiskRequest::Persist(Persist::CurrentEpoch(epoch)) => {
                        self.persist(&mut persists)?;
                        self.enter_epoch(epoch)?;
                    }
                    DiskRequest::Persist(request) => persists.push(request),
                    DiskRequest::Install(snapshot) => {
                        self.persist(&mut persists)?;
                        self.install(*snapshot)?;
                    }
                }
            }

            let logged = self.persist_checked(&mut persists, Self::check_stop_is_prompt)?;
            self.store_history(self.server.history.member.take_due())?;
            synced = Instant::now();

            // An operator's `flushDelay` replaces the automatic wait.
            let batching = &self.server.files.batching;
            if let Some(logged) = logged.filter(|_| batching.delay.is_zero())
                && let Some(wait) = group_commit.on_synced(&logged, batching.transactions_max)
            {
                let queued = queue.gather(wait, synced);
                group_commit.on_waited(&logged, synced.elapsed(), queued);
            }
        }

        Ok(())
    }

    fn check_running(&self) -> Result<(), Halted> {
        if self.core.supervisor.is_halted() {
            Err(Halted)
        } else {
            Ok(())
        }
    }

    /// A stop abandons a backlog that a slow disk would take long to log, as a crash would. `rest`
    /// is the end of the current batch.
    fn check_stop_is_prompt(&self, rest: &[Persist]) -> Result<(), Halted> {
        let history = &self.server.history;
        let backlog = &history.backlog;

        // Read after the stop, when no further snapshot can succeed.
        let snapshot = || Zxid(history.begun_snapshot.load(SeqCst));
        let may_abandon = backlog.bytes() as u64 > backlog.loggable_within(STOP_PATIENCE)
            && self.queue.is_stopped_with_only_appends()
            && is_expendable(rest, snapshot());
        if !may_abandon {
            return Ok(());
        }

        tracing::warn!(
            "stopping although the transaction log is {} MiB behind. No acknowledged write is lost. \
             Check the disk",
            backlog.bytes() >> 20
        );
        Err(Halted)
    }

    fn fail(&self, kind: FailureKind, message: String) -> Halted {
        self.core.supervisor.fail(kind, message);
        Halted
    }

    fn write_failed(&self, error: &StorageError) -> Halted {
        let error = error.with_config(command_target());
        let message = format!(
            "the transaction log cannot be written, so the server stops. No acknowledged write is \
             lost. Cause: {error}"
        );
        self.fail(FailureKind::Disk, message)
    }

    /// Writes the newest of these records to `.history`, and notifies the core.
    fn store_history(&self, stores: Vec<Store>) -> Result<(), Halted> {
        self.check_running()?;
        let Some(identity) = stores.last().map(|store| store.record.identity) else {
            return Ok(());
        };

        history_file::store(&self.server, stores, false)
            .map_err(|error| self.write_failed(&error))?;
        self.core
            .enqueue(ReplicaEvent::Admission(AdmissionEvent::Stored(identity)));
        Ok(())
    }

    /// Stores a new current epoch, together with the `.history` that must precede it.
    fn enter_epoch(&mut self, epoch: Epoch) -> Result<(), Halted> {
        self.take_over_metadata()?;
        let member = &self.server.history.member;
        let stores = member.take_until(|when| when == When::BeforeEpoch(epoch));
        let identity = stores.last().map(|store| store.record.identity);

        let (stored, ..) = self.metrics.disk.timed(|| {
            history_file::store_with(&self.server, stores, false, |history| {
                self.persister.enter_epoch(epoch, history)
            })
        });
        stored.map_err(|error| self.write_failed(&error))?;

        if let Some(identity) = identity {
            self.core
                .enqueue(ReplicaEvent::Admission(AdmissionEvent::Stored(identity)));
        }
        self.core
            .enqueue(ReplicaEvent::Persisted(Persisted::CurrentEpoch(epoch)));
        Ok(())
    }

    /// Binds `.history` to the files that a truncation or a snapshot installation has left.
    fn bind_history(&mut self) -> StorageResult<()> {
        let disk = &*self.server.disk;
        let dirs = &self.server.files.dirs;
        let needed = NeededFiles::find(disk, dirs, None)?;
        *lock(&self.server.history.needed) = needed;

        self.persister.take_anchor();
        history_file::bind(&self.server, Anchor::of_files(disk, dirs)?)
    }

    /// The size at which to roll the log without a snapshot, so that a purge can free a low disk.
    fn roll_bytes(&self) -> u64 {
        let bytes = self.queue.space.roll_bytes();
        bytes
            .filter(|_| !lock(&self.server.history.needed).is_at_log_limit())
            .unwrap_or(u64::MAX)
    }

    fn persist(&mut self, batch: &mut Vec<Persist>) -> Result<Option<Synced>, Halted> {
        self.persist_checked(batch, |_, _| Ok(()))
    }

    /// Syncs and reports once per batch. A large batch is split, so that a slow disk is not
    /// mistaken for an unresponsive one. Returns the last part, if it held only transactions.
    /// Before each part, `check` gets what is left.
    fn persist_checked(
        &mut self,
        batch: &mut Vec<Persist>,
        check: fn(&Self, &[Persist]) -> Result<(), Halted>,
    ) -> Result<Option<Synced>, Halted> {
        // A roll waits for the end of its batch, which would otherwise have to sync two files.
        let count = batch.len();
        batch.retain(|request| !matches!(request, Persist::RollLog));
        if batch.len() < count {
            batch.push(Persist::RollLog);
        }

        let mut synced = None;
        while !batch.is_empty() {
            check(self, batch)?;
            let part = self.persist_part(batch)?;
            synced = self.report(batch, part);
        }
        Ok(synced)
    }

    /// Makes the first requests of `batch` durable.
    fn persist_part(&mut self, batch: &[Persist]) -> Result<Part, Halted> {
        let backlog = &self.server.history.backlog;
        let memory_max = backlog.batch_bytes_max();
        let piece_bytes = self.server.files.log.unsynced_bytes_max.min(memory_max);
        self.persister.roll_at(self.roll_bytes());

        // A disk that is short of space needs the rolls between the parts.
        let is_low = self.queue.space.roll_bytes().is_some();
        if is_low {
            backlog.forget_bandwidth();
        }
        let is_covered = || {
            self.persister
                .may_persist_pieces(self.queue.metadata.written())
        };
        let pieces = Pieces::of(batch, piece_bytes, backlog.shared_bytes_max())
            .filter(|_| !is_low && is_covered());

        let count;
        let (done, start, end) = if let Some(mut pieces) = pieces {
            let persist = || self.persister.persist_pieces(&mut pieces);
            let timed = self.metrics.disk.timed(persist);
            count = pieces.count;
            timed
        } else {
            count = count_to_fill(batch, piece_bytes);
            let part = &batch[..count];
            if !part.iter().all(is_logging) {
                self.take_over_metadata()?;
            }
            self.metrics.disk.timed(|| self.persister.persist(part))
        };

        let done = done.map_err(|error| self.write_failed(&error))?;
        self.update_metadata();
        Ok(Part {
            count,
            done,
            start,
            end,
        })
    }

    /// Removes the part from `requests` and notifies the core. Returns its measurements if it held
    /// only transactions.
    fn report(&self, requests: &mut Vec<Persist>, part: Part) -> Option<Synced> {
        let Part {
            count,
            done,
            start,
            end,
        } = part;
        let batch = &requests[..count];

        let total: usize = batch.iter().map(bytes).sum();
        let appends = batch
            .iter()
            .filter(|request| matches!(request, Persist::Append { .. }))
            .count() as u64;
        if appends > 0 {
            let millis = millis_between(start, end);
            self.metrics.core.batch_size.add(appends);
            self.metrics.disk.flush_ms.add(millis);
            self.metrics.disk.append_ms.add_shared(millis, appends);
            self.server.history.backlog.time_sync(total, millis);
        }

        let backlog = &self.server.history.backlog;
        backlog.on_synced(batch.iter().map(backlog_bytes).sum());
        self.queue.space.on_written(total);

        let queued = self.queue.len();
        let synced = match batch.last() {
            Some(&Persist::Append { zxid, .. }) if appends == batch.len() as u64 => {
                let duration = Duration::from_micros(end.saturating_sub(start));
                Some(Synced {
                    count: batch.len(),
                    bytes: total,
                    last: zxid,
                    duration,
                    queued,
                })
            }
            _ => None,
        };

        requests.drain(..count);
        self.note_synced();
        if done.contains(&Persisted::Healed) {
            tracing::warn!(
                "repaired from the leader's snapshot: this server is no longer degraded"
            );
            self.note_repair("repaired from the leader's snapshot; no longer degraded".into());
        }

        let mut events: Vec<CoreMessage> = done
            .into_iter()
            .map(|d| CoreMessage::Replica(ReplicaEvent::Persisted(d)))
            .collect();
        // With nothing else to write, this thread may run the core's round itself.
        if queued == 0 {
            self.core.enqueue_and_work(&mut events);
        } else if !events.is_empty() {
            self.core.enqueue_all(events);
        }
        synced
    }

    fn note_synced(&self) {
        lock(&self.server.history.positions).note(self.persister.log());
        self.server.history.on_synced(self.persister.last());
    }

    /// Truncates the log to the leader's history, and rebuilds the tree from the rest. The
    /// truncation is durable before anything newer is logged.
    fn truncate(&mut self, request: Persist) -> Result<(), Halted> {
        let Persist::TruncateLog { zxid } = request else {
            unreachable!("not a truncation request")
        };

        tracing::warn!("Truncating log to get in sync with the leader {zxid}");
        self.note_repair(format!(
            "truncating the uncommitted transactions after {zxid}"
        ));

        self.take_over_metadata()?;
        let history = self.server.history.clone();
        let _files = history.end_generation();
        self.check_running()?;

        let prepared = Plan::new(&self.server, None, None, zxid).execute(&self.server);
        let done = prepared.and_then(|()| self.persister.persist(&[request]));
        let tree_bytes = self.server.handover.read().tree.memory().live;
        if matches!(done.as_deref(), Ok([Persisted::Truncated { .. }]))
            && tree_bytes > self.core.memory.second_tree_max()
        {
            self.drop_tree("the truncated log")?;
        }

        let truncated = done.and_then(|done| self.recover_truncated(&done));
        match truncated.and_then(|event| self.bind_history().map(|()| event)) {
            Ok(event) => self.core.enqueue(event),
            Err(error) if self.server.files.recover.heals && is_loss(&error) => {
                let error = error.with_config(command_target());
                let message = format!(
                    "the truncated log is unreadable; restarting to be repaired by peers: {error}"
                );
                return Err(self.fail(FailureKind::RestartRequired, message));
            }
            Err(error) => {
                let error = error.with_config(command_target());
                let message =
                    format!("Not able to truncate the log {zxid}: {error}. The server stops");
                return Err(self.fail(FailureKind::Truncation, message));
            }
        }
        Ok(())
    }

    /// Waits until the core has freed the tree. From then on, this thread must either replace it or
    /// end the server.
    fn drop_tree(&self, source: &str) -> Result<(), Halted> {
        tracing::info!(
            "there is no memory for two trees; dropping the old one before loading {source}"
        );
        self.core.enqueue(ReplicaEvent::DropTree);

        while !self.server.handover.read().tree.is_outline() {
            // At a shutdown the core ends first.
            if self.queue.is_stopped() || !self.core.supervisor.sleep(DROP_POLL) {
                return Err(Halted);
            }
        }
        Ok(())
    }

    /// Loads the leader's snapshot when there is no memory for two trees. No other file has changed
    /// yet, so a restart brings the old tree back.
    fn load_in_place(&self, file: &SnapshotFile) -> Result<Tree, Halted> {
        self.drop_tree("the leader's snapshot")?;

        let loaded = snapshot::load(&*self.server.disk, file, self.server.files.recover.tree)
            .map_err(|error| {
                let message = format!(
                    "the received snapshot is unusable; restarting with the previous data: {}",
                    error.fact()
                );
                self.fail(FailureKind::RestartRequired, message)
            })?;
        if loaded.acls_missing > 0 {
            tracing::warn!(
                "{} nodes in the leader's snapshot refer to a missing ACL",
                loaded.acls_missing
            );
        }

        self.check_running()?;
        Ok(loaded.tree)
    }

    /// The core's message after a truncation: the recovered tree, or that the log cannot be
    /// truncated.
    fn recover_truncated(&mut self, done: &[Persisted]) -> StorageResult<CoreMessage> {
        match done[..] {
            [Persisted::Truncated { .. }] => {}
            [cannot @ Persisted::CannotTruncate { .. }] => {
                return Ok(CoreMessage::Replica(ReplicaEvent::Persisted(cannot)));
            }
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
        Ok(CoreMessage::Replica(ReplicaEvent::StateReplaced {
            tree: Box::new(recovered.tree),
        }))
    }

    /// The trailers of a leader's snapshot. A fuzzy one gets the digest of the transaction at which
    /// it becomes exact, as in ZooKeeper's own files, so that recovery compares no earlier one.
    fn trailers_of(&self, tree: &Tree) -> Trailers {
        let options = &self.server.files.snapshot;
        let mut trailers = options.trailers(tree.last_processed(), tree.digest());

        if let Some(trailer) = &mut trailers.digest
            && let Some((zxid, version, digest)) = tree.awaited_snapshot_digest()
        {
            *trailer = SnapshotDigest {
                zxid,
                version,
                digest,
            };
        }
        trailers
    }

    /// Replaces all logs and snapshots with the leader's snapshot, and gives the core its tree.
    /// Nothing of the old history may be replayed on top of it (ZOOKEEPER-3642).
    fn install(&mut self, snapshot: ReceivedSnapshot) -> Result<(), Halted> {
        let ReceivedSnapshot {
            mut tree,
            mut writer,
        } = snapshot;
        let zxid = tree.last_processed();
        let trailers = self.trailers_of(&tree);

        self.take_over_metadata()?;
        let history = self.server.history.clone();
        let _files = history.end_generation();
        self.check_running()?;
        let space = self.queue.space.clone();
        let _waits = space.installing();

        let unloaded = tree
            .is_outline()
            .then(|| writer.seal(&trailers))
            .transpose();
        let unloaded = unloaded.map_err(|error| self.write_failed(&error))?;
        let plan = Plan::new(&self.server, Some(&tree), unloaded.as_ref(), zxid);
        if let Some(file) = &unloaded {
            let awaited = tree.awaited_snapshot_digest();
            tree = self.load_in_place(file)?;
            if let Some((end, version, digest)) = awaited {
                tree.await_snapshot_digest(end, version, digest, zxid);
            }
        }

        let prepared = plan.execute(&self.server);
        let installed = prepared.and_then(|()| self.persister.install(writer, &trailers, zxid));
        match installed.and_then(|file| self.bind_history().map(|()| file)) {
            Ok(file) => {
                tracing::info!("installed the leader's snapshot as {}", file.path.display());
                self.note_repair(format!(
                    "replaced its data with the leader's snapshot at {}",
                    file.zxid
                ));
            }
            Err(error) => return Err(self.write_failed(&error)),
        }

        self.note_synced();
        self.core.enqueue(ReplicaEvent::StateReplaced {
            tree: Box::new(tree),
        });
        Ok(())
    }
}

/// Whether ZooKeeper could take over the files without these last requests. It needs a log that
/// reaches the newest `snapshot`, and the epoch of the last transaction.
fn is_expendable(rest: &[Persist], snapshot: Zxid) -> bool {
    matches!(rest[0], Persist::Append { zxid, .. } if zxid > snapshot)
        && rest.iter().all(is_logging)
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
            tracing::warn!(
                "{}",
                slow_sync_text(&self.thread, took_ms as u64, file_bytes)
            );
            let stall = Event::lasting(
                Kind::DiskStall,
                took_ms as i64,
                "a sync of the transaction log was slow",
            );
            self.core.incidents.journal.record(stall);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_machine::sync::Mutex;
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

    fn append(zxid: i64) -> Persist {
        let txn = bytes::Bytes::new();
        let zxid = Zxid(zxid);
        Persist::Append { zxid, txn }
    }

    #[test]
    fn a_stop_needs_the_log_up_to_the_snapshot() {
        let rest = [append(7), append(8), Persist::RollLog];

        assert!(is_expendable(&rest, Zxid(6)));
        assert!(!is_expendable(&rest, Zxid(7)));
    }

    #[test]
    fn a_stop_needs_an_epoch_in_the_batch_or_in_the_queue() {
        let epochs = [Persist::AcceptedEpoch, Persist::CurrentEpoch].map(|new| new(Epoch(2)));
        for epoch in epochs {
            assert!(!is_expendable(&[append(7), epoch.clone()], Zxid(6)));

            let queue = DiskQueue::default();
            queue.put(&mut vec![append(8)], &mut Default::default());
            queue.stop();
            assert!(queue.is_stopped_with_only_appends());
            queue.put(&mut vec![epoch], &mut Default::default());
            assert!(!queue.is_stopped_with_only_appends());
        }
    }

    #[test]
    fn slow_sync_is_counted_and_logged_with_zookeepers_text() {
        let lines = Lines::default();
        let metrics = Arc::new(Metrics::new(1));
        let log = Path::new("log.1");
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
        let rest = logged
            .strip_prefix("fsync-ing the write ahead log in SyncThread:3 took ")
            .expect(&logged);
        let took_ms: u64 = rest.split("ms").next().unwrap().parse().unwrap();
        assert!(took_ms >= 1500, "{logged}");
        assert!(
            logged.contains(
                "ms which will adversely effect operation latency.File size is 8208 bytes. "
            ),
            "{logged}"
        );
        assert_eq!(
            metrics
                .core
                .slow_syncs
                .load(std::sync::atomic::Ordering::Relaxed),
            1
        );
    }
}
