//! The entry point: routes each event to the current role, and handles the transitions between
//! roles.

mod leases;
mod notifications;
mod observers;
mod oracle;
#[cfg(test)]
mod oracle_tests;
#[cfg(test)]
mod outage_tests;
mod persisted;
#[cfg(test)]
mod rejoin_tests;
mod repair;
mod transfer;

use std::collections::BTreeSet;

use oxkeeper_proto::election::PeerState;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::persist::Persisted;
use oxkeeper_types::{Millis, ServerId, Zxid};

use crate::core::{Core, Verdict};
use crate::disk::RoleGeneration;
use crate::election::Elected;
use crate::failed_leaders::FailedLeaders;
use crate::follower::Follower;
use crate::input::{Event, LinkId, Participation};
use crate::invariant;
use crate::leader::Leader;
use crate::looking::{Early, Looking};
use crate::observer::{Master, Rotation};
use crate::options::{Durable, ZabSettings};
use crate::output::{LinkEnd, Members, Notice, Output, Outputs, RoleChange};
use crate::report::{Standing, ZabReport};

/// The most learners that may wait for this server's election to end. Further connections are
/// closed.
const EARLY_LEARNERS_MAX: usize = 256;

/// After more consecutive failed attempts to join a leader, a voter pauses before each election.
const FAILED_ATTEMPTS_MAX: u32 = 2;

/// The consensus of one server. See the crate's documentation.
#[derive(Clone, Debug)]
pub struct Zab {
    pub(crate) core: Core,
    role: Role,
    /// See [`ZabSettings::observer_master_bytes`].
    pub(crate) observer_master_bytes: Option<usize>,
    rotation: Rotation,
    /// Invariant: `Some` only on a follower in the broadcast phase.
    master: Option<Master>,
    /// How long the last election took.
    election_time: Option<Millis>,
    /// Consecutive roles that ended before this server could serve as a learner.
    failed_attempts: u32,
    failed_leaders: FailedLeaders,
    /// The versions of the active and the proposed membership in the last [`Output::Members`].
    members_reported: (Zxid, Option<Zxid>),
    /// See [`Event::KeepHistory`].
    keeps_history_until: Option<Millis>,
    /// A scratch buffer, reused between steps.
    logged: Vec<Zxid>,
}

#[derive(Clone, Debug)]
enum Role {
    Looking(Looking),
    Leading(Leader),
    /// Following or observing.
    Following(Follower),
}

impl Zab {
    /// A server that is idle until [`Event::Start`].
    pub fn with_settings(settings: ZabSettings, durable: Durable, now: Millis) -> Zab {
        let role = Role::Looking(Looking::new(now, now));
        let mut core = Core::new(settings, durable);
        if core.settings.oracle {
            core.election.quorums_mut().enable_oracle();
        }
        if let Some(bytes) = core.settings.history_bytes_max {
            core.history.limit(bytes);
        }

        let observer_master_bytes = core.settings.observer_master_bytes;
        let members_reported = core.member_versions();
        let failed_leaders = FailedLeaders::default();
        Zab {
            core,
            role,
            observer_master_bytes,
            rotation: Rotation::default(),
            master: None,
            election_time: None,
            failed_attempts: 0,
            failed_leaders,
            members_reported,
            keeps_history_until: None,
            logged: Vec::new(),
        }
    }

    /// Advances the state machine by one event.
    pub fn handle(&mut self, now: Millis, event: impl Into<Event>, out: &mut Outputs) {
        self.on_event(now, event.into(), out);
        out.query_oracle |= self.depends_on_oracle();
        self.invariants();
    }

    fn on_event(&mut self, now: Millis, event: Event, outputs: &mut Outputs) {
        let out = &mut outputs.ordered;
        match event {
            Event::Tick => self.on_tick(now, out),
            Event::Notification { from, notification } => {
                self.on_notification(now, from, notification, out)
            }
            Event::ElectionLink { peer, up } => self.on_election_link(now, peer, up, out),
            Event::LeaderConnected { link } => match &mut self.role {
                Role::Following(follower) => follower.on_connected(&self.core, now, link, out),
                _ => out.push(Output::CloseLink {
                    link,
                    why: LinkEnd::RoleOver,
                }),
            },
            Event::LeaderUnreachable { leader } => {
                if let Role::Following(follower) = &self.role
                    && follower.link().is_none()
                    && follower.source() == leader
                {
                    self.end_role(now, LinkEnd::RoleOver, out);
                }
            }
            Event::LearnerConnected { link } => self.on_learner_connected(now, link, out),
            Event::Packet { link, packet } => self.on_packet(now, link, packet, out),
            Event::SnapshotReceived { link } => self.on_snapshot_received(now, link, out),
            Event::LinkClosed { link } => self.on_link_closed(now, link, out),
            Event::Persisted(Persisted::Truncated { zxid }) => {
                self.on_state_replaced(now, zxid, out)
            }
            Event::Persisted(Persisted::CannotTruncate { last }) => {
                self.on_cannot_truncate(now, last, out)
            }
            Event::Persisted(persisted) => {
                let was_silent = self.core.disk.is_silent();
                self.on_persisted(now, persisted, out);
                self.on_disk_completion(now, was_silent, out);
            }
            Event::StateReplaced { last } => self.on_state_replaced(now, last, out),
            Event::HistoryRead { link, txns, .. } => match (&mut self.role, &mut self.master) {
                (Role::Leading(leader), _) => {
                    leader.on_history_read(&self.core, now, link, txns.as_deref(), out)
                }
                (_, Some(master)) => {
                    master.on_history_read(&self.core, now, link, txns.as_deref(), out)
                }
                _ => {}
            },
            Event::ImageFrozen { link, zxid } => match (&mut self.role, &mut self.master) {
                (Role::Leading(leader), _) => {
                    leader.on_image_frozen(&self.core, now, link, zxid, out)
                }
                (_, Some(master)) => master.on_image_frozen(&self.core, now, link, zxid, out),
                _ => {}
            },
            Event::ImageSent { link } => match (&mut self.role, &mut self.master) {
                (Role::Leading(leader), _) => leader.on_image_sent(now, link),
                (_, Some(master)) => master.on_image_sent(now, link),
                _ => {}
            },
            Event::Propose { zxid, txn } => {
                let Role::Leading(leader) = &mut self.role else {
                    panic!("{zxid} was proposed by a server that does not lead")
                };
                leader.propose(&mut self.core, now, zxid, txn, out);
            }
            Event::ConfirmLeadership => {
                let Role::Leading(leader) = &mut self.role else {
                    panic!("a server that does not lead cannot confirm its leadership")
                };
                leader.confirm_leadership(&mut self.core, out);
            }

            // The replica's commands are no steps of the protocol, so they return without finishing
            // one.
            Event::Start => {
                out.push(Output::Role(RoleChange::Looking));
                return self.begin_election(now, out);
            }
            Event::Oracle { is_granted } => return self.on_oracle_response(now, is_granted, out),
            Event::SwitchLeader { leader } => return self.on_switch_leader(now, leader, out),
            Event::AbandonSwitch => return self.on_abandon_switch(now, out),
            Event::KeepHistory { until } => {
                self.keeps_history_until = Some(until);
                return;
            }
            Event::StillFollows { link, after } => return self.on_still_follows(now, link, after),
            Event::Followed { server, at } => return self.on_followed(now, server, at),
            Event::LeaderResponded => return self.on_leader_responded(now),
            Event::LeaderLost => return self.end_role(now, LinkEnd::Unheard, out),
            Event::Participate(participation) => return self.participate(now, participation, out),
            Event::ExpectSnapshot { disown } => return self.expect_snapshot(disown),
            Event::Retire => return self.on_retire(now, out),
            Event::RequestSnapshot { abstain } => {
                outputs.repair_started |= self.start_repair(now, abstain, out);
                return;
            }

            #[allow(deprecated)]
            Event::Input(input) => return self.on_event(now, input.flatten(), outputs),
        }

        self.finish_step(now, out);
    }

    /// The bookkeeping after each timer, packet, disk completion or proposal.
    #[inline(always)]
    fn finish_step(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.advance_master(now, out);
        if !self.depends_on_oracle() {
            self.forget_oracle();
        }

        self.report_members(out);
        self.core.disk.keep_time(now);
        self.core
            .history
            .trim(self.keeps_history_until.is_none_or(|until| now >= until));
    }

    /// Outputs the memberships if either has changed, so that they get stored.
    fn report_members(&mut self, out: &mut Vec<Output>) {
        let versions = self.core.member_versions();
        if versions != self.members_reported {
            self.members_reported = versions;
            let active = self.ensemble().clone();
            let proposed = self.proposed_ensemble().cloned();
            out.push(Output::Members(Box::new(Members { active, proposed })));
        }
    }

    /// When the next [`Event::Tick`] is due.
    pub fn next_deadline(&self) -> Millis {
        let role = self.role_deadline();
        let others = [
            self.master.as_ref().and_then(Master::next_deadline),
            self.oracle_deadline(),
            self.redial_deadline(),
        ];

        let role = others.into_iter().flatten().fold(role, Millis::min);
        self.core
            .disk_silent_at()
            .map_or(role, |silent| silent.min(role))
    }

    fn role_deadline(&self) -> Millis {
        match &self.role {
            Role::Looking(looking) => {
                let early = looking
                    .early
                    .values()
                    .map(|early| early.since + self.core.init_time())
                    .min();
                let begins = looking.begins.filter(|_| self.is_ready_to_look());
                let next = [
                    begins,
                    early,
                    looking.exclusion_ends,
                    self.core.election.next_deadline(),
                ];
                next.into_iter().flatten().min().unwrap_or(Millis(i64::MAX))
            }
            Role::Leading(leader) => leader.next_deadline(&self.core),
            Role::Following(follower) => follower.next_deadline(&self.core),
        }
    }

    /// The zxid of the next proposal. `None` unless leading, and when the epoch's counter is
    /// exhausted: the leader then steps down once everything is committed.
    pub fn next_zxid(&self) -> Option<Zxid> {
        match &self.role {
            Role::Leading(leader) => leader.next_zxid(&self.core),
            _ => None,
        }
    }

    /// The active configuration.
    pub fn ensemble(&self) -> &Ensemble {
        self.core.election.ensemble()
    }

    /// The proposed, uncommitted membership. There is at most one.
    pub fn proposed_ensemble(&self) -> Option<&Ensemble> {
        self.core.election.proposed()
    }

    /// Leading only: whether a quorum of `members` is synchronised. Otherwise proposing them would
    /// block all commits.
    pub fn has_synced(&self, members: &Ensemble) -> bool {
        matches!(&self.role, Role::Leading(leader) if leader.has_synced(&self.core, members))
    }

    /// ⟨epoch, 0⟩ on an established leader (ZooKeeper's `Leader.startZkServer`) and on learners
    /// that installed its snapshot. They report it as their last zxid until the first proposal, and
    /// accept clients that have seen no later zxid.
    pub fn epoch_began(&self) -> Option<Zxid> {
        match &self.role {
            Role::Looking(_) => None,
            Role::Leading(leader) => leader
                .epoch()
                .filter(|_| leader.is_established())
                .map(|epoch| Zxid::new(epoch, 0)),
            Role::Following(follower) => follower.epoch_began(),
        }
    }

    /// Whether this server has lost synced data and has not been repaired yet.
    pub fn is_degraded(&self) -> bool {
        self.core.health.is_degraded()
    }

    /// Whether a truncation or a snapshot installation is pending. No election begins meanwhile.
    /// Not API.
    #[doc(hidden)]
    pub fn is_replacing(&self) -> bool {
        self.core.disk.is_replacing()
    }

    /// The quorum rule in force.
    pub fn quorums(&self) -> &crate::quorum::Quorums {
        self.core.quorums()
    }

    pub fn last_logged(&self) -> Zxid {
        self.core.history.last_logged()
    }

    pub fn confirm_number(&self) -> u64 {
        self.core.confirm_number
    }

    /// Leading: the learner in broadcast on this link.
    pub fn learner_of(&self, link: LinkId) -> Option<ServerId> {
        match &self.role {
            Role::Leading(leader) => leader.learner_of(link),
            _ => None,
        }
    }

    /// Following or observing, as soon as the leader is connected.
    pub fn leader_link(&self) -> Option<LinkId> {
        match &self.role {
            Role::Following(follower) => follower.link(),
            _ => None,
        }
    }

    pub fn report(&self) -> ZabReport {
        let core = &self.core;
        let (standing, epoch, leader, learners) = match &self.role {
            Role::Looking(_) => (Standing::Looking, None, None, Vec::new()),
            Role::Leading(leader) => (
                leader.standing(),
                leader.epoch(),
                Some(core.me()),
                leader.learners(),
            ),
            Role::Following(follower) => (
                follower.standing(),
                follower.epoch(),
                Some(follower.leader()),
                Vec::new(),
            ),
        };
        let is_established = matches!(&self.role, Role::Leading(leader) if leader.is_established());

        ZabReport {
            me: core.me(),
            standing,
            epoch,
            leader,
            accepted_epoch: core.epochs.accepted(),
            current_epoch: core.epochs.current(),
            last_logged: core.history.last_logged(),
            last_committed: core.committed,
            voters: core.quorums().voters(),
            learners: self.master.as_ref().map_or(learners, Master::report),
            election_round: core.election.round(),
            election_time: self.election_time,
            is_wounded: core.health.is_degraded(),
            outstanding: if is_established {
                core.history.outstanding()
            } else {
                0
            },
        }
    }

    /// Asserts the invariants in [`crate::invariant`]. Runs after every event.
    pub fn invariants(&self) {
        invariant::check(&self.core);
        match &self.role {
            Role::Looking(_) => {}
            Role::Leading(leader) => leader.invariants(&self.core),
            Role::Following(follower) => follower.invariants(&self.core),
        }
    }
}

/// Roles.
impl Zab {
    /// Carries out a role's verdict on whether it continues.
    fn settle(&mut self, now: Millis, verdict: Verdict, out: &mut Vec<Output>) {
        match verdict {
            Verdict::Stay => {}
            Verdict::Over(reason) => self.end_role(now, reason, out),
            Verdict::Succeeded(leader) => {
                self.close_links(&LinkEnd::RoleOver, out);
                self.leave_role(now, out);
                self.follow_successor(now, leader, out);
            }
        }
    }

    /// Closes the role's links and starts an election (QP045).
    fn end_role(&mut self, now: Millis, reason: LinkEnd, out: &mut Vec<Output>) {
        self.close_links(&reason, out);
        self.look(now, out);
    }

    fn close_links(&mut self, reason: &LinkEnd, out: &mut Vec<Output>) {
        let links: Vec<LinkId> = match &self.role {
            Role::Looking(looking) => looking.early.keys().copied().collect(),
            Role::Leading(leader) => leader.links().collect(),
            Role::Following(follower) => follower.link().into_iter().collect(),
        };

        out.extend(links.into_iter().map(|link| Output::CloseLink {
            link,
            why: reason.clone(),
        }));
    }

    fn look(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.leave_role(now, out);
        self.begin_election(now, out);
    }

    /// Joins a designated leader without an election (ZooKeeper's `QuorumPeer.updateServerState`),
    /// if this server is ready.
    fn follow_successor(&mut self, now: Millis, leader: ServerId, out: &mut Vec<Output>) {
        let may_skip_election =
            self.core.quorums().is_voter(leader) && !self.core.health.is_degraded();
        if !may_skip_election || !self.is_ready_to_look() {
            return self.begin_election(now, out);
        }

        let last = self.core.history.last_logged();
        let epoch = self.core.epochs.current();
        let elected = self.core.election.appoint(leader, last, epoch);
        self.on_elected(now, Some(elected), out);
    }

    /// Becomes LOOKING, without starting the election yet. The caller has closed the links.
    fn leave_role(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.leave_observer_masters(now, out);
        self.forget_oracle();
        // From here on, the completions of the old role's disk requests cause no ACKs.
        self.core.generation = RoleGeneration(self.core.generation.0 + 1);
        self.core.election.leave();
        self.core.expected_snapshot = None;

        self.record_outcome(now);
        self.role = Role::Looking(Looking::new(now, now + self.election_pause()));
        out.push(Output::Role(RoleChange::Looking));
    }

    /// Records how far the ending role got. A candidate has failed only if it never proposed an
    /// epoch.
    fn record_outcome(&mut self, now: Millis) {
        let failed = &mut self.failed_leaders;
        match &self.role {
            Role::Leading(leader) if leader.is_established() => failed.on_success(),
            Role::Leading(leader) if leader.epoch().is_none() => {
                failed.on_failure(now, self.core.me())
            }
            Role::Following(follower) if follower.serves() => failed.on_success(),
            Role::Following(follower) if follower.epoch().is_none() => {
                failed.on_failure(now, follower.leader())
            }
            _ => {}
        }

        let has_served = match &self.role {
            Role::Looking(_) => false,
            Role::Leading(_) => true,
            Role::Following(follower) => follower.serves(),
        };
        self.failed_attempts = if has_served {
            0
        } else {
            self.failed_attempts.saturating_add(1)
        };
    }

    /// How long to wait before the next election.
    fn election_pause(&self) -> Millis {
        if self.core.election.observes() {
            self.core.observer_pause()
        } else if self.failed_attempts > FAILED_ATTEMPTS_MAX {
            // A leader that cannot be followed, such as one below our accepted epoch, is found
            // again at once. Avoid a busy loop.
            self.core.settings.finalize_wait
        } else {
            Millis(0)
        }
    }

    /// The vote is unknown while the history is being replaced or the degraded marker removed. A
    /// server with a hung disk can neither lead nor follow.
    fn is_ready_to_look(&self) -> bool {
        !self.core.disk.is_replacing()
            && !self.core.disk.is_silent()
            && !self.core.health.is_repairing()
    }

    /// Starts the election if it is due and this server is ready.
    fn begin_election(&mut self, now: Millis, out: &mut Vec<Output>) {
        let is_ready = self.is_ready_to_look();
        let Role::Looking(looking) = &mut self.role else {
            return;
        };
        let is_due = looking.begins.is_some_and(|begins| begins <= now);
        if !is_due || !is_ready {
            return;
        }
        looking.begins = None;

        // The first attempt excludes the candidates that have failed repeatedly. If it elects no
        // leader in time, the second admits them all.
        let is_retry = looking.exclusion_ends.is_some();
        let excluded = if is_retry {
            BTreeSet::new()
        } else {
            self.failed_leaders.excluded(&self.core)
        };
        let ends = now + self.failed_leaders.exclusion_time(&self.core);
        looking.exclusion_ends = (!excluded.is_empty()).then_some(ends);
        let abstains = excluded.contains(&self.core.me());
        self.core.election.exclude(excluded);

        match self.core.participation {
            Participation::Candidate if !self.core.health.is_degraded() && !abstains => {
                let last = self.core.history.last_logged();
                let epoch = self.core.epochs.current();
                self.core.election.look(now, last, epoch, out);
            }
            Participation::Supporter => self.core.election.look_as_supporter(now, out),
            _ => self.core.election.look_without_vote(now, out),
        }

        // An ensemble of one has decided already.
        let elected = self.core.election.on_tick(now, out);
        self.on_elected(now, elected, out);
    }

    /// Takes up the role that the election has assigned, if it has ended. A leader takes over the
    /// learners that connected early, and any other server closes their links.
    fn on_elected(&mut self, now: Millis, elected: Option<Elected>, out: &mut Vec<Output>) {
        let Some(elected) = elected else { return };
        let Role::Looking(looking) = &mut self.role else {
            unreachable!("an election ended on a server that is not LOOKING")
        };

        self.election_time = Some(now - looking.since);
        self.failed_leaders.on_elected(now);
        self.core.election.reset_outages(now);

        let early = std::mem::take(&mut looking.early);
        if elected.state == PeerState::Leading {
            assert!(
                !self.core.health.is_degraded(),
                "a server without a vote was elected"
            );
            self.role = Role::Leading(Leader::begin(&mut self.core, now, out));
            for (link, early) in early {
                self.on_learner_connected(now, link, out);
                if let Some(hello) = early.hello {
                    self.on_packet(now, link, hello, out);
                }
            }
        } else {
            let close = |link| Output::CloseLink {
                link,
                why: LinkEnd::RoleOver,
            };
            out.extend(early.into_keys().map(close));

            let observer = elected.state == PeerState::Observing;
            let source = self.choose_source(now, elected.leader, observer);
            self.role =
                Role::Following(Follower::begin(now, elected.leader, source, observer, out));
        }
    }

    fn on_tick(&mut self, now: Millis, out: &mut Vec<Output>) {
        if let Some(master) = &mut self.master {
            master.on_tick(&mut self.core, now, out);
        }
        if self.core.disk_silent_at().is_some_and(|at| at <= now) {
            self.on_silent_disk(now, out);
        }
        if self.redial_deadline().is_some_and(|at| at <= now) {
            self.core.election.redial(now, out);
        }

        match &mut self.role {
            Role::Looking(looking) => {
                looking.close_expired(now - self.core.init_time(), out);

                if looking.exclusion_ends.is_some_and(|ends| ends <= now) {
                    looking.begins = Some(now);
                }
                if looking.begins.is_some() {
                    self.begin_election(now, out);
                } else {
                    let elected = self.core.election.on_tick(now, out);
                    self.on_elected(now, elected, out);
                }
            }
            Role::Leading(leader) => {
                let verdict = leader.on_tick(&mut self.core, now, out);
                self.settle(now, verdict, out);
            }
            Role::Following(follower) => {
                let verdict = follower.on_tick(&self.core, now, out);
                self.settle(now, verdict, out);
            }
        }
    }

    /// Proposals that cannot be logged would pile up in memory, so the server gives up its role and
    /// stays out of elections until the disk responds. It keeps a role that no other server could
    /// take over, as ZooKeeper does: its clients would have nowhere to go. The I/O layer's backlog
    /// limit then bounds the memory.
    fn on_silent_disk(&mut self, now: Millis, out: &mut Vec<Output>) {
        let keeps_role = match &self.role {
            Role::Leading(leader) => !leader.is_replaceable(&self.core),
            Role::Following(follower) => follower.serves_as_observer(),
            Role::Looking(_) => false,
        };

        if keeps_role {
            // Backdate the wait, so that it reaches `syncLimit` again in half a tick.
            let next_check = now + self.core.half_tick();
            self.core
                .disk
                .wait_since(next_check - self.core.sync_time());
            return;
        }

        self.core.disk.note_silent();
        out.push(Output::Tell(Notice::DiskSilent));
        self.end_role(now, LinkEnd::DiskSilent, out);
    }
}

/// Links.
impl Zab {
    fn on_learner_connected(&mut self, now: Millis, link: LinkId, out: &mut Vec<Output>) {
        match (&mut self.role, &mut self.master) {
            (Role::Leading(leader), _) => leader.on_connected(now, link),
            (_, Some(master)) => master.on_connected(now, link),
            (Role::Looking(looking), _) if looking.early.len() < EARLY_LEARNERS_MAX => {
                looking.early.insert(
                    link,
                    Early {
                        since: now,
                        hello: None,
                    },
                );
            }
            _ => out.push(Output::CloseLink {
                link,
                why: LinkEnd::RoleOver,
            }),
        }
    }

    /// Packets from links that this server has already closed are dropped.
    fn on_packet(&mut self, now: Millis, link: LinkId, packet: Packet, out: &mut Vec<Output>) {
        match &mut self.role {
            Role::Looking(looking) => looking.on_packet(link, packet, out),
            Role::Leading(leader) if leader.has_link(link) => {
                let verdict = leader.on_packet(&mut self.core, now, link, packet, out);
                self.settle(now, verdict, out);
            }
            Role::Following(follower) if follower.link() == Some(link) => {
                if let Some(master) = &mut self.master {
                    master.on_leader_packet(&self.core, now, &packet, out);
                }
                let result = follower.on_packet(&mut self.core, now, packet, out);
                self.settle(now, result.into(), out);
            }
            Role::Following(_) => {
                if let Some(master) = &mut self.master {
                    master.on_packet(&mut self.core, now, link, &packet, out);
                }
            }
            Role::Leading(_) => {}
        }
    }

    /// A snapshot from a link that this server has already closed is dropped.
    fn on_snapshot_received(&mut self, now: Millis, link: LinkId, out: &mut Vec<Output>) {
        if let Role::Following(follower) = &mut self.role
            && follower.link() == Some(link)
        {
            let result = follower.on_snapshot_received(&mut self.core, out);
            self.settle(now, result.into(), out);
        }
    }

    fn on_link_closed(&mut self, now: Millis, link: LinkId, out: &mut Vec<Output>) {
        match &mut self.role {
            Role::Looking(looking) => {
                looking.early.remove(&link);
            }
            Role::Leading(leader) => {
                let verdict = leader.on_closed(&self.core, now, link, out);
                self.settle(now, verdict, out);
            }
            Role::Following(follower) => {
                if follower.link() == Some(link) {
                    self.look(now, out);
                } else if let Some(master) = &mut self.master {
                    master.on_closed(link);
                }
            }
        }
    }
}

#[cfg(test)]
impl Zab {
    /// As if everything through `last` had been proposed and committed.
    pub(crate) fn skip_counter_to(&mut self, last: Zxid) {
        self.core.history.reset(last);
        self.core.committed = last;
    }
}
