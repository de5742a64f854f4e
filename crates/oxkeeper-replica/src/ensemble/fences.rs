//! On the leader: keeps a session's fence up until a ZooKeeper learner has forwarded all requests of
//! the connection whose write was denied.
//!
//! ZooKeeper forwards requests from a queue, and its REVALIDATE for the client's next connection
//! overtakes that queue. Nothing shows which connection a request came from, but the new one sends
//! none before the REVALIDATE has its response. That response therefore waits until the queue has
//! been seen empty, or until more requests have arrived than the queue can hold.
//!
//! PING responses overtake the queue too. If hardly anything arrives between one response and that to
//! a PING which is sent some time later, the link had room and the queue had no backlog.

use crate::session::Speaker;
use oxkeeper_types::{Millis, SessionId};
use oxkeeper_zab::LinkId;
use std::collections::{BTreeMap, BTreeSet};

const PROBE_INTERVAL: Millis = Millis(10);

/// The signs of an empty queue: for this long, no more than so many bytes of other sessions arrive.
/// A thread with requests to forward gets to run within the first time. The second allows for a
/// steady trickle, which is less than a congested socket holds.
const LULLS: [(Millis, usize); 2] = [(Millis(20), 0), (Millis(100), 8 << 10)];

/// A forwarded request without its body.
const REQUEST_HEADER_BYTES: usize = 40;

/// ZooKeeper queues `globalOutstandingLimit` requests, which is 1,000 by default, and about one
/// more for each connection.
const QUEUED_REQUESTS_MAX: usize = 4096;

/// A REVALIDATE that has not been processed yet.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Revalidation {
    pub session: SessionId,
    pub timeout: Millis,
    /// The session's owner when it arrived.
    pub owner: Option<Speaker>,
}

/// The wait for one learner's queue.
#[derive(Debug, Default)]
struct Drain {
    /// The first is that of a fenced session.
    waiting: Vec<Revalidation>,
    /// Since the last request of a fenced session.
    requests: usize,
    /// For each of [`LULLS`].
    lulls: [Lull; 2],
}

#[derive(Clone, Copy, Debug, Default)]
struct Lull {
    quiet: Quiet,
    bytes: usize,
}

/// The PING responses during a lull.
#[derive(Clone, Copy, Debug, Default)]
enum Quiet {
    #[default]
    Nothing,
    /// A PING response, at this time.
    Since(Millis),
    /// Responses for its whole time. This many PINGs from before then have none yet.
    Awaiting(u64),
}

#[derive(Debug, Default)]
pub(super) struct Fences {
    fenced: BTreeSet<(LinkId, SessionId)>,
    drains: BTreeMap<LinkId, Drain>,
    next_probe: Millis,
}

impl Fences {
    /// Also forgets the fences that are no longer `needed`.
    pub(super) fn raise(
        &mut self,
        link: LinkId,
        session: SessionId,
        is_needed: impl Fn(LinkId, SessionId) -> bool,
    ) {
        self.fenced
            .retain(|(link, session)| is_needed(*link, *session));
        self.fenced.insert((link, session));
    }

    /// Takes the REVALIDATE if it must wait. With `keeps_order`, those of other sessions wait behind
    /// it, because an observer master matches the responses by their order.
    pub(super) fn hold(
        &mut self,
        link: LinkId,
        revalidation: Revalidation,
        keeps_order: bool,
    ) -> bool {
        let session = revalidation.session;
        let is_fenced = self.fenced.contains(&(link, session));
        let must_queue = keeps_order && self.drains.contains_key(&link);
        if !is_fenced && !must_queue {
            return false;
        }

        // A client that tries again has added nothing to the queue.
        let drain = self.drains.entry(link).or_default();
        if is_fenced && !drain.waiting.iter().any(|other| other.session == session) {
            drain.requests = 0;
            drain.lulls = Default::default();
        }
        drain.waiting.push(revalidation);
        true
    }

    #[inline]
    pub(super) fn is_waiting(&self) -> bool {
        !self.drains.is_empty()
    }

    /// Returns the REVALIDATEs that may proceed after this request.
    pub(super) fn on_request(
        &mut self,
        link: LinkId,
        session: SessionId,
        body_bytes: usize,
    ) -> Vec<Revalidation> {
        let Some(drain) = self.drains.get_mut(&link) else {
            return Vec::new();
        };

        let is_fenced = self.fenced.contains(&(link, session));
        drain.requests = if is_fenced { 0 } else { drain.requests + 1 };
        for (lull, (_, bytes_max)) in drain.lulls.iter_mut().zip(LULLS) {
            lull.bytes += REQUEST_HEADER_BYTES + body_bytes;
            if is_fenced || lull.bytes > bytes_max {
                *lull = Lull::default();
            }
        }

        if drain.requests < QUEUED_REQUESTS_MAX {
            return Vec::new();
        }
        self.lift(link)
    }

    /// Returns the REVALIDATEs that may proceed after this PING response. Further `unanswered`
    /// PINGs are on their way.
    pub(super) fn on_ping(
        &mut self,
        link: LinkId,
        unanswered: u64,
        now: Millis,
    ) -> Vec<Revalidation> {
        let Some(drain) = self.drains.get_mut(&link) else {
            return Vec::new();
        };

        for (lull, (duration, _)) in drain.lulls.iter_mut().zip(LULLS) {
            lull.quiet = match lull.quiet {
                Quiet::Nothing => Quiet::Since(now),
                Quiet::Since(since) if now - since < duration => Quiet::Since(since),
                Quiet::Since(_) => Quiet::Awaiting(unanswered),
                Quiet::Awaiting(0) => return self.lift(link),
                Quiet::Awaiting(earlier) => Quiet::Awaiting(earlier - 1),
            };
        }
        Vec::new()
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.is_waiting().then_some(self.next_probe)
    }

    /// Whether the learners must be pinged now. It forgets the links that are not `open`.
    pub(super) fn take_probe(&mut self, now: Millis, is_open: impl Fn(LinkId) -> bool) -> bool {
        self.drains.retain(|link, _| is_open(*link));

        let is_due = self.next_deadline().is_some_and(|at| at <= now);
        if is_due {
            self.next_probe = now + PROBE_INTERVAL;
        }
        is_due
    }

    fn lift(&mut self, link: LinkId) -> Vec<Revalidation> {
        let waiting = self.drains.remove(&link).unwrap_or_default().waiting;
        for revalidation in &waiting {
            self.fenced.remove(&(link, revalidation.session));
        }
        waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINK: LinkId = LinkId(1);
    const FENCED: SessionId = SessionId(1);
    const OTHER: SessionId = SessionId(2);

    fn of(session: SessionId) -> Revalidation {
        Revalidation {
            session,
            timeout: Millis(4000),
            owner: None,
        }
    }

    fn waiting() -> Fences {
        let mut fences = Fences::default();
        fences.raise(LINK, FENCED, |_, _| true);
        assert!(!fences.hold(LINK, of(OTHER), true));
        assert!(!fences.hold(LinkId(2), of(FENCED), true));
        assert!(fences.hold(LINK, of(FENCED), true) && fences.hold(LINK, of(OTHER), true));
        fences
    }

    #[test]
    fn a_fence_holds_until_the_link_is_quiet_between_two_pings() {
        let mut fences = waiting();
        assert!(fences.on_ping(LINK, 0, Millis(0)).is_empty());
        assert!(fences.on_request(LINK, OTHER, 9000).is_empty());

        // The last of these may have been queued together with the first.
        for (unanswered, now) in [(3, 500), (2, 519), (1, 520), (0, 900)] {
            assert!(fences.on_ping(LINK, unanswered, Millis(now)).is_empty());
        }

        assert_eq!(
            fences.on_ping(LINK, 0, Millis(901)),
            [of(FENCED), of(OTHER)]
        );
        assert!(!fences.hold(LINK, of(FENCED), true));
        assert_eq!(fences.next_deadline(), None);
    }

    #[test]
    fn other_sessions_wait_only_if_the_order_matters() {
        assert!(!waiting().hold(LINK, of(OTHER), false));
    }

    #[test]
    fn only_a_trickle_of_other_sessions_lifts_it_and_a_retry_does_not_delay_that() {
        let lifted_at = |session, body_bytes| {
            let mut fences = waiting();
            (0..1000).step_by(5).find(|now| {
                fences.hold(LINK, of(FENCED), false);
                fences.on_request(LINK, session, body_bytes);
                !fences.on_ping(LINK, 0, Millis(*now)).is_empty()
            })
        };

        assert_eq!(lifted_at(OTHER, 100), Some(105));
        assert_eq!(lifted_at(OTHER, 1000), None);
        assert_eq!(lifted_at(FENCED, 100), None);
    }

    #[test]
    fn on_a_busy_link_it_holds_for_a_whole_queue_after_the_last_fenced_request() {
        let mut fences = waiting();
        let mut passes = |session| !fences.on_request(LINK, session, 0).is_empty();

        assert!((1..QUEUED_REQUESTS_MAX).all(|_| !passes(OTHER)));
        assert!(!passes(FENCED));
        assert!((1..QUEUED_REQUESTS_MAX).all(|_| !passes(OTHER)));
        assert!(passes(OTHER));
    }
}
