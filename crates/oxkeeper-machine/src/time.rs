//! `std::time`, real or simulated.

use crate::simulation::simulation;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::sync::OnceLock;
pub use std::time::Duration;
use std::time::{SystemTime, UNIX_EPOCH};

/// A moment on the monotonic clock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Instant(std::time::Instant);

/// The origin of simulated instants.
static ORIGIN: OnceLock<std::time::Instant> = OnceLock::new();

impl Instant {
    pub fn now() -> Instant {
        match simulation() {
            None => Instant(std::time::Instant::now()),
            Some(machine) => Instant(*ORIGIN.get_or_init(std::time::Instant::now) + machine.now()),
        }
    }

    pub fn elapsed(&self) -> Duration {
        Instant::now() - *self
    }

    pub fn saturating_duration_since(&self, earlier: Instant) -> Duration {
        self.0.saturating_duration_since(earlier.0)
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    fn add(self, by: Duration) -> Instant {
        Instant(self.0 + by)
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, by: Duration) {
        self.0 += by;
    }
}

impl Sub<Duration> for Instant {
    type Output = Instant;

    fn sub(self, by: Duration) -> Instant {
        Instant(self.0 - by)
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, by: Duration) {
        self.0 -= by;
    }
}

impl Sub for Instant {
    type Output = Duration;

    /// Zero if `earlier` is later.
    fn sub(self, earlier: Instant) -> Duration {
        self.0 - earlier.0
    }
}

/// The wall clock, since the Unix epoch.
pub fn wall() -> Duration {
    match simulation() {
        None => SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default(),
        Some(machine) => machine.wall(),
    }
}

/// The CPU time of the calling thread. Simulated threads take no time, so they count as busy in
/// every other second, which exercises the code for both kinds of load.
pub fn thread_cpu_time() -> Duration {
    match simulation().map(|machine| machine.now()) {
        None => rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime)
            .try_into()
            .unwrap_or_default(),
        Some(now) if now.as_secs() % 2 == 1 => now - Duration::from_secs(now.as_secs().div_ceil(2)),
        Some(now) => Duration::from_secs(now.as_secs() / 2),
    }
}
