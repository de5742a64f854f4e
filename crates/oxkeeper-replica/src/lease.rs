//! Leases: a client is told of a problem before its session can expire. `docs/ZAB.md` gives the argument.
//!
//! A server responds to clients only while it has a lease. The leader's rests on a quorum, and each learner is granted what
//! remains of its leader's or observer master's. The grantor tracks its learners in [`crate::session::leases`].

use crate::clients::Clients;
use crate::consensus::Consensus;
use crate::extension::SendMessage;
use crate::leadership::FailoverEvent;
use crate::step::Step;
use oxkeeper_proto::extension::capability::LEASES;
use oxkeeper_proto::extension::message::Message;
use oxkeeper_types::limits::TOUCH_DELAY_MS_MAX;
use oxkeeper_types::{Epoch, Millis, ServerId};
use oxkeeper_zab::{LinkId, Standing, ZabOptions};
use std::collections::{BTreeSet, VecDeque};

/// The end of a lease that does not limit the server.
pub(crate) const UNLIMITED: Millis = Millis(i64::MAX);
/// A grantor waits this fraction of a lease longer, in case its clock is faster than the holder's.
const DRIFT_DIVISOR: i64 = 16;

#[derive(Debug)]
pub(crate) struct Lease {
    /// One tick more than `syncLimit`, so that ZooKeeper's timeouts come first where they suffice.
    length: Millis,
    tick: Millis,
    /// `None` while not synchronised, and under a leader that grants no leases.
    end: Option<Millis>,
    /// On a learner: the grantor's clock minus ours at the last grant, which errs towards earlier times there.
    clock_offset: Option<Millis>,
    /// Limits renewals, because the leader also sends a PING for each `sync`. It also times the reports of `joining`.
    next_renewal: Millis,
    /// On an observer: when the requests that have no grant yet were sent.
    pending: Option<VecDeque<Millis>>,
    /// On a follower that is synchronising: its link, and when LEADERINFO arrived.
    joining: Option<(LinkId, Millis)>,
    /// On a new leader: the members that may still hold a lease of an earlier one.
    absent: Option<BTreeSet<ServerId>>,
    /// The leader that last transferred its role, and its epoch.
    predecessor: Option<(ServerId, Epoch)>,
    /// Until then, a server that is no longer a member may hold a lease.
    members_settled_at: Option<Millis>,
}

impl Lease {
    pub fn new(options: &ZabOptions) -> Lease {
        Lease {
            length: Millis(options.tick.0 * (i64::from(options.sync_limit) + 1)),
            tick: options.tick,
            end: None,
            clock_offset: None,
            next_renewal: Millis(i64::MIN),
            pending: None,
            joining: None,
            absent: None,
            predecessor: None,
            members_settled_at: None,
        }
    }

    /// When a hold must end at the latest: `syncLimit` after the leader's last evidence of a quorum. What a learner has been
    /// granted may be one PING older than that.
    pub fn hold_limit(&self) -> Millis {
        let slack = if self.clock_offset.is_some() { Millis(self.tick.0 / 2) } else { self.tick };
        self.end.map_or(UNLIMITED, |end| end - slack)
    }

    fn drift(&self) -> Millis {
        Millis(self.length.0 / DRIFT_DIVISOR)
    }

    pub fn on_members_changed(&mut self, now: Millis) {
        self.members_settled_at = Some(now + self.length + self.drift());
    }

    /// The current leader has stopped serving, and has designated another.
    pub fn on_transfer(&mut self, consensus: &Consensus) {
        let report = consensus.zab().report();
        self.predecessor = report.leader.zip(report.epoch);
    }

    /// The leader may need this follower for its own lease, however long the synchronisation takes.
    pub fn on_leader_info(&mut self, now: Millis, consensus: &Consensus, link: LinkId) {
        let zab = consensus.zab();
        let is_voter = zab.leader_link() == Some(link) && matches!(zab.report().standing, Standing::Following(_));
        if is_voter && !consensus.is_synced() && consensus.supports(link, LEASES) {
            (self.joining, self.next_renewal) = (Some((link, now)), now + Millis(self.tick.0 / 2));
        }
    }

    /// Sees each role change after the clients, and before the I/O layer does.
    pub fn on_role(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let (zab, now) = (consensus.zab(), cx.now.monotonic);
        (self.end, self.clock_offset, self.absent, self.pending, self.joining) = Default::default();
        self.next_renewal = now;
        if !consensus.is_synced() {
            return;
        }
        cx.signals.lease_end = Some(UNLIMITED);
        if consensus.is_leading() {
            clients.inherit_sessions(cx.tree, now + self.length + self.drift());
            self.absent = self.members_settled_at.is_none_or(|at| at <= now).then(|| self.other_members(consensus));
            self.review(cx, consensus, clients);
        } else if let Some(link) = zab.leader_link().filter(|link| consensus.supports(*link, LEASES)) {
            // The first grant replaces this. It precedes the response to any handshake or barrier.
            self.set_end(cx, clients, now + self.length);
            self.pending = matches!(zab.report().standing, Standing::Observing(_)).then(|| VecDeque::from([now]));
            Message::Renew { sent: now, reported: Millis(i64::MIN) }.send(link, cx.out);
        }
    }

    fn other_members(&self, consensus: &Consensus) -> BTreeSet<ServerId> {
        let (zab, report) = (consensus.zab(), consensus.zab().report());
        let memberships = [zab.ensemble()].into_iter().chain(zab.proposed_ensemble());
        let has_transferred = |id| report.epoch.is_some_and(|ours| self.predecessor == Some((id, Epoch(ours.0 - 1))));
        let members = memberships.flat_map(|membership| membership.members().keys().copied());
        members.filter(|id| *id != report.me && !has_transferred(*id)).collect()
    }

    /// An observer has joined through a master, so the leader does not see it.
    pub fn on_joined(&mut self, observer: ServerId) {
        if let Some(absent) = &mut self.absent {
            absent.remove(&observer);
        }
    }

    /// Runs on each tick, and before a lease is granted.
    pub fn review(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let (zab, now) = (consensus.zab(), cx.now.monotonic);
        if let Some((link, since)) = self.joining.filter(|_| now >= self.next_renewal) {
            self.next_renewal = now + Millis((self.tick.0 / 2).max(1));
            Message::StillFollowing(now - since - Millis((now - since).0 / DRIFT_DIVISOR)).send(link, cx.out);
        }
        if let Some(end) = zab.led_at().map(|at| at + self.length).or(self.end) {
            self.set_end(cx, clients, end);
        }
        if let Some(absent) = &mut self.absent {
            let learners = zab.report().learners;
            absent.retain(|member| !learners.iter().any(|learner| learner.synced && learner.server == *member));
        }
        if self.absent.take_if(|absent| absent.is_empty()).is_some() {
            clients.leases_mut().end_inherited(now);
        }
    }

    /// Whether grants are queued behind a backlog while PINGs still arrive. Such an observer serves as in ZooKeeper, since its
    /// clients would lose their sessions otherwise. A follower that lags so much is disconnected.
    fn is_lagging(&self, now: Millis) -> bool {
        let Some((&first, &last)) = self.pending.as_ref().and_then(|sent| sent.front().zip(sent.back())) else {
            return false;
        };
        now - first >= Millis(self.length.0 / 2) && last - first >= Millis(self.tick.0 / 2)
    }

    fn set_end(&mut self, cx: &mut Step, clients: &mut Clients, end: Millis) {
        let now = cx.now.monotonic;
        let end = if end <= now && self.is_lagging(now) { now + self.tick } else { end };
        if self.end.replace(end) != Some(end) {
            cx.signals.lease_end = Some(end);
        }
        let has_lease = now < end;
        if has_lease != clients.has_lease() {
            clients.set_has_lease(cx, has_lease);
            cx.signals.failover_events.push(if has_lease {
                FailoverEvent::LeaseRenewed
            } else {
                FailoverEvent::LeaseEnded
            });
        }
    }

    pub fn next_deadline(&self, clients: &Clients) -> Option<Millis> {
        self.end.filter(|_| clients.has_lease()).or(self.joining.map(|_| self.next_renewal))
    }

    /// On a learner: follows its response to a PING, which has reported the active sessions.
    pub fn request_renewal(&mut self, cx: &mut Step, clients: &Clients, link: LinkId) {
        let now = cx.now.monotonic;
        if self.end.is_none() || now < self.next_renewal {
            return;
        }
        self.next_renewal = now + Millis(self.tick.0 / 8);
        let reported = clients.leases().reported().min(now - Millis(TOUCH_DELAY_MS_MAX));
        let reported = self.clock_offset.map_or(Millis(i64::MIN), |offset| Millis(reported.0.saturating_add(offset.0)));
        self.pending.iter_mut().for_each(|pending| pending.push_back(now));
        Message::Renew { sent: now, reported }.send(link, cx.out);
    }

    /// On a leader or an observer master: responds to the learner's [`Message::Renew`].
    pub fn grant(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        link: LinkId,
        server: Option<ServerId>,
        (sent, reported): (Millis, Millis),
    ) {
        let (Some(end), now) = (self.end, cx.now.monotonic) else { return };
        clients.leases_mut().renew(link, server, now, end + self.drift(), reported);
        Message::Grant { end: Millis(sent.0.saturating_add((end - now).0)), sent: now }.send(link, cx.out);
    }

    /// On a learner. `end` is on this server's clock, and `sent` on the grantor's.
    pub fn on_grant(&mut self, cx: &mut Step, clients: &mut Clients, end: Millis, sent: Millis) {
        let (Some(previous), now) = (self.end, cx.now.monotonic) else { return };
        // If the previous lease has ended, the grantor may have forgotten its sessions.
        self.set_end(cx, clients, previous);
        self.set_end(cx, clients, end.clamp(now, now + self.length));
        self.pending.as_mut().and_then(VecDeque::pop_front);
        self.clock_offset = Some(Millis(sent.0.saturating_sub(now.0)));
    }
}
