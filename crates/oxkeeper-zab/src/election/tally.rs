//! The last ballot of each voter: `recvset` or `outofelection` in ZooKeeper's
//! `FastLeaderElection.lookForLeader`.

use std::collections::BTreeMap;
use std::sync::Arc;

use oxkeeper_proto::election::PeerState;
use oxkeeper_types::ServerId;

use super::vote::Ballot;
use crate::quorum::{AckSet, Quorums};

#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    ballots: BTreeMap<ServerId, Ballot>,
}

impl Tally {
    pub(super) fn cast(&mut self, voter: ServerId, ballot: Ballot) {
        self.ballots.insert(voter, ballot);
    }

    pub(super) fn withdraw(&mut self, voter: ServerId) {
        self.ballots.remove(&voter);
    }

    pub(super) fn clear(&mut self) {
        self.ballots.clear();
    }

    /// The voters whose ballots agree with `ballot`.
    pub(super) fn supporters(&self, ballot: &Ballot, quorums: &Arc<Quorums>) -> AckSet {
        let mut supporters = quorums.count();
        for (voter, other) in &self.ballots {
            if ballot.agrees_with(other) {
                supporters.add(*voter);
            }
        }
        supporters
    }

    /// Whether `leader` itself has reported LEADING. Otherwise its followers' memory could keep
    /// electing a crashed leader (ZooKeeper's `checkLeader`, EL050).
    pub(super) fn reports_leading(&self, leader: ServerId) -> bool {
        self.ballots
            .get(&leader)
            .is_some_and(|ballot| ballot.state == PeerState::Leading)
    }
}
