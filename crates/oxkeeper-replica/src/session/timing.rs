//! The durations of session leases that derive from `tickTime`. None depends on `syncLimit`.

use crate::interface::lease_io::serving_time;
use oxkeeper_types::Millis;

/// The grace period may delay an expiry, so it does not grow with a long tick.
const GRACE_MAX: Millis = Millis(1000);

/// Clock rates may differ by this fraction.
const DRIFT_DIVISOR: i64 = 16;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    /// Lengthens every lease, to cover the time between confirmations however short a session is.
    pub grace: Millis,
    /// The time between a learner's reports.
    pub interval: Millis,
}

impl Timing {
    pub(crate) fn new(tick: Millis) -> Timing {
        let grace = Millis(tick.0 / 2).clamp(Millis(4), GRACE_MAX);
        Timing {
            grace,
            interval: Millis(grace.0 / 4),
        }
    }

    /// How long a learner serves a session after its last confirmed activity. That includes the
    /// next ping of an idle client, which comes after a third of the timeout.
    pub(crate) fn idle_time(self, timeout: Millis) -> Millis {
        renewal_max(timeout) + serving_time(timeout) + self.grace
    }
}

/// A silent learner's session is renewed as of at most this long after its last known activity.
pub(crate) fn renewal_max(timeout: Millis) -> Millis {
    Millis(timeout.0 / 6)
}

/// The most that another server's clock advances while this one advances by `duration`.
pub(crate) fn at_most(duration: Millis) -> Millis {
    duration + Millis(duration.0 / DRIFT_DIVISOR)
}

/// The least that another server's clock advances while this one advances by `duration`.
pub(crate) fn at_least(duration: Millis) -> Millis {
    duration - Millis(duration.0 / DRIFT_DIVISOR)
}
