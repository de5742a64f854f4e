//! Traversals that can be resumed after the tree has changed, so that a reader holds the lock only
//! briefly.

use crate::node::NodeId;
use crate::read::Node;
use crate::tree::Tree;
use std::iter::successors;

impl Tree {
    /// The exclusive upper bound for [`Tree::node_in_slot`].
    pub fn slot_count(&self) -> usize {
        self.nodes.slots() as usize
    }

    /// A node keeps its slot for life, so a pass over all slots sees each node that outlasts the
    /// pass exactly once.
    pub fn node_in_slot(&self, slot: usize) -> Option<Node<'_>> {
        let slot = u32::try_from(slot).ok()?;
        self.nodes
            .try_get(slot)
            .map(|_| Node::new(self, NodeId(slot)))
    }
}

impl<'a> Node<'a> {
    /// The parent, its parent and so on, ending with the root.
    pub fn ancestors(self) -> impl Iterator<Item = Node<'a>> {
        let tree = self.tree;
        let parent = move |id: &NodeId| (*id != NodeId::ROOT).then(|| tree.record(*id).parent);
        successors(parent(&self.id), parent).map(move |id| Node::new(tree, id))
    }

    pub fn child(self, name: &str) -> Option<Node<'a>> {
        self.tree
            .child(self.id, name)
            .map(|id| Node::new(self.tree, id))
    }

    /// This node and the siblings that follow it in the order of [`Node::children`].
    pub fn and_later_siblings(self) -> impl Iterator<Item = Node<'a>> {
        let tree = self.tree;
        // Siblings form a ring, which ends where it returns to the parent's first child.
        let first = self
            .ancestors()
            .next()
            .and_then(|parent| parent.children().nodes().next());
        let next = move |id: &NodeId| {
            let next = tree.record(*id).next;
            (next != first?.id).then_some(next)
        };
        successors(Some(self.id), next).map(move |id| Node::new(tree, id))
    }

    /// Whether both are the same node. They must come from the same tree.
    pub fn is(self, other: Node) -> bool {
        self.id == other.id
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TreeOptions;
    use crate::tests::apply;
    use oxkeeper_launcher::records;

    fn create(tree: &mut Tree, path: &str) {
        apply(tree, records::create_txn(path, None));
    }

    fn sample() -> Tree {
        let mut tree = Tree::new(TreeOptions::default());
        ["/a", "/a/z", "/a/y", "/a/x"]
            .iter()
            .for_each(|path| create(&mut tree, path));
        tree
    }

    fn paths<'a>(nodes: impl Iterator<Item = Node<'a>>) -> Vec<String> {
        nodes.map(|node| node.path()).collect()
    }

    #[test]
    fn siblings_and_ancestors_end_at_the_last_child_and_the_root() {
        let tree = sample();
        let node = |path| tree.node(path).unwrap();
        assert_eq!(paths(node("/a/y").and_later_siblings()), ["/a/y", "/a/x"]);
        assert_eq!(paths(node("/").and_later_siblings()), ["/"]);
        assert_eq!(paths(node("/a/y").ancestors()), ["/a", "/"]);
        assert!(node("/a").child("x").unwrap().is(node("/a/x")));
    }

    #[test]
    fn an_interrupted_pass_sees_each_surviving_node_once() {
        for pause in 0..sample().slot_count() {
            let mut tree = sample();
            let mut seen = paths((0..pause).filter_map(|slot| tree.node_in_slot(slot)));
            apply(&mut tree, records::delete_txn("/a/z"));
            create(&mut tree, "/new");
            seen.extend(paths(
                (pause..=tree.slot_count()).filter_map(|slot| tree.node_in_slot(slot)),
            ));
            for survivor in ["/", "/a", "/a/y", "/a/x"] {
                assert_eq!(
                    seen.iter().filter(|path| *path == survivor).count(),
                    1,
                    "{survivor} at {pause}"
                );
            }
        }
    }
}
