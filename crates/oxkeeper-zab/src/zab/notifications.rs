//! Routes the events of the election port to the election and to the current role.

use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_types::{Millis, ServerId, Zxid};

use super::{Role, Zab};
use crate::core::Verdict;
use crate::output::{LinkEnd, Output};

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

    pub(super) fn on_election_link(
        &mut self,
        now: Millis,
        peer: ServerId,
        is_up: bool,
        out: &mut Vec<Output>,
    ) {
        if !is_up {
            self.core.probers.remove(&peer);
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

    pub(super) fn on_notification(
        &mut self,
        now: Millis,
        from: ServerId,
        notification: Notification,
        out: &mut Vec<Output>,
    ) {
        let Notification {
            state,
            leader,
            round,
            zxid,
            ..
        } = notification;
        let is_looking = state == PeerState::Looking;
        let is_voter = self.core.quorums().is_voter(from);
        let is_probe = is_voter && is_looking && zxid == Zxid::NONE;
        if is_probe {
            self.core.probers.insert(from);
        }
        let elected = self
            .core
            .election
            .on_notification(now, from, notification, out);
        self.on_elected(now, elected, out);
        match &mut self.role {
            Role::Leading(leader) => {
                let verdict = leader.on_peer_state(&self.core, now, from, is_looking);
                self.settle(now, verdict, out);
            }
            Role::Looking(looking) => {
                let follows_us =
                    state == PeerState::Following && leader == self.core.me() && is_voter;
                let is_astray =
                    round != self.core.election.round() || self.core.health.is_degraded();
                looking.on_peer_state(from, follows_us && is_astray, out);
                let previous = match is_voter && !is_looking {
                    true => looking.leaders.insert(from, leader),
                    false => looking.leaders.remove(&from),
                };
                // A follower suspects its leader. It leaves early only if it knows that this server
                // is not ZooKeeper. Its probe and its state arrive in either order.
                let is_new_follower =
                    is_voter && !is_looking && previous.is_none() && leader != from;
                if is_probe && previous.is_some_and(|theirs| theirs != from)
                    || is_new_follower
                        && leader != self.core.me()
                        && self.core.probers.contains(&from)
                {
                    self.core.election.ask(|voter| voter == from, out);
                }
            }
            // The candidate has moved on to a later round, in which it needs this server's vote.
            Role::Following(follower)
                if is_looking
                    && !is_probe
                    && round > self.core.election.round()
                    && follower.is_joining(from) =>
            {
                self.end_role(now, LinkEnd::RoleOver, out);
            }
            Role::Following(follower) if self.core.quorums().is_voter(from) => {
                let verdict = follower.on_peer_state(&self.core, now, from, is_looking, leader);
                if matches!(verdict, Verdict::Over(_)) && !self.core.election.observes() {
                    // Its earlier probes may have been lost, and the others follow it only if they
                    // have seen one.
                    self.core
                        .election
                        .ask(|voter| self.core.probers.contains(&voter), out);
                }
                self.settle(now, verdict, out);
            }
            Role::Following(_) => {}
        }
    }
}
