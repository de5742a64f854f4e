//! The size of the disk's queue, and when it must hold up those who add to it.

use super::sync_latency::{SLOW_MS_MIN, SyncLatency, WRITE_MS_MAX};
use super::write_pause::pause_for;
use crate::util::lock::lock;
use oxkeeper_machine::sync::Mutex;
use oxkeeper_machine::sync::atomic::AtomicUsize;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::time::Duration;
use oxkeeper_proto::internal::WritePause;
use oxkeeper_storage::log::writer::UNSYNCED_BYTES_MAX;
use oxkeeper_types::Millis;
use oxkeeper_types::limits::DISK_BYTES_MAX;

/// Bytes waiting to be logged, counted from when a request is read. Producers check it for
/// back-pressure.
#[derive(Debug)]
pub struct Backlog {
    bytes: AtomicUsize,
    bytes_max: AtomicUsize,
    /// The limit while memory is plentiful.
    for_window: AtomicUsize,
    /// What it may hold before the limit begins to count.
    spare: AtomicUsize,
    /// What this server's clients may add although it is full.
    credit: AtomicUsize,
    sync_latency: Mutex<SyncLatency>,
    /// Its last estimate.
    pub(crate) sync_ms: AtomicUsize,
    pub(crate) confirmed_sync_ms: AtomicUsize,
    /// `syncLimit`, after which the disk counts as hung.
    sync_limit_ms: AtomicUsize,
    /// How long the last sync took, including its writes.
    last_sync_ms: AtomicUsize,
    /// How fast the disk takes pieces that share a sync. 0 unless its latency calls for that.
    bytes_per_ms: AtomicUsize,
}

impl Default for Backlog {
    fn default() -> Backlog {
        Backlog {
            bytes: AtomicUsize::new(0),
            bytes_max: AtomicUsize::new(DISK_BYTES_MAX),
            for_window: AtomicUsize::new(0),
            spare: AtomicUsize::new(0),
            credit: AtomicUsize::new(0),
            sync_latency: Mutex::default(),
            sync_ms: AtomicUsize::new(0),
            confirmed_sync_ms: AtomicUsize::new(0),
            sync_limit_ms: AtomicUsize::new(usize::MAX),
            last_sync_ms: AtomicUsize::new(0),
            bytes_per_ms: AtomicUsize::new(0),
        }
    }
}

impl Backlog {
    pub fn grow(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Relaxed);
    }

    pub fn shrink(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Relaxed);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// A ZooKeeper learner ignores pauses, and can keep the backlog full for ever. This server's clients
    /// therefore get a quarter of what each sync frees.
    pub(crate) fn on_synced(&self, bytes: usize) {
        let credit = if self.is_full() { bytes / 4 } else { 0 };
        self.credit.store(credit, Relaxed);
        self.shrink(bytes);
    }

    /// Like [`Backlog::grow`], for a write of this server's client.
    #[inline]
    pub(crate) fn on_submitted(&self, bytes: usize) {
        self.grow(bytes);
        let spend = |credit: usize| (credit > 0).then(|| credit.saturating_sub(bytes));
        let _ = self.credit.try_update(Relaxed, Relaxed, spend);
    }

    pub(crate) fn time_sync(&self, bytes: usize, ms: u64) {
        let mut latency = lock(&self.sync_latency);
        let latency_ms = latency.on_sync(bytes as u64, ms);
        self.sync_ms.store(latency_ms as usize, Relaxed);
        self.last_sync_ms.store(ms as usize, Relaxed);

        let confirmed_ms = latency.confirmed_ms();
        self.confirmed_sync_ms.store(confirmed_ms as usize, Relaxed);

        let bytes_per_ms = match confirmed_ms {
            0 => 0,
            _ => latency.next_bytes_max(self.sync_limit_ms()) / WRITE_MS_MAX,
        };
        self.bytes_per_ms.store(bytes_per_ms as usize, Relaxed);
    }

    /// How many bytes of pieces may share the next sync.
    pub(crate) fn shared_bytes_max(&self) -> usize {
        lock(&self.sync_latency).next_bytes_max(self.sync_limit_ms()) as usize
    }

    fn sync_limit_ms(&self) -> u64 {
        self.sync_limit_ms.load(Relaxed) as u64
    }

    pub(crate) fn set_sync_limit(&self, limit: Duration) {
        let ms = usize::try_from(limit.as_millis()).unwrap_or(usize::MAX);
        self.sync_limit_ms.store(ms, Relaxed);
    }

    /// Each piece takes a sync of its own for now.
    pub(crate) fn forget_bandwidth(&self) {
        self.bytes_per_ms.store(0, Relaxed);
    }

    /// The bytes that the device would take in `time`, without the sync that they share.
    #[inline]
    pub(crate) fn writable_within(&self, time: Millis) -> u64 {
        (self.bytes_per_ms.load(Relaxed) as u64).saturating_mul(time.0 as u64)
    }

    /// Whether more transactions per sync would raise the rate noticeably.
    pub(crate) fn has_slow_syncs(&self) -> bool {
        self.last_sync_ms.load(Relaxed) as u64 >= SLOW_MS_MIN
    }

    /// The bytes that a piece per sync would log in `time`, if each sync took as long as the last
    /// one. A sync in progress does not count, because a disk that has stalled is usually fast
    /// afterwards.
    pub(crate) fn loggable_within(&self, time: Millis) -> u64 {
        let per_sync = self.batch_bytes_max().min(UNSYNCED_BYTES_MAX) as u64;
        let sync_ms = self.last_sync_ms.load(Relaxed).max(1) as u64;
        per_sync.saturating_mul(time.0 as u64) / sync_ms
    }

    /// What may be added before it is full.
    #[inline]
    pub(crate) fn room(&self) -> usize {
        (self.max() + self.spare.load(Relaxed)).saturating_sub(self.bytes())
    }

    #[inline]
    pub(crate) fn room_for_clients(&self) -> usize {
        self.room().max(self.credit.load(Relaxed))
    }

    /// Whether producers must pause.
    pub fn is_full(&self) -> bool {
        self.beyond_spare() >= self.max()
    }

    /// Whether producers have continued although it was full.
    pub(crate) fn is_overrun(&self) -> bool {
        self.beyond_spare() >= self.overrun_bytes()
    }

    pub(crate) fn overrun_bytes(&self) -> usize {
        2 * self.max()
    }

    pub(crate) fn needed_pause(&self) -> WritePause {
        pause_for(self.beyond_spare(), self.max())
    }

    fn beyond_spare(&self) -> usize {
        self.bytes().saturating_sub(self.spare.load(Relaxed))
    }

    fn max(&self) -> usize {
        self.bytes_max
            .load(Relaxed)
            .max(self.for_window.load(Relaxed))
    }

    /// The most to write at once. The log's buffer keeps that size, even once memory is short.
    pub(crate) fn batch_bytes_max(&self) -> usize {
        2 * self.bytes_max.load(Relaxed)
    }

    /// Leaves room for this server's own writes in flight before the first pause.
    #[inline]
    pub(crate) fn fit_window(&self, window: usize) {
        self.for_window.store(2 * window, Relaxed);
    }

    /// Lets it take up to `bytes` in all, if that is more than its limit allows.
    #[inline]
    pub(crate) fn extend_to(&self, bytes: u64) {
        let bytes = bytes.min(isize::MAX as u64) as usize;
        self.spare
            .store(bytes.saturating_sub(self.overrun_bytes()), Relaxed);
    }

    pub(crate) fn limit(&self, bytes: usize) {
        self.bytes_max.store(bytes.min(DISK_BYTES_MAX), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_clients_get_a_part_of_each_sync_while_learners_keep_the_backlog_full() {
        let backlog = Backlog::default();
        backlog.limit(1000);
        backlog.grow(2000);
        assert_eq!(backlog.room_for_clients(), 0);

        backlog.on_synced(400);
        backlog.grow(400);
        backlog.on_submitted(30);
        assert_eq!(backlog.room_for_clients(), 70);

        backlog.on_submitted(500);
        assert_eq!(backlog.room_for_clients(), 0);
    }

    #[test]
    fn slow_syncs_and_small_batches_log_less() {
        let backlog = Backlog::default();
        let in_5_s = || backlog.loggable_within(Millis(5000)) >> 20;

        backlog.time_sync(100, 500);
        assert_eq!(in_5_s(), 120);
        backlog.limit(1 << 20);
        assert_eq!(in_5_s(), 20);
        backlog.time_sync(100, 0);
        assert_eq!(in_5_s(), 10_000);
    }

    #[test]
    fn only_a_confirmed_latency_allows_a_longer_queue() {
        for (disk, latency_ms, ms_per_mb, expected_mb) in [
            ("quick", 1, 1, 0),
            ("little bandwidth", 0, 100, 0),
            ("slow syncs", 500, 20, 50),
            ("more than was tried", 500, 1, 80),
        ] {
            let backlog = Backlog::default();
            for mb in [1, 5, 10] {
                backlog.time_sync(mb as usize * 1_000_000, latency_ms + mb * ms_per_mb);
            }
            let bytes = backlog.writable_within(Millis(1000));
            assert_eq!(bytes / 1_000_000, expected_mb, "{disk}");
        }
    }

    #[test]
    fn an_extension_moves_every_threshold() {
        let backlog = Backlog::default();
        let state = || (backlog.needed_pause(), backlog.room(), backlog.is_overrun());
        backlog.limit(1000);
        backlog.extend_to(10_000);

        backlog.grow(8000);
        assert_eq!(state(), (WritePause::None, 1000, false));
        backlog.grow(1000);
        assert_eq!(state(), (WritePause::All, 0, false));
        backlog.grow(1000);
        assert_eq!(state(), (WritePause::All, 0, true));

        backlog.shrink(8000);
        backlog.extend_to(0);
        assert_eq!(state(), (WritePause::All, 0, true));
    }
}
