//! Exponential backoff for resending notifications (EL044).

use oxkeeper_types::Millis;

#[derive(Clone, Copy, Debug)]
pub(super) struct BackOff {
    max: Millis,
    /// The silence that triggers the next resend.
    pause: Millis,
    due: Millis,
}

impl BackOff {
    pub(super) fn new(now: Millis, min: Millis, max: Millis) -> BackOff {
        BackOff {
            max,
            pause: min,
            due: now + min,
        }
    }

    pub(super) fn due(&self) -> Millis {
        self.due
    }

    /// A notification arrived: restarts the timer with the same interval.
    pub(super) fn heard(&mut self, now: Millis) {
        self.due = now + self.pause;
    }

    /// After a resend: doubles the interval.
    pub(super) fn repeated(&mut self, now: Millis) {
        self.pause = Millis(self.pause.0.saturating_mul(2)).min(self.max);
        self.due = now + self.pause;
    }
}
