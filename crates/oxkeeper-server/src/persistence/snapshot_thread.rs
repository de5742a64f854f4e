//! The snapshot thread: writes frozen images of the tree, one at a time while writes continue, and
//! purges old files. It holds the read lock only while it serialises one piece of an image.
//!
//! While the log is being written, the thread syncs each piece and then pauses for as long as the
//! piece took. A write therefore never waits behind more than one piece, and the pace adapts to the
//! disk. It does not pause while saved nodes pile up.

use crate::observability::metrics::{CoreMetrics, Metrics, bump};
use crate::shared::core_queue::CoreQueue;
use crate::shared::history::{DataFiles, StorageContext};
use crate::shared::image_reader::read_piece;
use crate::shared::server_state::ServerState;
use crate::util::lock::lock;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::SeqCst;
use oxkeeper_machine::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_replica::Event;
use oxkeeper_storage::StorageError;
use oxkeeper_storage::purge::purge;
use oxkeeper_storage::snapshot::SnapshotWriter;
use oxkeeper_tree::{ImageId, ImageProgress, Tree};
use oxkeeper_types::Zxid;
use std::path::PathBuf;

/// The longest wait for a job.
const WAIT_MAX: Duration = Duration::from_secs(3600);

/// The longest pause between two pieces.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The log counts as being written for this long after a sync.
const LOG_ACTIVITY: Duration = Duration::from_secs(1);

/// The pause before a request that led to no snapshot is repeated.
const REQUEST_BACKOFF: Duration = Duration::from_secs(10);

/// A snapshot to be written.
pub struct Job {
    pub image: ImageId,
    pub zxid: Zxid,
    /// The history generation that the image belongs to.
    pub generation: u64,
}

/// Submits jobs to the snapshot thread. The replica has at most one in flight.
pub struct SnapshotJobs(pub Sender<Job>);

impl SnapshotJobs {
    pub fn begin(&self, image: ImageId, zxid: Zxid, generation: u64) {
        self.0
            .send(Job {
                image,
                zxid,
                generation,
            })
            .expect("the snapshot thread lives as long as the core");
    }
}

/// Requests snapshots for a thread that keeps wanting one until it exists.
#[derive(Default)]
pub(super) struct SnapshotRequests {
    /// When a snapshot was last requested, and how many had finished by then.
    last: Option<(Instant, u64)>,
}

impl SnapshotRequests {
    /// Repeats a request at once only after a snapshot has succeeded. A member without a leader
    /// postpones it.
    pub(super) fn send(&mut self, history: &DataFiles, core: &CoreQueue) {
        let finished = history.snapshots_finished.load(SeqCst);
        let has_succeeded =
            |before| finished > before && history.last_snapshot.load(SeqCst) != Zxid::NONE.0;

        if self
            .last
            .is_none_or(|(at, before)| has_succeeded(before) || at.elapsed() >= REQUEST_BACKOFF)
        {
            self.last = Some((Instant::now(), finished));
            core.enqueue(Event::SnapshotWanted);
        }
    }
}

/// Runs until the core drops its [`SnapshotJobs`].
pub fn run(
    server: StorageContext,
    serving: &ServerState,
    core: Arc<CoreQueue>,
    metrics: Arc<Metrics>,
    jobs: Receiver<Job>,
) {
    let started = Instant::now();
    let mut timer = PurgeTimer::new(server.files.purge_interval);
    loop {
        match jobs.recv_timeout(timer.wait(started.elapsed())) {
            Ok(job) => {
                let zxid = write(&server, serving, &core, &metrics.core, &job);
                core.enqueue(Event::SnapshotDone { zxid });
                // After the event, because the core drops snapshot requests while it considers one
                // to be in progress.
                server
                    .history
                    .last_snapshot
                    .store(zxid.unwrap_or(Zxid::NONE).0, SeqCst);
                server.history.snapshots_finished.fetch_add(1, SeqCst);
            }
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => {}
        }

        if timer.is_due(started.elapsed()) {
            clean_up(&server);
        }
    }
}

/// Schedules a purge at start-up and then once per interval, like ZooKeeper's
/// `DatadirCleanupManager`. Times are relative to the server's start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PurgeTimer {
    /// `None`: never.
    interval: Option<Duration>,
    next: Duration,
}

impl PurgeTimer {
    pub fn new(interval: Option<Duration>) -> PurgeTimer {
        PurgeTimer {
            interval: interval.filter(|interval| !interval.is_zero()),
            next: Duration::ZERO,
        }
    }

    /// How long the thread may sleep.
    pub fn wait(&self, now: Duration) -> Duration {
        self.interval
            .map_or(Duration::MAX, |_| self.next.saturating_sub(now))
            .min(WAIT_MAX)
    }

    /// Whether a purge is due. If so, schedules the next at a multiple of the interval, skipping
    /// any that were missed.
    pub fn is_due(&mut self, now: Duration) -> bool {
        let Some(interval) = self.interval.filter(|_| now >= self.next) else {
            return false;
        };

        let passed = (now - self.next).as_nanos() / interval.as_nanos() + 1;
        self.next += interval.saturating_mul(u32::try_from(passed).unwrap_or(u32::MAX));
        true
    }
}

/// Writes a snapshot and returns its zxid, or logs the failure. A failed snapshot is not fatal,
/// because the log still has every transaction.
fn write(
    server: &StorageContext,
    serving: &ServerState,
    core: &CoreQueue,
    metrics: &CoreMetrics,
    job: &Job,
) -> Option<Zxid> {
    let start = Instant::now();
    match write_image(server, serving, core, job) {
        Ok(path) => {
            let took = start.elapsed();
            metrics.snapshot_ms.add(took.as_millis() as u64);
            tracing::info!("wrote {} in {} ms", path.display(), took.as_millis());
            Some(job.zxid)
        }
        Err(SnapshotError::Stopping) => {
            tracing::info!("abandoned the snapshot at {} for shutdown", job.zxid);
            None
        }
        Err(reason @ SnapshotError::Replaced) => {
            tracing::info!("abandoned the snapshot at {}: {reason}", job.zxid);
            None
        }
        Err(error) => {
            bump(&metrics.snapshot_errors, 1);
            tracing::error!(
                "no snapshot was written; the next one is tried after snapCount transactions. \
                 {error}"
            );
            None
        }
    }
}

/// Why a snapshot was not completed.
#[derive(Debug, thiserror::Error)]
enum SnapshotError {
    #[error("{0}")]
    Storage(#[from] StorageError),
    #[error("the leader replaced this server's history while it was being written")]
    Replaced,
    #[error("It fell behind the writes while memory was short; check the disk")]
    Abandoned,
    #[error("the server is stopping")]
    Stopping,
}

fn write_image(
    server: &StorageContext,
    serving: &ServerState,
    core: &CoreQueue,
    job: &Job,
) -> Result<PathBuf, SnapshotError> {
    let StorageContext {
        history,
        disk,
        files,
        ..
    } = server;
    history.begun_snapshot.store(job.zxid.0, SeqCst);
    super::history_file::before_snapshot(server, job.zxid)?;
    let _files = history.own_files();

    let (mut cursor, digest) = read_image(server, serving, job, |tree| {
        (tree.image_cursor(job.image), tree.image_digest(job.image))
    })?;
    let mut writer = SnapshotWriter::create(
        disk.clone(),
        &files.dirs,
        job.zxid,
        files.snapshot.compression,
    )?;

    let mut piece = Vec::with_capacity(2 * files.image_piece_bytes);
    let mut progress = ImageProgress::More;
    let mut synced = history.synced.load(SeqCst);
    let mut synced_at = None;
    while progress != ImageProgress::Done {
        let began = Instant::now();
        piece.clear();
        progress = read_image(server, serving, job, |tree| {
            read_piece(core, tree, &mut cursor, &mut piece, files.image_piece_bytes)
        })?;
        writer.write(&piece)?;

        let latest = history.synced.load(SeqCst);
        if latest != synced {
            synced = latest;
            synced_at = Some(began);
        }
        let may_pause = progress == ImageProgress::More && !core.memory.should_free_saved();
        if may_pause && synced_at.is_some_and(|at| began - at < LOG_ACTIVITY) {
            writer.sync_written()?;
            oxkeeper_machine::thread::sleep(began.elapsed().min(PAUSE_MAX));
        }
    }

    let file = writer.finish(&files.snapshot.trailers(job.zxid, digest))?;
    lock(&history.needed).on_snapshot(file.clone());
    Ok(file.path)
}

/// Calls `read` under the read lock, unless the job's snapshot can no longer be completed.
fn read_image<T>(
    server: &StorageContext,
    serving: &ServerState,
    job: &Job,
    read: impl FnOnce(&Tree) -> T,
) -> Result<T, SnapshotError> {
    if serving.is_stopping() {
        return Err(SnapshotError::Stopping);
    }

    serving.yield_to_waiters();
    let state = server.handover.read();
    if server.history.generation() != job.generation {
        return Err(SnapshotError::Replaced);
    }
    if !state.tree.has_image(job.image) {
        return Err(SnapshotError::Abandoned);
    }

    Ok(read(&state.tree))
}

pub(crate) fn clean_up(server: &StorageContext) {
    let StorageContext {
        history,
        disk,
        files,
        ..
    } = server;
    let _files = history.own_files();

    match purge(&**disk, &files.dirs, files.snapshots_kept) {
        Ok(purged) => purged
            .removed
            .iter()
            .for_each(|path| tracing::info!("removed {}", path.display())),
        Err(error) => tracing::warn!("cannot purge old snapshots and logs: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// Advances simulated time as the thread would, and returns the hours at which purges were due.
    fn purges(timer: &mut PurgeTimer, hours: u32) -> Vec<u32> {
        let mut now = Duration::ZERO;
        let mut due = Vec::new();
        while now <= HOUR * hours {
            if timer.is_due(now) {
                due.push((now.as_secs() / 3600) as u32);
            }
            now += timer.wait(now).max(Duration::from_secs(1));
        }
        due
    }

    #[test]
    fn purges_run_at_start_and_at_every_interval() {
        let mut daily = PurgeTimer::new(Some(HOUR * 24));
        assert_eq!(
            purges(&mut daily, 24 * 10),
            (0..=10).map(|day| day * 24).collect::<Vec<_>>()
        );
        assert!(purges(&mut PurgeTimer::new(None), 24 * 10).is_empty());
        assert!(purges(&mut PurgeTimer::new(Some(Duration::ZERO)), 24).is_empty());
        assert_eq!(
            purges(&mut PurgeTimer::new(Some(HOUR)), 5),
            [0, 1, 2, 3, 4, 5]
        );
    }

    #[test]
    fn missed_purges_are_skipped() {
        let mut timer = PurgeTimer::new(Some(HOUR));
        assert!(timer.is_due(Duration::ZERO) && !timer.is_due(HOUR - Duration::from_millis(1)));
        assert_eq!(timer.wait(HOUR / 2), HOUR / 2);
        assert!(timer.is_due(HOUR * 50 + HOUR / 3));
        assert!(!timer.is_due(HOUR * 51 - Duration::from_millis(1)) && timer.is_due(HOUR * 51));
    }

    #[test]
    fn the_longest_interval_does_not_overflow() {
        let mut timer = PurgeTimer::new(Some(Duration::from_millis(u64::MAX)));
        assert!(timer.is_due(Duration::ZERO) && !timer.is_due(HOUR * 1_000_000));
        assert_eq!(timer.wait(HOUR), WAIT_MAX);
    }
}
