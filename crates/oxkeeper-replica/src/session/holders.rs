//! On the leader: the learners that may be serving a session, and how long that delays its expiry.
//!
//! Take a session of 12 s that was last active at 0, with a grace period of 1 s. Its learner may
//! serve it until 5 without a further report. If that learner falls silent:
//!
//! | Last report | Served until | The client gives up by | Earliest expiry |
//! |---|---|---|---|
//! | 1 | 4 | 12 | 14.1 |
//! | 4 | 5 | 13 | 15.1 |
//! | 6 | 0, as the report shows | 8 | 12 |

use super::timing::{Timing, at_most, renewal_max};
use super::tracker::Live;
use hashbrown::HashMap;
use oxkeeper_proto::internal::lease::{HolderId, LONG_AGO};
use oxkeeper_types::limits::TOUCH_DELAY_MS_MAX;
use oxkeeper_types::{Millis, SessionId};
use std::collections::BTreeMap;

#[derive(Debug)]
struct Holder {
    /// When its last report arrived. No grant confirms a later time.
    heard_at: Millis,
    /// Its newest report was sent no earlier than this.
    reported_at: Millis,
    /// Each session's last activity there.
    sessions: HashMap<SessionId, Millis, foldhash::fast::FixedState>,
}

impl Holder {
    /// The time as of which the session counts as renewed, if it may have been served unreported.
    fn renewal(&self, session: SessionId, timeout: Millis, timing: Timing) -> Option<Millis> {
        let active_at = *self.sessions.get(&session)?;
        let served_until =
            active_at + at_most(timing.idle_time(timeout) + Millis(TOUCH_DELAY_MS_MAX));

        // A report from after the end of the lease would have listed any further activity.
        let may_have_served_unreported = self.reported_at < served_until;
        may_have_served_unreported.then(|| self.heard_at.min(active_at + renewal_max(timeout)))
    }
}

#[derive(Debug)]
pub(crate) struct Holders {
    timing: Timing,
    holders: BTreeMap<HolderId, Holder>,
    /// No earlier leader was confirmed after this time.
    elected_at: Millis,
    /// Sessions that are due later wait for newer evidence of a quorum.
    pub horizon: Millis,
}

impl Holders {
    pub(crate) fn new(timing: Timing, elected_at: Millis) -> Holders {
        Holders {
            timing,
            holders: BTreeMap::new(),
            elected_at,
            horizon: elected_at,
        }
    }

    pub(crate) fn on_activity(
        &mut self,
        id: HolderId,
        session: SessionId,
        active_at: Millis,
        now: Millis,
    ) {
        let new = || Holder {
            heard_at: now,
            reported_at: LONG_AGO,
            sessions: HashMap::default(),
        };
        let known = self
            .holders
            .entry(id)
            .or_insert_with(new)
            .sessions
            .entry(session)
            .or_insert(active_at);

        *known = active_at.max(*known);
    }

    pub(crate) fn on_report(&mut self, id: HolderId, sent_at: Millis, now: Millis) {
        if let Some(holder) = self.holders.get_mut(&id) {
            holder.heard_at = now;
            holder.reported_at = holder.reported_at.max(sent_at);
        }
    }

    pub(crate) fn has_activity(&self, session: SessionId) -> bool {
        (self.holders.values()).any(|holder| holder.sessions.contains_key(&session))
    }

    pub(crate) fn release(&mut self, id: HolderId) {
        self.holders.remove(&id);
    }

    /// The time by which the session's client has given up on every server that may have served it.
    pub(crate) fn expiry_time(&self, session: SessionId, live: &Live) -> Millis {
        let renewals = self
            .holders
            .values()
            .filter_map(|holder| holder.renewal(session, live.timeout, self.timing));
        // The election counts as a renewal, because it follows every grant of an earlier leader.
        let renewed_at = renewals.fold(self.elected_at, Millis::max);

        live.deadline
            .max(renewed_at + at_most(self.timing.grace) + live.timeout)
    }

    /// Forgets activity that is too old to delay an expiry.
    pub(crate) fn prune(&mut self, now: Millis, timeout_of: impl Fn(SessionId) -> Millis) {
        let grace = at_most(self.timing.grace);

        self.holders.retain(|_, holder| {
            holder.sessions.retain(|session, active_at| {
                let timeout = timeout_of(*session);
                now < *active_at + renewal_max(timeout) + grace + timeout
            });
            !holder.sessions.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::ServerId;

    const SESSION: SessionId = SessionId(1);

    const HOLDER: HolderId = HolderId {
        server: ServerId(1),
        token: 1,
    };

    const TIMEOUT: Millis = Millis(12_000);

    const LIVE: Live = Live {
        timeout: TIMEOUT,
        deadline: TIMEOUT,
        speaker: None,
        former: None,
        closing: false,
    };

    fn after_report(sent_at: i64, arrived_at: i64) -> Holders {
        let mut holders = Holders::new(Timing::new(Millis(2000)), LONG_AGO);
        holders.on_activity(HOLDER, SESSION, Millis(0), Millis(0));
        holders.on_report(HOLDER, Millis(sent_at), Millis(arrived_at));
        holders
    }

    #[test]
    fn a_silent_learner_renews_only_a_session_that_it_may_have_served() {
        for (last_report, expiry) in [(1000, 14_062), (4000, 15_062), (6000, 12_000)] {
            assert_eq!(
                after_report(last_report, last_report).expiry_time(SESSION, &LIVE),
                Millis(expiry)
            );
        }
    }

    #[test]
    fn a_delayed_report_says_nothing_about_its_time_on_the_network() {
        assert_eq!(
            after_report(4000, 9000).expiry_time(SESSION, &LIVE),
            Millis(15_062)
        );
    }

    #[test]
    fn pruning_keeps_what_still_delays_an_expiry() {
        let mut holders = after_report(4000, 4000);

        holders.prune(Millis(15_061), |_| TIMEOUT);
        assert_eq!(holders.expiry_time(SESSION, &LIVE), Millis(15_062));

        holders.prune(Millis(15_062), |_| TIMEOUT);
        assert!(holders.holders.is_empty());
    }
}
