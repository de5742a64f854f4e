//! Routes the events of the election port to the election and to the current role.

use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

use super::{Role, Zab};
use crate::core::{Core, RoleOutcome};
use crate::follower::Follower;
use crate::looking::Looking;
use crate::output::{LinkEnd, Output};

/// What a notification shows about the server that sent it.
#[derive(Clone, Copy)]
struct Sender {
    id: ServerId,
    state: PeerState,
    /// Its leader, or its candidate while it is LOOKING.
    leader: ServerId,
    round: i64,
    /// Whether it was a voter when the notification arrived.
    is_voter: bool,
    has_better_vote: bool,
    zxid: Zxid,
    epoch: Epoch,
}

impl Sender {
    fn is_looking(self) -> bool {
        self.state == PeerState::Looking
    }

    /// A probe is a voter's LOOKING notification without a vote. ZooKeeper sends no probes.
    fn is_probing(self) -> bool {
        self.is_voter && self.is_looking() && self.zxid == Zxid::NONE
    }
}

impl Zab {
    /// Whether this server's election cannot replace `leader`, because too many voters still follow
    /// it or refuse connections.
    pub fn cannot_replace(&self, leader: ServerId) -> bool {
        let Role::Looking(looking) = &self.role else {
            return false;
        };

        let is_followed = looking.leaders.values().any(|theirs| *theirs == leader);
        let may_vote = |voter| {
            let is_taken =
                looking.leaders.get(&voter) == Some(&leader) || (voter == leader && is_followed);
            voter == self.core.me() || !(is_taken || self.core.election.is_refused(voter))
        };

        let may_lead_alone = self.core.quorums().oracle_pair().is_some() && !is_followed;
        !may_lead_alone && !self.core.quorums().elects_where(may_vote)
    }

    /// Whether a follower helps to depose a silent leader before `syncLimit`, which is the default.
    /// Observers always leave a leader that the voters have left.
    pub fn set_leaves_early(&mut self, leaves_early: bool) {
        self.core.leaves_early = leaves_early;
    }

    /// An election connection came up or went down. A peer that reconnects may run ZooKeeper by
    /// then, so its earlier probes are forgotten.
    pub(super) fn on_election_link(
        &mut self,
        now: Millis,
        peer: ServerId,
        is_up: bool,
        out: &mut Vec<Output>,
    ) {
        if !is_up {
            self.core.probers.remove(&peer);
            if let Role::Looking(looking) = &mut self.role {
                looking.early_votes.remove(&peer);
            }
        } else if matches!(&self.role, Role::Following(follower) if follower.is_probing(peer)) {
            // A probe is dropped without a connection, and the voters that did get theirs are
            // leaving already.
            self.core.election.ask(|voter| voter == peer, out);
        }

        let elected = self.core.election.on_link(now, peer, is_up, out);
        self.on_elected(now, elected, out);

        if self.core.election.is_lost(peer) && self.cannot_proceed_without(peer) {
            self.end_role(now, LinkEnd::RoleOver, out);
        }
    }

    /// Whether this role could only wait out `initLimit`, now that `lost` no longer counts.
    fn cannot_proceed_without(&self, lost: ServerId) -> bool {
        match &self.role {
            Role::Leading(leader) => !leader.is_established() && !leader.has_quorum(&self.core),
            Role::Following(follower) => follower.source() == lost && follower.is_joining(lost),
            Role::Looking(_) => false,
        }
    }

    /// Voters are redialled only while the role rests on their votes.
    pub(super) fn redial_deadline(&self) -> Option<Millis> {
        match &self.role {
            Role::Leading(leader) if !leader.is_established() => self.core.election.next_redial(),
            Role::Following(follower) if follower.is_joining(follower.source()) => {
                self.core.election.next_redial()
            }
            _ => None,
        }
    }

    /// Passes a notification to the election, and then to the role, which the election may just
    /// have changed.
    pub(super) fn on_notification(
        &mut self,
        now: Millis,
        from: ServerId,
        notification: Notification,
        out: &mut Vec<Output>,
    ) {
        let sender = Sender {
            id: from,
            state: notification.state,
            leader: notification.leader,
            round: notification.round,
            is_voter: self.core.quorums().is_voter(from),
            has_better_vote: self.core.election.is_better_vote(&notification),
            zxid: notification.zxid,
            epoch: notification.peer_epoch,
        };
        if sender.is_probing() {
            self.core.probers.insert(from);
        } else if let Role::Looking(looking) = &mut self.role
            && looking.begins.is_some()
        {
            if sender.is_voter && sender.is_looking() {
                looking
                    .early_votes
                    .insert(from, (now, notification.clone()));
            } else {
                looking.early_votes.remove(&from);
            }
        }

        let elected = self
            .core
            .election
            .on_notification(now, from, notification, out);
        self.on_elected(now, elected, out);

        let core = &self.core;
        let verdict = match &mut self.role {
            Role::Leading(leader) => leader.on_peer_state(core, now, from, sender.is_looking()),
            Role::Following(follower) => receive_as_learner(follower, core, now, sender, out),
            Role::Looking(looking) => {
                receive_while_looking(looking, core, sender, out);
                RoleOutcome::Stay
            }
        };
        self.settle(now, verdict, out);
    }
}

/// Tracks which leader the sender has, and helps it to leave one that it should not wait for.
fn receive_while_looking(
    looking: &mut Looking,
    core: &Core,
    sender: Sender,
    out: &mut Vec<Output>,
) {
    // A voter waits in vain if it follows us from another round, or while we cannot lead.
    let follows_us =
        sender.is_voter && sender.state == PeerState::Following && sender.leader == core.me();
    let is_astray = sender.round != core.election.round() || core.health.is_degraded();
    looking.on_peer_state(sender.id, follows_us && is_astray, out);

    let has_leader = sender.is_voter && !sender.is_looking();
    let previous_leader = if has_leader {
        looking.leaders.insert(sender.id, sender.leader)
    } else {
        looking.leaders.remove(&sender.id)
    };

    // A follower that probes suspects its leader. It leaves early only if it knows that this server
    // is not ZooKeeper, which our own probe shows. Its probe and its state arrive in either order.
    let was_follower = previous_leader.is_some_and(|leader| leader != sender.id);
    let follows_another = has_leader && sender.leader != sender.id && sender.leader != core.me();
    let is_probe_after_state = sender.is_probing() && was_follower;
    let is_state_after_probe =
        follows_another && previous_leader.is_none() && core.probers.contains(&sender.id);
    if is_probe_after_state || is_state_after_probe {
        core.election.ask(|voter| voter == sender.id, out);
    }
}

/// Decides whether the sender's state is a reason to leave our leader.
fn receive_as_learner(
    follower: &mut Follower,
    core: &Core,
    now: Millis,
    sender: Sender,
    out: &mut Vec<Output>,
) -> RoleOutcome {
    let votes_in_later_round =
        sender.is_looking() && !sender.is_probing() && sender.round > core.election.round();
    let has_conceded = sender.has_better_vote && sender.leader != sender.id;
    if (votes_in_later_round || has_conceded) && follower.is_joining(sender.id) {
        // Our candidate has moved on, and its election may need this server's vote.
        return RoleOutcome::Over(LinkEnd::RoleOver);
    }
    if !core.quorums().is_voter(sender.id) {
        return RoleOutcome::Stay;
    }

    let names_other_voter = sender.leader != core.me() && core.quorums().is_voter(sender.leader);
    if sender.state == PeerState::Following && names_other_voter {
        follower.on_leader_named(sender.id, sender.leader, sender.epoch);
    }

    let verdict = follower.on_peer_state(core, now, sender.id, sender.is_looking(), sender.leader);
    if matches!(verdict, RoleOutcome::Over(_)) && !core.election.observes() {
        // Our earlier probes may have been lost, and the others leave too only if they have seen
        // one.
        core.election
            .ask(|voter| core.probers.contains(&voter), out);
    }

    verdict
}
