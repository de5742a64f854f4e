//! Chooses the server that an observer connects to when observer masters are enabled.
//!
//! Each observer tries the followers in its own random order, which also spreads the observers of a failed master. The leader is
//! the last resort: it may need this observer to establish its epoch, and only the leader can start a higher one.

use oxkeeper_types::{Millis, ServerId};

use crate::core::{Core, mixed};

#[derive(Clone, Debug, Default)]
pub(crate) struct Rotation {
    /// The rank of the follower that was tried last.
    position: u64,
    attempt_began: Millis,
    /// Followers tried since the last success or the last attempt on the leader.
    attempts: usize,
    /// Time spent in failed attempts since the last success.
    wasted: Millis,
}

impl Rotation {
    pub fn next(&mut self, core: &Core, now: Millis, leader: ServerId) -> ServerId {
        self.attempt_began = now;
        let voters = core.election.ensemble().voters().map(|voter| voter.id);
        let rank = |id: ServerId| (mixed(mixed(core.options.seed) ^ id.0 as u64), id);
        let mut followers: Vec<(u64, ServerId)> = voters.filter(|id| *id != leader).map(rank).collect();
        if followers.iter().any(|(_, id)| core.election.is_connected(*id)) {
            followers.retain(|(_, id)| core.election.is_connected(*id));
        }
        followers.sort_unstable();
        let is_exhausted = self.attempts >= followers.len() && self.wasted >= core.init_time();
        match followers.iter().find(|(rank, _)| *rank > self.position).or(followers.first()) {
            Some(&(rank, follower)) if !is_exhausted && !core.election.is_to_vote(core.me()) => {
                self.position = rank;
                self.attempts += 1;
                follower
            }
            _ => {
                self.attempts = 0;
                leader
            }
        }
    }

    /// An immediate refusal counts as half a tick, which bounds the number of attempts.
    pub fn on_end(&mut self, core: &Core, now: Millis, has_served: bool) {
        if has_served {
            (self.attempts, self.wasted) = (0, Millis(0));
        } else {
            self.wasted = self.wasted + (now - self.attempt_began).max(core.half_tick());
        }
    }
}
