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

mod renewal;
mod takeover;

use crate::clients::Clients;
use crate::consensus::Consensus;
use crate::ensemble::extension::SendMessage;
use crate::interface::leadership::FailoverEvent;
use crate::interface::lease_io::UNLIMITED;
use crate::interface::step::Step;
use crate::session::timing::at_most;
use oxkeeper_proto::extension::capability::LEASES;
use oxkeeper_proto::extension::message::Message;
use oxkeeper_proto::internal::lease::Report;
use oxkeeper_types::{Millis, ServerId};
use oxkeeper_zab::{LinkId, Standing, ZabSettings};
use renewal::{Joining, Renewal};
use takeover::{EarlierHolders, Takeover};

/// The state that a role change discards.
#[derive(Debug)]
enum Role {
    Unsynced,
    Leader(Takeover),
    /// A learner with session leases, or under a leader that grants no leases.
    Learner,
    /// A follower that is synchronising with a leader of release 0.1.2.
    Joining(Joining),
    /// A learner whose leader or observer runs release 0.1.2.
    Renewing(Renewal),
}

#[derive(Debug)]
pub(crate) struct LongLease {
    /// One tick more than `syncLimit`, so that ZooKeeper's timeouts come first where they suffice.
    length: Millis,
    tick: Millis,
    /// `None` while not synchronised, and under a leader that grants no leases.
    end: Option<Millis>,
    /// See [`LongLease::is_in_use`]. It outlasts a role, so that the next leader learns it.
    is_in_use: bool,
    earlier_holders: EarlierHolders,
    role: Role,
}

impl LongLease {
    pub(crate) fn new(settings: &ZabSettings) -> LongLease {
        LongLease {
            length: Millis(settings.tick.0 * (i64::from(settings.sync_limit) + 1)),
            tick: settings.tick,
            end: None,
            is_in_use: false,
            earlier_holders: EarlierHolders::default(),
            role: Role::Unsynced,
        }
    }

    /// When a hold must end at the latest: `syncLimit` after the leader's last evidence of a
    /// quorum. What a learner has been granted may be one PING older than that.
    pub(crate) fn hold_limit(&self) -> Millis {
        let slack = if matches!(self.role, Role::Leader(_)) {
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
        self.earlier_holders.members_settled_at = Some(now + at_most(self.length));
    }

    /// The current leader has stopped serving, and has designated another.
    pub(crate) fn on_transfer(&mut self, consensus: &Consensus) {
        let report = consensus.zab().report();
        self.earlier_holders.predecessor = report.leader.zip(report.epoch);
    }

    pub(crate) fn on_leader_info(&mut self, now: Millis, consensus: &Consensus, link: LinkId) {
        let zab = consensus.zab();
        let is_voter = zab.leader_link() == Some(link)
            && matches!(zab.report().standing, Standing::Following(_));
        if is_voter && !consensus.is_synced() && consensus.has_only_long_leases(link) {
            self.role = Role::Joining(Joining::new(link, now, self.tick));
        }
    }

    /// Sees each role change after the clients, and before the I/O layer does.
    pub(crate) fn on_role(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        self.end = None;
        self.role = Role::Unsynced;
        if !consensus.is_synced() {
            return;
        }

        cx.signals.lease_end = Some(UNLIMITED);
        if consensus.is_leading() {
            self.start_as_leader(cx, consensus, clients);
        } else {
            self.start_as_learner(cx, consensus, clients);
        }
    }

    /// An earlier leader's leases last at most one length from now. They end sooner if every member
    /// joins this leader.
    fn start_as_leader(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let now = cx.now.monotonic;
        let absent = self.earlier_holders.members(now, consensus);
        let mut takeover = Takeover::new(now + at_most(self.length), absent);

        let learners = consensus.zab().report().learners;
        let has_old_learner = learners
            .iter()
            .any(|learner| consensus.has_only_long_leases(learner.link));
        if self.is_in_use || has_old_learner {
            takeover.inherit(cx, clients);
        }

        self.role = Role::Leader(takeover);
        self.review(cx, consensus, clients);
    }

    /// Takes a provisional lease, unless the leader is one that grants none, such as ZooKeeper.
    fn start_as_learner(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        let zab = consensus.zab();
        let now = cx.now.monotonic;
        self.role = Role::Learner;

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
            self.is_in_use = true;
            self.role = Role::Renewing(Renewal::begin(cx, link, is_observer));
        }
    }

    /// On an observer master: starts to request long leases, because one of its observers runs
    /// release 0.1.2.
    pub(crate) fn begin_renewing(&mut self, cx: &mut Step, link: LinkId) {
        self.is_in_use = true;
        if matches!(self.role, Role::Learner) {
            self.role = Role::Renewing(Renewal::begin(cx, link, false));
        }
    }

    /// Long leases have turned out to be in use, so an earlier leader may have granted some.
    fn inherit(&mut self, cx: &Step, clients: &mut Clients) {
        if let Role::Leader(takeover) = &mut self.role {
            takeover.inherit(cx, clients);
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
        if !matches!(self.role, Role::Renewing(_)) {
            self.is_in_use = is_in_use;
            self.set_end(cx, clients, confirmed_at + self.length);
        }
    }

    /// On a new leader: a member has left the earlier leaders. It may be an observer behind a
    /// master, which Zab does not list.
    pub(crate) fn on_joined(&mut self, member: ServerId) {
        if let Role::Leader(takeover) = &mut self.role {
            takeover.on_joined(member);
        }
    }

    /// Brings the lease up to date. Runs on each tick, and before a lease is granted.
    pub(crate) fn review(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        if let Role::Joining(joining) = &mut self.role {
            joining.report_if_due(cx, self.tick);
        }

        // Only a leader has evidence of its own. A learner sets the same end again, to notice when
        // it has passed.
        let led_at = consensus.zab().led_at();
        if let Some(end) = led_at.map(|at| at + self.length).or(self.end) {
            self.set_end(cx, clients, end);
        }

        if let Role::Leader(takeover) = &mut self.role {
            takeover.review(cx.now.monotonic, consensus, clients);
        }
        if consensus.is_leading() {
            self.is_in_use = !clients.long_leases().is_empty();
        }
    }

    fn is_lagging(&self, now: Millis) -> bool {
        let Role::Renewing(renewal) = &self.role else {
            return false;
        };
        renewal.is_lagging(now, self.length, self.tick)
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
        if let Role::Joining(joining) = &self.role {
            return Some(joining.next_report);
        }
        self.end.filter(|_| clients.has_long_lease())
    }

    /// On a learner: follows its response to a PING, which has reported the active sessions.
    pub(crate) fn request_renewal(&mut self, cx: &mut Step, clients: &Clients, link: LinkId) {
        if let Role::Renewing(renewal) = &mut self.role {
            renewal.request_if_due(cx, clients, link, self.tick);
        }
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

        if let Role::Renewing(renewal) = &mut self.role {
            renewal.on_grant(now, sent);
        }
    }
}
