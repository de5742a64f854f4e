//! Visits the children or the descendants of a node under short acquisitions of the read lock.
//!
//! A node that exists throughout is visited at least once, and more often only if its siblings are
//! being deleted.

use super::Result;
use super::scan::scan;
use super::viewer::Viewer;
use oxkeeper_tree::{Node, Tree};
use oxkeeper_types::Zxid;
use std::time::Duration;

const STEP_NODES: usize = 128;

/// A visitor may copy the data.
const STEP_BYTES: usize = 256 << 10;

/// A position among the children of one node.
#[derive(Default)]
struct Cursor {
    /// The name and czxid at which each step began. If the latest has been deleted, the one before
    /// it takes over.
    marks: Vec<(String, Zxid)>,
}

impl Cursor {
    /// Visits the next few children, and returns whether more follow.
    fn step(&mut self, parent: Node, mut visit: impl FnMut(Node) -> Result<()>) -> Result<bool> {
        let start = match self.marks.last() {
            None => parent.children().nodes().next(),
            Some((name, czxid)) => parent
                .child(name)
                .filter(|child| child.stat().czxid == *czxid),
        };
        let Some(start) = start else {
            return Ok(self.marks.pop().is_some());
        };

        let mut bytes = 0;
        for (visited, child) in start.and_later_siblings().enumerate() {
            if visited == STEP_NODES || bytes >= STEP_BYTES {
                self.marks
                    .push((child.name().to_owned(), child.stat().czxid));
                return Ok(true);
            }
            bytes += child.data().map_or(0, <[u8]>::len);
            visit(child)?;
        }
        Ok(false)
    }
}

fn until_done(viewer: &Viewer, mut step: impl FnMut(&Tree) -> Result<bool>) -> Result<()> {
    let mut last = Ok(true);
    scan(viewer, Duration::MAX, |tree| {
        last = step(tree);
        matches!(last, Ok(true))
    })?;
    last.map(drop)
}

pub(super) fn children(
    viewer: &Viewer,
    path: &str,
    mut visit: impl FnMut(Node) -> Result<()>,
) -> Result<()> {
    let mut cursor = Cursor::default();
    until_done(viewer, |tree| {
        cursor.step(viewer.readable(tree, path)?, &mut visit)
    })
}

/// Visits `top` and its descendants, parents first. `visit` returns whether to descend, which needs
/// READ permission.
pub(super) fn subtree(
    viewer: &Viewer,
    top: &str,
    mut visit: impl FnMut(Node) -> Result<bool>,
) -> Result<()> {
    if !visit(viewer.readable(&viewer.state()?.tree, top)?)? {
        return Ok(());
    }

    let mut path = top.to_owned();
    let mut cursor = Cursor::default();
    let mut pending = Vec::new();
    until_done(viewer, |tree| {
        let visit_child = |child: Node| {
            if visit(child)? && child.num_children() > 0 {
                pending.push(child.path());
            }
            Ok(())
        };
        if tree.contains(&path) && cursor.step(viewer.readable(tree, &path)?, visit_child)? {
            return Ok(true);
        }

        let Some(next) = pending.pop() else {
            return Ok(false);
        };
        path = next;
        cursor = Cursor::default();
        Ok(true)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_launcher::records;
    use oxkeeper_proto::txn::Txn;
    use oxkeeper_tree::TreeOptions;

    use oxkeeper_types::SessionId;
    use std::collections::BTreeSet;

    fn apply(tree: &mut Tree, txn: Txn) {
        let entry = records::entry(SessionId(7), Zxid(tree.last_processed().0 + 1), txn);
        assert!(!tree.apply(&entry, &mut Vec::new()).is_refused());
    }

    fn create(tree: &mut Tree, path: String) {
        apply(tree, records::create_txn(&path, None));
    }

    #[test]
    fn no_child_is_missed_when_the_one_at_the_cursor_is_created_again() {
        for replaced in [&[2 * STEP_NODES][..], &[STEP_NODES, 2 * STEP_NODES]] {
            let mut tree = Tree::new(TreeOptions::default());
            (0..4 * STEP_NODES).for_each(|n| create(&mut tree, format!("/{n}")));
            let mut cursor = Cursor::default();
            let mut seen = BTreeSet::new();
            let mut step = |cursor: &mut Cursor, tree: &Tree| {
                let visit = |child: Node| {
                    seen.insert(child.path());
                    Ok(())
                };
                cursor.step(tree.node("/").unwrap(), visit).unwrap()
            };

            assert!(step(&mut cursor, &tree) && step(&mut cursor, &tree));
            // `/zookeeper` is the first child.
            for path in replaced.iter().map(|n| format!("/{}", n - 1)) {
                assert!(cursor.marks.iter().any(|(name, _)| *name == path[1..]));
                apply(&mut tree, records::delete_txn(&path));
                create(&mut tree, path);
            }

            while step(&mut cursor, &tree) {}
            assert_eq!(seen.len(), 4 * STEP_NODES + 1);
        }
    }
}
