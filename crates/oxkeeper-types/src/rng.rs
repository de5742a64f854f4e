//! The seeded random number generator of the server, the simulator and the tests.

use crate::history::split_mix;

/// SplitMix64: fast, but not suitable for secrets. It has no entropy of its own. Tests name the
/// seeds that once failed, so the results for a seed must not change.
#[derive(Clone, Debug)]
pub struct Rng(pub u64);

impl Rng {
    /// An independent generator for stream `n` of this seed.
    pub fn fork(seed: u64, n: u64) -> Rng {
        let mut rng = Rng(seed ^ n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        rng.draw();
        rng
    }

    /// An independent generator for one purpose. For example, removing a fault from a simulation
    /// then does not change its workload.
    pub fn named(seed: u64, purpose: &str) -> Rng {
        let mut state = seed ^ 0x6f78_6b65_6570_6572;
        for byte in purpose.bytes() {
            state = (state ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        Rng::fork(state, 0)
    }

    #[inline]
    pub fn draw(&mut self) -> u64 {
        split_mix(&mut self.0)
    }

    /// A number in `0..n`, or 0 if `n` is 0.
    #[inline]
    pub fn below(&mut self, n: u64) -> u64 {
        self.draw() % n.max(1)
    }

    /// A number in `from..=to`.
    #[inline]
    pub fn between(&mut self, from: u64, to: u64) -> u64 {
        from + self.below(to.saturating_sub(from) + 1)
    }

    /// Like [`Rng::below`], for a length.
    #[inline]
    pub fn index(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    /// A number in `0.0..1.0`.
    #[inline]
    pub fn fraction(&mut self) -> f64 {
        (self.draw() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// True in `percent` of 100 cases.
    #[inline]
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.index(from.len())]
    }

    /// An index, chosen in proportion to its weight.
    pub fn weighted(&mut self, weights: &[u32]) -> usize {
        let total: u32 = weights.iter().sum();
        let mut at = self.below(total.into()) as u32;
        for (index, weight) in weights.iter().enumerate() {
            if at < *weight {
                return index;
            }
            at -= weight;
        }
        panic!("no weight is positive in {weights:?}")
    }

    /// Mostly near `mean`, and sometimes several times as large.
    #[inline]
    pub fn around(&mut self, mean: u64) -> u64 {
        let spread = self.between(50, 150);
        let tail = if self.chance(3) {
            self.between(2, 12)
        } else {
            1
        };
        mean * spread * tail / 100
    }

    pub fn bytes(&mut self, length: usize) -> Vec<u8> {
        (0..length).map(|_| self.draw() as u8).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_published_sequence() {
        let mut rng = Rng(0);
        assert_eq!(rng.draw(), 0xe220_a839_7b1d_cdaf);
        assert_eq!(rng.draw(), 0x6e78_9e6a_a1b9_65f4);
    }
}
