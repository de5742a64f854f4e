//! Quorum rules: majority or weighted groups, under one membership or two (ZooKeeper's
//! `QuorumVerifier` and `SyncedLearnerTracker`). The same rules count votes, epoch promises and
//! ACKs.

mod ack_set;
mod hierarchical;
mod majority;
mod oracle;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use oxkeeper_types::ServerId;
use oxkeeper_types::ensemble::{Ensemble, Weight};

pub use ack_set::AckSet;
use hierarchical::Hierarchical;
use majority::Majority;
use oracle::Oracle;
pub(crate) use oracle::Waiver;

/// The quorum rule of one membership.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Rule {
    Majority(Majority),
    Hierarchical(Hierarchical),
}

/// The quorum rule in force. While a membership is proposed, a quorum must satisfy both it and the
/// active one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Quorums {
    active: Rule,
    /// The last seen configuration, only while it is newer than the active one.
    proposed: Option<Rule>,
    oracle: Oracle,
}

impl Quorums {
    /// `last_seen` counts only where its version is larger (ZooKeeper's
    /// `FastLeaderElection.getVoteTracker`, `Leader.lead`).
    pub fn new(active: &Ensemble, last_seen: Option<&Ensemble>) -> Quorums {
        let proposed = last_seen
            .filter(|seen| seen.version() > active.version())
            .map(Rule::of);
        Quorums {
            active: Rule::of(active),
            proposed,
            oracle: Oracle::default(),
        }
    }

    /// Under one configuration alone.
    pub fn of(active: &Ensemble) -> Quorums {
        Quorums::new(active, None)
    }

    /// Whether `servers` contain a quorum of every membership. Non-voters are ignored.
    pub fn contains(&self, servers: &BTreeSet<ServerId>) -> bool {
        self.rules()
            .all(|rule| rule.contains(servers) || self.is_waived(rule, |id| servers.contains(&id)))
    }

    /// Whether `servers` hold a quorum of one configuration at least.
    pub fn contains_in_any(&self, servers: &BTreeSet<ServerId>) -> bool {
        self.rules().any(|rule| rule.contains(servers))
    }

    /// Whether the servers that satisfy `agrees` can elect a leader. Only the active membership
    /// counts, because a proposed voter may not know of its promotion; discovery counts both.
    /// ZooKeeper requires both here.
    pub fn elects_where(&self, agrees: impl Fn(ServerId) -> bool) -> bool {
        self.active.contains_where(&agrees) || self.is_waived(&self.active, &agrees)
    }

    /// As [`Quorums::contains`], with a predicate. A leader calls it for every ACK.
    pub fn contains_where(&self, agrees: impl Fn(ServerId) -> bool) -> bool {
        self.rules()
            .all(|rule| rule.contains_where(&agrees) || self.is_waived(rule, &agrees))
    }

    /// Whether `server` votes in at least one configuration.
    pub fn is_voter(&self, server: ServerId) -> bool {
        self.rules().any(|rule| rule.voters().contains(&server))
    }

    /// Whether `server` votes in every configuration (ZooKeeper's `SyncedLearnerTracker.hasSid`).
    pub fn is_voter_of_all(&self, server: ServerId) -> bool {
        self.rules().all(|rule| rule.voters().contains(&server))
    }

    /// All that vote in at least one configuration.
    pub fn voters(&self) -> BTreeSet<ServerId> {
        self.rules()
            .flat_map(|rule| rule.voters().iter().copied())
            .collect()
    }

    /// The weight of `server` in the active membership.
    pub fn weight(&self, server: ServerId) -> Weight {
        self.active.weight(server)
    }

    /// Whether there is a configuration in which the vote of `server` counts at all.
    pub fn counts(&self, server: ServerId) -> bool {
        self.rules()
            .any(|rule| rule.voters().contains(&server) && rule.weight(server) > Weight(0))
    }

    /// An empty [`AckSet`] under these rules.
    pub fn count(self: &Arc<Self>) -> AckSet {
        AckSet::new(Arc::clone(self))
    }

    fn rules(&self) -> impl Iterator<Item = &Rule> {
        std::iter::once(&self.active).chain(&self.proposed)
    }
}

impl Rule {
    fn of(ensemble: &Ensemble) -> Rule {
        let voters = ensemble.voters().map(|member| member.id).collect();
        match ensemble.hierarchy() {
            None => Rule::Majority(Majority::new(voters)),
            Some(hierarchy) => Rule::Hierarchical(Hierarchical::new(voters, hierarchy)),
        }
    }

    fn voters(&self) -> &BTreeSet<ServerId> {
        match self {
            Rule::Majority(rule) => rule.voters(),
            Rule::Hierarchical(rule) => rule.voters(),
        }
    }

    fn contains(&self, servers: &BTreeSet<ServerId>) -> bool {
        match self {
            Rule::Majority(rule) => rule.contains(servers),
            Rule::Hierarchical(rule) => rule.contains(servers),
        }
    }

    fn contains_where(&self, agrees: impl Fn(ServerId) -> bool) -> bool {
        match self {
            Rule::Majority(rule) => {
                rule.voters().iter().filter(|voter| agrees(**voter)).count()
                    > rule.voters().len() / 2
            }
            Rule::Hierarchical(rule) => rule.contains(
                &rule
                    .voters()
                    .iter()
                    .copied()
                    .filter(|voter| agrees(*voter))
                    .collect(),
            ),
        }
    }

    fn weight(&self, server: ServerId) -> Weight {
        match self {
            Rule::Majority(_) => Weight(1),
            Rule::Hierarchical(rule) => rule.weight(server),
        }
    }
}
