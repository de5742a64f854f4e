//! NoHole: a write takes effect only if each earlier write of its connection took effect, or was
//! decided with an error code of its own.
//!
//! A refusal has no transaction, and its response may be lost with the connection, so the replica
//! reports that decision. If it later denies the same write, the refusal no longer counts.

use super::Checks;
use crate::model::is_refused;
use oxkeeper_proto::txn::Txn;
use oxkeeper_types::{ErrorCode, SessionId};
use std::collections::BTreeMap;

/// What became of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fate {
    /// No server has decided on it.
    Open,
    TookEffect,
    /// With an error code of its own.
    Failed,
    /// Its connection no longer owned the session.
    Fenced,
    /// Its connection is closed in place of a response.
    Denied,
}

impl Fate {
    pub(super) fn of(txn: &Txn) -> Fate {
        match *txn {
            Txn::Error { code } if code == ErrorCode::SessionMoved.number() => Fate::Fenced,
            Txn::Error { code } if code == ErrorCode::ConnectionLoss.number() => Fate::Denied,
            _ if is_refused(txn) => Fate::Failed,
            _ => Fate::TookEffect,
        }
    }
}

struct Write {
    connection: u64,
    is_close: bool,
    fate: Fate,
}

#[derive(Default)]
pub(super) struct Fates {
    writes: BTreeMap<(SessionId, i32), Write>,
    /// A write can follow its handshake at once, and be decided before the handshake's response
    /// shows which connection has the session.
    unattributed: BTreeMap<(SessionId, i32), Fate>,
}

impl Fates {
    /// Describes the hole that an earlier decision on this write has left, if any.
    pub(super) fn on_arrival(
        &mut self,
        key: (SessionId, i32),
        connection: u64,
        is_close: bool,
    ) -> Option<String> {
        let write = Write {
            connection,
            is_close,
            fate: Fate::Open,
        };
        self.writes.insert(key, write);

        let fate = self.unattributed.remove(&key)?;
        self.decide(key.0, key.1, fate)
    }

    pub(super) fn is_denied(&self, session: SessionId, xid: i32) -> bool {
        let write = self.writes.get(&(session, xid));
        write.is_some_and(|write| write.fate == Fate::Denied)
    }

    /// Records a write's fate, and describes the hole that this reveals, if any.
    fn decide(&mut self, session: SessionId, xid: i32, fate: Fate) -> Option<String> {
        let Some(write) = self.writes.get_mut(&(session, xid)) else {
            self.unattributed.insert((session, xid), fate);
            return None;
        };
        write.fate = fate;

        let (skipped, later) = match fate {
            Fate::TookEffect => (self.skipped_before(session, xid)?, xid),
            Fate::Denied => (xid, self.effective_after(session, xid)?),
            Fate::Open | Fate::Failed | Fate::Fenced => return None,
        };
        Some(format!(
            "request {later} of session {session} takes effect, although request {skipped} of the \
             same connection is {:?}",
            self.writes[&(session, skipped)].fate
        ))
    }

    fn skipped_before(&self, session: SessionId, xid: i32) -> Option<i32> {
        let write = &self.writes[&(session, xid)];
        let is_decided = |fate: Fate| match fate {
            Fate::TookEffect | Fate::Failed => true,
            // As in ZooKeeper, a closeSession succeeds on a connection that no longer owns the
            // session, and the writes before it get SessionMoved.
            Fate::Fenced => write.is_close,
            Fate::Open | Fate::Denied => false,
        };

        // The writes before one that took effect were checked then.
        self.writes
            .range((session, 0)..(session, xid))
            .rev()
            .take_while(|(_, earlier)| {
                earlier.connection == write.connection && earlier.fate != Fate::TookEffect
            })
            .find(|(_, earlier)| !is_decided(earlier.fate))
            .map(|((_, xid), _)| *xid)
    }

    fn effective_after(&self, session: SessionId, xid: i32) -> Option<i32> {
        let connection = self.writes[&(session, xid)].connection;
        self.writes
            .range((session, xid)..=(session, i32::MAX))
            .take_while(|(_, later)| later.connection == connection)
            .find(|(_, later)| later.fate == Fate::TookEffect)
            .map(|((_, xid), _)| *xid)
    }
}

impl Checks {
    pub(crate) fn on_write_decided(&mut self, session: SessionId, xid: i32, fate: Fate) {
        if fate == Fate::Denied {
            self.count("denied writes");
        }
        if let Some(hole) = self.ledger.fates.decide(session, xid, fate) {
            self.fail("NoHole", hole);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Fate::*;
    use super::*;

    /// Whether these decisions on three writes of one connection leave a hole.
    fn has_hole(decisions: &[(i32, Fate)]) -> bool {
        let session = SessionId(1);
        let mut fates = Fates::default();
        for xid in 1..=3 {
            fates.on_arrival((session, xid), 7, false);
        }

        let mut decisions = decisions.iter();
        decisions.any(|(xid, fate)| fates.decide(session, *xid, *fate).is_some())
    }

    #[test]
    fn writes_may_follow_a_failure_and_precede_a_denial() {
        assert!(!has_hole(&[(1, Failed), (2, TookEffect), (3, Denied)]));
        assert!(!has_hole(&[(1, Denied), (2, Fenced), (3, Denied)]));
    }

    #[test]
    fn a_failure_does_not_hide_an_earlier_hole() {
        assert!(has_hole(&[(2, Failed), (3, TookEffect)]));
        assert!(has_hole(&[(1, Denied), (2, Failed), (3, TookEffect)]));
    }

    #[test]
    fn decisions_before_the_handshake_response_count() {
        for (first, leaves_hole) in [(Failed, false), (Denied, true)] {
            let session = SessionId(1);
            let mut fates = Fates::default();
            fates.decide(session, 1, first);
            fates.decide(session, 2, TookEffect);

            assert_eq!(fates.on_arrival((session, 1), 7, false), None);
            assert_eq!(
                fates.on_arrival((session, 2), 7, false).is_some(),
                leaves_hole
            );
        }
    }

    #[test]
    fn a_refusal_that_becomes_a_denial_leaves_a_hole() {
        assert!(has_hole(&[(1, Failed), (2, TookEffect), (1, Denied)]));
    }
}
