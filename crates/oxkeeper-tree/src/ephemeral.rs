//! Which nodes have an owner: the ephemerals of each session, the containers, the TTL nodes.
//!
//! The lists run through the nodes' extensions in order of creation (of loading, after a restart),
//! so that insertion and removal are O(1) and no path is stored twice. Expiry is decided elsewhere.

pub(crate) mod lists;

use crate::node::NodeId;
use crate::read::Node;
use crate::tree::Tree;
use lists::OwnerList;
use oxkeeper_types::{Owner, SessionId};

impl Tree {
    /// Appends a node to its owner's list. It has an extension, since it has an owner.
    pub(crate) fn link_owner(&mut self, id: NodeId, owner: Owner) {
        let Some(list) = self.owned.list_mut(owner) else {
            return;
        };

        let last = list.last;
        list.last = id;
        list.len += 1;
        if last == NodeId::NONE {
            list.first = id;
        } else {
            self.extension_mut(last).owner_next = id;
        }
        self.extension_mut(id).owner_prev = last;

        self.owned.ephemerals += matches!(owner, Owner::Session(_)) as usize;
    }

    pub(crate) fn unlink_owner(&mut self, id: NodeId) {
        let owner = self.owner(id);
        if owner == Owner::None {
            return;
        }

        let extension = self.extension_mut(id);
        let next = extension.owner_next;
        let prev = extension.owner_prev;
        if next != NodeId::NONE {
            self.extension_mut(next).owner_prev = prev;
        }
        if prev != NodeId::NONE {
            self.extension_mut(prev).owner_next = next;
        }

        let list = self.owned.list_mut(owner).expect("an owner has a list");
        assert!(list.len > 0, "{owner:?} owns nothing, not even {id:?}");
        list.len -= 1;
        if list.first == id {
            list.first = next;
        }
        if list.last == id {
            list.last = prev;
        }
        let is_empty = list.len == 0;

        self.owned.ttl_nodes_removed += u64::from(matches!(owner, Owner::Ttl { .. }));
        if let Owner::Session(session) = owner {
            self.owned.ephemerals -= 1;
            if is_empty {
                self.owned.sessions.remove(&session);
            }
        }
    }

    fn walk(&self, list: OwnerList) -> impl Iterator<Item = NodeId> + '_ {
        let mut at = list.first;
        (0..list.len).map(move |_| {
            let id = at;
            at = self
                .extension(id)
                .expect("owned nodes have an extension")
                .owner_next;
            id
        })
    }

    pub(crate) fn ephemeral_ids(&self, session: SessionId) -> impl Iterator<Item = NodeId> + '_ {
        self.walk(
            self.owned
                .sessions
                .get(&session)
                .copied()
                .unwrap_or_default(),
        )
    }

    pub(crate) fn container_ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.walk(self.owned.containers)
    }

    pub(crate) fn ttl_ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.walk(self.owned.ttl_nodes)
    }

    /// How many TTL nodes were ever added to this tree, including by loading it, and how many were
    /// removed.
    #[inline]
    pub fn ttl_turnover(&self) -> (u64, u64) {
        let removed = self.owned.ttl_nodes_removed;
        (self.owned.ttl_nodes.len as u64 + removed, removed)
    }

    /// How many ephemeral nodes there are.
    pub fn ephemerals_count(&self) -> usize {
        self.owned.ephemerals
    }

    /// How many ephemeral nodes a session owns.
    pub fn ephemerals_count_of(&self, session: SessionId) -> usize {
        self.owned.sessions.get(&session).map_or(0, |list| list.len)
    }

    /// The paths of a session's ephemeral nodes, in order of creation.
    pub fn ephemerals_of(&self, session: SessionId) -> impl Iterator<Item = String> + '_ {
        self.ephemeral_nodes(session).map(|(path, _)| path)
    }

    /// Like [`Tree::ephemerals_of`], with the nodes.
    #[doc(hidden)]
    pub fn ephemeral_nodes(&self, session: SessionId) -> impl Iterator<Item = (String, Node<'_>)> {
        // Consecutive nodes often share a parent, whose path is then built only once.
        let mut parent = NodeId::NONE;
        let mut prefix = String::new();
        self.ephemeral_ids(session).map(move |id| {
            if std::mem::replace(&mut parent, self.record(id).parent) != parent {
                prefix.clear();
                self.push_path(parent, &mut prefix);
            }
            let node = Node::new(self, id);
            ([&prefix, "/", node.name()].concat(), node)
        })
    }

    /// The sessions that own ephemeral nodes, in order of their ids; also sessions that are not in
    /// the table.
    pub fn sessions_with_ephemerals(&self) -> impl Iterator<Item = SessionId> + '_ {
        self.owned.sessions.keys().copied()
    }
}
