//! The heads of the lists of ephemeral, container and TTL nodes.

use crate::node::NodeId;
use oxkeeper_types::{Owner, SessionId};
use std::collections::BTreeMap;

#[derive(Clone, Copy)]
pub(crate) struct OwnerList {
    pub(super) first: NodeId,
    pub(super) last: NodeId,
    pub(super) len: usize,
}

impl Default for OwnerList {
    fn default() -> OwnerList {
        OwnerList {
            first: NodeId::NONE,
            last: NodeId::NONE,
            len: 0,
        }
    }
}

#[derive(Default)]
pub(crate) struct Owned {
    /// Sessions that own at least one node.
    pub(super) sessions: BTreeMap<SessionId, OwnerList>,
    pub(super) containers: OwnerList,
    pub(super) ttl_nodes: OwnerList,
    pub(super) ttl_nodes_removed: u64,
    pub(super) ephemerals: usize,
}

impl Owned {
    pub(super) fn list_mut(&mut self, owner: Owner) -> Option<&mut OwnerList> {
        match owner {
            Owner::None => None,
            Owner::Session(session) => Some(self.sessions.entry(session).or_default()),
            Owner::Container => Some(&mut self.containers),
            Owner::Ttl { .. } => Some(&mut self.ttl_nodes),
        }
    }
}
