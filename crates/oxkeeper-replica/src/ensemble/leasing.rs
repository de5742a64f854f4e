//! Connects session leases to the roles, the quorum links and the lease connections.
//!
//! A learner sends *reports* of its sessions' activity, and the leader confirms each with a
//! *grant*. Both use the quorum link, and also a *lease connection* to the election port if that
//! link is slow. [`super::lease`] has the timeline of an outage.

use super::Ensemble;
use crate::ensemble::extension::SendMessage;
use crate::ensemble::lease::LeaseRole;
use crate::ensemble::lease::grantor::{self, Grantor};
use crate::ensemble::lease::reporter::{Reporter, Route};
use crate::interface::lease_io::{LeaseEvent, ServerLease, eviction_time};
use crate::interface::options::Options;
use crate::interface::step::Step;
use crate::service::Service;
use crate::session::timing::{Timing, at_most};
use oxkeeper_proto::extension::message::Message;
use oxkeeper_proto::internal::lease::{Grant, LONG_AGO, LeaseMessage, Report};
use oxkeeper_proto::internal::{COMMITS_IN_GRANTS, SESSION_LEASES};
use oxkeeper_types::{Epoch, Millis};
use oxkeeper_zab::{Event, LinkId, Standing};

/// However short the sessions are, they cause no earlier suspicion than the sample zoo.cfg does.
const SUSPICION_MIN: Millis = Millis(2500);

/// However short the sessions are, a server waits this long for a quorum if `syncLimit` allows.
const RESIGNATION_MIN: Millis = Millis(10_000);

impl Ensemble {
    /// On a learner: its leader or observer master has sent LEADERINFO.
    pub(super) fn begin_reporting(
        &mut self,
        cx: &Step,
        service: &Service,
        link: LinkId,
        epoch: Epoch,
    ) {
        let report = self.zab().report();
        let is_joining = self.zab().leader_link() == Some(link) && !self.is_synced();

        if is_joining && self.consensus.supports(link, SESSION_LEASES) {
            let timing = Timing::new(service.settings.tick);
            let route = Route { epoch, link };
            let reporter = Reporter::new(cx, timing, self.failover.sync_time(), report.me, route);
            self.lease_role = LeaseRole::Reporter(reporter);
        }
    }

    /// Sees each role change after the clients, and before the I/O layer does.
    pub(super) fn enter_lease_role(&mut self, cx: &mut Step, service: &mut Service) {
        let clients = &mut service.clients;
        self.consensus.zab_mut().limit_suspicion_time(None);
        self.long_lease.on_role(cx, &self.consensus, clients);
        cx.signals.leases.is_behind = Some(false);
        cx.signals.leases.has_only_snapshot = Some(false);

        if !self.consensus.is_synced() {
            self.lease_role = LeaseRole::None;
        } else if let LeaseRole::Reporter(reporter) = &mut self.lease_role {
            reporter.on_synced(cx, &self.consensus, clients, self.long_lease.is_in_use());
        } else if self.consensus.is_leading() {
            clients.sessions_mut().unconfirmed = None;
            let mut grantor = Grantor::new(cx.now.monotonic, service.settings.tick, clients);
            grantor.on_timer(cx, &self.consensus, clients);
            self.lease_role = LeaseRole::Grantor(grantor);
        } else {
            // The leader grants no session leases.
            clients.sessions_mut().unconfirmed = None;
            clients.set_lease(cx, ServerLease::UNLIMITED);
        }
    }

    pub(super) fn next_lease_deadline(&self) -> Option<Millis> {
        match &self.lease_role {
            LeaseRole::None => None,
            LeaseRole::Reporter(reporter) => Some(reporter.next_deadline()),
            LeaseRole::Grantor(grantor) => Some(grantor.next_deadline()),
        }
    }

    pub(super) fn on_lease_tick(&mut self, cx: &mut Step, service: &mut Service) {
        let clients = &mut service.clients;
        self.long_lease.review(cx, &self.consensus, clients);
        if self
            .next_lease_deadline()
            .is_none_or(|due| cx.now.monotonic < due)
        {
            return;
        }

        match &mut self.lease_role {
            LeaseRole::None => {}
            LeaseRole::Reporter(reporter) => {
                reporter.report(cx, &self.consensus, clients, self.long_lease.is_in_use())
            }
            LeaseRole::Grantor(grantor) => grantor.on_timer(cx, &self.consensus, clients),
        }

        if self.is_unconfirmed(cx, service) {
            self.on_unconfirmed(cx, service);
        }
    }

    /// Whether this server serves, and the grace period has passed without a confirmation.
    fn is_unconfirmed(&self, cx: &Step, service: &Service) -> bool {
        self.is_synced() && cx.now.monotonic >= service.clients.lease().base
    }

    /// Runs once per reporting interval while the lease is not renewed. It sends away the clients
    /// that cannot wait, and looks for a working leader.
    fn on_unconfirmed(&mut self, cx: &mut Step, service: &mut Service) {
        let Service {
            settings, clients, ..
        } = service;
        let silence = cx.now.monotonic - clients.lease().base;
        if !clients.is_suspended() {
            clients.evict_unleased(cx);
        }

        // This server serves no client any more, and its role may be preventing an election.
        if silence >= eviction_time(settings.session_timeout_max).max(RESIGNATION_MIN) {
            return self.drive(cx, service, Event::LeaderLost);
        }

        self.hasten_suspicion(cx, settings);
        self.inquire_about_later_epoch(cx);
    }

    /// Limits how long Zab waits for a silent leader before it probes the other voters.
    ///
    /// The next leader must be there before the shortest session's client gives up. A server that
    /// would close its connections for the election waits until it has to close one anyway. With a
    /// session of 12 s and a grace period of 1 s, the limits are 4 s and 7 s.
    fn hasten_suspicion(&mut self, cx: &Step, settings: &Options) {
        let shortest = cx
            .tree
            .sessions()
            .iter()
            .map(|(_, timeout)| timeout)
            .fold(settings.session_timeout_max, Millis::min);
        let limit = if self.failover.would_hold() {
            Millis(shortest.0 / 3)
        } else {
            eviction_time(shortest) + Timing::new(settings.tick).grace
        };
        self.consensus
            .zab_mut()
            .limit_suspicion_time(Some(limit.max(SUSPICION_MIN)));
    }

    /// Asks the other voters, on lease connections, whether they serve in a later epoch. After an
    /// outage, TCP's backoff hides a change of leader for up to as long again.
    fn inquire_about_later_epoch(&self, cx: &mut Step) {
        let report = self.zab().report();
        let Some(epoch) = report.epoch else { return };

        for &voter in &report.voters {
            if voter != report.me && Some(voter) != report.leader {
                cx.signals
                    .leases
                    .requests
                    .insert(voter, vec![LeaseMessage::Inquiry(epoch)]);
            }
        }
    }

    /// Handles an event from the I/O layer, which enforces leases and owns the lease connections.
    pub(crate) fn on_lease_event(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        event: LeaseEvent,
    ) {
        match event {
            LeaseEvent::Wanted(session) => {
                service.clients.touch(session, cx.now);
                if let LeaseRole::Reporter(reporter) = &mut self.lease_role {
                    reporter.on_wanted();
                }
            }
            LeaseEvent::Request {
                connection,
                messages,
            } => {
                // Only the last message has a response. Any before it list activity.
                let mut response = None;
                for message in messages {
                    response = self.serve_lease_request(cx, service, message);
                }
                cx.signals.leases.responses.push((connection, response));
            }
            LeaseEvent::Response(LeaseMessage::Grant(grant)) => {
                self.on_session_grant(cx, service, &grant);
                self.share_progress(cx, grant);
            }
            LeaseEvent::Response(LeaseMessage::Superseded(epoch)) => {
                if self.is_unconfirmed(cx, service) && self.zab().report().epoch < Some(epoch) {
                    cx.signals.leases.redial_elections = true;
                    self.drive(cx, service, Event::LeaderLost);
                }
            }
            LeaseEvent::Response(_) => {}
            LeaseEvent::Stopping => {
                if let LeaseRole::Reporter(reporter) =
                    std::mem::replace(&mut self.lease_role, LeaseRole::None)
                {
                    reporter.release(cx, &mut service.clients);
                }
            }
        }
    }

    /// An observer that sends reports through this master needs no PING to renew its sessions.
    pub(crate) fn on_pings_held_up(&self, cx: &Step, service: &mut Service, link: LinkId) {
        let sends_reports = matches!(self.lease_role, LeaseRole::Reporter(_))
            && self.consensus.supports(link, SESSION_LEASES);
        if !sends_reports {
            service.clients.touch_sessions_of(cx, link);
        }
    }

    /// Handles a message from a quorum link. An observer master relays its observers' unchanged.
    pub(super) fn on_session_lease_message(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        message: LeaseMessage,
    ) {
        let zab = self.consensus.zab();

        match (zab.leader_link(), message) {
            (Some(leader), LeaseMessage::Grant(grant)) if leader == link => {
                match &mut self.lease_role {
                    LeaseRole::Reporter(reporter) if reporter.id() == grant.holder => {
                        reporter.on_link_response(&grant);
                        self.on_session_grant(cx, service, &grant);
                    }
                    LeaseRole::Reporter(reporter) => {
                        reporter.on_foreign_grant(&grant);
                        self.relay_grant(cx, grant);
                    }
                    _ => self.relay_grant(cx, grant),
                }
            }
            (Some(leader), message) if zab.has_observer_link(link) => {
                Message::Lease(message).send(leader, cx.out)
            }
            (None, message) if zab.has_link(link) => {
                if let Some(response) = self.serve_lease_request(cx, service, message) {
                    Message::Lease(response).send(link, cx.out);
                }
            }
            _ => {}
        }
    }

    /// On an observer master: passes a grant on to the observer whose report it confirms.
    fn relay_grant(&self, cx: &mut Step, grant: Grant) {
        for observer in self.zab().report().learners {
            if observer.server == grant.holder.server
                && self.consensus.supports(observer.link, SESSION_LEASES)
            {
                Message::Lease(LeaseMessage::Grant(grant)).send(observer.link, cx.out);
            }
        }
    }

    /// On an observer master with a congested link: shows its observers how current its data is.
    /// Their own grants queue behind uncommitted proposals, which they would take for lag.
    ///
    /// The grant names this server as its holder, so it gives them no lease.
    fn share_progress(&self, cx: &mut Step, own: Grant) {
        let LeaseRole::Reporter(reporter) = &self.lease_role else {
            return;
        };
        let Some(sent_at) = reporter.lag_start() else {
            return;
        };

        let grant = Grant {
            sent_at,
            committed: None,
            ..own
        };
        for observer in self.zab().report().learners {
            if self.zab().serves_observer(observer.link)
                && self.consensus.supports(observer.link, COMMITS_IN_GRANTS)
            {
                Message::Lease(LeaseMessage::Grant(grant)).send(observer.link, cx.out);
            }
        }
    }

    /// On a learner: applies a grant from either route. It also shows that the leader is alive.
    fn on_session_grant(&mut self, cx: &mut Step, service: &mut Service, grant: &Grant) {
        let LeaseRole::Reporter(reporter) = &mut self.lease_role else {
            return;
        };
        let logged = self.consensus.zab().last_logged();
        let Some(confirmed_at) = reporter.on_grant(cx, &mut service.clients, grant, logged) else {
            return;
        };

        self.long_lease.on_session_grant(
            cx,
            &mut service.clients,
            confirmed_at,
            grant.knows_long_leases,
        );
        self.failover.on_leader_packet(cx.now.monotonic);

        // Where leases are not enforced, a deposed leader's side serves until `syncLimit`. An
        // earlier election would expire its clients' sessions sooner than ZooKeeper does.
        let zab = self.consensus.zab_mut();
        zab.set_leaves_early(grant.is_enforced && self.failover.would_hold());
        zab.limit_suspicion_time(None);
        self.drive(cx, service, Event::LeaderResponded);
    }

    /// Handles another member's message from either route. Returns the response, if it has one.
    fn serve_lease_request(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        message: LeaseMessage,
    ) -> Option<LeaseMessage> {
        let sessions = service.clients.sessions_mut();

        match message {
            LeaseMessage::Activity {
                holder,
                sessions: active,
            } => sessions.on_activity(holder, &active, cx.now.monotonic),
            LeaseMessage::Release(holder) => sessions.release_holder(holder),
            LeaseMessage::Report(report) => {
                return self
                    .confirm_report(cx, service, &report)
                    .map(LeaseMessage::Grant);
            }
            LeaseMessage::Inquiry(theirs) => {
                let ours = self
                    .zab()
                    .report()
                    .epoch
                    .filter(|ours| self.is_synced() && *ours > theirs);
                return ours.map(LeaseMessage::Superseded);
            }
            _ => {}
        }
        None
    }

    /// Returns the grant for a report. A leader that is still synchronising responds too, so that
    /// its followers learn its clock.
    ///
    /// The grant confirms a time on the learner's clock before which no later leader was
    /// established: when the report was sent, less the age of this leader's evidence of a quorum.
    /// For a report sent at 9000 and evidence that is 160 ms old, or 170 ms with drift, that
    /// is 8830.
    fn confirm_report(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        report: &Report,
    ) -> Option<Grant> {
        let now = cx.now.monotonic;
        let own = self.zab().report();
        let leads_that_epoch =
            matches!(own.standing, Standing::Leading(_)) && own.epoch == Some(report.epoch);
        if !leads_that_epoch {
            return None;
        }

        // The report is itself evidence that its sender followed this leader.
        let Report { holder, number, .. } = *report;
        let followed_at = report.followed_at.min(now);
        self.drive(
            cx,
            service,
            Event::Followed {
                server: holder.server,
                at: followed_at,
            },
        );

        let clients = &mut service.clients;
        let mut is_enforced = true;
        if let LeaseRole::Grantor(grantor) = &mut self.lease_role {
            grantor.review(cx, &self.consensus, clients);
            is_enforced = grantor.is_enforced;
            self.long_lease.on_report(cx, clients, report);
        }
        clients.sessions_mut().on_report(holder, followed_at, now);

        let led_at = grantor::confirmed_at(&self.consensus, now, Some(holder.server));
        let confirmed_at = led_at.map_or(LONG_AGO, |led_at| report.sent_at - at_most(now - led_at));
        let knows_long_leases = !clients.long_leases().is_empty();

        let takes_commits = own.learners.iter().any(|learner| {
            learner.server == holder.server
                && self.consensus.supports(learner.link, COMMITS_IN_GRANTS)
        });
        Some(Grant {
            committed: takes_commits.then(|| service.flight.released()),
            holder,
            number,
            confirmed_at,
            sent_at: now,
            is_enforced,
            knows_long_leases,
        })
    }
}
