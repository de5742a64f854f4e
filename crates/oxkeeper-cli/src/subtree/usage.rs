//! Node counts and sizes per subtree, for `du`.

use super::walk::Node;

/// Nodes and bytes of data of a subtree, its first node included.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Usage {
    pub path: String,
    pub nodes: u64,
    pub bytes: u64,
}

/// Sums up nodes in the order of a walk. A subtree is complete as soon as the walk has left it, so
/// one of each level is kept.
#[derive(Default)]
pub(crate) struct Sums {
    /// The depth down to which subtrees are reported.
    depth: usize,
    open: Vec<Usage>,
}

impl Sums {
    pub(crate) fn new(depth: usize) -> Sums {
        Sums {
            depth,
            open: Vec::new(),
        }
    }

    /// Adds the next node, and returns the subtrees that it completes, deepest first. Leaves do not
    /// count as subtrees.
    pub(crate) fn add(&mut self, node: &Node) -> Vec<Usage> {
        let mut complete = self.close_to(node.depth);
        if node.depth <= self.depth {
            self.open.push(Usage {
                path: node.path.clone(),
                nodes: 0,
                bytes: 0,
            });
        }

        let last = self
            .open
            .last_mut()
            .expect("the first node has depth 0, which is open");
        last.nodes += 1;
        last.bytes += node.stat.data_length as u64;
        complete.retain(|usage| usage.nodes > 1);
        complete
    }

    /// Returns the subtrees that are still open. The last is the whole tree.
    pub(crate) fn finish(mut self) -> Vec<Usage> {
        let mut complete = self.close_to(0);
        let whole = complete.pop();
        complete.retain(|usage| usage.nodes > 1);
        complete.extend(whole);
        complete
    }

    fn close_to(&mut self, depth: usize) -> Vec<Usage> {
        let mut complete = Vec::new();
        while self.open.len() > depth
            && let Some(usage) = self.open.pop()
        {
            if let Some(parent) = self.open.last_mut() {
                parent.nodes += usage.nodes;
                parent.bytes += usage.bytes;
            }
            complete.push(usage);
        }
        complete
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_client::Stat;

    #[test]
    fn reports_each_complete_subtree_and_then_the_total() {
        let mut sums = Sums::new(1);
        let mut reported = Vec::new();
        for (path, depth, bytes) in [
            ("/a", 0, 1),
            ("/a/b", 1, 2),
            ("/a/b/c", 2, 4),
            ("/a/d", 1, 8),
            ("/a/e", 1, 16),
        ] {
            let stat = Stat {
                data_length: bytes,
                ..Stat::default()
            };
            let path = path.to_owned();
            let acl = Vec::new();
            let data = Vec::new();
            reported.extend(sums.add(&Node {
                path,
                depth,
                is_last: false,
                is_denied: false,
                stat,
                data,
                acl,
            }));
        }
        reported.extend(sums.finish());

        let usage = |path: &str, nodes, bytes| Usage {
            path: path.into(),
            nodes,
            bytes,
        };
        assert_eq!(reported, [usage("/a/b", 2, 6), usage("/a", 5, 31)]);
    }
}
