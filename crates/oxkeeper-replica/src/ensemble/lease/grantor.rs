//! The leader's side of session leases: its own lease, and how far session expiry may proceed.

use crate::clients::Clients;
use crate::consensus::Consensus;
use crate::interface::lease_io::ServerLease;
use crate::interface::step::Step;
use crate::session::holders::Holders;
use crate::session::timing::Timing;
use oxkeeper_proto::extension::capability::LEASES;
use oxkeeper_proto::internal::SESSION_LEASES;
use oxkeeper_types::{Millis, ServerId};

/// The time between two searches for activity that no longer matters.
const PRUNE_INTERVAL: Millis = Millis(10_000);

#[derive(Debug)]
pub(crate) struct Grantor {
    timing: Timing,
    next_review_at: Millis,
    next_prune_at: Millis,
    /// The newest evidence of a quorum.
    led_at: Millis,
    /// Evidence that advances by more than this has had an outage. Followers without session leases
    /// provide it only twice per tick.
    gap_max: Millis,
    /// After an outage, expiry waits until then for the reports of the other learners.
    paused_until: Option<Millis>,
    /// See [`oxkeeper_proto::internal::lease::Grant::is_enforced`].
    pub is_enforced: bool,
}

impl Grantor {
    pub(crate) fn new(now: Millis, tick: Millis, clients: &mut Clients) -> Grantor {
        let timing = Timing::new(tick);
        clients.sessions_mut().holders = Some(Holders::new(timing, now));

        Grantor {
            timing,
            next_review_at: now,
            next_prune_at: now + PRUNE_INTERVAL,
            led_at: now,
            gap_max: timing.grace + Millis(tick.0 / 2),
            paused_until: None,
            is_enforced: true,
        }
    }

    pub(crate) fn next_deadline(&self) -> Millis {
        self.next_review_at
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let now = cx.now.monotonic;
        self.next_review_at = now + self.timing.interval;

        // Learners outside the membership, such as a backup, have no clients to protect.
        let zab = consensus.zab();
        let mut members = zab
            .report()
            .learners
            .into_iter()
            .filter(|l| zab.ensemble().member(l.server).is_some());
        self.is_enforced = members.all(|member| consensus.supports(member.link, LEASES));

        if now >= self.next_prune_at {
            self.next_prune_at = now + PRUNE_INTERVAL;
            clients.sessions_mut().prune_holders(now);
        }
        self.review(cx, consensus, clients);
    }

    /// Applies the newest evidence of a quorum.
    pub(crate) fn review(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let now = cx.now.monotonic;
        let Some(confirmed_at) = confirmed_at(consensus, now, None) else {
            return;
        };
        let lease = ServerLease {
            base: confirmed_at + self.timing.grace,
        };
        clients.set_lease(
            cx,
            if self.is_enforced {
                lease
            } else {
                ServerLease::UNLIMITED
            },
        );

        let Some(led_at) = consensus.zab().led_at_presuming(now, |_, _| false) else {
            return;
        };
        if led_at - self.led_at > self.gap_max {
            self.paused_until.get_or_insert(now + self.timing.grace);
        }
        self.led_at = led_at.max(self.led_at);

        self.paused_until.take_if(|until| now >= *until);
        if self.paused_until.is_none() {
            clients
                .sessions_mut()
                .set_expiry_horizon(self.led_at + self.timing.grace);
        }
    }
}

/// The latest time at which a quorum followed this leader, for its own lease or that of `reporter`.
///
/// The reporter counts as current, because its lease starts no later than its report. So do voters
/// of release 0.1.2, whose responses wait behind proposals: a leader whose quorum includes one of
/// them waits for a long lease.
pub(crate) fn confirmed_at(
    consensus: &Consensus,
    now: Millis,
    reporter: Option<ServerId>,
) -> Option<Millis> {
    let is_current =
        |server, link| Some(server) == reporter || !consensus.supports(link, SESSION_LEASES);
    consensus.zab().led_at_presuming(now, is_current)
}
