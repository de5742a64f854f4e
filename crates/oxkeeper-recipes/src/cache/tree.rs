//! A cache's nodes by path, and how each server response updates them. Does no I/O.
//!
//! A response may be older than the cached node, or describe a node that has since been replaced.
//! Zxids decide.

use super::{CacheEvent, CachedNode};
use crate::paths::{child, split};
use oxkeeper_client::Stat;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Tree {
    root: String,
    nodes: BTreeMap<String, Known>,
}

#[derive(Debug)]
struct Known {
    node: Arc<CachedNode>,
    /// The names of its cached children.
    children: BTreeSet<String>,
}

impl Tree {
    pub(crate) fn new(root: &str) -> Tree {
        Tree {
            root: root.to_string(),
            nodes: BTreeMap::new(),
        }
    }

    pub(crate) fn get(&self, path: &str) -> Option<&Arc<CachedNode>> {
        self.nodes.get(path).map(|known| &known.node)
    }

    /// Sorted by name; `None` if the node is not cached.
    pub(crate) fn children(&self, path: &str) -> Option<Vec<Arc<CachedNode>>> {
        let known = self.nodes.get(path)?;
        Some(
            known
                .children
                .iter()
                .map(|name| self.nodes[&child(path, name)].node.clone())
                .collect(),
        )
    }

    /// Sorted by path.
    pub(crate) fn all(&self) -> Vec<Arc<CachedNode>> {
        self.nodes
            .values()
            .map(|known| known.node.clone())
            .collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Records a node that the server has returned.
    pub(crate) fn put(&mut self, path: &str, data: Vec<u8>, stat: Stat) -> Vec<CacheEvent> {
        let mut events = Vec::new();
        let node = Arc::new(CachedNode {
            path: path.to_string(),
            data,
            stat,
        });

        let Some(known) = self.nodes.get(path) else {
            if self.adopt(path) {
                self.nodes.insert(
                    path.to_string(),
                    Known {
                        node: node.clone(),
                        children: BTreeSet::new(),
                    },
                );
                events.push(CacheEvent::Created(node));
            }
            return events;
        };

        let before = known.node.clone();
        let is_stale = stat.czxid < before.stat.czxid
            || stat.mzxid < before.stat.mzxid
            || stat.pzxid < before.stat.pzxid;
        if stat.czxid > before.stat.czxid {
            // The node was recreated. Cached descendants that are older than it belonged to its
            // predecessor.
            self.forget_below(path, |below| below.stat.czxid < stat.czxid, &mut events);
            events.push(CacheEvent::Deleted(before));
            events.push(CacheEvent::Created(node.clone()));
        } else if is_stale {
            return events;
        } else if stat.mzxid > before.stat.mzxid {
            events.push(CacheEvent::Changed {
                before,
                after: node.clone(),
            });
        }

        self.nodes.get_mut(path).expect("the node is cached").node = node;
        events
    }

    /// Adds the node to its parent. Returns false if the parent is not cached: it was created after
    /// it was read, and its own event will load this child too.
    fn adopt(&mut self, path: &str) -> bool {
        if path == self.root {
            return true;
        }
        let Some((parent, name)) = split(path) else {
            return false;
        };
        let Some(parent) = self.nodes.get_mut(parent) else {
            return false;
        };

        parent.children.insert(name.to_string());
        true
    }

    /// Removes a node that no longer exists, with its descendants.
    pub(crate) fn remove(&mut self, path: &str) -> Vec<CacheEvent> {
        let mut events = Vec::new();
        self.forget_below(path, |_| true, &mut events);
        if let Some(known) = self.nodes.remove(path) {
            if let Some((parent, name)) = split(path)
                && let Some(parent) = self.nodes.get_mut(parent)
            {
                parent.children.remove(name);
            }
            events.push(CacheEvent::Deleted(known.node));
        }
        events
    }

    /// Removes the children that the server no longer lists.
    pub(crate) fn keep_children(
        &mut self,
        path: &str,
        names: &BTreeSet<String>,
    ) -> Vec<CacheEvent> {
        let Some(known) = self.nodes.get(path) else {
            return Vec::new();
        };
        let gone: Vec<String> = known.children.difference(names).cloned().collect();
        gone.iter()
            .flat_map(|name| self.remove(&child(path, name)))
            .collect()
    }

    /// The deepest first.
    fn forget_below(
        &mut self,
        path: &str,
        which: impl Fn(&CachedNode) -> bool + Copy,
        events: &mut Vec<CacheEvent>,
    ) {
        let Some(known) = self.nodes.get(path) else {
            return;
        };

        let names: Vec<String> = known.children.iter().cloned().collect();
        for name in names {
            let path = child(path, &name);
            if which(&self.nodes[&path].node) {
                events.extend(self.remove(&path));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_client::Zxid;

    fn stat(czxid: i64, mzxid: i64) -> Stat {
        Stat {
            czxid: Zxid(czxid),
            mzxid: Zxid(mzxid),
            pzxid: Zxid(czxid),
            ..Stat::default()
        }
    }

    /// `+/a`, `-/a`, `~/a` for what was created, deleted and changed.
    fn describe(events: &[CacheEvent]) -> Vec<String> {
        let word = |event: &CacheEvent| match event {
            CacheEvent::Created(node) => format!("+{}", node.path),
            CacheEvent::Deleted(node) => format!("-{}", node.path),
            CacheEvent::Changed { after, .. } => format!("~{}", after.path),
            other => format!("{other:?}"),
        };
        events.iter().map(word).collect()
    }

    fn filled() -> Tree {
        let mut tree = Tree::new("/r");
        for (path, zxid) in [("/r", 1), ("/r/a", 2), ("/r/a/b", 3), ("/r/c", 4)] {
            assert_eq!(
                describe(&tree.put(path, vec![], stat(zxid, zxid))),
                [format!("+{path}")]
            );
        }
        tree
    }

    #[test]
    fn a_stale_response_changes_nothing() {
        let mut tree = filled();
        assert_eq!(
            describe(&tree.put("/r/a", b"new".to_vec(), stat(2, 7))),
            ["~/r/a"]
        );
        assert_eq!(
            describe(&tree.put("/r/a", b"old".to_vec(), stat(2, 5))),
            [""; 0]
        );
        assert_eq!(
            describe(&tree.put("/r/a", b"former".to_vec(), stat(1, 9))),
            [""; 0]
        );
        assert_eq!(
            describe(&tree.put("/r/a", b"new".to_vec(), stat(2, 7))),
            [""; 0]
        );
        assert_eq!(tree.get("/r/a").unwrap().data, b"new");
    }

    #[test]
    fn a_recreated_node_loses_only_its_older_descendants() {
        let mut tree = filled();
        assert_eq!(
            describe(&tree.put("/r/a/d", vec![], stat(11, 11))),
            ["+/r/a/d"]
        );
        assert_eq!(
            describe(&tree.put("/r/a", vec![], stat(10, 10))),
            ["-/r/a/b", "-/r/a", "+/r/a"]
        );
        let names: Vec<_> = tree
            .children("/r/a")
            .unwrap()
            .iter()
            .map(|node| node.path.clone())
            .collect();
        assert_eq!(names, ["/r/a/d"]);
    }

    #[test]
    fn a_deletion_removes_descendants_deepest_first() {
        let mut tree = filled();
        assert_eq!(describe(&tree.remove("/r/a")), ["-/r/a/b", "-/r/a"]);
        assert_eq!(describe(&tree.remove("/r/a")), [""; 0]);
        assert_eq!(
            describe(&tree.put("/r/a/b", vec![], stat(8, 8))),
            [""; 0],
            "its parent is not known yet"
        );
        assert_eq!(
            describe(&tree.keep_children("/r", &BTreeSet::from(["x".to_string()]))),
            ["-/r/c"]
        );
        assert_eq!(describe(&tree.remove("/r")), ["-/r"]);
        assert_eq!(tree.len(), 0);
    }
}
