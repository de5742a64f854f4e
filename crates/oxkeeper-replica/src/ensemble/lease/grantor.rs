//! The leader's side of session leases: its own lease, and how far session expiry may proceed.
//!
//! Both rest on *evidence of a quorum*: the latest time at which a quorum is known to have followed
//! this leader. No later leader was established before that time.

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
    /// False while a member without leases, such as ZooKeeper, follows this leader. Grants pass it
    /// on, and all servers then serve until `syncLimit`.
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

    /// Runs once per reporting interval, whether or not reports arrive.
    pub(crate) fn on_timer(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let now = cx.now.monotonic;
        self.next_review_at = now + self.timing.interval;

        // Learners outside the membership, such as a backup, have no clients to protect.
        let zab = consensus.zab();
        let mut members = zab
            .report()
            .learners
            .into_iter()
            .filter(|learner| zab.ensemble().member(learner.server).is_some());
        self.is_enforced = members.all(|member| consensus.supports(member.link, LEASES));

        if now >= self.next_prune_at {
            self.next_prune_at = now + PRUNE_INTERVAL;
            clients.sessions_mut().prune_holders(now);
        }
        self.review(cx, consensus, clients);
    }

    /// Renews the leader's own lease and lets expiry proceed, as far as the newest evidence allows.
    pub(crate) fn review(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let now = cx.now.monotonic;
        let Some(confirmed_at) = confirmed_at(consensus, now, None) else {
            return;
        };

        let lease = if self.is_enforced {
            ServerLease {
                base: confirmed_at + self.timing.grace,
            }
        } else {
            ServerLease::UNLIMITED
        };
        clients.set_lease(cx, lease);

        self.advance_expiry_horizon(now, consensus, clients);
    }

    /// Lets sessions expire that are due at most one grace period after the evidence. A leader
    /// without a quorum thus expires nothing, because their clients may be active out of its sight.
    ///
    /// Say the grace period is 1 s, and the network fails from 10 s to 15 s. The horizon stays at
    /// 11 s. The first follower to return may complete a quorum, while another has yet to report
    /// five seconds of activity. So the horizon moves again only at 16 s.
    ///
    /// Nor does it pass the reports that this leader has left unread.
    fn advance_expiry_horizon(
        &mut self,
        now: Millis,
        consensus: &Consensus,
        clients: &mut Clients,
    ) {
        // Unlike for a lease, no follower is presumed to be current.
        let Some(led_at) = consensus.zab().led_at_presuming(now, |_, _| false) else {
            return;
        };

        let had_outage = led_at - self.led_at > self.gap_max;
        if had_outage {
            self.paused_until.get_or_insert(now + self.timing.grace);
        }
        self.led_at = led_at.max(self.led_at);

        self.paused_until.take_if(|until| now >= *until);
        if self.paused_until.is_none() {
            let read_until = consensus.zab().unread_since().unwrap_or(Millis(i64::MAX));
            let horizon = read_until.min(self.led_at + self.timing.grace);
            clients.sessions_mut().set_expiry_horizon(horizon);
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
