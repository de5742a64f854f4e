//! How much a server's clients may have in flight, so that the quorum commits all of it soon.
//!
//! The window is what the quorum finishes in a second of work, plus a floor. On a saturated link or
//! disk, a write therefore finds about a second of work ahead of it. While the quorum keeps up, the
//! window grows with each round trip until it fills the link, however long that is.

use oxkeeper_types::Millis;

const PERIOD_MS: i64 = 125;
const PERIODS: usize = 8;

/// An idle server takes ZooKeeper's usual limits at once: 1,000 small requests, or the largest one.
pub(super) const FLOOR_BYTES: usize = 1 << 20;

/// A shorter time of work says little about the rate.
const BUSY_MS_MIN: usize = 50;

#[derive(Clone, Copy, Debug, Default)]
struct Work {
    finished: usize,
    /// The time during which writes were in flight.
    busy_ms: usize,
}

#[derive(Debug, Default)]
pub(crate) struct CommitWindow {
    /// By the period's number.
    periods: [Work; PERIODS],
    total: Work,
    updated_at: Millis,
    growth: usize,
}

impl CommitWindow {
    /// Returns by how much the window exceeds its floor. `was_busy` is whether writes have been in
    /// flight since the last call.
    #[inline]
    pub(crate) fn on_finished(&mut self, bytes: usize, was_busy: bool, now: Millis) -> usize {
        if bytes == 0 && now == self.updated_at {
            return self.growth;
        }

        let before = std::mem::replace(&mut self.updated_at, now);
        let [previous, period] = [before, now].map(|at| at.0.div_euclid(PERIOD_MS));
        let index = |period: i64| period.rem_euclid(PERIODS as i64) as usize;
        for begun in (previous + 1..=period).take(PERIODS) {
            let old = std::mem::take(&mut self.periods[index(begun)]);
            self.total.finished -= old.finished;
            self.total.busy_ms -= old.busy_ms;
        }

        let elapsed_ms = (now - before).0.clamp(0, 1000) as usize;
        for work in [&mut self.periods[index(period)], &mut self.total] {
            work.finished += bytes;
            work.busy_ms += if was_busy { elapsed_ms } else { 0 };
        }

        let busy_ms = self.total.busy_ms.clamp(BUSY_MS_MIN, 1000);
        self.growth = self.total.finished.saturating_mul(1000) / busy_ms;
        self.growth
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    /// Keeps the window full for ten seconds. Returns the longest queueing delay in milliseconds,
    /// and the percentage of the link that was used in the second half.
    fn saturate(bytes_per_ms: usize, round_trip_ms: usize) -> (usize, usize) {
        let mut window = CommitWindow::default();
        let mut in_transit = VecDeque::from(vec![0; round_trip_ms]);
        let [mut queued, mut in_flight, mut delay_max, mut used] = [0_usize; 4];

        for ms in 0..10_000 {
            let finished = in_transit.pop_front().unwrap();
            in_flight -= finished;
            let size = FLOOR_BYTES + window.on_finished(finished, true, Millis(ms));

            queued += size.saturating_sub(in_flight);
            in_flight = in_flight.max(size);
            delay_max = delay_max.max(queued / bytes_per_ms);

            let carried = queued.min(bytes_per_ms);
            queued -= carried;
            in_transit.push_back(carried);
            used += if ms >= 5000 { carried } else { 0 };
        }

        (delay_max, used / 50 / bytes_per_ms)
    }

    #[test]
    fn a_slow_link_stays_busy_with_a_short_queue() {
        let (delay_ms, used) = saturate(1250, 1);
        assert!(delay_ms < 2000, "{delay_ms} ms");
        assert_eq!(used, 100);
    }

    #[test]
    fn fast_and_long_links_are_filled() {
        for round_trip_ms in [1, 150, 300] {
            assert_eq!(
                saturate(125_000, round_trip_ms).1,
                100,
                "{round_trip_ms} ms"
            );
        }
    }

    #[test]
    fn a_quick_commit_opens_the_window_at_once_and_idle_time_closes_it() {
        let mut window = CommitWindow::default();
        assert_eq!(window.on_finished(0, false, Millis(5000)), 0);
        assert_eq!(window.on_finished(500, true, Millis(5100)), 5000);
        assert_eq!(window.on_finished(0, false, Millis(5999)), 5000);
        assert_eq!(window.on_finished(0, false, Millis(60_000)), 0);
    }
}
