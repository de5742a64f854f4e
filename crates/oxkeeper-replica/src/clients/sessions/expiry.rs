//! Expires global sessions as far as the learners' leases allow, and takes the reports on which
//! that depends.

use super::Sessions;
use oxkeeper_proto::internal::lease::HolderId;
use oxkeeper_types::{Millis, SessionId};

/// How long activity of an unknown session is kept. A report can overtake the upgrade of a local
/// session.
const UNKNOWN_TIMEOUT: Millis = Millis(60_000);

impl Sessions {
    /// On a learner: adds a global session to the next reports.
    #[inline]
    pub(crate) fn record_activity(&mut self, session: SessionId, now: Millis) {
        if let Some(unconfirmed) = &mut self.unconfirmed {
            unconfirmed.record(session, now);
        }
    }

    /// On the leader: renews each session as of its activity, so that a repeated report adds
    /// nothing.
    pub(crate) fn on_activity(
        &mut self,
        holder: HolderId,
        sessions: &[(SessionId, Millis)],
        now: Millis,
    ) {
        let Some(holders) = &mut self.holders else {
            return;
        };

        for &(session, idle) in sessions {
            holders.on_activity(holder, session, now - idle, now);
            if let Some(live) = self.global.get(session) {
                self.global.extend(session, live.timeout - idle, now);
            }
        }
    }

    /// On the leader: a learner has listed its activity up to `sent_at`, which may show that a
    /// postponed session was idle.
    pub(crate) fn on_report(&mut self, holder: HolderId, sent_at: Millis, now: Millis) {
        if let Some(holders) = &mut self.holders {
            holders.on_report(holder, sent_at, now);
            self.global.review_postponed();
        }
    }

    /// On the leader: whether a learner reports the session for a lease, which needs no PING.
    pub(crate) fn is_reported(&self, session: SessionId) -> bool {
        (self.holders.as_ref()).is_some_and(|holders| holders.has_activity(session))
    }

    /// On the leader: a learner has stopped cleanly, so it delays no expiry.
    pub(crate) fn release_holder(&mut self, holder: HolderId) {
        if let Some(holders) = &mut self.holders {
            holders.release(holder);
            self.global.review_postponed();
        }
    }

    /// Lets the sessions expire that are due by `horizon`, which never moves back.
    pub(crate) fn set_expiry_horizon(&mut self, horizon: Millis) {
        if let Some(holders) = self
            .holders
            .as_mut()
            .filter(|holders| holders.horizon < horizon)
        {
            holders.horizon = horizon;
            self.global.review_postponed();
        }
    }

    pub(crate) fn prune_holders(&mut self, now: Millis) {
        if let Some(holders) = &mut self.holders {
            holders.prune(now, |session| {
                self.global
                    .get(session)
                    .map_or(UNKNOWN_TIMEOUT, |live| live.timeout)
            });
        }
    }

    /// Returns the sessions that expire now. One whose deadline has passed is postponed while:
    ///
    /// - the holder of a long lease has yet to report on it,
    /// - its client may still trust a response that was sent under a session lease, or
    /// - it is due after the horizon, so that this leader may have lost its quorum by then.
    pub(crate) fn expire_global(&mut self, now: Millis) -> Vec<SessionId> {
        if self
            .postponed_until
            .take_if(|until| *until <= now)
            .is_some()
        {
            self.global.review_postponed();
        }

        self.global.expire_unless(now, |session, live| {
            if self
                .long_leases
                .protects(session, live.deadline, live.timeout)
            {
                self.wants_reports = true;
                return true;
            }

            let Some(holders) = &self.holders else {
                return false;
            };

            let due = holders.expiry_time(session, live);
            // Only this wait needs a timer. The other two end with a report or new evidence.
            if due > now {
                self.postponed_until =
                    Some(self.postponed_until.map_or(due, |other| other.min(due)));
            }
            due > now.min(holders.horizon)
        })
    }

    pub(crate) fn next_global_deadline(&self) -> Option<Millis> {
        self.global
            .next_deadline()
            .into_iter()
            .chain(self.postponed_until)
            .min()
    }

    pub(crate) fn take_report_request(&mut self) -> bool {
        std::mem::take(&mut self.wants_reports)
    }
}
