//! Read access to the tree. Only building a path allocates.

use crate::digest::ContentCrc;
use crate::node::{Extension, NodeId, Record};
use crate::sessions::Sessions;
use crate::tree::{Tree, TreeOptions};
use oxkeeper_proto::internal::SharedBytes;
use oxkeeper_types::{AclList, Millis, Owner, Stat, StatPersisted, Zxid};

/// A node as it is now.
#[derive(Clone, Copy)]
pub struct Node<'a> {
    pub(crate) tree: &'a Tree,
    pub(crate) id: NodeId,
}

impl<'a> Node<'a> {
    pub(crate) fn new(tree: &'a Tree, id: NodeId) -> Node<'a> {
        Node { tree, id }
    }

    /// Null data (`None`) and empty data are distinct.
    #[inline]
    pub fn data(&self) -> Option<&'a [u8]> {
        self.tree.record(self.id).content.data()
    }

    /// The data without a copy, if it is large. Later writes do not change it. Not API.
    #[doc(hidden)]
    #[inline]
    pub fn shared_data(&self) -> Option<SharedBytes> {
        self.tree.record(self.id).content.shared()
    }

    /// The last component of the path; "" for the root.
    pub fn name(&self) -> &'a str {
        self.tree.record(self.id).content.name()
    }

    /// The whole path; "/" for the root.
    pub fn path(&self) -> String {
        self.tree.path_of(self.id)
    }

    pub fn num_children(&self) -> usize {
        self.tree.num_children(self.id) as usize
    }

    /// The number of nodes in the subtree, including this one. Takes constant time.
    pub fn subtree_nodes(&self) -> usize {
        self.tree
            .extension(self.id)
            .map_or(1, |e| e.subtree_nodes.get() as usize)
    }

    /// The size of their data. Takes constant time.
    pub fn subtree_bytes(&self) -> u64 {
        self.data().map_or(0, <[u8]>::len) as u64
            + self.tree.extension(self.id).map_or(0, |e| e.bytes_below)
    }

    /// The names of the children, in order of creation (of loading, after a restart).
    pub fn children(&self) -> Children<'a> {
        let extension = self.tree.extension(self.id);
        Children {
            tree: self.tree,
            next: extension.map_or(NodeId::NONE, |e| e.first_child),
            left: extension.map_or(0, |e| e.num_children as usize),
        }
    }

    pub fn owner(&self) -> Owner {
        self.tree.owner(self.id)
    }

    /// The stat that clients see (ZooKeeper's `DataNode.copyStat`).
    #[inline]
    pub fn stat(&self) -> Stat {
        self.tree.stat(self.id)
    }

    /// The stat that snapshots and digests hold.
    pub fn stat_persisted(&self) -> StatPersisted {
        self.tree.stat_persisted(self.id)
    }

    /// The ACL that guards the node.
    #[inline]
    pub fn acl(&self) -> &'a AclList {
        self.tree.acls.list(self.tree.record(self.id).acl)
    }

    /// The CRC of path and data, from which [`crate::node_digest_of`] computes the digest for any
    /// stat. Meaningless if digests are off or exclude the node.
    pub fn content_crc(&self) -> ContentCrc {
        ContentCrc(self.tree.record(self.id).content_crc)
    }

    /// What the node adds to [`Tree::digest`].
    #[doc(hidden)]
    pub fn digest(&self) -> u32 {
        self.tree.record(self.id).digest
    }
}

impl std::fmt::Debug for Node<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({} {:?})", self.path(), self.stat_persisted())
    }
}

/// The children of a node: their names, or themselves with [`Children::nodes`].
#[derive(Clone)]
pub struct Children<'a> {
    tree: &'a Tree,
    next: NodeId,
    left: usize,
}

impl<'a> Children<'a> {
    fn step(&mut self) -> Option<NodeId> {
        self.left = self.left.checked_sub(1)?;
        let id = self.next;
        self.next = self.tree.record(id).next;
        Some(id)
    }

    pub fn nodes(mut self) -> impl Iterator<Item = Node<'a>> {
        let tree = self.tree;
        std::iter::from_fn(move || self.step()).map(move |id| Node { tree, id })
    }
}

impl<'a> Iterator for Children<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let tree = self.tree;
        self.step().map(|id| tree.record(id).content.name())
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Children<'_> {}

impl Tree {
    pub fn options(&self) -> TreeOptions {
        self.options
    }

    /// The zxid of the last applied transaction.
    pub fn last_processed(&self) -> Zxid {
        self.last_processed
    }

    /// The node at `path`; "" and "/" are the root. `None` for an invalid path.
    #[inline]
    pub fn node(&self, path: &str) -> Option<Node<'_>> {
        self.lookup(path).map(|id| Node::new(self, id))
    }

    pub fn contains(&self, path: &str) -> bool {
        self.lookup(path).is_some()
    }

    /// As ZooKeeper counts: the root twice, so 5 when fresh.
    pub fn node_count(&self) -> usize {
        self.nodes.len() + 1
    }

    /// Bytes of paths and data, the root counted twice: 44 when fresh.
    pub fn approximate_data_size(&self) -> i64 {
        self.data_size
    }

    /// How many nodes lie below `path` (ZooKeeper's `getAllChildrenNumber`); 0 for a node that does
    /// not exist.
    pub fn descendants(&self, path: &str) -> usize {
        self.node(path).map_or(0, |node| node.subtree_nodes() - 1)
    }

    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// The digest of all nodes outside `/zookeeper/`; 0 where digests are off.
    pub fn digest(&self) -> u64 {
        self.digest.value
    }

    /// No later transaction has changed a node that the digest covers. Opening a session, for
    /// example, changes none.
    pub fn last_change(&self) -> Zxid {
        self.digest.changed.0
    }

    /// Like [`Tree::last_change`], but the end of a session does not count, although it removes
    /// ephemeral nodes. After a snapshot is loaded, it is the snapshot's zxid. Not API.
    #[doc(hidden)]
    pub fn last_write(&self) -> Zxid {
        self.last_write
    }

    /// The leader's wall clock at the last write. A snapshot keeps only the times of its nodes'
    /// creates and updates. Not API.
    #[doc(hidden)]
    pub fn last_write_time(&self) -> Option<Millis> {
        self.last_write_time
    }

    /// The digests at every 128th zxid, the last 1024 of them, oldest first.
    pub fn digest_log(&self) -> impl Iterator<Item = (Zxid, u64)> + '_ {
        self.digest.log()
    }

    pub fn digest_mismatches(&self) -> u64 {
        self.digest.mismatches()
    }

    /// Whether checks are suspended because a loaded snapshot is not yet exact.
    pub fn is_awaiting_snapshot_digest(&self) -> bool {
        self.digest.awaited().is_some()
    }

    /// The zxid, version and digest that [`Tree::await_snapshot_digest`] still waits for. Not API.
    #[doc(hidden)]
    pub fn awaited_snapshot_digest(&self) -> Option<(Zxid, i32, u64)> {
        self.digest.awaited()
    }

    /// The ACL of a node; `None` where the list is empty, which allows everything.
    pub fn acl_of<'a>(&self, node: &Node<'a>) -> Option<&'a AclList> {
        Some(node.acl()).filter(|acl| !acl.is_empty())
    }

    /// The number of distinct ACL lists, excluding the open one.
    pub fn acl_count(&self) -> usize {
        self.acls.len()
    }

    /// Calls `visit` for every node, parents first.
    pub fn visit_all<'a>(&'a self, mut visit: impl FnMut(Node<'a>)) {
        visit(Node::new(self, NodeId::ROOT));
        self.visit_below(NodeId::ROOT, |id| visit(Node::new(self, id)));
    }

    /// Visits all nodes below `top`, parents first. It does not recurse, because clients control
    /// the tree's depth.
    pub(crate) fn visit_below(&self, top: NodeId, mut visit: impl FnMut(NodeId)) {
        let first_child = |id| self.extension(id).map_or(NodeId::NONE, |e| e.first_child);
        let mut at = first_child(top);
        if at == NodeId::NONE {
            return;
        }

        loop {
            visit(at);
            let child = first_child(at);
            if child != NodeId::NONE {
                at = child;
                continue;
            }

            // Ascend until a node has a next sibling. The ring ends at its first node.
            loop {
                let node = self.record(at);
                if node.next != first_child(node.parent) {
                    at = node.next;
                    break;
                }
                at = node.parent;
                if at == top {
                    return;
                }
            }
        }
    }

    pub(crate) fn path_of(&self, id: NodeId) -> String {
        let mut path = String::new();
        self.push_path(id, &mut path);
        if path.is_empty() {
            "/".to_owned()
        } else {
            path
        }
    }

    /// The stat that clients see. Its cversion counts creates and deletes: each child that is gone
    /// was created too.
    #[inline]
    pub(crate) fn stat(&self, id: NodeId) -> Stat {
        self.stat_of(self.record(id), self.extension(id))
    }

    #[inline]
    pub(crate) fn stat_of(&self, record: &Record, extension: Option<&Extension>) -> Stat {
        let stat = record.stat_persisted(extension);
        let num_children = extension.map_or(0, |e| e.num_children) as i32;

        Stat {
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            cversion: stat.cversion.wrapping_mul(2).wrapping_sub(num_children),
            aversion: stat.aversion,
            ephemeral_owner: match self.owner_of_raw(stat.ephemeral_owner) {
                Owner::Session(session) => session.0,
                _ => 0,
            },
            data_length: record.content.data_len() as i32,
            num_children,
            pzxid: stat.pzxid,
        }
    }
}
