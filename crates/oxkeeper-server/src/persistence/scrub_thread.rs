//! Slowly verifies old logs and snapshots in the background (`scrubRateInKb`), to find corruption
//! while the tree in memory is still a good copy. If recovery would need a corrupt file, it
//! requests a snapshot to supersede that file.

use crate::observability::metrics::Metrics;
use crate::shared::core_queue::CoreQueue;
use crate::util::supervisor::Supervisor;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::sync::{Arc, Weak};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_replica::Event;
use oxkeeper_storage::scrub::{CorruptFile, Pace, scrub};
use oxkeeper_storage::{Dirs, Disk};
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

/// The minimum time between the starts of two passes, and the delay before the first.
const ROUND_MIN: Duration = Duration::from_secs(3600);
const FIRST_DELAY: Duration = Duration::from_secs(60);

/// Bounds the time to notice that the server has stopped.
const SLEEP_MAX: Duration = Duration::from_millis(500);

/// Runs until the server is dropped.
pub(crate) fn run(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    core: Weak<CoreQueue>,
    metrics: Weak<Metrics>,
    bytes_per_second: u64,
) {
    let Some(supervisor) = core.upgrade().map(|core| core.supervisor.clone()) else {
        return;
    };

    let pace = pace(supervisor.clone(), metrics.clone(), bytes_per_second);
    let mut next = Instant::now() + FIRST_DELAY;
    let mut known = BTreeSet::new();

    while sleep_until(next, &supervisor, &metrics) {
        next = Instant::now() + ROUND_MIN;
        let found = scrub(disk.clone(), dirs, pace.clone());
        let (Some(core), Some(metrics)) = (core.upgrade(), metrics.upgrade()) else {
            return;
        };

        match found {
            // A halt fails the reads, which says nothing about the files.
            _ if supervisor.is_halted() => return,
            Ok(found) => {
                metrics.core.rotten_files.store(found.len() as u64, Relaxed);
                log_corrupt(&found, &mut known);
                if found.iter().any(|file| file.is_needed) {
                    core.enqueue(Event::SnapshotWanted);
                }
            }
            Err(error) => {
                tracing::warn!("cannot check old snapshots and logs for corruption: {error}")
            }
        }
    }
}

/// Logs each corrupt file once.
fn log_corrupt(found: &[CorruptFile], known: &mut BTreeSet<PathBuf>) {
    for CorruptFile {
        path,
        what,
        is_needed,
    } in found
    {
        if known.insert(path.clone()) {
            let then = if *is_needed {
                "Writing a new snapshot so that recovery does not need it"
            } else {
                "Recovery does not need it"
            };
            tracing::error!(
                "{} is corrupt or unreadable: {what}. {then}. Check the disk",
                path.display()
            );
        }
    }
}

/// Returns false if the server has stopped.
fn sleep_until(end: Instant, supervisor: &Supervisor, metrics: &Weak<Metrics>) -> bool {
    loop {
        if metrics.strong_count() == 0 {
            return false;
        }
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return true;
        }
        if !supervisor.sleep(left.min(SLEEP_MAX)) {
            return false;
        }
    }
}

/// Limits the read rate by sleeping before each read.
fn pace(supervisor: Supervisor, metrics: Weak<Metrics>, bytes_per_second: u64) -> Pace {
    Arc::new(move |bytes| {
        let time = Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64);
        if sleep_until(Instant::now() + time, &supervisor, &metrics) {
            Ok(())
        } else {
            Err(io::Error::other("the server has ended"))
        }
    })
}
