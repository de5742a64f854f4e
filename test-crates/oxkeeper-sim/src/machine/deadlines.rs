//! The rule PastDeadline: ticks must move every due timer into the future, or the core would spin.

use oxkeeper_types::Millis;

/// A tick may start work that is due at once, such as an election or the replay of held requests.
const OVERDUE_TICKS_MAX: u32 = 2;

#[derive(Default)]
pub(super) struct Deadlines {
    /// Ticks in a row that have left a timer due.
    overdue_ticks: u32,
}

impl Deadlines {
    /// Any other input may set a new timer.
    pub(crate) fn on_other_input(&mut self) {
        self.overdue_ticks = 0;
    }

    pub(crate) fn after_tick(&mut self, now: Millis, deadline: Millis) -> Result<(), String> {
        self.overdue_ticks = if deadline <= now {
            self.overdue_ticks + 1
        } else {
            0
        };

        if self.overdue_ticks > OVERDUE_TICKS_MAX {
            return Err(format!(
                "still has a timer for {} ms after its tick at {} ms",
                deadline.0, now.0
            ));
        }
        Ok(())
    }
}
