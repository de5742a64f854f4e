//! The transitions between roles. Every role ends in LOOKING, from where an election or a
//! designated leader starts the next.

use std::collections::BTreeSet;

use oxkeeper_proto::election::PeerState;
use oxkeeper_types::{Millis, ServerId};

use super::{Role, Zab};
use crate::core::RoleOutcome;
use crate::disk::RoleGeneration;
use crate::election::Elected;
use crate::follower::Follower;
use crate::input::{LinkId, Participation};
use crate::leader::Leader;
use crate::looking::Looking;
use crate::output::{LinkEnd, Output, RoleChange};

/// After more consecutive failed attempts to join a leader, a voter pauses before each election.
const FAILED_ATTEMPTS_MAX: u32 = 2;

impl Zab {
    /// Carries out a role's verdict on whether it continues.
    pub(super) fn settle(&mut self, now: Millis, verdict: RoleOutcome, out: &mut Vec<Output>) {
        match verdict {
            RoleOutcome::Stay => {}
            RoleOutcome::Over(reason) => self.end_role(now, reason, out),
            RoleOutcome::Succeeded(leader) => {
                self.close_links(&LinkEnd::RoleOver, out);
                self.leave_role(now, out);
                self.follow_successor(now, leader, out);
            }
        }
    }

    /// Closes the role's links and starts an election (QP045).
    pub(super) fn end_role(&mut self, now: Millis, reason: LinkEnd, out: &mut Vec<Output>) {
        self.close_links(&reason, out);
        self.look(now, out);
    }

    pub(super) fn close_links(&mut self, reason: &LinkEnd, out: &mut Vec<Output>) {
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

    pub(super) fn look(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.leave_role(now, out);
        self.begin_election(now, out);
    }

    /// Joins a designated leader without an election (ZooKeeper's `QuorumPeer.updateServerState`),
    /// if this server is ready.
    fn follow_successor(&mut self, now: Millis, leader: ServerId, out: &mut Vec<Output>) {
        let may_skip_election =
            self.core.quorums().is_voter(leader) && !self.core.health.is_degraded();
        if !may_skip_election || !self.can_take_role() {
            return self.begin_election(now, out);
        }

        let last = self.core.history.last_logged();
        let epoch = self.core.epochs.current();
        let elected = self.core.election.appoint(leader, last, epoch);
        self.on_elected(now, Some(elected), out);
    }

    /// Becomes LOOKING, without starting the election yet. The caller has closed the links.
    pub(super) fn leave_role(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.leave_observer_masters(now, out);
        self.forget_oracle();
        // From here on, the completions of the old role's disk requests cause no ACKs.
        self.core.generation = RoleGeneration(self.core.generation.0 + 1);
        self.core.election.leave();
        self.core.expected_snapshot = None;

        // A ZooKeeper leader does not count a learner that requests a snapshot. If its quorum needs
        // this one, it never responds.
        let is_unanswered =
            matches!(&self.role, Role::Following(follower) if follower.awaits_plan());
        if is_unanswered || self.has_served() {
            self.core.prefers_snapshot = false;
        }

        self.record_outcome(now);
        self.role = Role::Looking(Looking::new(now, now + self.election_pause()));
        out.push(Output::Role(RoleChange::Looking));
    }

    fn has_served(&self) -> bool {
        match &self.role {
            Role::Leading(leader) => leader.is_established(),
            Role::Following(follower) => follower.serves(),
            Role::Looking(_) => false,
        }
    }

    /// Records how far the ending role got. A candidate has failed only if it never proposed an
    /// epoch.
    fn record_outcome(&mut self, now: Millis) {
        let has_served = self.has_served();
        let failed = &mut self.failed_leaders;
        match &self.role {
            _ if has_served => failed.on_success(),
            Role::Leading(leader) if leader.epoch().is_none() => {
                failed.on_failure(now, self.core.me())
            }
            Role::Following(follower) if follower.epoch().is_none() => {
                failed.on_failure(now, follower.leader())
            }
            Role::Leading(_) | Role::Following(_) => failed.on_unfinished_epoch(),
            Role::Looking(_) => {}
        }

        self.failed_attempts = if has_served || matches!(self.role, Role::Leading(_)) {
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
    fn can_take_role(&self) -> bool {
        !self.is_replacing_history() && !self.core.disk.is_silent()
    }

    /// A voter first finishes its log, as in ZooKeeper. If it were elected with a backlog, the new
    /// epoch would wait behind that, although the others may be a quorum.
    pub(super) fn is_ready_to_look(&self) -> bool {
        self.can_take_role() && (self.core.election.observes() || !self.core.disk.is_logging())
    }

    /// Starts the election if it is due and this server is ready.
    pub(super) fn begin_election(&mut self, now: Millis, out: &mut Vec<Output>) {
        let is_ready = self.is_ready_to_look();
        let Role::Looking(looking) = &mut self.role else {
            return;
        };
        let is_due = looking.begins.is_some_and(|begins| begins <= now);
        if !is_due || !is_ready {
            return;
        }
        looking.begins = None;
        let early_votes = std::mem::take(&mut looking.early_votes);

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

        // Old votes could form the quorum of an election that has long ended. Of those, only a
        // candidate's own counts.
        for (voter, (at, vote)) in early_votes {
            if vote.leader == voter || now - at < self.core.settings.finalize_wait {
                self.on_notification(now, voter, vote, out);
            }
        }
    }

    /// Takes up the role that the election has assigned, if it has ended. A leader takes over the
    /// learners that connected early, and any other server closes their links.
    pub(super) fn on_elected(
        &mut self,
        now: Millis,
        elected: Option<Elected>,
        out: &mut Vec<Output>,
    ) {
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
}
