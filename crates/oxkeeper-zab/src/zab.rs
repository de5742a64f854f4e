//! The entry point: routes each event to the current role. [`roles`] has the transitions.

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
mod roles;
mod transfer;

use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::persist::Persisted;
use oxkeeper_types::{Millis, ServerId, Zxid};

use crate::core::Core;
use crate::failed_leaders::FailedLeaders;
use crate::follower::Follower;
use crate::input::{Event, LinkId};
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
            Event::ImageProgress { link } => {
                if let Role::Leading(leader) = &mut self.role {
                    leader.on_image_progress(now, link);
                }
            }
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
            Event::PingObservers => {
                if let Some(master) = &mut self.master {
                    master.ping_now(out);
                }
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
            Event::LinkUnread { link, is_unread } => {
                return self.on_link_unread(now, link, is_unread);
            }
            Event::LeaderResponded => return self.on_leader_responded(now),
            Event::LeaderLost => return self.end_role(now, LinkEnd::Unheard, out),
            Event::Participate(participation) => return self.participate(now, participation, out),
            Event::ExpectSnapshot { disown } => return self.expect_snapshot(disown),
            Event::PreferSnapshot => return self.prefer_snapshot(now, out),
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
    #[inline(always)]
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

    /// On a leader or an observer master: the PINGs on this link that have no response yet. Not API.
    #[doc(hidden)]
    pub fn unanswered_pings(&self, link: LinkId) -> u64 {
        match (&self.role, &self.master) {
            (Role::Leading(leader), _) => leader.unanswered_pings(link),
            (_, Some(master)) => master.unanswered_pings(link),
            _ => 0,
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

/// Timers.
impl Zab {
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
    #[inline(always)]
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
