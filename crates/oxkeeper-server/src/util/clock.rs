//! The server's clocks.

use oxkeeper_machine::time::{self, Duration, Instant};
use oxkeeper_replica::Now;
use oxkeeper_types::Millis;

/// The monotonic clock, which starts with the server, and the wall clock.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
}

impl Default for Clock {
    fn default() -> Clock {
        Clock {
            start: Instant::now(),
        }
    }
}

/// A reading of both clocks that keeps the monotonic one's microseconds.
#[derive(Clone, Copy)]
pub(crate) struct Moment {
    pub now: Now,
    pub micros: u64,
}

/// The millisecond ticks between two microsecond readings. Unlike truncated durations, these add up
/// without bias.
pub(crate) fn millis_between(start: u64, end: u64) -> u64 {
    (end / 1000).saturating_sub(start / 1000)
}

pub(crate) fn to_millis(micros: u64) -> Millis {
    Millis((micros / 1000) as i64)
}

impl Clock {
    /// The monotonic clock in microseconds.
    pub(crate) fn micros(&self) -> u64 {
        self.start.elapsed().as_micros() as u64
    }

    pub(crate) fn moment(&self) -> Moment {
        let micros = self.micros();
        Moment {
            now: Now {
                monotonic: to_millis(micros),
                wall: Clock::wall(),
            },
            micros,
        }
    }

    pub fn now(&self) -> Now {
        Now {
            monotonic: self.monotonic(),
            wall: Clock::wall(),
        }
    }

    pub fn monotonic(&self) -> Millis {
        Millis(self.start.elapsed().as_millis() as i64)
    }

    /// Since the Unix epoch.
    pub fn wall() -> Millis {
        Millis(time::wall().as_millis() as i64)
    }

    /// The time remaining to a monotonic deadline.
    pub fn until(&self, deadline: Millis) -> Duration {
        Duration::from_millis((deadline.0 - self.monotonic().0).max(0) as u64)
    }
}
