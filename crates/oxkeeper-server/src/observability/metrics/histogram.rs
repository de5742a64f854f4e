//! Latency histograms with fixed buckets, which Prometheus can aggregate across servers. Each has
//! one writer at a time.

use super::bump;
use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};
use oxkeeper_types::OpCode;

/// Inclusive upper bounds in microseconds. One more bucket holds everything above.
pub(crate) const BOUNDS: [u64; 16] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000,
];

#[derive(Debug, Default)]
pub(crate) struct Histogram {
    sum: AtomicU64,
    buckets: [AtomicU64; BOUNDS.len() + 1],
}

#[derive(Default)]
pub(crate) struct HistogramView {
    pub sum_micros: u64,
    /// Not cumulative.
    pub buckets: [u64; BOUNDS.len() + 1],
}

impl Histogram {
    pub(crate) fn add(&self, micros: u64, times: u64) {
        bump(&self.sum, micros.wrapping_mul(times));
        bump(
            &self.buckets[BOUNDS.iter().take_while(|bound| micros > **bound).count()],
            times,
        );
    }
}

impl HistogramView {
    pub(crate) fn of<'a>(histograms: impl IntoIterator<Item = &'a Histogram>) -> HistogramView {
        let mut view = HistogramView::default();
        for histogram in histograms {
            view.sum_micros = view.sum_micros.wrapping_add(histogram.sum.load(Relaxed));
            view.buckets
                .iter_mut()
                .zip(&histogram.buckets)
                .for_each(|(sum, count)| *sum += count.load(Relaxed));
        }
        view
    }

    pub(crate) fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }
}

const OPS: usize = OpCode::ALL.len();

/// The position of `op` in [`OpCode::ALL`], looked up by the low byte of its number.
fn slot(op: OpCode) -> usize {
    static SLOTS: [u8; 256] = {
        let mut slots = [0; 256];
        let mut index = 0;
        while index < OPS {
            slots[OpCode::ALL[index].number() as u8 as usize] = index as u8;
            index += 1;
        }
        slots
    };
    SLOTS[op.number() as u8 as usize].into()
}

/// One histogram per operation.
#[derive(Debug)]
pub(crate) struct OpHistograms([Histogram; OPS]);

/// The operations of a batch, which share one clock reading.
pub(crate) struct OpCounts {
    used_slots: u64,
    counts: [u32; OPS],
}

impl Default for OpHistograms {
    fn default() -> OpHistograms {
        OpHistograms(std::array::from_fn(|_| Histogram::default()))
    }
}

impl Default for OpCounts {
    fn default() -> OpCounts {
        OpCounts {
            used_slots: 0,
            counts: [0; OPS],
        }
    }
}

impl OpCounts {
    pub(crate) fn add(&mut self, op: OpCode) {
        self.used_slots |= 1 << slot(op);
        self.counts[slot(op)] += 1;
    }
}

impl OpHistograms {
    pub(crate) fn of(&self, op: OpCode) -> &Histogram {
        &self.0[slot(op)]
    }

    pub(crate) fn add_batch(&self, micros: u64, batch: &OpCounts) {
        let mut remaining = batch.used_slots;
        while remaining != 0 {
            let slot = remaining.trailing_zeros() as usize;
            self.0[slot].add(micros, batch.counts[slot].into());
            remaining &= remaining - 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_counts_each_operation_in_its_own_histogram() {
        let histograms = OpHistograms::default();
        let mut batch = OpCounts::default();
        for (index, op) in OpCode::ALL.iter().enumerate() {
            (0..index).for_each(|_| batch.add(*op));
        }

        histograms.add_batch(250, &batch);
        for (count, op) in (0..).zip(OpCode::ALL) {
            let view = HistogramView::of([histograms.of(*op)]);
            assert_eq!(
                (view.count(), view.buckets[1], view.sum_micros),
                (count, count, 250 * count),
                "{op:?}"
            );
        }
    }
}
