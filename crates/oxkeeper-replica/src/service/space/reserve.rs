//! Shares a reserve of memory or disk space among the sessions that make small writes during a
//! shortage.

use super::growth::Priority;
use oxkeeper_types::{Millis, SessionId};
use std::collections::BTreeMap;

/// A session may hold this fraction of what is still free, so several runaway sessions leave some
/// too.
const SHARE_DIVISOR: u64 = 4;

/// Charges are estimates, and miss what the reaper or another session deletes. So a session that
/// was not denied for a whole period starts afresh.
const PERIOD: Millis = Millis(300_000);

#[derive(Debug, Default)]
pub(super) struct Reserve {
    pub size: u64,
    accounts: BTreeMap<SessionId, Account>,
    period_end: Millis,
}

#[derive(Debug, Default)]
struct Account {
    bytes: u64,
    /// What it was charged for empty nodes since it last requested an ephemeral one.
    parent_bytes: u64,
    was_denied: bool,
}

impl Reserve {
    pub(crate) fn new(size: u64) -> Reserve {
        Reserve {
            size,
            ..Reserve::default()
        }
    }

    pub(crate) fn charged_for_parents(&self, session: SessionId) -> u64 {
        self.accounts
            .get(&session)
            .map_or(0, |account| account.parent_bytes)
    }

    fn charged_to(&self, session: SessionId) -> u64 {
        self.accounts
            .get(&session)
            .map_or(0, |account| account.bytes)
    }

    /// Charges the session if its share allows it. `used` is what all members' clients have taken
    /// so far.
    pub(crate) fn take(
        &mut self,
        session: SessionId,
        bytes: u64,
        priority: Priority,
        used: u64,
        now: Millis,
    ) -> bool {
        if now >= self.period_end {
            let has_just_ended = now < self.period_end + PERIOD;
            self.accounts
                .retain(|_, account| has_just_ended && std::mem::take(&mut account.was_denied));
            self.period_end = now + PERIOD;
        }

        if priority == Priority::Ephemeral {
            self.accounts
                .entry(session)
                .and_modify(|account| account.parent_bytes = 0);
        }

        // Shares do not stop a writer that keeps opening sessions, so a part of the reserve is kept
        // for the higher priorities.
        let withheld = match priority {
            Priority::Data => self.size / 4,
            Priority::Parent => self.size / 8,
            Priority::Ephemeral => 0,
        };
        let free = self.size.saturating_sub(used + withheld);

        if self.charged_to(session) + bytes >= free / SHARE_DIVISOR {
            self.accounts
                .entry(session)
                .and_modify(|account| account.was_denied = true);
            return false;
        }

        let account = self.accounts.entry(session).or_default();
        account.bytes += bytes;
        if priority == Priority::Parent {
            account.parent_bytes += bytes;
        }
        true
    }

    pub(crate) fn refund(&mut self, session: SessionId, bytes: u64) {
        self.accounts
            .entry(session)
            .and_modify(|account| account.bytes = account.bytes.saturating_sub(bytes));
    }

    pub(crate) fn close(&mut self, session: SessionId) {
        self.accounts.remove(&session);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: u64 = 100_000;

    /// Returns what is used afterwards.
    fn drain(reserve: &mut Reserve, session: i64, priority: Priority, mut used: u64) -> u64 {
        while reserve.take(SessionId(session), 100, priority, used, Millis(0)) {
            used += 100;
        }
        used
    }

    #[test]
    fn any_number_of_sessions_leave_room_for_higher_priorities() {
        let mut reserve = Reserve::new(SIZE);
        let used = (0..1000).fold(0, |used, session| {
            drain(&mut reserve, session, Priority::Data, used)
        });

        assert!(used <= SIZE / 4 * 3);
        assert!(drain(&mut reserve, 1000, Priority::Parent, used) > used);
    }

    #[test]
    fn a_session_gets_no_new_share_while_it_keeps_being_denied() {
        let mut reserve = Reserve::new(SIZE);
        let used = drain(&mut reserve, 1, Priority::Ephemeral, 0);
        assert_eq!(used, SIZE / 5);

        assert!(!reserve.take(SessionId(1), 100, Priority::Ephemeral, used, PERIOD));
        assert!(reserve.take(
            SessionId(2),
            100,
            Priority::Ephemeral,
            used,
            Millis(2 * PERIOD.0)
        ));
        assert!(reserve.take(
            SessionId(1),
            100,
            Priority::Ephemeral,
            used,
            Millis(3 * PERIOD.0)
        ));
    }
}
