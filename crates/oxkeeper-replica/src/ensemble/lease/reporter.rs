//! A learner's side of session leases: when it reports, by which route, and what a grant gives it.
//!
//! A *report* lists the sessions that were active here, and shows that this learner still follows
//! the leader. The leader responds with a *grant*, which confirms a time on this server's clock.
//! The server's lease runs from that time, not from the grant's arrival, so a delay cannot extend
//! it.

use super::link_delay::LinkDelay;
use crate::clients::Clients;
use crate::consensus::Consensus;
use crate::ensemble::extension::SendMessage;
use crate::interface::lease_io::ServerLease;
use crate::interface::step::Step;
use crate::session::timing::{Timing, at_least};
use oxkeeper_proto::extension::message::{Message, SESSIONS_PER_MESSAGE};
use oxkeeper_proto::internal::lease::{Grant, HolderId, LONG_AGO, LeaseMessage, Report};
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};
use oxkeeper_zab::LinkId;
use std::collections::VecDeque;

/// Keeps reports evenly spaced on a link with a round trip of seconds. They repeat each other, so
/// more would only fill a link that is stuck.
const REPORTS_ON_LINK_MAX: usize = 32;

/// Whom a learner follows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    pub epoch: Epoch,
    /// To the leader or an observer master.
    pub link: LinkId,
}

/// A report whose grant has not returned on the quorum link.
#[derive(Debug)]
struct SentReport {
    number: i64,
    sent_at: Millis,
}

/// Relates the leader's clock to ours.
#[derive(Clone, Copy, Debug)]
struct GrantTimes {
    /// On the leader's clock.
    sent_at: Millis,
    /// On this server's clock.
    arrived_at: Millis,
}

#[derive(Debug)]
pub(crate) struct Reporter {
    timing: Timing,
    id: HolderId,
    route: Route,
    /// Until it is synchronised, reports only show the leader that this follower is still there.
    is_synced: bool,
    next_number: i64,
    /// Grants for earlier reports are outdated.
    awaited_number: i64,
    /// The first report since it was synchronised.
    synced_number: i64,
    next_report_at: Millis,
    /// A request waits for the next report.
    is_wanted: bool,
    /// Oldest first.
    on_link: VecDeque<SentReport>,
    delay: LinkDelay,
    last_grant: Option<GrantTimes>,
}

impl Reporter {
    pub(crate) fn new(
        cx: &Step,
        timing: Timing,
        sync_time: Millis,
        me: ServerId,
        route: Route,
    ) -> Reporter {
        // Link IDs differ within a process, and the wall clock between processes.
        let token = cx.now.wall.0.wrapping_shl(20) ^ route.link.0 as i64;

        Reporter {
            timing,
            id: HolderId { server: me, token },
            route,
            is_synced: false,
            next_number: 0,
            awaited_number: 0,
            synced_number: i64::MAX,
            next_report_at: cx.now.monotonic + timing.interval,
            is_wanted: false,
            on_link: VecDeque::new(),
            delay: LinkDelay::new(sync_time),
            last_grant: None,
        }
    }

    pub(crate) fn id(&self) -> HolderId {
        self.id
    }

    /// Starts to serve. Until the first grant, only a connection's own handshake gives it a lease.
    pub(crate) fn on_synced(
        &mut self,
        cx: &mut Step,
        consensus: &Consensus,
        clients: &mut Clients,
        knows_long_leases: bool,
    ) {
        self.is_synced = true;
        self.awaited_number = self.next_number;
        self.synced_number = self.next_number;
        self.on_link.clear();
        cx.signals.leases.has_only_snapshot = Some(self.delay.has_only_snapshot());

        clients.begin_reporting(cx);
        clients.set_lease(
            cx,
            ServerLease {
                base: cx.now.monotonic + self.timing.grace,
            },
        );
        self.report(cx, consensus, clients, knows_long_leases);
    }

    pub(crate) fn on_snapshot(&mut self) {
        self.delay.on_snapshot();
    }

    pub(crate) fn on_wanted(&mut self) {
        self.is_wanted = true;
    }

    /// When the next report is due. A waiting request makes it due at once, unless one is in
    /// flight, so waiting requests share one report for each round trip.
    pub(crate) fn next_deadline(&self) -> Millis {
        if self.is_wanted && self.on_link.is_empty() {
            // The time of the last report, which has passed.
            self.next_report_at - self.timing.interval
        } else {
            self.next_report_at
        }
    }

    /// Sends the unconfirmed activity and a report. `knows_long_leases` warns the leader that a
    /// member of release 0.1.2 may still be serving under an earlier one.
    pub(crate) fn report(
        &mut self,
        cx: &mut Step,
        consensus: &Consensus,
        clients: &mut Clients,
        knows_long_leases: bool,
    ) {
        let now = cx.now.monotonic;
        let number = self.next_number;
        let followed_at = self.leader_clock_at_least(now);
        let report = Report {
            holder: self.id,
            epoch: self.route.epoch,
            number,
            sent_at: now,
            followed_at,
            knows_long_leases,
        };

        let mut messages = self.list_activity(now, clients);
        messages.push(LeaseMessage::Report(report));
        self.next_number += 1;
        self.next_report_at = now + self.timing.interval;
        self.is_wanted = false;

        // On the quorum link, reports and grants can queue behind proposals. A copy then takes the
        // lease connection, which goes to the leader's election port.
        let is_link_slow = self
            .on_link
            .front()
            .is_some_and(|oldest| now >= oldest.sent_at + self.timing.interval);
        if is_link_slow && let Some(leader) = consensus.zab().report().leader {
            cx.signals.leases.requests.insert(leader, messages.clone());
        }

        if self.has_room_on_link(now) {
            self.on_link.push_back(SentReport {
                number,
                sent_at: now,
            });
            self.send_on_link(cx, messages);
        }
    }

    /// Beyond the usual number, as many again are spread over `syncLimit`, so that [`LinkDelay`]
    /// sees the link's progress.
    fn has_room_on_link(&self, now: Millis) -> bool {
        let spacing = Millis(self.delay.limit().0 / REPORTS_ON_LINK_MAX as i64);
        let is_spaced = |newest: &SentReport| now >= newest.sent_at + spacing;

        match self.on_link.len() / REPORTS_ON_LINK_MAX {
            0 => true,
            1 => self.on_link.back().is_some_and(is_spaced),
            _ => false,
        }
    }

    /// A time that the leader's clock has certainly reached, and at which this learner therefore
    /// still followed it, however long the report travels.
    ///
    /// If the last grant left at 5000 on the leader's clock and arrived 320 ms ago, this is 5300: a
    /// sixteenth is deducted for drift, and the grant's own travel time counts as zero.
    fn leader_clock_at_least(&self, now: Millis) -> Millis {
        match self.last_grant {
            Some(grant) => grant.sent_at + at_least(now - grant.arrived_at),
            None => LONG_AGO,
        }
    }

    /// On a clean stop: sends the last activity, so that the leader need not assume that this
    /// server went on serving after its last report.
    pub(crate) fn release(self, cx: &mut Step, clients: &mut Clients) {
        let mut messages = self.list_activity(cx.now.monotonic, clients);
        messages.push(LeaseMessage::Release(self.id));
        self.send_on_link(cx, messages);
    }

    /// The messages that list the unconfirmed activity for the next report.
    fn list_activity(&self, now: Millis, clients: &mut Clients) -> Vec<LeaseMessage> {
        let unconfirmed = clients
            .sessions_mut()
            .unconfirmed
            .as_mut()
            .filter(|_| self.is_synced);
        let sessions = unconfirmed
            .map(|activity| activity.list(self.next_number, now))
            .unwrap_or_default();

        let message = |chunk: &[_]| LeaseMessage::Activity {
            holder: self.id,
            sessions: chunk.to_vec(),
        };
        sessions.chunks(SESSIONS_PER_MESSAGE).map(message).collect()
    }

    fn send_on_link(&self, cx: &mut Step, messages: Vec<LeaseMessage>) {
        for message in messages {
            Message::Lease(message).send(self.route.link, cx.out);
        }
    }

    pub(crate) fn lag_start(&self) -> Option<Millis> {
        self.delay.lag_start()
    }

    /// Another holder's grant shows the link's progress too.
    pub(crate) fn on_foreign_grant(&mut self, grant: &Grant) {
        self.delay.on_link_grant(grant.sent_at);
    }

    /// The link has returned the grant for a report.
    pub(crate) fn on_link_response(&mut self, grant: &Grant) {
        self.on_link.retain(|report| report.number > grant.number);
        if self.shows_progress(grant) {
            self.delay.on_link_grant(grant.sent_at);
        }
    }

    /// A grant from the time of a snapshot arrives before the writes that the snapshot lacks.
    fn shows_progress(&self, grant: &Grant) -> bool {
        !self.delay.has_only_snapshot() || grant.number >= self.synced_number
    }

    /// Returns the confirmed time if the grant has renewed the lease. `logged` is the end of this
    /// server's log.
    pub(crate) fn on_grant(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        grant: &Grant,
        logged: Zxid,
    ) -> Option<Millis> {
        let now = cx.now.monotonic;
        if self.is_synced && grant.holder == self.id && self.shows_progress(grant) {
            if let Some(committed) = grant.committed {
                self.delay.on_commit_named(grant.sent_at, committed, logged);
            }
            cx.signals.leases.is_behind = Some(self.delay.on_grant(grant.sent_at));
            cx.signals.leases.has_only_snapshot = Some(self.delay.has_only_snapshot());
        }

        // With two routes, a grant can arrive twice or after a newer one.
        let is_awaited = (self.awaited_number..self.next_number).contains(&grant.number);
        if grant.holder != self.id || !is_awaited {
            return None;
        }

        self.awaited_number = grant.number + 1;
        self.last_grant = Some(GrantTimes {
            sent_at: grant.sent_at,
            arrived_at: now,
        });
        if !self.is_synced {
            return None;
        }

        let confirmed_at = grant.confirmed_at.min(now);
        let lease = if grant.is_enforced {
            ServerLease {
                base: confirmed_at + self.timing.grace,
            }
        } else {
            ServerLease::UNLIMITED
        };
        clients.confirm_activity(cx, grant.number, self.timing);
        clients.set_lease(cx, lease);

        Some(confirmed_at)
    }
}
