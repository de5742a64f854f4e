//! What the nodes of a tree prove about its history, without any metadata.

use crate::comparison::Comparison;
use crate::{Node, Tree};
use oxkeeper_types::Zxid;

pub(crate) const TOP_LEVEL_MAX: usize = 4096;

/// The top-level nodes. Every notification needs them, so a very wide root is not searched.
fn top_level(tree: &Tree) -> impl Iterator<Item = Node<'_>> {
    let root = tree
        .node("/")
        .filter(|root| root.num_children() <= TOP_LEVEL_MAX);
    root.into_iter()
        .flat_map(|root| root.children().nodes())
        .filter(|node| node.stat_persisted().czxid > Zxid::ZERO)
}

/// The zxid and time at which the oldest top-level node was created.
pub fn oldest_node(tree: &Tree) -> Option<(Zxid, i64)> {
    top_level(tree)
        .map(|node| node.stat_persisted())
        .map(|stat| (stat.czxid, stat.ctime))
        .min()
}

/// Whether `new` has a top-level node that `old` would have too if it were an earlier state of the
/// same history.
pub fn contradicts(old: &Tree, new: &Tree) -> bool {
    let created = |node: &Node| (node.stat_persisted().czxid, node.stat_persisted().ctime);
    let is_missing = |node: &Node| {
        old.node(&node.path())
            .is_none_or(|old| created(&old) != created(node))
    };

    top_level(new).any(|node| created(&node).0 <= old.last_processed() && is_missing(&node))
}

/// The zxid after which a leader's snapshot may lack `old`'s transactions, judged by the trees
/// alone. `None` if it has all.
///
/// Transactions carry their leader's time, so two histories that share a zxid by accident differ in
/// their timestamps. A leader of the same epoch as before has everything that it proposed.
pub fn unproven_after(old: &Tree, new: &Tree, has_same_leader: bool) -> Option<Zxid> {
    let mut comparison = Comparison::new(old, has_same_leader);
    new.visit_all(|node| comparison.add(&node.path(), &node.stat_persisted()));
    comparison.unproven_after(new.last_processed())
}

/// Whether no client has ever created a node or changed the root.
pub fn is_pristine(tree: &Tree) -> bool {
    tree.node("/").is_none_or(|root| {
        let stat = root.stat_persisted();
        stat.pzxid <= Zxid::ZERO
            && stat.version == 0
            && stat.aversion == 0
            && root.num_children() <= 1
    })
}
