//! The server's only source of entropy, and a generator seeded from it.

pub use oxkeeper_machine::process::random as from_system;

/// SplitMix64: fast and reproducible, but not suitable for secrets.
#[derive(Debug)]
pub struct Rng(pub u64);

impl Rng {
    /// Uniform in 0..1.
    pub fn next_f64(&mut self) -> f64 {
        (oxkeeper_types::history::split_mix(&mut self.0) >> 11) as f64 / (1u64 << 53) as f64
    }
}
