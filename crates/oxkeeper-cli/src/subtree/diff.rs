//! [`Diff`]: two subtrees side by side, of one ensemble or of two.

use super::change::same_acl;
use super::entry::below;
use super::walk::{Node, Reads, Walk};
use crate::progress::Progress;
use oxkeeper_client::{Client, ClientError};
use std::cmp::Ordering;

/// A node that differs between the sides. `path` is relative to the roots.
#[derive(Debug)]
pub(crate) enum Difference {
    OnlyLeft(String),
    OnlyRight(String),
    Data {
        path: String,
        left: Vec<u8>,
        right: Vec<u8>,
    },
    Acl(String),
}

struct Side {
    walk: Walk,
    root: String,
    next: Option<Node>,
    is_read: bool,
}

impl Side {
    fn new(client: &Client, root: &str, progress: &Progress) -> Side {
        let reads = Reads {
            data: true,
            acl: true,
            all: true,
            users_only: true,
            depth_max: None,
        };
        Side {
            walk: Walk::new(client, root, reads).reporting(progress),
            root: root.to_owned(),
            next: None,
            is_read: false,
        }
    }

    async fn read(&mut self) -> Result<(), ClientError> {
        if !self.is_read {
            self.next = self.walk.next().await?;
            self.is_read = true;
        }
        Ok(())
    }

    /// The next node's path, relative to the root.
    fn next_path(&self) -> Option<&str> {
        self.next.as_ref().map(|node| below(&self.root, &node.path))
    }

    fn take(&mut self) -> Option<(String, Node)> {
        self.is_read = false;
        self.next
            .take()
            .map(|node| (below(&self.root, &node.path).to_owned(), node))
    }
}

pub(crate) struct Diff {
    left: Side,
    right: Side,
    /// A second finding at the same node.
    waiting: Option<Difference>,
}

impl Diff {
    pub(crate) fn new(left: (&Client, &str), right: (&Client, &str), progress: &Progress) -> Diff {
        Diff {
            left: Side::new(left.0, left.1, progress),
            right: Side::new(right.0, right.1, progress),
            waiting: None,
        }
    }

    /// The next difference in path order, or `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Difference>, ClientError> {
        if let Some(waiting) = self.waiting.take() {
            return Ok(Some(waiting));
        }

        loop {
            self.left.read().await?;
            self.right.read().await?;
            let order = match (self.left.next_path(), self.right.next_path()) {
                (None, None) => return Ok(None),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(left), Some(right)) => in_walk(left, right),
            };

            let left = if order.is_le() {
                self.left.take()
            } else {
                None
            };
            let right = if order.is_ge() {
                self.right.take()
            } else {
                None
            };

            match (left, right) {
                (Some((path, left)), Some((_, right))) => {
                    let acl =
                        (!same_acl(&left.acl, &right.acl)).then(|| Difference::Acl(path.clone()));
                    if left.data != right.data {
                        self.waiting = acl;
                        return Ok(Some(Difference::Data {
                            path,
                            left: left.data,
                            right: right.data,
                        }));
                    }
                    if acl.is_some() {
                        return Ok(acl);
                    }
                }
                (Some((path, _)), None) => return Ok(Some(Difference::OnlyLeft(path))),
                (None, Some((path, _))) => return Ok(Some(Difference::OnlyRight(path))),
                (None, None) => unreachable!("one of them was seen"),
            }
        }
    }
}

/// The order in which a walk gives paths: parents first, siblings by name.
fn in_walk(a: &str, b: &str) -> Ordering {
    a.split('/').cmp(b.split('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn children_sort_before_the_next_sibling() {
        let mut paths = ["/a-b", "/a/c", "", "/a", "/b", "/a/c/d"];
        paths.sort_by(|a, b| in_walk(a, b));
        assert_eq!(paths, ["", "/a", "/a/c", "/a/c/d", "/a-b", "/b"]);
    }
}
