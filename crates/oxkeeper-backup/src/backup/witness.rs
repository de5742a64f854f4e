//! Tells from the data whether a server's tree continues the archive.
//!
//! ZooKeeper has no history identity, and an identity file may survive a wipe. But each node
//! records when it was created and last changed. Whatever a later tree dates at or before the
//! archive's end must be in the archive's last tree too.

use crate::archive::{Archive, replay};
use oxkeeper_tree::{Node, Tree};
use oxkeeper_types::Zxid;
use std::hash::{DefaultHasher, Hash, Hasher};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Evidence {
    /// Archived nodes survive, and nothing contradicts the archive.
    Continues,
    /// Archived nodes survive, but archived writes were undone.
    RolledBack,
    /// No archived node survives, and the tree contradicts the archive.
    Unrelated,
    /// No archived node survives, but clients may have deleted them all.
    Inconclusive,
}

/// The archive's last tree in 24 bytes per node, so that a backup never holds two trees.
pub(crate) struct Witness {
    last: Zxid,
    /// Sorted hashes of [`Fact`]s.
    facts: Vec<u64>,
    top_level_creates: i32,
}

#[derive(Hash)]
enum Fact {
    Created { time: i64 },
    Modified { time: i64 },
    ChildrenChanged { creates: i32 },
}

impl Witness {
    pub(crate) fn of(tree: &Tree) -> Witness {
        let mut hashes = Vec::with_capacity(3 * tree.node_count());
        tree.visit_all(|node| {
            hashes.extend(facts(&node).map(|(zxid, fact)| hash(&node, zxid, &fact)))
        });
        hashes.sort_unstable();

        let last = tree.last_processed();
        Witness {
            last,
            facts: hashes,
            top_level_creates: top_level_creates(tree, last),
        }
    }

    pub(crate) fn compare(&self, tree: &Tree) -> Evidence {
        let mut has_survivor = false;
        let mut contradicts = top_level_creates(tree, self.last) < self.top_level_creates;
        tree.visit_all(|node| {
            for (zxid, fact) in facts(&node).filter(|(zxid, _)| *zxid <= self.last) {
                let is_known = self.facts.binary_search(&hash(&node, zxid, &fact)).is_ok();
                has_survivor |= is_known && matches!(fact, Fact::Created { .. });
                contradicts |= !is_known;
            }
        });

        match (has_survivor, contradicts) {
            (true, false) => Evidence::Continues,
            (true, true) => Evidence::RolledBack,
            (false, true) => Evidence::Unrelated,
            (false, false) if self.top_level_creates == 0 => Evidence::Continues,
            (false, false) => Evidence::Inconclusive,
        }
    }
}

/// Whether `tree` has a node of an earlier state in the archive, as after a restore that undid the
/// deletion of everything. This loads a second tree, so it is the last resort before a refusal.
pub(crate) fn has_earlier_node(archive: &Archive, tree: &Tree, last: Zxid) -> bool {
    let mut created = Zxid::ZERO;
    tree.visit_all(|node| match node.stat_persisted().czxid {
        zxid if zxid <= last => created = created.max(zxid),
        _ => {}
    });

    let segment = archive
        .manifest
        .segments
        .iter()
        .find(|segment| created > Zxid::ZERO && segment.last_zxid >= created);
    let earlier = segment.and_then(|segment| {
        replay::load_prefix(&archive.dir, segment, |txn| txn.zxid <= created).ok()
    });

    let shares_node = |witness: Witness| {
        witness.top_level_creates > 0
            && matches!(
                witness.compare(tree),
                Evidence::Continues | Evidence::RolledBack
            )
    };
    earlier.is_some_and(|(earlier, _)| shares_node(Witness::of(&earlier)))
}

fn facts(node: &Node<'_>) -> impl Iterator<Item = (Zxid, Fact)> {
    let stat = node.stat_persisted();
    let all = [
        (
            stat.pzxid,
            Fact::ChildrenChanged {
                creates: stat.cversion,
            },
        ),
        (stat.czxid, Fact::Created { time: stat.ctime }),
        (stat.mzxid, Fact::Modified { time: stat.mtime }),
    ];

    // Every tree has the built-in nodes, and each server writes /zookeeper/config at its own time.
    all.into_iter()
        .take(if stat.czxid == Zxid::ZERO { 1 } else { 3 })
}

fn hash(node: &Node<'_>, zxid: Zxid, fact: &Fact) -> u64 {
    let mut hasher = DefaultHasher::new();
    (node.name(), zxid.0, fact).hash(&mut hasher);
    hasher.finish()
}

/// The most children that the root can have been given up to `zxid`.
fn top_level_creates(tree: &Tree, zxid: Zxid) -> i32 {
    let Some(root) = tree.node("/") else { return 0 };
    let later = root
        .children()
        .nodes()
        .filter(|child| child.stat_persisted().czxid > zxid)
        .count();
    root.stat_persisted().cversion.saturating_sub(later as i32)
}
