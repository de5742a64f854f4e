//! On a learner: the session activity that no grant has confirmed yet.
//!
//! Every report repeats all of it, so a grant is valid whichever earlier reports were lost.

use super::timing::at_least;
use hashbrown::HashMap;
use oxkeeper_types::{Millis, SessionId};

#[derive(Clone, Copy, Debug)]
struct Activity {
    at: Millis,
    /// The number of the first report that lists it, or later activity of the session.
    report: i64,
}

/// A busy session always has newer activity than any grant confirms, so an older one is kept too.
#[derive(Debug)]
struct Span {
    oldest: Activity,
    newest: Activity,
}

#[derive(Debug, Default)]
pub(crate) struct Unconfirmed {
    sessions: HashMap<SessionId, Span, foldhash::fast::FixedState>,
    next_report: i64,
}

impl Unconfirmed {
    /// A new link numbers its reports afresh, and its first one lists everything.
    pub(crate) fn restart(&mut self) {
        self.next_report = 0;
        for span in self.sessions.values_mut() {
            span.newest.report = 0;
            span.oldest = span.newest;
        }
    }

    #[inline]
    pub(crate) fn record(&mut self, session: SessionId, now: Millis) {
        let activity = Activity {
            at: now,
            report: self.next_report,
        };
        let span = self.sessions.entry(session).or_insert(Span {
            oldest: activity,
            newest: activity,
        });

        span.newest = activity;
        if span.oldest.report == activity.report {
            span.oldest = activity;
        }
    }

    /// Lists each session with its idle time, for the report `number`. Numbers must be consecutive.
    pub(crate) fn list(&mut self, number: i64, now: Millis) -> Vec<(SessionId, Millis)> {
        self.next_report = number + 1;
        self.sessions
            .iter()
            .map(|(session, span)| (*session, at_least(now - span.newest.at)))
            .collect()
    }

    /// Returns the activity that the leader knows once it has the report `number`.
    ///
    /// Say report 4 listed activity at 100 ms, and the session was active again at 130 ms. The
    /// grant for report 4 confirms 100 ms, and 130 ms remains for the grant for report 5.
    pub(crate) fn confirm(&mut self, number: i64) -> Vec<(SessionId, Millis)> {
        let mut confirmed = Vec::new();

        self.sessions.retain(|session, span| {
            if span.newest.report <= number {
                confirmed.push((*session, span.newest.at));
                return false;
            }
            if span.oldest.report <= number {
                confirmed.push((*session, span.oldest.at));
                span.oldest = span.newest;
            }
            true
        });

        confirmed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: SessionId = SessionId(1);

    #[test]
    fn a_grant_confirms_only_what_its_report_listed() {
        let mut unconfirmed = Unconfirmed::default();
        unconfirmed.record(SESSION, Millis(10));
        unconfirmed.record(SESSION, Millis(20));
        assert_eq!(unconfirmed.list(0, Millis(25)), [(SESSION, Millis(5))]);

        unconfirmed.record(SESSION, Millis(25));
        assert_eq!(unconfirmed.confirm(0), [(SESSION, Millis(20))]);
        assert_eq!(unconfirmed.confirm(0), []);

        // The next report is lost.
        unconfirmed.list(1, Millis(30));
        assert_eq!(unconfirmed.list(2, Millis(35)), [(SESSION, Millis(10))]);
        assert_eq!(unconfirmed.confirm(2), [(SESSION, Millis(25))]);
        assert_eq!(unconfirmed.list(3, Millis(40)), []);
    }
}
