//! The scans that are running, or whose results have not been fetched. Times are microseconds on
//! the monotonic clock.

use super::{Error, ErrorKind, Notes, Result};
use crate::util::lock::lock;
use oxkeeper_incident::changes::Progress;
use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Condvar, Mutex};
use oxkeeper_types::Id;
use serde_json::Value;
use std::collections::BTreeMap;

const SCANS_MAX: usize = 4;

/// An overloaded server can delay a poll for as long as its client keeps the connection.
const ABANDONED_MICROS: u64 = 60_000_000;

/// After this long without a poll, a scan gives way to one that needs its slot or its memory.
const IDLE_MICROS: u64 = 5_000_000;

pub(super) struct Scan {
    /// The result depends on the identities, so only they may fetch it.
    pub ids: Arc<[Id]>,
    pub progress: Arc<Progress>,
    pub result: Mutex<Option<Result<(Value, Notes)>>>,
    pub finished: Condvar,
    /// When it is cancelled unless it is polled again.
    deadline: AtomicU64,
}

impl Scan {
    pub(super) fn is_wanted(&self, now: u64) -> bool {
        now < self.deadline.load(Relaxed)
    }

    pub(super) fn cancel(&self) {
        self.deadline.store(0, Relaxed);
    }
}

#[derive(Default)]
pub(super) struct Scans(Mutex<BTreeMap<String, Arc<Scan>>>);

impl Scans {
    pub(super) fn start(&self, id: &str, ids: Arc<[Id]>, now: u64) -> Result<Arc<Scan>> {
        self.drop_abandoned(now);
        if self.count() >= SCANS_MAX {
            self.cancel_idle(now);
        }

        let mut scans = lock(&self.0);
        if scans.len() >= SCANS_MAX {
            let busy = format!(
                "{SCANS_MAX} scans are already running on this server; try again, or use another \
                 member"
            );
            return Err(Error(ErrorKind::Unavailable, busy));
        }

        let scan = Arc::new(Scan {
            ids,
            progress: Arc::default(),
            result: Mutex::default(),
            finished: Condvar::default(),
            deadline: (now + ABANDONED_MICROS).into(),
        });
        scans.insert(id.into(), scan.clone());
        Ok(scan)
    }

    pub(super) fn poll(&self, id: &str, ids: &[Id], now: u64) -> Result<Arc<Scan>> {
        let unknown = "this server does not know the scan: it was cancelled or not polled in \
                       time, or the connection has moved; run the command again";
        let scans = lock(&self.0);
        let scan = scans
            .get(id)
            .filter(|scan| *scan.ids == *ids && scan.is_wanted(now))
            .ok_or_else(|| Error(ErrorKind::NotFound, unknown.into()))?;

        scan.deadline.store(now + ABANDONED_MICROS, Relaxed);
        Ok(scan.clone())
    }

    /// How many of the `wanted` bytes a new scan gets. Each leaves half of `memory` to the next.
    pub(super) fn make_room(&self, memory: u64, wanted: u64, now: u64) -> u64 {
        if memory >> self.count() < wanted {
            self.cancel_idle(now);
        }
        wanted.min(memory >> self.count())
    }

    fn count(&self) -> usize {
        lock(&self.0).len()
    }

    pub(super) fn remove(&self, id: &str) {
        lock(&self.0).remove(id);
    }

    /// Frees their slots at once, although their threads end only at their next check.
    fn cancel_idle(&self, now: u64) {
        self.drop_abandoned(now);
        lock(&self.0).retain(|_, scan| {
            let is_idle =
                scan.is_wanted(now) && !scan.is_wanted(now + ABANDONED_MICROS - IDLE_MICROS);
            if is_idle {
                scan.cancel();
            }
            !is_idle
        });
    }

    /// Frees the results that were never fetched.
    pub(super) fn drop_abandoned(&self, now: u64) {
        // A thread that is still running holds a reference too.
        lock(&self.0).retain(|_, scan| scan.is_wanted(now) || Arc::strong_count(scan) > 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_survives_a_late_poll_unless_another_needs_its_slot() {
        let scans = Scans::default();
        let starts = |id, second: u64| scans.start(id, [].into(), second * 1_000_000).is_ok();
        let is_known = |id, second: u64| scans.poll(id, &[], second * 1_000_000).is_ok();

        assert!(starts("late", 0));
        assert!(starts("b", 30) && starts("c", 30) && starts("d", 30));
        assert!(is_known("late", 33));

        let running = ["b", "c", "d"].map(|id| lock(&scans.0)[id].clone());
        assert!(!starts("fifth", 34));
        assert!(starts("fifth", 36));
        assert!(!is_known("b", 36) && !running[0].is_wanted(36_000_000));
        assert!(is_known("late", 92));
        assert!(!is_known("fifth", 97));
    }

    #[test]
    fn an_export_cancels_an_idle_scan_only_if_it_needs_its_memory() {
        for (memory, is_kept) in [(200, true), (199, false)] {
            let scans = Scans::default();
            assert!(scans.start("idle", [].into(), 0).is_ok());

            assert_eq!(scans.make_room(memory, 100, IDLE_MICROS), 100);
            assert_eq!(scans.poll("idle", &[], IDLE_MICROS).is_ok(), is_kept);
        }
    }
}
