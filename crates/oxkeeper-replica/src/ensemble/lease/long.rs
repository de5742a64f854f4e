//! The long lease: a server closes all connections after `syncLimit` plus one tick without evidence
//! of a quorum.
//!
//! Release 0.1.2 has no other lease, so its members may serve for that long. They are granted what
//! remains of their leader's or observer master's long lease, and [`crate::session::long_leases`]
//! keeps their sessions meanwhile.

use crate::clients::Clients;
use crate::consensus::Consensus;
use crate::ensemble::extension::SendMessage;
use crate::interface::leadership::FailoverEvent;
use crate::interface::lease_io::UNLIMITED;
use crate::interface::step::Step;
use crate::session::timing::{at_least, at_most};
use oxkeeper_proto::extension::capability::LEASES;
use oxkeeper_proto::extension::message::Message;
use oxkeeper_proto::internal::lease::Report;
use oxkeeper_types::limits::TOUCH_DELAY_MS_MAX;
use oxkeeper_types::{Epoch, Millis, ServerId};
use oxkeeper_zab::{LinkId, Standing, ZabSettings};
use std::collections::{BTreeSet, VecDeque};

#[derive(Debug)]
pub(crate) struct LongLease {
    /// One tick more than `syncLimit`, so that ZooKeeper's timeouts come first where they suffice.
    length: Millis,
    tick: Millis,
    /// `None` while not synchronised, and under a leader that grants no leases.
    end: Option<Millis>,
    is_leading: bool,
    /// See [`LongLease::is_in_use`]. It outlasts a role, so that the next leader learns it.
    is_in_use: bool,
    /// On a learner: it requests long leases with [`Message::Renew`].
    is_renewing: bool,
    /// On a new leader that does not wait for earlier long leases yet: when they would end.
    inherited_end: Option<Millis>,
    /// On a learner: the grantor's clock minus ours at the last grant, which errs towards earlier
    /// times there.
    clock_offset: Option<Millis>,
    /// Limits renewals, because the leader also sends a PING for each `sync`. It also times the
    /// reports of `joining`.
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

impl LongLease {
    pub(crate) fn new(settings: &ZabSettings) -> LongLease {
        LongLease {
            length: Millis(settings.tick.0 * (i64::from(settings.sync_limit) + 1)),
            tick: settings.tick,
            end: None,
            is_leading: false,
            is_in_use: false,
            is_renewing: false,
            inherited_end: None,
            clock_offset: None,
            next_renewal: Millis(i64::MIN),
            pending: None,
            joining: None,
            absent: None,
            predecessor: None,
            members_settled_at: None,
        }
    }

    /// When a hold must end at the latest: `syncLimit` after the leader's last evidence of a
    /// quorum. What a learner has been granted may be one PING older than that.
    pub(crate) fn hold_limit(&self) -> Millis {
        let slack = if self.is_leading {
            self.tick
        } else {
            Millis(self.tick.0 / 2)
        };
        self.end.map_or(UNLIMITED, |end| end - slack)
    }

    /// Whether some member may be serving under a long lease alone, as far as this server knows.
    pub(crate) fn is_in_use(&self) -> bool {
        self.is_in_use
    }

    pub(crate) fn on_members_changed(&mut self, now: Millis) {
        self.members_settled_at = Some(now + at_most(self.length));
    }

    /// The current leader has stopped serving, and has designated another.
    pub(crate) fn on_transfer(&mut self, consensus: &Consensus) {
        let report = consensus.zab().report();
        self.predecessor = report.leader.zip(report.epoch);
    }

    /// The leader may need this follower for its own lease, however long the synchronisation takes.
    pub(crate) fn on_leader_info(&mut self, now: Millis, consensus: &Consensus, link: LinkId) {
        let zab = consensus.zab();
        let is_voter = zab.leader_link() == Some(link)
            && matches!(zab.report().standing, Standing::Following(_));
        if is_voter && !consensus.is_synced() && consensus.has_only_long_leases(link) {
            (self.joining, self.next_renewal) = (Some((link, now)), now + Millis(self.tick.0 / 2));
        }
    }

    /// Sees each role change after the clients, and before the I/O layer does.
    pub(crate) fn on_role(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let zab = consensus.zab();
        let now = cx.now.monotonic;
        (
            self.end,
            self.clock_offset,
            self.absent,
            self.pending,
            self.joining,
        ) = Default::default();
        self.inherited_end = None;
        self.is_renewing = false;
        self.next_renewal = now;
        if !consensus.is_synced() {
            return;
        }

        cx.signals.lease_end = Some(UNLIMITED);
        self.is_leading = consensus.is_leading();
        if self.is_leading {
            self.inherited_end = Some(now + at_most(self.length));
            self.absent = self
                .members_settled_at
                .is_none_or(|at| at <= now)
                .then(|| self.other_members(consensus));
            if self.is_in_use
                || zab
                    .report()
                    .learners
                    .iter()
                    .any(|l| consensus.has_only_long_leases(l.link))
            {
                self.inherit(cx, clients);
            }
            return self.review(cx, consensus, clients);
        }

        let Some(link) = zab
            .leader_link()
            .filter(|link| consensus.supports(*link, LEASES))
        else {
            self.is_in_use = false;
            return;
        };
        // The first grant replaces this. It precedes the response to any handshake or barrier.
        self.set_end(cx, clients, now + self.length);
        if consensus.has_only_long_leases(link) {
            self.pending = matches!(zab.report().standing, Standing::Observing(_))
                .then(|| VecDeque::from([now]));
            self.begin_renewing(cx, link);
        }
    }

    /// On a learner whose leader, or one of whose observers, runs release 0.1.2.
    pub(crate) fn begin_renewing(&mut self, cx: &mut Step, link: LinkId) {
        self.is_in_use = true;
        if !std::mem::replace(&mut self.is_renewing, true) {
            Message::Renew {
                sent: cx.now.monotonic,
                reported: Millis(i64::MIN),
            }
            .send(link, cx.out);
        }
    }

    /// On a new leader: a missing member may hold a long lease of an earlier one.
    fn inherit(&mut self, cx: &Step, clients: &mut Clients) {
        if let Some(end) = self
            .inherited_end
            .take()
            .filter(|end| cx.now.monotonic < *end)
        {
            clients.inherit_sessions(cx.tree, end);
        }
    }

    /// On the leader: a learner has requested a session lease.
    pub(crate) fn on_report(&mut self, cx: &Step, clients: &mut Clients, report: &Report) {
        self.on_joined(report.holder.server);
        clients
            .long_leases_mut()
            .on_upgraded(report.holder.server, cx.now.monotonic);
        if report.knows_long_leases {
            self.inherit(cx, clients);
        }
    }

    /// On a learner: the leader has granted a session lease as of `confirmed_at`.
    pub(crate) fn on_session_grant(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        confirmed_at: Millis,
        is_in_use: bool,
    ) {
        if !self.is_renewing {
            self.is_in_use = is_in_use;
            self.set_end(cx, clients, confirmed_at + self.length);
        }
    }

    fn other_members(&self, consensus: &Consensus) -> BTreeSet<ServerId> {
        let zab = consensus.zab();
        let report = consensus.zab().report();
        let memberships = [zab.ensemble()].into_iter().chain(zab.proposed_ensemble());
        let has_transferred = |id| {
            report
                .epoch
                .is_some_and(|ours| self.predecessor == Some((id, Epoch(ours.0 - 1))))
        };
        let members = memberships.flat_map(|membership| membership.members().keys().copied());
        members
            .filter(|id| *id != report.me && !has_transferred(*id))
            .collect()
    }

    /// An observer has joined through a master, so the leader does not see it.
    pub(crate) fn on_joined(&mut self, observer: ServerId) {
        if let Some(absent) = &mut self.absent {
            absent.remove(&observer);
        }
    }

    /// Runs on each tick, and before a lease is granted.
    pub(crate) fn review(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let zab = consensus.zab();
        let now = cx.now.monotonic;
        if let Some((link, since)) = self.joining.filter(|_| now >= self.next_renewal) {
            self.next_renewal = now + Millis((self.tick.0 / 2).max(1));
            Message::StillFollowing(at_least(now - since)).send(link, cx.out);
        }
        if let Some(end) = zab.led_at().map(|at| at + self.length).or(self.end) {
            self.set_end(cx, clients, end);
        }
        if let Some(absent) = &mut self.absent {
            let learners = zab.report().learners;
            absent.retain(|member| {
                !learners
                    .iter()
                    .any(|learner| learner.synced && learner.server == *member)
            });
        }
        if self.absent.take_if(|absent| absent.is_empty()).is_some() {
            self.inherited_end = None;
            clients.long_leases_mut().end_inherited(now);
        }
        if consensus.is_leading() {
            self.is_in_use = !clients.long_leases().is_empty();
        }
    }

    /// Whether grants are queued behind a backlog while PINGs still arrive. Such an observer serves
    /// as in ZooKeeper, since its clients would lose their sessions otherwise. A follower that lags
    /// so much is disconnected.
    fn is_lagging(&self, now: Millis) -> bool {
        let Some((&first, &last)) = self
            .pending
            .as_ref()
            .and_then(|sent| sent.front().zip(sent.back()))
        else {
            return false;
        };
        now - first >= Millis(self.length.0 / 2) && last - first >= Millis(self.tick.0 / 2)
    }

    fn set_end(&mut self, cx: &mut Step, clients: &mut Clients, end: Millis) {
        let now = cx.now.monotonic;
        let end = if end <= now && self.is_lagging(now) {
            now + self.tick
        } else {
            end
        };
        if self.end.replace(end) != Some(end) {
            cx.signals.lease_end = Some(end);
        }
        let has_long_lease = now < end;
        if has_long_lease != clients.has_long_lease() {
            clients.set_has_long_lease(cx, has_long_lease);
            cx.signals.failover_events.push(if has_long_lease {
                FailoverEvent::LeaseRenewed
            } else {
                FailoverEvent::LeaseEnded
            });
        }
    }

    pub(crate) fn next_deadline(&self, clients: &Clients) -> Option<Millis> {
        self.end
            .filter(|_| clients.has_long_lease())
            .or(self.joining.map(|_| self.next_renewal))
    }

    /// On a learner: follows its response to a PING, which has reported the active sessions.
    pub(crate) fn request_renewal(&mut self, cx: &mut Step, clients: &Clients, link: LinkId) {
        let now = cx.now.monotonic;
        if !self.is_renewing || now < self.next_renewal {
            return;
        }
        self.next_renewal = now + Millis(self.tick.0 / 8);
        let reported = clients
            .long_leases()
            .reported()
            .min(now - Millis(TOUCH_DELAY_MS_MAX));
        let reported = self.clock_offset.map_or(Millis(i64::MIN), |offset| {
            Millis(reported.0.saturating_add(offset.0))
        });
        self.pending
            .iter_mut()
            .for_each(|pending| pending.push_back(now));
        Message::Renew {
            sent: now,
            reported,
        }
        .send(link, cx.out);
    }

    /// On a leader or an observer master: responds to the learner's [`Message::Renew`].
    pub(crate) fn grant(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        link: LinkId,
        server: Option<ServerId>,
        (sent, reported): (Millis, Millis),
    ) {
        let (Some(end), now) = (self.end, cx.now.monotonic) else {
            return;
        };
        let drift = at_most(self.length) - self.length;
        self.inherit(cx, clients);
        clients
            .long_leases_mut()
            .renew(link, server, now, end + drift, reported);
        Message::Grant {
            end: Millis(sent.0.saturating_add((end - now).0)),
            sent: now,
        }
        .send(link, cx.out);
    }

    /// On a learner. `end` is on this server's clock, and `sent` on the grantor's.
    pub(crate) fn on_grant(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        end: Millis,
        sent: Millis,
    ) {
        let (Some(previous), now) = (self.end, cx.now.monotonic) else {
            return;
        };
        // If the previous lease has ended, the grantor may have forgotten its sessions.
        self.set_end(cx, clients, previous);
        self.set_end(cx, clients, end.clamp(now, now + self.length));
        self.pending.as_mut().and_then(VecDeque::pop_front);
        self.clock_offset = Some(Millis(sent.0.saturating_sub(now.0)));
    }
}
