//! On a leader or an observer master: keeps a session's fence up until a ZooKeeper learner has
//! forwarded all requests of the connection whose write was denied.
//!
//! ZooKeeper forwards requests from a queue, and its REVALIDATE for the client's next connection
//! overtakes that queue. Nothing shows which connection a request came from, but the new one sends
//! none before the REVALIDATE has its response. That response therefore waits until the queue has
//! been seen empty, or until more requests have arrived than the queue can hold.
//!
//! PING responses overtake the queue too, but not the socket. If the queue has a backlog, the socket
//! is full, so many bytes arrive between a PING and its response. A PING that meets only a few is a
//! *clear probe*. On a long link, other clients' requests can exceed that without a backlog.

use crate::interface::footprint::{DEFAULT_OUTSTANDING_LIMIT, identity_bytes};
use oxkeeper_tree::Tree;
use oxkeeper_types::{Id, Millis, SessionId};
use oxkeeper_zab::LinkId;
use std::collections::{BTreeMap, BTreeSet};

const PROBE_INTERVAL: Millis = Millis(10);

/// Less than a congested socket holds.
const CLEAR_BYTES_MAX: usize = 8 << 10;

/// With clear probes for this long, the learner has had time to forward a whole queue.
const CLEAR_TIME: Millis = Millis(100);

/// A forwarded request without its body and identities.
const REQUEST_HEADER_BYTES: usize = 40;

/// For the requests of local sessions and closed connections, which this server cannot count.
const UNCOUNTED_REQUESTS: usize = 3072;

/// ZooKeeper queues `globalOutstandingLimit` requests, and about one more for each connection. The
/// protocol does not show a learner's limit, so this server's stands for it.
pub(super) fn queued_max(outstanding_limit: usize, tree: &Tree) -> usize {
    outstanding_limit.max(DEFAULT_OUTSTANDING_LIMIT) + tree.sessions().len() + UNCOUNTED_REQUESTS
}

/// A REVALIDATE that has not been processed yet.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Revalidation {
    pub session: SessionId,
    pub timeout: Millis,
    /// Its client has since asked another member for the session.
    pub is_superseded: bool,
}

/// The wait for one learner's queue.
#[derive(Debug, Default)]
struct Drain {
    /// The first is that of a fenced session.
    waiting: Vec<Revalidation>,
    /// Since the last request of a fenced session that waits.
    requests: usize,
    probe: Option<Probe>,
    /// When the first of the clear probes in a row was answered.
    clear_since: Option<Millis>,
}

/// A PING that has no response yet.
#[derive(Debug)]
struct Probe {
    sent: Millis,
    /// The responses to earlier PINGs that are still to come.
    ahead: u64,
    /// Of the requests that have arrived since it was sent.
    bytes: usize,
}

impl Drain {
    fn has(&self, session: SessionId) -> bool {
        self.waiting.iter().any(|other| other.session == session)
    }

    fn restart(&mut self) {
        self.requests = 0;
        self.restart_probes();
    }

    fn restart_probes(&mut self) {
        self.probe = None;
        self.clear_since = None;
    }
}

#[derive(Debug, Default)]
pub(super) struct Fences {
    fenced: BTreeSet<(LinkId, SessionId)>,
    drains: BTreeMap<LinkId, Drain>,
    next_probe: Millis,
    /// The longest queue that any of the fences may have to outlast.
    queued_max: usize,
}

impl Fences {
    /// Also forgets the fences that are no longer `needed`.
    pub(super) fn raise(
        &mut self,
        link: LinkId,
        session: SessionId,
        queued_max: usize,
        is_needed: impl Fn(LinkId, SessionId) -> bool,
    ) {
        self.fenced
            .retain(|(link, session)| is_needed(*link, *session));
        if self.fenced.is_empty() {
            self.queued_max = 0;
        }

        self.queued_max = self.queued_max.max(queued_max);
        self.fenced.insert((link, session));

        // Its REVALIDATE may already wait behind another session's fence, which is about to lift.
        if let Some(drain) = self.drains.get_mut(&link).filter(|it| it.has(session)) {
            drain.restart();
        }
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
        if is_fenced && !drain.has(session) {
            drain.restart();
        }
        drain.waiting.push(revalidation);
        true
    }

    /// A client asks for its session on `link`, or on this server. Its REVALIDATEs on other links are
    /// then stale, but keep waiting: ZooKeeper would take an early response for that of the client's
    /// next connection, whose first writes would then fail and whose later ones succeed.
    pub(super) fn supersede(&mut self, session: SessionId, link: Option<LinkId>) {
        let others = self.drains.iter_mut().filter(|(of, _)| Some(**of) != link);
        for revalidation in others.flat_map(|(_, drain)| &mut drain.waiting) {
            revalidation.is_superseded |= revalidation.session == session;
        }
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
        auth: &[Id],
    ) -> Vec<Revalidation> {
        let Some(drain) = self.drains.get_mut(&link) else {
            return Vec::new();
        };

        // A fenced client that has kept its connection may go on sending syncs for ever.
        if self.fenced.contains(&(link, session)) && drain.has(session) {
            drain.restart();
        } else {
            drain.requests += 1;
        }

        let is_congested = drain.probe.as_mut().is_some_and(|probe| {
            probe.bytes += REQUEST_HEADER_BYTES + body_bytes + identity_bytes(auth);
            probe.bytes > CLEAR_BYTES_MAX
        });
        if is_congested {
            drain.restart_probes();
        }

        if drain.requests < self.queued_max {
            return Vec::new();
        }
        self.lift(link)
    }

    /// Returns the REVALIDATEs that may proceed after this PING response.
    pub(super) fn on_ping(&mut self, link: LinkId, now: Millis) -> Vec<Revalidation> {
        let Some(drain) = self.drains.get_mut(&link) else {
            return Vec::new();
        };

        match drain.probe.take() {
            None => {}
            Some(probe) if probe.ahead > 0 => {
                let ahead = probe.ahead - 1;
                drain.probe = Some(Probe { ahead, ..probe });
            }
            Some(probe) => {
                let clear_since = *drain.clear_since.get_or_insert(now);
                if probe.sent - clear_since >= CLEAR_TIME {
                    return self.lift(link);
                }
            }
        }
        Vec::new()
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.is_waiting().then_some(self.next_probe)
    }

    /// Whether the learners must be pinged now. `unanswered` returns the PINGs in flight on a link,
    /// or `None` if it is closed.
    pub(super) fn take_probe(
        &mut self,
        now: Millis,
        unanswered: impl Fn(LinkId) -> Option<u64>,
    ) -> bool {
        if self.next_deadline().is_none_or(|at| now < at) {
            return false;
        }
        self.next_probe = now + PROBE_INTERVAL;

        self.drains.retain(|link, drain| {
            let Some(ahead) = unanswered(*link) else {
                return false;
            };
            drain.probe.get_or_insert(Probe {
                sent: now,
                ahead,
                bytes: 0,
            });
            true
        });
        self.is_waiting()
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
mod model;

#[cfg(test)]
mod tests {
    use super::*;

    const LINK: LinkId = LinkId(1);
    const FENCED: SessionId = SessionId(1);
    const OTHER: SessionId = SessionId(2);
    const QUEUED_REQUESTS_MAX: usize = 5000;

    fn of(session: SessionId) -> Revalidation {
        Revalidation {
            session,
            timeout: Millis(4000),
            is_superseded: false,
        }
    }

    fn waiting() -> Fences {
        let mut fences = Fences::default();
        fences.raise(LINK, FENCED, QUEUED_REQUESTS_MAX, |_, _| true);
        assert!(!fences.hold(LINK, of(OTHER), true));
        assert!(!fences.hold(LinkId(2), of(FENCED), true));
        assert!(fences.hold(LINK, of(FENCED), true) && fences.hold(LINK, of(OTHER), true));
        fences
    }

    /// Probes for a second, with a round trip of 5 ms. A request of `session` arrives in that time
    /// and another between the probes, and the fenced client keeps trying.
    fn lifted_at(
        session: SessionId,
        (during_bytes, between_bytes): (usize, usize),
        auth: &[Id],
    ) -> Option<i64> {
        let mut fences = waiting();
        (0..1000).step_by(10).find(|now| {
            fences.hold(LINK, of(FENCED), false);
            fences.on_request(LINK, session, between_bytes, auth);
            assert!(fences.take_probe(Millis(*now), |_| Some(0)));
            fences.on_request(LINK, session, during_bytes, auth);
            !fences.on_ping(LINK, Millis(now + 5)).is_empty()
        })
    }

    #[test]
    fn a_fence_holds_while_requests_queue_in_the_socket_and_not_while_they_flow() {
        assert_eq!(lifted_at(OTHER, (0, 0), &[]), Some(110));
        assert_eq!(lifted_at(OTHER, (4000, 1_000_000), &[]), Some(110));
        assert_eq!(lifted_at(OTHER, (9000, 0), &[]), None);
        assert_eq!(lifted_at(FENCED, (0, 0), &[]), None);

        let auth = [Id::new("digest", "x".repeat(9000))];
        assert_eq!(lifted_at(OTHER, (0, 0), &auth), None);
    }

    #[test]
    fn the_response_to_an_earlier_ping_does_not_lift_it() {
        let mut fences = waiting();
        fences.take_probe(Millis(0), |_| Some(0));
        assert!(fences.on_ping(LINK, Millis(1)).is_empty());

        fences.take_probe(Millis(500), |_| Some(1));
        assert!(fences.on_ping(LINK, Millis(501)).is_empty());
        assert_eq!(fences.on_ping(LINK, Millis(502)), [of(FENCED), of(OTHER)]);

        assert!(!fences.hold(LINK, of(FENCED), true));
        assert_eq!(fences.next_deadline(), None);
    }

    #[test]
    fn a_fenced_session_that_does_not_reconnect_holds_up_no_other() {
        let connected = SessionId(3);
        let mut fences = waiting();
        fences.raise(LINK, connected, QUEUED_REQUESTS_MAX, |_, _| true);

        let mut passes = || !fences.on_request(LINK, connected, 0, &[]).is_empty();
        assert!((0..QUEUED_REQUESTS_MAX).any(|_| passes()));
        assert!(fences.hold(LINK, of(connected), false));
    }

    #[test]
    fn a_later_fence_does_not_shorten_an_earlier_one() {
        let mut fences = waiting();
        fences.raise(LINK, SessionId(3), 10, |_, _| true);

        let mut passes = || !fences.on_request(LINK, OTHER, 0, &[]).is_empty();
        assert!((1..QUEUED_REQUESTS_MAX).all(|_| !passes()));
    }

    #[test]
    fn only_a_later_request_elsewhere_supersedes_a_revalidation() {
        for (link, expected) in [(Some(LINK), false), (Some(LinkId(2)), true), (None, true)] {
            let mut fences = waiting();
            fences.supersede(FENCED, link);
            fences.hold(LINK, of(FENCED), true);

            let superseded = fences.lift(LINK).into_iter().map(|it| it.is_superseded);
            assert_eq!(Vec::from_iter(superseded), [expected, false, false]);
        }
    }

    #[test]
    fn other_sessions_wait_only_if_the_order_matters() {
        assert!(!waiting().hold(LINK, of(OTHER), false));
    }

    #[test]
    fn on_a_busy_link_it_holds_for_a_whole_queue_after_the_last_fenced_request() {
        let mut fences = waiting();
        let mut passes = |session| !fences.on_request(LINK, session, 0, &[]).is_empty();

        assert!((1..QUEUED_REQUESTS_MAX).all(|_| !passes(OTHER)));
        assert!(!passes(FENCED));
        assert!((1..QUEUED_REQUESTS_MAX).all(|_| !passes(OTHER)));
        assert!(passes(OTHER));
    }
}
