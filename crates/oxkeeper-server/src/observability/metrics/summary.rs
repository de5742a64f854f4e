//! Minimum, average, maximum, count and sum of a metric, and an estimate of its quantiles from
//! buckets that grow by an eighth. One thread writes, any may read; a reader may see the sum
//! updated before the count.

use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};
use oxkeeper_replica::distribution::{BUCKETS, Distribution, bucket, bucket_floor};

pub struct Summary {
    count: AtomicU64,
    sum: AtomicU64,
    min: AtomicU64,
    max: AtomicU64,
    buckets: Box<[AtomicU64]>,
}

/// A reader's copy; several can be merged.
#[derive(Clone, PartialEq, Debug)]
pub struct SummaryView {
    pub count: u64,
    pub sum: u64,
    /// 0 when nothing was counted.
    pub min: u64,
    pub max: u64,
    buckets: Vec<u64>,
}

impl Default for Summary {
    fn default() -> Summary {
        Summary {
            count: AtomicU64::new(0),
            sum: AtomicU64::new(0),
            min: AtomicU64::new(u64::MAX),
            max: AtomicU64::new(0),
            buckets: (0..BUCKETS).map(|_| AtomicU64::new(0)).collect(),
        }
    }
}

impl std::fmt::Debug for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let view = self.view();
        write!(
            f,
            "Summary {{ count: {}, sum: {}, min: {}, max: {} }}",
            view.count, view.sum, view.min, view.max
        )
    }
}

impl Summary {
    /// Counts one value. Only one thread may call it.
    pub fn add(&self, value: u64) {
        self.add_many(value, 1);
    }

    /// Counts one value several times. Only one thread may call it.
    pub fn add_many(&self, value: u64, times: u64) {
        if times == 0 {
            return;
        }

        let bump = |counter: &AtomicU64, by: u64| {
            counter.store(counter.load(Relaxed).wrapping_add(by), Relaxed)
        };
        bump(&self.count, times);
        bump(&self.sum, value.wrapping_mul(times));
        bump(&self.buckets[bucket(value)], times);

        if value < self.min.load(Relaxed) {
            self.min.store(value, Relaxed);
        }
        if value > self.max.load(Relaxed) {
            self.max.store(value, Relaxed);
        }
    }

    /// Divides a batch's `total` evenly among its `count` items, keeping the sum exact.
    pub(crate) fn add_shared(&self, total: u64, count: u64) {
        let Some(each) = total.checked_div(count) else {
            return;
        };
        self.add_many(each, count - total % count);
        self.add_many(each + 1, total % count);
    }

    pub fn reset(&self) {
        for counter in [&self.count, &self.sum, &self.max]
            .into_iter()
            .chain(self.buckets.iter())
        {
            counter.store(0, Relaxed);
        }
        self.min.store(u64::MAX, Relaxed);
    }

    pub fn view(&self) -> SummaryView {
        let count = self.count.load(Relaxed);
        let max = self.max.load(Relaxed);
        SummaryView {
            count,
            sum: self.sum.load(Relaxed),
            // Also hides the initial minimum from a reader that races with the first value.
            min: self.min.load(Relaxed).min(max),
            max,
            buckets: self.buckets.iter().map(|b| b.load(Relaxed)).collect(),
        }
    }
}

impl SummaryView {
    pub fn empty() -> SummaryView {
        SummaryView {
            count: 0,
            sum: 0,
            min: 0,
            max: 0,
            buckets: vec![0; BUCKETS],
        }
    }

    /// For measurements that the replica takes.
    pub(crate) fn from_parts(
        count: u64,
        sum: u64,
        min: u64,
        max: u64,
        values: &Distribution,
    ) -> SummaryView {
        SummaryView {
            count,
            sum,
            min,
            max,
            buckets: values.buckets(),
        }
    }

    /// The values added after `earlier` was taken. The minimum and maximum remain those of all
    /// values.
    pub(crate) fn since(&self, earlier: &SummaryView) -> SummaryView {
        let mut buckets = self.buckets.clone();
        buckets
            .iter_mut()
            .zip(&earlier.buckets)
            .for_each(|(now, then)| *now = now.saturating_sub(*then));
        SummaryView {
            count: buckets.iter().sum(),
            sum: self.sum.saturating_sub(earlier.sum),
            buckets,
            ..*self
        }
    }

    pub fn merge(mut self, other: &SummaryView) -> SummaryView {
        self.min = match (self.count, other.count) {
            (0, _) => other.min,
            (_, 0) => self.min,
            _ => self.min.min(other.min),
        };
        self.max = self.max.max(other.max);
        self.count += other.count;
        self.sum += other.sum;

        self.buckets.resize(BUCKETS, 0);
        for (mine, theirs) in self.buckets.iter_mut().zip(&other.buckets) {
            *mine += theirs;
        }
        self
    }

    pub fn average(&self) -> f64 {
        if self.count == 0 {
            0.0
        } else {
            self.sum as f64 / self.count as f64
        }
    }

    /// The quantile for a fraction between 0 and 1, accurate to an eighth of its value.
    pub fn quantile(&self, part: f64) -> u64 {
        let wanted = (self.count as f64 * part).ceil() as u64;
        let mut seen = 0;
        for (bucket, count) in self.buckets.iter().enumerate() {
            seen += count;
            if seen >= wanted && *count > 0 {
                return bucket_floor(bucket).clamp(self.min, self.max);
            }
        }
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_an_eighth_wide() {
        for value in (0..10_000u64).chain([1 << 20, (1 << 30) + 12_345]) {
            let floor = bucket_floor(bucket(value));
            assert!(
                floor <= value && value - floor <= value / 8,
                "{value} in the bucket from {floor}"
            );
        }
    }

    #[test]
    fn summary_reports_extremes_and_quantiles() {
        let summary = Summary::default();
        (1..=100).for_each(|v| summary.add(v));
        let view = summary.view();
        assert_eq!(
            (view.count, view.sum, view.min, view.max),
            (100, 5050, 1, 100)
        );
        assert_eq!(view.average(), 50.5);
        assert!(
            (44..=50).contains(&view.quantile(0.5)),
            "{}",
            view.quantile(0.5)
        );
        summary.reset();
        assert_eq!(summary.view(), SummaryView::empty());
    }

    #[test]
    fn a_view_taken_during_the_first_add_has_quantiles() {
        let summary = Summary::default();
        summary.count.store(1, Relaxed);
        summary.buckets[5].store(1, Relaxed);
        assert_eq!((summary.view().min, summary.view().quantile(0.5)), (0, 0));
    }

    #[test]
    fn a_shared_total_keeps_its_sum() {
        let summary = Summary::default();
        [(7, 3), (6, 2), (9, 0)]
            .into_iter()
            .for_each(|(total, count)| summary.add_shared(total, count));
        let view = summary.view();
        assert_eq!((view.count, view.sum, view.min, view.max), (5, 13, 2, 3));
    }

    #[test]
    fn merging_keeps_the_extremes() {
        let a = Summary::default();
        let b = Summary::default();
        a.add(5);
        b.add(500);
        let merged = a.view().merge(&b.view()).merge(&SummaryView::empty());
        assert_eq!((merged.count, merged.min, merged.max), (2, 5, 500));
    }
}
