//! What the nodes of a tree prove about its history, without any metadata.

use crate::{Node, Tree};
use oxkeeper_types::{StatPersisted, Zxid};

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

/// Computes [`unproven_after`] node by node, for a snapshot that is not in memory.
pub struct Comparison<'a> {
    old: &'a Tree,
    /// The snapshot's newest create or update that is not after `old`'s last transaction.
    shared: Zxid,
    /// The snapshot has a node from before that point, which `old` lacks or has with other
    /// timestamps.
    is_contradicted: bool,
    /// The snapshot's history includes `old`'s last transaction, unless it is contradicted.
    has_all: bool,
}

impl Comparison<'_> {
    pub fn new(old: &Tree, has_same_leader: bool) -> Comparison<'_> {
        Comparison {
            old,
            shared: Zxid::NONE,
            is_contradicted: false,
            has_all: has_same_leader,
        }
    }

    /// Takes a node of the snapshot.
    pub fn add(&mut self, path: &str, stat: &StatPersisted) {
        let last = self.old.last_processed();

        // One leader orders a whole epoch, so a zxid implies all earlier ones of its epoch.
        self.has_all |= [stat.czxid, stat.mzxid, stat.pzxid]
            .iter()
            .any(|zxid| *zxid >= last && zxid.epoch() == last.epoch());

        if stat.czxid > Zxid::ZERO && stat.czxid <= last {
            let is_same = self
                .old
                .node(path)
                .map(|old| old.stat_persisted())
                .is_some_and(|old| {
                    (old.czxid, old.ctime) == (stat.czxid, stat.ctime)
                        && (stat.mzxid > last || old.mtime == stat.mtime)
                });
            self.shared = self.shared.max(if stat.mzxid <= last {
                stat.mzxid
            } else {
                stat.czxid
            });
            self.is_contradicted |= !is_same;
        }
    }

    /// `new_last` is the snapshot's zxid.
    pub fn unproven_after(&self, new_last: Zxid) -> Option<Zxid> {
        let shares_nothing = self.shared == Zxid::NONE && !is_pristine(self.old);
        if self.is_contradicted || new_last < self.old.last_processed() || shares_nothing {
            return Some(Zxid::NONE);
        }

        (!self.has_all).then_some(self.shared)
    }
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
