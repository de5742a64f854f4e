//! A set of acknowledgements, counted under the active and the proposed membership (ZooKeeper's
//! `SyncedLearnerTracker`).

use std::collections::BTreeSet;
use std::sync::Arc;

use oxkeeper_types::ServerId;

use super::Quorums;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AckSet {
    quorums: Arc<Quorums>,
    /// Voters of at least one configuration.
    servers: BTreeSet<ServerId>,
}

impl AckSet {
    pub fn new(quorums: Arc<Quorums>) -> AckSet {
        AckSet {
            quorums,
            servers: BTreeSet::new(),
        }
    }

    /// Adds `server`. Returns false, and changes nothing, if it is not a voter.
    pub fn add(&mut self, server: ServerId) -> bool {
        let counts = self.quorums.is_voter(server);
        if counts {
            self.servers.insert(server);
        }
        counts
    }

    pub fn has_quorum(&self) -> bool {
        self.quorums.contains(&self.servers)
    }

    /// See [`Quorums::elects_where`].
    pub fn elects(&self) -> bool {
        self.quorums
            .elects_where(|voter| self.servers.contains(&voter))
    }

    /// Whether this is a quorum of at least one membership.
    pub fn has_quorum_in_any(&self) -> bool {
        self.quorums.contains_in_any(&self.servers)
    }

    pub fn contains(&self, server: ServerId) -> bool {
        self.servers.contains(&server)
    }

    pub fn servers(&self) -> &BTreeSet<ServerId> {
        &self.servers
    }

    pub fn into_servers(self) -> BTreeSet<ServerId> {
        self.servers
    }
}
