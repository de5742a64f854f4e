//! Estimates the part of a sync's time that does not depend on its size. Larger batches raise the
//! rate of a disk with a high latency, but only lengthen the queue of one with little bandwidth.
//! The estimate therefore also decides how many bytes the next sync may cover.

/// A quicker sync says nothing about either.
pub(super) const SLOW_MS_MIN: u64 = 50;

/// By how much its bytes may lengthen a sync.
pub(crate) const WRITE_MS_MAX: u64 = 1000;

/// A latency that varies can hide the time for the bytes, so the estimate is not stretched further.
const GROWTH_MAX: u64 = 8;

/// One pair could be a stall, followed by a large sync that happens to take as long.
const PAIRS_TO_CONFIRM: u8 = 2;

#[derive(Debug, Default)]
pub(super) struct SyncLatency {
    /// The bytes and milliseconds of the previous sync.
    previous: (u64, u64),
    estimate_ms: u64,
    /// How many pairs of syncs of different sizes in a row have shown a latency.
    pairs: u8,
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
            ms
        } else if extra_bytes > small_bytes / 4 {
            self.pairs = self.pairs.saturating_add(1);
            let for_bytes_ms = large_ms.saturating_sub(small_ms) * small_bytes / extra_bytes;
            small_ms.saturating_sub(for_bytes_ms)
        } else {
            self.estimate_ms
        };

        self.estimate_ms = estimate_ms.min(ms);
        if self.estimate_ms < SLOW_MS_MIN {
            self.pairs = 0;
        }
        self.estimate_ms
    }

    /// The estimate, unless a single stall or little bandwidth could explain it.
    pub(super) fn confirmed_ms(&self) -> u64 {
        let is_confirmed = self.pairs >= PAIRS_TO_CONFIRM;
        if is_confirmed { self.estimate_ms } else { 0 }
    }

    /// The bytes that the next sync may cover. 0 while syncs are too quick to be worth sharing.
    ///
    /// Even if all the time of the last one was due to its bytes, the next ends before the disk
    /// counts as hung, at `limit_ms`.
    pub(super) fn next_bytes_max(&self, limit_ms: u64) -> u64 {
        let (bytes, ms) = self.previous;
        if ms < SLOW_MS_MIN {
            return 0;
        }

        // The time of the writes alone would not show the rate, because a device may take them into
        // its cache and let the sync pay.
        let bytes_per_ms = bytes / (ms - self.confirmed_ms()).max(1);
        let unconfirmed_ms = self.estimate_ms - self.confirmed_ms();
        let in_time = bytes_per_ms * (unconfirmed_ms + WRITE_MS_MAX);
        let at_worst = (bytes / ms).saturating_mul(limit_ms / 4 * 3);
        in_time.min(at_worst).min(GROWTH_MAX * bytes)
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
            let mut sync = |mb: u64| latency.on_sync(mb << 20, latency_ms + mb * ms_per_mb);
            assert_eq!([1, 2, 2].map(&mut sync), expected, "{disk}");

            sync(4);
            assert_eq!(latency.confirmed_ms(), expected[2], "{disk}");
        }
    }

    #[test]
    fn syncs_grow_only_as_far_as_a_second_of_the_disks_bandwidth() {
        for (disk, latency_ms, ms_per_mb, expected_mb) in [
            ("quick", 1, 1, [10, 10, 10, 10]),
            ("slow syncs", 500, 1, [29, 82, 656, 1000]),
            ("very slow syncs", 2000, 1, [14, 20, 74, 267]),
            ("little bandwidth", 0, 200, [15, 10, 10, 10]),
            ("both", 1000, 20, [18, 26, 50, 50]),
        ] {
            let mut latency = SyncLatency::default();
            let mut mb = 10;
            let sizes = [(); 4].map(|()| {
                latency.on_sync(mb * 1_000_000, latency_ms + mb * ms_per_mb);
                mb = (latency.next_bytes_max(10_000) / 1_000_000).max(10);
                mb
            });
            assert_eq!(sizes, expected_mb, "{disk}");
        }
    }

    #[test]
    fn neither_a_stall_nor_syncs_of_one_size_confirm_a_latency() {
        let mut latency = SyncLatency::default();
        let stall = [(100, 1), (1000, 900), (5000, 1)];
        let one_size = [(1000, 900), (1000, 900), (100, 1)];
        let stall_and_burst = [(100, 900), (9000, 900), (18_000, 1800)];
        for (bytes, ms) in [stall, one_size, stall_and_burst].concat() {
            latency.on_sync(bytes, ms);
            assert_eq!(latency.confirmed_ms(), 0);
        }
    }
}
