//! An outline stands in for a tree that is only on disk, while there is no memory for two trees.
//!
//! It keeps what identifies the history and authorises an operator: the zxid, the digests, the
//! sessions, the root, the membership and the stats of the top-level nodes. It must not be served,
//! changed by a transaction or written to a snapshot.

use crate::content_proof::TOP_LEVEL_MAX;
use crate::load::deny_all_acl;
use crate::node::NodeId;
use crate::tree::{NewNode, Tree};
use oxkeeper_types::{Acl, StatPersisted, path};
use std::mem::swap;

impl Tree {
    /// Whether most nodes have been left out; see [`Tree::reduce_to_outline`]. Not API.
    #[doc(hidden)]
    pub fn is_outline(&self) -> bool {
        self.is_outline
    }

    /// Frees the nodes, images and views, apart from what identifies the tree. Only a replacement
    /// makes it usable again. Not API.
    #[doc(hidden)]
    pub fn reduce_to_outline(&mut self) {
        let mut outline = Tree::empty(self.options);
        outline.is_outline = true;
        outline.succeed(self);

        // A loader may not have reached the root yet.
        if self.nodes.len() > 0
            && let Some(root) = self.node("/")
        {
            outline.add_to_outline("", None, root.acl(), root.stat_persisted());

            for node in [path::SYSTEM, path::CONFIG]
                .into_iter()
                .filter_map(|path| self.node(path))
            {
                outline.add_to_outline(
                    &node.path(),
                    node.data(),
                    node.acl(),
                    node.stat_persisted(),
                );
            }
            for node in root.children().nodes().take(TOP_LEVEL_MAX + 1) {
                outline.add_to_outline(&node.path(), None, &deny_all_acl(), node.stat_persisted());
            }
        }

        swap(&mut outline.sessions, &mut self.sessions);
        swap(&mut outline.digest, &mut self.digest);
        outline.last_processed = self.last_processed;
        outline.last_write = self.last_write;
        outline.last_write_time = self.last_write_time;
        // The disk reserve for a snapshot depends on it.
        outline.data_size = self.data_size;
        *self = outline;
    }

    /// Whether a node belongs in this outline. One top-level node too many shows that the root is
    /// too wide to be searched.
    pub(crate) fn outline_needs(&self, path: &str) -> bool {
        match path.rfind('/') {
            None => self.nodes.len() == 0,
            Some(0) => {
                self.nodes.len() > 0 && self.num_children(NodeId::ROOT) as usize <= TOP_LEVEL_MAX
            }
            Some(_) => false,
        }
    }

    /// Leaves the digest as it is. Ignores a duplicate.
    pub(crate) fn add_to_outline(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        stat: StatPersisted,
    ) {
        let digest = self.digest.value;
        let acl = self.acls.intern(acl);

        match path.rsplit_once('/') {
            None => self.insert_root(data, acl, stat),
            Some(_) if self.contains(path) => drop(self.acls.release(acl)),
            Some((parent_path, name)) => {
                let parent = self
                    .lookup(parent_path)
                    .expect("an outline is built parents first");
                let hash = self.index.hash(parent, name);
                self.insert(NewNode {
                    parent,
                    path,
                    name,
                    hash,
                    data,
                    acl,
                    stat,
                    crc: None,
                });
            }
        }

        self.digest.value = digest;
    }
}
