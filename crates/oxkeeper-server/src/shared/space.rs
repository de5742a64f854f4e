//! The shared view of free disk space. `persistence::space_thread` measures it.

use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use oxkeeper_machine::sync::{Condvar, Mutex, PoisonError};
use oxkeeper_machine::time::Duration;

#[derive(Default)]
pub(crate) struct SpaceState {
    /// Bytes of transactions since the start: handed to the disk thread, and written by it.
    queued: AtomicU64,
    written: AtomicU64,
    /// The value of `queued` at which the disk is full, once it has been measured.
    limit: AtomicU64,
    is_measured: AtomicBool,
    /// The value of `written` that triggers the next measurement.
    measure_at: AtomicU64,
    /// The size at which to roll the log while its volume is low, or else 0.
    roll_bytes: AtomicU64,
    /// For small writes once the disk is full.
    write_reserve: AtomicU64,
    has_new_write_reserve: AtomicBool,
    /// Writes that wait for space.
    stalled: AtomicUsize,
    installing: AtomicUsize,
    is_stopped: AtomicBool,
    /// Free bytes by configuration key.
    pub free: Mutex<Vec<(&'static str, u64)>>,
    is_due: Mutex<bool>,
    wake: Condvar,
}

/// Counts an activity until it is dropped.
pub(crate) struct Active<'a>(&'a AtomicUsize);

impl<'a> Active<'a> {
    fn new(count: &'a AtomicUsize) -> Active<'a> {
        count.fetch_add(1, Relaxed);
        Active(count)
    }
}

impl Drop for Active<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl SpaceState {
    /// Bytes of transactions that the disk can still take; `None` if its size is unknown.
    pub(crate) fn room(&self) -> Option<u64> {
        // The flag comes first: before the first measurement the limit is 0, which would read as a
        // full disk.
        self.is_measured.load(Acquire).then(|| {
            let room = self
                .limit
                .load(Relaxed)
                .saturating_sub(self.queued.load(Relaxed));
            if self.stalled.load(Relaxed) > 0 {
                0
            } else {
                room
            }
        })
    }

    /// How far the disk's queue may be extended. A member must write its queue before it can vote,
    /// and may be unable to free any space until it has a leader.
    pub(crate) fn backlog_max(&self) -> u64 {
        if !self.is_measured.load(Acquire) {
            return u64::MAX;
        }
        self.limit.load(Relaxed).saturating_sub(self.written()) / 2
    }

    pub(crate) fn is_full(&self) -> bool {
        self.room() == Some(0)
    }

    pub(crate) fn on_queued(&self, bytes: usize) {
        self.queued.fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn queued(&self) -> u64 {
        self.queued.load(Relaxed)
    }

    pub(crate) fn on_written(&self, bytes: usize) {
        let written = self.written.fetch_add(bytes as u64, Relaxed) + bytes as u64;
        if self.is_measured.load(Acquire) && written >= self.measure_at.load(Relaxed) {
            self.measure_now();
        }
    }

    pub(crate) fn written(&self) -> u64 {
        self.written.load(Relaxed)
    }

    /// Publishes a measurement that began at `written`. The next one is due after `step` more
    /// bytes.
    pub(crate) fn publish(&self, written: u64, room: u64, step: u64, roll_bytes: Option<u64>) {
        self.roll_bytes.store(roll_bytes.unwrap_or(0), Relaxed);
        let limit = if room == 0 {
            0
        } else {
            written.saturating_add(room)
        };
        self.limit.store(limit, Relaxed);
        self.measure_at.store(written + step, Relaxed);
        self.is_measured.store(true, Release);
    }

    pub(crate) fn set_write_reserve(&self, bytes: u64) {
        if self.write_reserve.swap(bytes, Relaxed) != bytes {
            self.has_new_write_reserve.store(true, Release);
        }
    }

    /// The reserve for small writes, if it has changed.
    #[inline]
    pub(crate) fn take_write_reserve(&self) -> Option<u64> {
        let is_new = self.has_new_write_reserve.load(Relaxed)
            && self.has_new_write_reserve.swap(false, Acquire);
        is_new.then(|| self.write_reserve.load(Relaxed))
    }

    pub(crate) fn roll_bytes(&self) -> Option<u64> {
        Some(self.roll_bytes.load(Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// The disk counts as full while a write waits for space.
    pub(crate) fn stalled(&self) -> Active<'_> {
        Active::new(&self.stalled)
    }

    /// The disk thread is finishing a leader's snapshot, so its writes must wait for space instead
    /// of failing.
    pub(crate) fn installing(&self) -> Active<'_> {
        Active::new(&self.installing)
    }

    pub(crate) fn is_installing(&self) -> bool {
        self.installing.load(Relaxed) > 0
    }

    /// Ends the measurements, and the wait of stalled writes.
    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Relaxed);
        if self.is_measured.load(Acquire) {
            self.measure_now();
        }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Relaxed)
    }

    pub(crate) fn measure_now(&self) {
        *lock(&self.is_due) = true;
        self.wake.notify_one();
    }

    /// Waits until a measurement is due, at most for `interval`.
    pub(crate) fn wait(&self, interval: Duration) {
        let mut is_due = lock(&self.is_due);
        if !*is_due {
            is_due = self
                .wake
                .wait_timeout(is_due, interval)
                .unwrap_or_else(PoisonError::into_inner);
        }
        *is_due = false;
    }
}

impl std::fmt::Debug for SpaceState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SpaceState")
            .field("room", &self.room())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_may_take_half_of_the_room_that_is_not_written_yet() {
        let space = SpaceState::default();
        assert_eq!(space.backlog_max(), u64::MAX);

        space.publish(0, 1000, 5000, None);
        space.on_queued(600);
        space.on_written(200);
        assert_eq!(space.backlog_max(), 400);

        space.publish(200, 0, 5000, None);
        assert_eq!(space.backlog_max(), 0);
    }
}
