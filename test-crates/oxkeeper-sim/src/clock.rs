//! A machine's clocks, which faults can skew and step.

use oxkeeper_replica::Now;
use oxkeeper_types::Millis;
use oxkeeper_types::internal::Rng;

/// Monotonic and wall time, as linear functions of simulated time.
#[derive(Clone, Debug)]
pub struct Clock {
    anchor_us: u64,
    /// Monotonic clock in microseconds at the anchor.
    mono_us: i64,
    wall_offset_ms: i64,
    /// In parts per million; 1,000,000 is exact.
    rate_ppm: i64,
}

impl Clock {
    pub fn new(random: &mut Rng, faults: bool) -> Clock {
        let mut clock = Clock {
            anchor_us: 0,
            mono_us: random.between(1_000_000, 900_000_000) as i64,
            wall_offset_ms: 1_700_000_000_000,
            rate_ppm: 1_000_000,
        };

        if faults {
            clock.wall_offset_ms += random.between(0, 7_200_000) as i64 - 3_600_000;
            clock.rate_ppm += random.between(0, 20_000) as i64 - 10_000;
        }

        clock
    }

    /// A clock without offset or drift.
    pub fn exact() -> Clock {
        Clock {
            anchor_us: 0,
            mono_us: 0,
            wall_offset_ms: 0,
            rate_ppm: 1_000_000,
        }
    }

    pub fn rate_ppm(&self) -> i64 {
        self.rate_ppm
    }

    fn mono(&self, now: u64) -> i64 {
        self.mono_us + (now - self.anchor_us) as i64 * self.rate_ppm / 1_000_000
    }

    /// The monotonic clock in microseconds.
    pub fn monotonic_us(&self, now: u64) -> u64 {
        self.mono(now).max(0) as u64
    }

    pub fn now(&self, now: u64) -> Now {
        let mono = self.mono(now) / 1000;
        Now {
            monotonic: Millis(mono),
            wall: Millis(mono + self.wall_offset_ms),
        }
    }

    /// When the monotonic clock shows `deadline`, in simulated time.
    pub fn when(&self, deadline: Millis) -> u64 {
        let ahead = deadline
            .0
            .saturating_mul(1000)
            .saturating_sub(self.mono_us)
            .max(0);
        self.anchor_us + (i128::from(ahead) * 1_000_000 / i128::from(self.rate_ppm)) as u64 + 1000
    }

    /// The same in microseconds, without the millisecond of margin.
    pub fn when_us(&self, deadline: u64) -> u64 {
        let ahead = i128::from(deadline as i64 - self.mono_us).max(0);
        let rate = i128::from(self.rate_ppm);
        self.anchor_us + ((ahead * 1_000_000 + rate - 1) / rate) as u64
    }

    pub fn set_rate(&mut self, now: u64, rate_ppm: i64) {
        self.mono_us = self.mono(now);
        self.anchor_us = now;
        self.rate_ppm = rate_ppm;
    }

    /// Steps the wall clock.
    pub fn jump(&mut self, ms: i64) {
        self.wall_offset_ms += ms;
    }

    /// Advances both clocks, as after a suspend. The `wall-clock-timeouts` mutant also uses this.
    pub fn leap(&mut self, ms: i64) {
        self.mono_us += ms.max(0) * 1000;
    }
}
