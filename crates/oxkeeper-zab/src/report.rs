//! A snapshot of the consensus state for four-letter words, metrics and tests.

use std::collections::BTreeSet;

use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

use crate::input::LinkId;

/// A server's role and protocol phase.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    Looking,
    Leading(Phase),
    Following(Phase),
    Observing(Phase),
}

/// Phases 1 to 3 of the paper.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    Discovery,
    Synchronisation,
    Broadcast,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ZabReport {
    pub me: ServerId,
    pub standing: Standing,
    /// The epoch that this server leads or follows in, as soon as it is agreed upon.
    pub epoch: Option<Epoch>,
    /// The elected leader, which may not be established yet.
    pub leader: Option<ServerId>,
    pub accepted_epoch: Epoch,
    pub current_epoch: Epoch,
    pub last_logged: Zxid,
    /// The highest zxid known to be committed; [`Zxid::ZERO`] until this process has synchronised
    /// or led.
    pub last_committed: Zxid,
    /// Members that vote, of all configurations in force.
    pub voters: BTreeSet<ServerId>,
    /// The learners of a leader or an observer master, by link.
    pub learners: Vec<LearnerReport>,
    /// The election round, and the duration of the last completed election.
    pub election_round: i64,
    pub election_time: Option<Millis>,
    /// The server is degraded: it has lost synced data and has not been repaired yet.
    pub is_wounded: bool,
    /// Leading only: proposals without a quorum yet.
    pub outstanding: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LearnerReport {
    pub server: ServerId,
    pub link: LinkId,
    pub observer: bool,
    /// UPTODATE was sent.
    pub synced: bool,
    /// The highest zxid that it has acknowledged. Observers acknowledge none.
    pub acked: Zxid,
}

impl ZabReport {
    /// Whether this server leads and accepts proposals.
    pub fn is_established_leader(&self) -> bool {
        self.standing == Standing::Leading(Phase::Broadcast)
    }

    /// `mntr`: followers that are synced, and observers that are.
    pub fn synced_followers(&self) -> usize {
        self.learners
            .iter()
            .filter(|l| l.synced && !l.observer)
            .count()
    }

    pub fn synced_observers(&self) -> usize {
        self.learners
            .iter()
            .filter(|l| l.synced && l.observer)
            .count()
    }
}
