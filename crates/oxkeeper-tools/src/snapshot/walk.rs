//! Loads a snapshot, and traverses it in the order of ZooKeeper's tools.

use crate::console::{Console, Stopped};
use crate::java::order::{hash_of_text, iteration};
use oxkeeper_storage::RealDisk;
use oxkeeper_storage::names::SnapshotFile;
use oxkeeper_storage::snapshot::load_unsealed;
use oxkeeper_tree::{Node, Tree, TreeOptions};
use oxkeeper_types::Zxid;
use std::path::Path;

/// The initial capacity of ZooKeeper's set of children.
const CHILD_SLOTS: usize = 8;

pub struct Snapshot {
    pub tree: Tree,
    /// The zxid in the file's name, or -1.
    pub zxid: Zxid,
}

impl Snapshot {
    /// Loads a snapshot even if its checksums are wrong, because ZooKeeper's tools ignore them.
    /// Prints a warning in that case.
    pub fn load(path: &Path, console: &mut Console<'_>) -> Result<Snapshot, Stopped> {
        let file = SnapshotFile::named(&RealDisk, path).map_err(Stopped::uncaught)?;
        let options = TreeOptions {
            digest_enabled: false,
            ..TreeOptions::default()
        };
        let (tree, trailers) =
            load_unsealed(&RealDisk, &file, options).map_err(Stopped::uncaught)?;

        if let Err(damage) = trailers {
            // Warn on standard error, so that standard output still matches ZooKeeper's.
            let _ = writeln!(
                console.err,
                "warning: the output may be wrong: {}",
                damage.fact()
            );
        }

        Ok(Snapshot {
            tree,
            zxid: file.zxid,
        })
    }
}

/// The children of a node in Java's hash order.
pub fn children<'a>(node: &Node<'a>) -> Vec<Node<'a>> {
    let names: Vec<u32> = node.children().map(hash_of_text).collect();
    let nodes: Vec<Node<'a>> = node.children().nodes().collect();
    iteration(&names, CHILD_SLOTS)
        .into_iter()
        .map(|at| nodes[at])
        .collect()
}

/// A node is entered before its children and left after them, each time with its depth below the
/// start.
pub enum Step<'a> {
    Enter(Node<'a>, usize),
    Leave(Node<'a>, usize),
}

/// Traverses a subtree depth-first. It is iterative, because clients control the depth.
pub fn walk<'a>(start: Node<'a>) -> impl Iterator<Item = Step<'a>> {
    let mut path: Vec<(Node<'a>, std::vec::IntoIter<Node<'a>>)> = Vec::new();
    let mut next = Some(start);
    std::iter::from_fn(move || {
        if let Some(node) = next.take() {
            path.push((node, children(&node).into_iter()));
            next = path.last_mut().and_then(|(_, rest)| rest.next());
            return Some(Step::Enter(node, path.len() - 1));
        }

        let (node, _) = path.pop()?;
        next = path.last_mut().and_then(|(_, rest)| rest.next());
        Some(Step::Leave(node, path.len()))
    })
}
