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

    /// Returns whether a quorum has lost the leader. Never true before the first probe: a process
    /// that was paused may still have unread packets from the leader.
    pub(super) fn on_peer_state(
        &mut self,
        core: &Core,
        now: Millis,
        from: ServerId,
        is_looking: bool,
        is_with_leader: bool,
    ) -> bool {
        if is_looking {
            self.looking.insert(from, now);
        } else if !core.probers.contains(&from)
            || self
                .looking
                .get(&from)
                .is_some_and(|at| now >= *at + PROBE_OUTRANKS)
        {
            self.looking.remove(&from);
        }
        if is_with_leader && !self.looking.contains_key(&from) {
            self.without.remove(&from);
        } else {
            self.without.insert(from);
        }
        let is_without = |voter| voter == core.me() || self.without.contains(&voter);
        let may_leave = core.election.observes()
            || self
                .looking
                .keys()
                .all(|voter| core.probers.contains(voter));
        self.probed.is_some() && may_leave && core.quorums().contains_where(is_without)
    }
}
