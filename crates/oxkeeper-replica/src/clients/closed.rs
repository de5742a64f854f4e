//! Global sessions that ended recently.
//!
//! A learner can forward a write before it has applied the expiry of its session. With local
//! sessions the leader accepts unknown sessions, so it needs this set to reject that write, whose
//! client may have lost a lock.

use oxkeeper_types::{Millis, SessionId};
use std::collections::{BTreeSet, VecDeque};

/// A session is forgotten once it is past both limits.
const KEPT_SESSIONS: usize = 1 << 16;
const KEPT_TIME: Millis = Millis(60_000);

#[derive(Debug, Default)]
pub(super) struct ClosedSessions {
    sessions: BTreeSet<SessionId>,
    by_age: VecDeque<(Millis, SessionId)>,
}

impl ClosedSessions {
    pub(crate) fn insert(&mut self, session: SessionId, now: Millis) {
        if self.sessions.insert(session) {
            self.by_age.push_back((now, session));
        }

        while self.by_age.len() > KEPT_SESSIONS && now - self.by_age[0].0 > KEPT_TIME {
            self.sessions.remove(&self.by_age[0].1);
            self.by_age.pop_front();
        }
    }

    pub(crate) fn contains(&self, session: SessionId) -> bool {
        self.sessions.contains(&session)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_forgotten_only_past_both_limits() {
        let mut closed = ClosedSessions::default();
        (0..=KEPT_SESSIONS).for_each(|id| closed.insert(SessionId(id as i64), Millis(0)));
        assert!(closed.contains(SessionId(0)));

        closed.insert(SessionId(-1), KEPT_TIME + Millis(1));
        assert_eq!(
            [0, 1, 2].map(|id| closed.contains(SessionId(id))),
            [false, false, true]
        );
    }
}
