//! Logarithmic histograms, from which metrics estimate quantiles.

/// Values below 8 have a bucket each; from there each power of two has 8.
pub const BUCKETS: usize = 8 + 8 * 40;

/// The bucket that counts `value`.
#[inline]
pub fn bucket(value: u64) -> usize {
    if value < 8 {
        return value as usize;
    }

    let power = 63 - value.leading_zeros() as usize;
    let eighth = (value >> (power - 3)) as usize & 7;
    (8 + (power - 3) * 8 + eighth).min(BUCKETS - 1)
}

/// The smallest value of a bucket.
pub fn bucket_floor(bucket: usize) -> u64 {
    if bucket < 8 {
        return bucket as u64;
    }

    let power = (bucket - 8) / 8 + 3;
    let eighth = (bucket - 8) % 8;
    (8 + eighth as u64) << (power - 3)
}

/// Stores only the range of buckets in use, because each thread may keep thousands of these.
#[derive(Clone, Debug, Default)]
pub struct Distribution {
    first: usize,
    counts: Box<[u64]>,
}

impl Distribution {
    #[inline]
    pub(crate) fn add(&mut self, value: u64) {
        self.add_to(bucket(value), 1);
    }

    #[inline]
    fn add_to(&mut self, bucket: usize, count: u64) {
        // A bucket below `first` wraps around, so one comparison checks both ends.
        if bucket.wrapping_sub(self.first) >= self.counts.len() {
            self.widen(bucket);
        }
        self.counts[bucket - self.first] += count;
    }

    /// Extends the stored range to include `bucket`.
    #[cold]
    fn widen(&mut self, bucket: usize) {
        let mut all = self.buckets();
        all.resize(all.len().max(bucket + 1), 0);
        self.first = if self.counts.is_empty() {
            bucket
        } else {
            self.first.min(bucket)
        };
        self.counts = all[self.first..].into();
    }

    /// Adds the values of `other`.
    pub fn merge(&mut self, other: &Distribution) {
        // Widen to the highest bucket first, instead of once for each bucket.
        if let Some(last) = other.counts.len().checked_sub(1) {
            self.add_to(other.first + last, 0);
        }
        (other.first..)
            .zip(&other.counts)
            .for_each(|(bucket, count)| self.add_to(bucket, *count));
    }

    /// The counts from bucket 0 to the highest one in use.
    pub fn buckets(&self) -> Vec<u64> {
        std::iter::repeat_n(0, self.first)
            .chain(self.counts.iter().copied())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_range_grows_in_both_directions() {
        let mut one = Distribution::default();
        let mut other = Distribution::default();
        [4, 2, 5, 4].into_iter().for_each(|value| one.add(value));
        assert_eq!(
            (one.buckets(), one.counts.len()),
            (vec![0, 0, 1, 0, 2, 1], 4)
        );

        [7, 4, 0].into_iter().for_each(|value| other.add(value));
        one.merge(&other);
        one.merge(&Distribution::default());
        assert_eq!(one.buckets(), [1, 0, 1, 0, 3, 1, 0, 1]);
    }
}
