//! The long lease: a server closes all connections after `syncLimit` plus one tick without evidence
//! of a quorum.
//!
//! Release 0.1.2 has no other lease, so its members may serve for that long. They are granted what
//! remains of their leader's or observer master's long lease, and [`crate::session::long_leases`]
//! keeps their sessions meanwhile.
//!
//! The end of the lease has one of three sources:
//!
//! | Server | Its lease ends |
//! |---|---|
//! | The leader | One length after its evidence of a quorum |
//! | A learner with session leases | One length after the time that its last grant confirms |
//! | A learner whose leader or observer runs 0.1.2 | As the response to its `Renew` states |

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

/// A follower's synchronisation with a leader of release 0.1.2.
#[derive(Clone, Copy, Debug)]
struct Joining {
    link: LinkId,
    /// When LEADERINFO arrived.
    since: Millis,
}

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
    joining: Option<Joining>,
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

    /// On a follower that joins a leader of release 0.1.2: starts to send
    /// [`Message::StillFollowing`]. That leader may need this follower for its own lease, however
    /// long the synchronisation takes.
    pub(crate) fn on_leader_info(&mut self, now: Millis, consensus: &Consensus, link: LinkId) {
        let zab = consensus.zab();
        let is_voter = zab.leader_link() == Some(link)
            && matches!(zab.report().standing, Standing::Following(_));
        if is_voter && !consensus.is_synced() && consensus.has_only_long_leases(link) {
            self.joining = Some(Joining { link, since: now });
            self.next_renewal = now + Millis(self.tick.0 / 2);
        }
    }

    /// Sees each role change after the clients, and before the I/O layer does.
    pub(crate) fn on_role(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        self.end = None;
        self.clock_offset = None;
        self.absent = None;
        self.pending = None;
        self.joining = None;
        self.inherited_end = None;
        self.is_renewing = false;
        self.next_renewal = cx.now.monotonic;

        if !consensus.is_synced() {
            return;
        }

        cx.signals.lease_end = Some(UNLIMITED);
        self.is_leading = consensus.is_leading();
        if self.is_leading {
            self.start_as_leader(cx, consensus, clients);
        } else {
            self.start_as_learner(cx, consensus, clients);
        }
    }

    /// An earlier leader's leases last at most one length from now. They end sooner if every member
    /// joins this leader.
    fn start_as_leader(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let now = cx.now.monotonic;
        self.inherited_end = Some(now + at_most(self.length));

        // A server that was just removed may hold a lease too, and will never join.
        let are_members_settled = self.members_settled_at.is_none_or(|at| at <= now);
        self.absent = are_members_settled.then(|| self.other_members(consensus));

        let learners = consensus.zab().report().learners;
        let has_old_learner = learners
            .iter()
            .any(|learner| consensus.has_only_long_leases(learner.link));
        if self.is_in_use || has_old_learner {
            self.inherit(cx, clients);
        }

        self.review(cx, consensus, clients);
    }

    /// Takes a provisional lease, unless the leader is one that grants none, such as ZooKeeper.
    fn start_as_learner(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let zab = consensus.zab();
        let now = cx.now.monotonic;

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
            let is_observer = matches!(zab.report().standing, Standing::Observing(_));
            self.pending = is_observer.then(|| VecDeque::from([now]));
            self.begin_renewing(cx, link);
        }
    }

    /// Starts to request long leases, on a learner whose leader, or one of whose observers, runs
    /// release 0.1.2.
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

    /// On a new leader: keeps all sessions while a missing member may hold a long lease of an
    /// earlier leader. Only the first call in a role has an effect.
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

    /// The members that may hold a lease of an earlier leader. The leader of the previous epoch
    /// does not if it transferred its role.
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

    /// On a new leader: a member has left the earlier leaders. It may be an observer behind a
    /// master, which Zab does not list.
    pub(crate) fn on_joined(&mut self, member: ServerId) {
        if let Some(absent) = &mut self.absent {
            absent.remove(&member);
        }
    }

    /// Brings the lease up to date. Runs on each tick, and before a lease is granted.
    pub(crate) fn review(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let zab = consensus.zab();
        let now = cx.now.monotonic;

        if let Some(Joining { link, since }) = self.joining
            && now >= self.next_renewal
        {
            self.next_renewal = now + Millis((self.tick.0 / 2).max(1));
            Message::StillFollowing(at_least(now - since)).send(link, cx.out);
        }

        // Only a leader has evidence of its own. A learner sets the same end again, to notice when
        // it has passed.
        if let Some(end) = zab.led_at().map(|at| at + self.length).or(self.end) {
            self.set_end(cx, clients, end);
        }

        self.review_absent_members(now, consensus, clients);
        if consensus.is_leading() {
            self.is_in_use = !clients.long_leases().is_empty();
        }
    }

    /// On a new leader: stops waiting for earlier leases once every member has joined, because a
    /// server gives up its lease with its role.
    fn review_absent_members(&mut self, now: Millis, consensus: &Consensus, clients: &mut Clients) {
        let Some(absent) = &mut self.absent else {
            return;
        };

        for learner in consensus.zab().report().learners {
            if learner.synced {
                absent.remove(&learner.server);
            }
        }

        if absent.is_empty() {
            self.absent = None;
            self.inherited_end = None;
            clients.long_leases_mut().end_inherited(now);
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

        let is_grant_overdue = now - first >= Millis(self.length.0 / 2);
        // Each later request was prompted by a PING.
        let has_had_pings = last - first >= Millis(self.tick.0 / 2);
        is_grant_overdue && has_had_pings
    }

    /// Publishes the end of the lease to the I/O layer, and stops or resumes serving if the lease
    /// has run out or returned.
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

        // All activity before this time has been reported, including that of our observers. The
        // grantor needs it on its own clock.
        let reported = clients
            .long_leases()
            .reported()
            .min(now - Millis(TOUCH_DELAY_MS_MAX));
        let reported = self.clock_offset.map_or(Millis(i64::MIN), |offset| {
            Millis(reported.0.saturating_add(offset.0))
        });

        if let Some(pending) = &mut self.pending {
            pending.push_back(now);
        }
        Message::Renew {
            sent: now,
            reported,
        }
        .send(link, cx.out);
    }

    /// On a leader or an observer master: responds to the learner's [`Message::Renew`].
    ///
    /// The learner gets what remains of this server's lease, counted from when it `sent` the
    /// request. With 9 s left, a request sent at 100 s on the learner's clock is granted until
    /// 109 s, however long either message takes. Its sessions are kept a little longer, in case its
    /// clock is slow.
    pub(crate) fn grant(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        link: LinkId,
        server: Option<ServerId>,
        sent: Millis,
        reported: Millis,
    ) {
        let now = cx.now.monotonic;
        let Some(end) = self.end else {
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
        let now = cx.now.monotonic;
        let Some(previous) = self.end else {
            return;
        };

        // If the previous lease has ended, the grantor may have forgotten its sessions. Setting
        // that end again closes their connections before the new lease begins.
        self.set_end(cx, clients, previous);
        self.set_end(cx, clients, end.clamp(now, now + self.length));

        if let Some(pending) = &mut self.pending {
            pending.pop_front();
        }
        self.clock_offset = Some(Millis(sent.0.saturating_sub(now.0)));
    }
}
