//! Notices a client that reads nothing while it cannot send, as kazoo does.
//!
//! Such a client looks like a paused one, whose responses must not pile up. The server therefore
//! waits for long the first time. The client blocks again after each few responses that it reads.

use super::gate::wait_max;
use oxkeeper_types::Millis;

const REPEATED_AFTER: Millis = Millis(50);

#[derive(Default)]
pub(super) struct Blockage {
    /// The last wait found no memory to read the connection's input ahead.
    pub is_input_full: bool,
    /// As of this turn.
    is_blocked: bool,
    /// It has been blocked since it last read all of its output.
    was_blocked: bool,
}

impl Blockage {
    #[inline]
    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// Runs at the start of a turn. `is_stalled_for` tells whether the client has input in the
    /// socket, and has read nothing for that long.
    #[inline]
    pub(super) fn review(
        &mut self,
        has_unsent: bool,
        timeout: impl FnOnce() -> Millis,
        is_stalled_for: impl FnOnce(Millis) -> bool,
    ) {
        self.was_blocked &= has_unsent;
        self.is_blocked = self.is_input_full
            && has_unsent
            && is_stalled_for(if self.was_blocked {
                REPEATED_AFTER
            } else {
                wait_max(timeout())
            });
        self.was_blocked |= self.is_blocked;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_stall_of_a_backlog_is_long() {
        let mut blockage = Blockage {
            is_input_full: true,
            ..Blockage::default()
        };
        let mut after = |stalled: i64, has_unsent| {
            blockage.review(has_unsent, || Millis(6000), |min| Millis(stalled) >= min);
            blockage.is_blocked()
        };

        assert!(!after(999, true) && after(1000, true));
        assert!(!after(0, true) && after(50, true));
        assert!(!after(1000, false) && !after(50, true));
    }
}
