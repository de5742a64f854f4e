//! How much a server's clients may have in flight, so that the quorum commits all of it soon.
//!
//! The window is what was finished in the last second, plus a floor. On a saturated link or disk, a
//! write therefore finds about a second of work ahead of it. While the quorum keeps up, the window
//! grows with each round trip until it fills the link, however long that is.

use oxkeeper_types::Millis;

const PERIOD_MS: i64 = 125;
const PERIODS: usize = 8;

/// An idle server takes ZooKeeper's usual limits at once: 1,000 small requests, or the largest one.
pub(super) const FLOOR_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct CommitWindow {
    /// The bytes finished in each of the last periods, by the period's number.
    finished: [usize; PERIODS],
    total: usize,
    period: i64,
}

impl CommitWindow {
    /// Returns by how much the window exceeds its floor.
    #[inline]
    pub(crate) fn on_finished(&mut self, bytes: usize, now: Millis) -> usize {
        let period = now.0.div_euclid(PERIOD_MS);
        let index = |period: i64| period.rem_euclid(PERIODS as i64) as usize;

        for begun in (self.period + 1..=period).take(PERIODS) {
            self.total -= std::mem::take(&mut self.finished[index(begun)]);
        }
        self.period = period;

        self.finished[index(period)] += bytes;
        self.total += bytes;
        self.total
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
            let size = FLOOR_BYTES + window.on_finished(finished, Millis(ms));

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
    fn an_idle_window_returns_to_its_floor() {
        let mut window = CommitWindow::default();
        assert_eq!(window.on_finished(500, Millis(0)), 500);
        assert_eq!(window.on_finished(0, Millis(999)), 500);
        assert_eq!(window.on_finished(0, Millis(60_000)), 0);
    }
}
