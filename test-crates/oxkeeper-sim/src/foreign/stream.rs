//! A fuzzy snapshot as ZooKeeper writes it: node by node, while the tree changes
//! (`SerializeUtils.serializeSnapshot`, `DataTree.serializeNode`).
//!
//! Each node is at the announced zxid or later, so the reader must replay the commits since that
//! zxid.

use bytes::Bytes;
use oxkeeper_proto::jute::Writer;
use oxkeeper_tree::Tree;
use oxkeeper_types::{AclList, acl};

/// A snapshot in progress.
pub struct Stream {
    out: Vec<u8>,
    /// The ACL table at the start, numbered from 1.
    acls: Vec<AclList>,
    /// A stack of paths to write. Children are listed when their parent is written.
    left: Vec<String>,
}

impl Stream {
    /// Writes the sessions and the ACL table.
    pub fn begin(tree: &Tree) -> Stream {
        let mut acls: Vec<AclList> = Vec::new();
        tree.visit_all(|node| {
            if !acl::is_open_acl(node.acl()) && !acls.contains(node.acl()) {
                acls.push(node.acl().clone());
            }
        });

        let mut out = Vec::new();
        let mut w = Writer::new(&mut out);
        w.count(tree.sessions().len());
        for (session, timeout) in tree.sessions().iter() {
            w.long(session.0);
            w.int(timeout.0 as i32);
        }

        w.count(acls.len());
        for (n, list) in acls.iter().enumerate() {
            w.long(n as i64 + 1);
            w.acl_list(list);
        }

        Stream {
            out,
            acls,
            left: vec!["/".to_string()],
        }
    }

    /// Writes more nodes in their current state.
    pub fn write_nodes(&mut self, tree: &Tree, nodes: usize) {
        for _ in 0..nodes {
            let Some(path) = self.left.pop() else { return };
            // Deleted since its parent was written; the transaction follows the snapshot.
            let Some(node) = tree.node(&path) else {
                continue;
            };

            let is_root = path == "/";
            let mut w = Writer::new(&mut self.out);
            w.string(if is_root { "" } else { &path });
            w.buffer(node.data());
            let number = match self.acls.iter().position(|list| list == node.acl()) {
                _ if acl::is_open_acl(node.acl()) => -1,
                Some(n) => n as i64 + 1,
                // The ACL is newer than the table, so its number is dangling (ZOOKEEPER-4846).
                None => self.acls.len() as i64 + 1,
            };
            w.long(number);
            w.stat_persisted(&node.stat_persisted());

            let prefix = if is_root { "" } else { &path };
            self.left
                .extend(node.children().map(|name| format!("{prefix}/{name}")));
        }
    }

    /// Writes the remaining nodes.
    pub fn finish(mut self, tree: &Tree) -> Bytes {
        self.write_nodes(tree, usize::MAX);
        Writer::new(&mut self.out).string("/");
        self.out.into()
    }
}
