//! Estimates the part of a sync's time that does not depend on its size. Larger batches raise the
//! rate of a disk with a high latency, but only lengthen the queue of one with little bandwidth.

/// A quicker sync says nothing about either.
pub(super) const SLOW_MS_MIN: u64 = 50;

/// By how much its bytes may lengthen a sync.
pub(crate) const WRITE_MS_MAX: u64 = 1000;

/// A latency that varies can hide the time for the bytes, so the estimate is not stretched further.
const GROWTH_MAX: u64 = 8;

#[derive(Debug, Default)]
pub(super) struct SyncLatency {
    /// The bytes and milliseconds of the previous sync.
    previous: (u64, u64),
    estimate_ms: u64,
    /// Slow syncs of two sizes have led to the estimate.
    is_confirmed: bool,
}

impl SyncLatency {
    /// Returns the new estimate. The first slow sync counts in full, until one of another size
    /// shows how much of it was due to its bytes.
    pub(super) fn on_sync(&mut self, bytes: u64, ms: u64) -> u64 {
        let previous = std::mem::replace(&mut self.previous, (bytes, ms));
        let (small_bytes, small_ms) = previous.min((bytes, ms));
        let (large_bytes, large_ms) = previous.max((bytes, ms));
        let extra_bytes = large_bytes - small_bytes;

        let estimate_ms = if previous.1 < SLOW_MS_MIN {
            self.is_confirmed = false;
            ms
        } else if extra_bytes > small_bytes / 4 {
            self.is_confirmed = true;
            let for_bytes_ms = large_ms.saturating_sub(small_ms) * small_bytes / extra_bytes;
            small_ms.saturating_sub(for_bytes_ms)
        } else {
            self.estimate_ms
        };

        self.estimate_ms = estimate_ms.min(ms);
        self.estimate_ms
    }

    /// The estimate, unless a single stall or little bandwidth could explain it.
    pub(super) fn confirmed_ms(&self) -> u64 {
        let is_slow = self.is_confirmed && self.estimate_ms >= SLOW_MS_MIN;
        if is_slow { self.estimate_ms } else { 0 }
    }

    /// The bytes that the next sync may cover. 0 while syncs are too quick to be worth sharing.
    pub(super) fn next_bytes_max(&self) -> u64 {
        let (bytes, ms) = self.previous;
        if ms < SLOW_MS_MIN {
            return 0;
        }

        // The time of the writes alone would not show the rate, because a device may take them into
        // its cache and let the sync pay.
        let bytes_per_ms = bytes / (ms - self.confirmed_ms()).max(1);
        let unconfirmed_ms = self.estimate_ms - self.confirmed_ms();
        let in_time = bytes_per_ms * (unconfirmed_ms + WRITE_MS_MAX);
        in_time.min(GROWTH_MAX * bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_that_grows_with_the_size_is_no_latency() {
        for (disk, latency_ms, ms_per_mb, expected) in [
            ("slow syncs", 500, 0, [500, 500, 500]),
            ("little bandwidth", 0, 500, [500, 0, 0]),
            ("both", 200, 100, [300, 200, 200]),
        ] {
            let mut latency = SyncLatency::default();
            let estimates =
                [1, 2, 2].map(|mb| latency.on_sync(mb << 20, latency_ms + mb * ms_per_mb));
            assert_eq!(estimates, expected, "{disk}");
            assert_eq!(latency.confirmed_ms(), expected[2], "{disk}");
        }
    }

    #[test]
    fn syncs_grow_only_as_far_as_a_second_of_the_disks_bandwidth() {
        for (disk, latency_ms, ms_per_mb, expected_mb) in [
            ("quick", 1, 1, [10, 10, 10, 10]),
            ("slow syncs", 2000, 1, [14, 112, 896, 1000]),
            ("little bandwidth", 0, 200, [15, 10, 10, 10]),
            ("both", 1000, 20, [18, 50, 50, 50]),
        ] {
            let mut latency = SyncLatency::default();
            let mut mb = 10;
            let sizes = [(); 4].map(|()| {
                latency.on_sync(mb * 1_000_000, latency_ms + mb * ms_per_mb);
                mb = (latency.next_bytes_max() / 1_000_000).max(10);
                mb
            });
            assert_eq!(sizes, expected_mb, "{disk}");
        }
    }

    #[test]
    fn neither_a_stall_nor_syncs_of_one_size_confirm_a_latency() {
        let mut latency = SyncLatency::default();
        for (bytes, ms) in [(100, 1), (1000, 900), (5000, 1), (1000, 900), (1000, 900)] {
            latency.on_sync(bytes, ms);
            assert_eq!(latency.confirmed_ms(), 0);
        }
    }
}
