//! Remembers when transactions entered a stage, with one entry per batch.

use oxkeeper_types::{Millis, Zxid};
use std::collections::VecDeque;

/// Beyond this, new transactions join the newest batch and appear older than they are.
const BATCHES_MAX: usize = 4096;

/// Consecutive transactions with the same times.
#[derive(Clone, Copy)]
pub(super) struct Batch {
    pub first: Zxid,
    pub count: u64,
    /// The leader's wall clock.
    pub created: Millis,
    /// This server's monotonic clock, in microseconds.
    pub queued: u64,
}

#[derive(Default)]
pub(super) struct Timeline(VecDeque<Batch>);

impl Timeline {
    pub(crate) fn push(&mut self, batch: Batch) {
        let is_full = self.0.len() >= BATCHES_MAX;
        match self.0.back_mut() {
            Some(newest) if is_full => newest.count += batch.count,
            _ => self.0.push_back(batch),
        }
    }

    /// Removes and visits the transactions up to and including `through`. Returns their number.
    pub(crate) fn release(&mut self, through: Zxid, mut visit: impl FnMut(&Batch)) -> u64 {
        let mut released = 0;
        while let Some(oldest) = self.0.front_mut().filter(|oldest| oldest.first <= through) {
            let count = oldest
                .count
                .min(through.0.abs_diff(oldest.first.0).saturating_add(1));
            visit(&Batch { count, ..*oldest });
            released += count;

            oldest.first.0 = oldest.first.0.saturating_add_unsigned(count);
            oldest.count -= count;
            if oldest.count == 0 {
                self.0.pop_front();
            }
        }

        released
    }

    pub(crate) fn transactions(&self) -> u64 {
        self.0.iter().map(|batch| batch.count).sum()
    }

    pub(crate) fn oldest_age(&self, now: u64) -> u64 {
        self.0
            .front()
            .map_or(0, |oldest| now.saturating_sub(oldest.queued))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_released_in_parts_and_memory_is_bounded() {
        let mut timeline = Timeline::default();
        for n in 0..10_000 {
            timeline.push(Batch {
                first: Zxid(1 + 3 * n),
                count: 3,
                created: Millis(0),
                queued: n as u64,
            });
        }

        assert_eq!(
            (timeline.0.len(), timeline.release(Zxid::NONE, |_| {})),
            (BATCHES_MAX, 0)
        );

        let mut seen = Vec::new();
        timeline.release(Zxid(4), |batch| seen.push((batch.queued, batch.count)));
        assert_eq!(seen, [(0, 3), (1, 1)]);
        assert_eq!(
            (timeline.transactions(), timeline.oldest_age(10)),
            (29_996, 9)
        );
        assert_eq!(
            (
                timeline.release(Zxid(i64::MAX), |_| {}),
                timeline.oldest_age(10)
            ),
            (29_996, 0)
        );
    }
}
