//! Leader suspicion: learners probe the voters about a silent leader well before `syncLimit`.
//!
//! A leader that has lost a quorum can commit nothing, so its learners leave it at once. While a
//! quorum still follows it, they wait for `syncLimit`.
//!
//! A probe is a LOOKING notification without a vote. ZooKeeper servers respond to probes but send
//! none.
//!
//! No voter leaves early while a ZooKeeper server is in an election. That server could win it, and
//! would expire the sessions of the old leader's clients sooner than after an election at
//! `syncLimit`.

use std::collections::{BTreeMap, BTreeSet};

use oxkeeper_types::{Millis, ServerId};

use crate::core::Core;

/// A voter that probes still responds that it follows the leader. Its probe outranks such a
/// response for this long, because followers probe at almost the same time.
const PROBE_OUTRANKS: Millis = Millis(250);

#[derive(Clone, Debug, Default)]
pub(super) struct Suspicion {
    /// The time of the last probe.
    probed: Option<Millis>,
    /// Voters that are in an election or follow another leader.
    without: BTreeSet<ServerId>,
    /// Those that are in an election or probe, and when they last reported that.
    looking: BTreeMap<ServerId, Millis>,
}

/// What a voter's notification shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum VoterState {
    /// It is in an election, or probes.
    Looking,
    WithOurLeader,
    WithOtherLeader,
}

impl Suspicion {
    /// When the next probe is due. The first is due at `suspect_at`.
    pub(super) fn next_probe_at(&self, core: &Core, suspect_at: Millis) -> Millis {
        self.probed
            .map_or(suspect_at, |probed| probed + core.probe_interval())
    }

    /// Runs for every packet, and even empty B-trees are slow to drop.
    pub(super) fn reset(&mut self) {
        if self.probed.is_some() || !self.without.is_empty() || !self.looking.is_empty() {
            *self = Suspicion::default();
        }
    }

    pub(super) fn probed(&mut self, now: Millis) {
        self.probed = Some(now);
    }

    pub(super) fn has_probed(&self) -> bool {
        self.probed.is_some()
    }

    /// Records what a voter's notification shows.
    ///
    /// For example, a follower probes us, and 1 ms later responds to our own probe that it still
    /// follows. It keeps counting as having lost the leader, because its probe is recent.
    pub(super) fn record(&mut self, core: &Core, now: Millis, from: ServerId, state: VoterState) {
        if state == VoterState::Looking {
            self.looking.insert(from, now);
        } else if !self.has_recent_probe(core, now, from) {
            self.looking.remove(&from);
        }

        if state == VoterState::WithOurLeader && !self.looking.contains_key(&from) {
            self.without.remove(&from);
        } else {
            self.without.insert(from);
        }
    }

    fn has_recent_probe(&self, core: &Core, now: Millis, voter: ServerId) -> bool {
        core.probers.contains(&voter)
            && self
                .looking
                .get(&voter)
                .is_some_and(|at| now < *at + PROBE_OUTRANKS)
    }

    /// Whether a quorum has lost the leader, and this server may leave it. Never true before the
    /// first probe: a process that was paused may still have unread packets from the leader.
    pub(super) fn is_confirmed(&self, core: &Core) -> bool {
        // A LOOKING voter that has sent no probe may run ZooKeeper.
        let may_leave = core.election.observes()
            || self
                .looking
                .keys()
                .all(|voter| core.probers.contains(voter));
        let has_lost_leader = |voter| voter == core.me() || self.without.contains(&voter);

        self.has_probed() && may_leave && core.quorums().contains_where(has_lost_leader)
    }
}
