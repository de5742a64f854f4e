//! Rebuilds one range of a tree's paths at a time, for tools that have no memory for all of it.
//!
//! Paths are ordered by their components, so a subtree is contiguous and begins with its root. The
//! only other nodes that a range needs are therefore the ancestors of its first path. A node's
//! state depends on the transactions of its children too, but a create or a delete updates the
//! parent whether or not the child is kept. The exception is the end of a session, which need not
//! name the nodes that it deletes.
//!
//! A range begins without an end, and loses its last nodes whenever it outgrows its memory. The
//! next range begins where it ends. Quota usage counts only the nodes of one range; every load of a
//! whole tree counts it again.

pub(crate) mod bounds;

use crate::change::ChangeKind;
use crate::digest::CharsetOffsets;
use crate::node::NodeId;
use crate::read::Node;
use crate::tree::Tree;
use bounds::{PathRange, SliceBounds};
use oxkeeper_proto::txn::TxnEntry;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Tree {
    /// Like [`Tree::replay`], but keeps to the bounds with which the tree was loaded, if it has
    /// any. Not API.
    #[doc(hidden)]
    pub fn replay_within_bounds(&mut self, entry: &TxnEntry) {
        let Some(bounds) = self.bounds.take() else {
            self.replay(entry);
            return;
        };

        let mut outside = Vec::new();
        self.apply_with(entry, &[], &mut |kind, path, _| {
            if kind == ChangeKind::Created && !bounds.range.needs(path) {
                outside.push(path.to_owned());
            }
        });
        for path in outside.iter().rev() {
            if let Some(id) = self.lookup(path) {
                self.drop_unless_kept(&bounds, id);
            }
        }

        self.bounds = Some(bounds);
        self.fit_bounds();
    }

    /// Ends the range earlier if its nodes have outgrown their memory.
    pub(crate) fn fit_bounds(&mut self) {
        let is_due = |bounds: &SliceBounds| self.memory().live > bounds.measure_at;
        if !self.bounds.as_deref().is_some_and(is_due) {
            return;
        }
        let mut bounds = self.bounds.take().expect("it was just tested");

        // The first node stays whatever its size, so that the next range starts later.
        let growth = bounds.memory_max / 4;
        let mut bytes = 0;
        let end = in_order(self, "")
            .filter(|(path, _)| bounds.range.contains(path))
            .find(|(_, node)| {
                let is_first = bytes == 0;
                bytes += self.node_bytes(node.id);
                !is_first && bytes > bounds.memory_max - growth
            });
        if let Some((end, _)) = end {
            bounds.range.end = Some(end);
            self.drop_all_but_kept(&bounds);
        }

        bounds.measure_at = bounds.memory_max.max(self.memory().live + growth);
        self.bounds = Some(bounds);
    }

    fn drop_all_but_kept(&mut self, bounds: &SliceBounds) {
        let mut all = Vec::with_capacity(self.nodes.len());
        self.visit_below(NodeId::ROOT, |id| all.push(id));
        for id in all.into_iter().rev() {
            self.drop_unless_kept(bounds, id);
        }
    }

    /// Unlike a delete, this leaves the parent's stat as it is.
    fn drop_unless_kept(&mut self, bounds: &SliceBounds, id: NodeId) {
        let path = self.path_of(id);
        if !bounds.keeps(&path, self.stat_persisted(id).ephemeral_owner) {
            let record = self.unlink(id, &path);
            self.quota_after_delete(&path, record.content.data_len());
        }
    }
}

/// A rebuilt range of a tree.
pub struct Slice {
    /// It has all sessions. A node's children may continue in later slices.
    pub tree: Tree,
    pub range: PathRange,
    /// The nodes of earlier slices that the tree has too.
    ancestors: BTreeSet<u32>,
}

impl Slice {
    /// Takes a tree after its last transaction. One without bounds is its own only slice.
    pub fn of(mut tree: Tree) -> Slice {
        let mut range = PathRange::default();
        if let Some(mut bounds) = tree.bounds.take().filter(|bounds| bounds.range != range) {
            bounds.closing = Arc::default();
            tree.drop_all_but_kept(&bounds);
            range = bounds.range;
        }

        let ancestors = range
            .start
            .match_indices('/')
            .filter_map(|(at, _)| Some(tree.lookup(&range.start[..at])?.0))
            .collect();
        Slice {
            tree,
            range,
            ancestors,
        }
    }

    /// Whether a node of [`Slice::tree`] is in the range.
    pub fn contains(&self, node: &Node<'_>) -> bool {
        !self.ancestors.contains(&node.id.0)
    }

    /// The range's part of a subtree, in the order of the paths.
    pub fn nodes(&self, top: &str) -> impl Iterator<Item = (String, Node<'_>)> {
        in_order(&self.tree, top).filter(|(_, node)| self.contains(node))
    }
}

fn in_order<'a>(tree: &'a Tree, top: &str) -> impl Iterator<Item = (String, Node<'a>)> + use<'a> {
    let mut pending = Vec::from_iter(tree.lookup(top));
    std::iter::from_fn(move || {
        let node = Node::new(tree, pending.pop()?);
        let siblings = pending.len();
        pending.extend(node.children().nodes().map(|child| child.id));
        pending[siblings..].sort_unstable_by_key(|id| Reverse(tree.record(*id).content.name()));

        let mut path = String::new();
        tree.push_path(node.id, &mut path);
        Some((path, node))
    })
}

/// The digest of a tree, added up from its slices.
#[derive(Default)]
pub struct DigestSum {
    value: u64,
    offsets: CharsetOffsets,
}

impl DigestSum {
    pub fn add(&mut self, slice: &mut Slice) {
        let tree = &mut slice.tree;
        let ancestors = Vec::from_iter(slice.ancestors.iter().map(|slot| NodeId(*slot)));

        self.value = ancestors
            .iter()
            .fold(self.value.wrapping_add(tree.digest()), |sum, id| {
                sum.wrapping_sub(tree.record(*id).digest.into())
            });
        let offsets = tree.charset_offsets_without(&ancestors);
        for (sum, offset) in self.offsets.iter_mut().zip(offsets) {
            *sum = sum.wrapping_add(offset);
        }
    }

    /// As [`Tree::digest`].
    pub fn value(&self) -> u64 {
        self.value
    }

    /// As [`Tree::matches_digest`].
    pub fn matches(&self, digest: u64) -> bool {
        digest == self.value || self.offsets.contains(&digest.wrapping_sub(self.value))
    }
}
