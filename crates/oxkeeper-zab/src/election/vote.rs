//! Votes, their order and their equality (ZooKeeper's `FastLeaderElection.totalOrderPredicate` and
//! `Vote.equals`).

use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_types::{Epoch, ServerId, Zxid};

/// A candidate and its history. Votes are ordered by epoch, then zxid, then server ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Vote {
    pub leader: ServerId,
    /// The leader's last logged zxid, as known when it was proposed.
    pub zxid: Zxid,
    /// The leader's current epoch; after the synchronisation the established one (EL055).
    pub peer_epoch: Epoch,
}

impl Vote {
    /// The vote of a server that cannot be elected (EL035). It is below every other and names no
    /// member.
    pub const NOBODY: Vote = Vote {
        leader: ServerId(i64::MIN),
        zxid: Zxid(i64::MIN),
        peer_epoch: Epoch(i64::MIN),
    };

    /// [`Vote::NOBODY`] with the zxid of a server that abstains (EL036). ZooKeeper does not count
    /// it, and responds if it has a leader.
    pub(super) const ABSTAIN: Vote = Vote {
        zxid: Zxid::NONE,
        ..Vote::NOBODY
    };

    pub(super) fn of(n: &Notification) -> Vote {
        Vote {
            leader: n.leader,
            zxid: n.zxid,
            peer_epoch: n.peer_epoch,
        }
    }

    /// Whether this candidate has the newer history, or the same history and the higher ID. The
    /// caller handles weights.
    pub(super) fn is_above(&self, other: &Vote) -> bool {
        (self.peer_epoch, self.zxid, self.leader) > (other.peer_epoch, other.zxid, other.leader)
    }
}

/// A vote as it was cast: in a round, by a server in some state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Ballot {
    pub vote: Vote,
    pub round: i64,
    pub state: PeerState,
    /// The notification's format version, or 0 where ZooKeeper drops it.
    pub version: i32,
}

impl Ballot {
    /// The ballot of a LOOKING server, whose version is irrelevant.
    pub(super) fn looking(vote: Vote, round: i64) -> Ballot {
        Ballot {
            vote,
            round,
            state: PeerState::Looking,
            version: 0,
        }
    }

    pub(super) fn of(n: &Notification) -> Ballot {
        Ballot {
            vote: Vote::of(n),
            round: n.round,
            state: n.state,
            version: n.version,
        }
    }

    /// Whether both are counted together (ZooKeeper's `Vote.equals`).
    ///
    /// Between settled servers, zxid and round are ignored, because they differ even in a stable
    /// ensemble (ZOOKEEPER-1805, EL054). Format version 0 does not update the vote's epoch
    /// (ZOOKEEPER-1732), so that is ignored between it and a later version.
    pub(super) fn agrees_with(&self, other: &Ballot) -> bool {
        if self.state == PeerState::Looking || other.state == PeerState::Looking {
            return self.vote == other.vote && self.round == other.round;
        }

        let one_is_old = (self.version > 0) != (other.version > 0);
        self.vote.leader == other.vote.leader
            && (one_is_old || self.vote.peer_epoch == other.vote.peer_epoch)
    }
}
