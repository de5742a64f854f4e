//! Point-in-time views, for reads that are too large for one acquisition of the lock.
//!
//! A reader notes [`Tree::view_id`] under the read lock, and the writer passes the IDs in use to
//! [`Tree::keep_views`] before it changes anything. Until then the tree itself is the view.
//! Afterwards the first change of each node saves its previous state, so a view costs only what
//! changes while it is in use. Unlike an image, it supports lookups and listings.

pub(crate) mod undo;

use crate::node::{Extension, NodeId, Record};
use crate::segment::FEW_NAMES;
use crate::segment::table::EncodedNames;
use crate::tree::Tree;
use oxkeeper_proto::internal::SharedBytes;
use oxkeeper_types::{AclList, SessionId, Stat};
use undo::{SavedNode, Undo, ViewId};

static UNCHANGED: Undo = Undo::new();

/// The tree as it was at one [`ViewId`].
#[derive(Clone, Copy)]
pub struct View<'a> {
    tree: &'a Tree,
    undo: &'a Undo,
    id: ViewId,
}

/// A node in a [`View`].
#[derive(Clone, Copy)]
pub struct ViewNode<'a> {
    tree: &'a Tree,
    id: NodeId,
    saved: Option<&'a SavedNode>,
}

/// A position in a list of children or of ephemeral nodes. It is valid in the view that it came
/// from.
#[derive(Clone, Copy, Debug)]
pub struct ListCursor {
    next: NodeId,
    left: usize,
    /// The list is a session's ephemeral nodes, not a ring of siblings.
    follows_owner: bool,
}

/// The next part of a listing.
#[derive(Clone, Copy, Debug)]
pub enum Names<'a> {
    One(&'a str),
    Many {
        encoded: &'a EncodedNames,
        /// The number of nodes that it took to get them.
        visited: usize,
    },
}

impl ListCursor {
    /// The number of nodes that remain.
    pub fn remaining(&self) -> usize {
        self.left
    }
}

impl Tree {
    /// The ID of the current state.
    pub fn view_id(&self) -> ViewId {
        ViewId(self.generation)
    }

    /// Call this before each batch of changes. It preserves the views in `used`, and drops all
    /// others.
    pub fn keep_views(&mut self, used: &[ViewId]) {
        let unused = Vec::from_iter(self.views.views().filter(|id| !used.contains(id)));
        self.update_views(&unused, used.contains(&self.view_id()));
    }

    /// Like [`Tree::keep_views`], in a time that does not depend on the number of views. Not API.
    #[doc(hidden)]
    pub fn update_views(&mut self, unused: &[ViewId], is_current_used: bool) {
        for id in unused {
            self.views.remove(*id);
        }
        if is_current_used {
            self.views.add(self.view_id());
        }
        self.generation += 1;
    }

    /// The current state.
    pub fn current_view(&self) -> View<'_> {
        View {
            tree: self,
            undo: &UNCHANGED,
            id: self.view_id(),
        }
    }

    /// `None` if the view was not kept, or belongs to a tree that this one has replaced.
    pub fn view(&self, id: ViewId) -> Option<View<'_>> {
        if id == self.view_id() {
            return Some(self.current_view());
        }

        self.views.has(id).then_some(View {
            tree: self,
            undo: &self.views,
            id,
        })
    }

    /// A session's ephemeral nodes in order of creation, for the view of the current state.
    pub fn ephemerals_cursor(&self, session: SessionId) -> ListCursor {
        let next = self.ephemeral_ids(session).next().unwrap_or(NodeId::NONE);
        ListCursor {
            next,
            left: self.ephemerals_count_of(session),
            follows_owner: true,
        }
    }

    /// Call this before a node or its links change.
    #[inline]
    pub(crate) fn save_for_views(&mut self, id: NodeId) {
        if self.views.has_views() {
            self.save_for_views_slow(id);
        }
    }

    #[cold]
    fn save_for_views_slow(&mut self, id: NodeId) {
        let record = self.nodes.get(id.0);
        let extension = record.link.extension();

        self.views.save(id.0, || {
            Some(SavedNode {
                record: record.clone(),
                extension: extension.map(|slot| self.extensions.get(slot).clone()),
                acl: self.acls.list(record.acl).clone(),
            })
        });
    }

    /// Records that the slot was free, unless an earlier node has been saved from it.
    #[inline]
    pub(crate) fn note_created_for_views(&mut self, id: NodeId) {
        if self.views.has_views() {
            self.views.save(id.0, || None);
        }
    }

    /// Call this before a node is removed. The views that contain it can then still find it by
    /// name.
    #[inline]
    pub(crate) fn note_deleted_for_views(&mut self, id: NodeId) {
        if self.views.has_views() {
            self.save_for_views_slow(id);
            self.views.note_deleted(id);
        }
    }
}

impl<'a> View<'a> {
    /// Like [`Tree::node`].
    pub fn node(self, path: &str) -> Option<ViewNode<'a>> {
        if !self.undo.has_changes() || path.is_empty() || path == "/" {
            return self.tree.lookup(path).map(|id| self.existing(id));
        }

        let mut names = path.strip_prefix('/')?.split('/');
        names.try_fold(self.existing(NodeId::ROOT), |parent, name| {
            self.child(parent.id, name)
        })
    }

    fn child(self, parent: NodeId, name: &str) -> Option<ViewNode<'a>> {
        let deleted = self.undo.deleted(parent, name, self.id);
        let node = self.in_slot(deleted.or_else(|| self.tree.child(parent, name))?)?;
        // A new node may have taken the slot of an unrelated one.
        (node.record().parent == parent && node.name() == name).then_some(node)
    }

    /// The saved node if the slot has changed, and otherwise the live one. `None` if the slot was
    /// free when the view began.
    fn in_slot(self, id: NodeId) -> Option<ViewNode<'a>> {
        match self.undo.node(id.0, self.id) {
            Some(None) => None,
            saved => Some(ViewNode {
                tree: self.tree,
                id,
                saved: saved.and_then(Option::as_ref),
            }),
        }
    }

    fn existing(self, id: NodeId) -> ViewNode<'a> {
        self.in_slot(id)
            .unwrap_or_else(|| panic!("{id:?} is not in the view"))
    }

    /// Returns the node at the cursor, and moves the cursor on.
    #[inline]
    pub fn next(self, cursor: &mut ListCursor) -> Option<ViewNode<'a>> {
        cursor.left = cursor.left.checked_sub(1)?;
        let node = self.existing(cursor.next);
        cursor.next = if cursor.follows_owner {
            node.extension()
                .expect("owned nodes have an extension")
                .owner_next
        } else {
            node.record().next
        };
        Some(node)
    }

    /// Like [`View::next`] for names alone, of which it returns many at once where it can. Not API.
    #[doc(hidden)]
    #[inline]
    pub fn next_names(self, cursor: &mut ListCursor) -> Option<Names<'a>> {
        let node = self.next(cursor)?;
        if cursor.left < FEW_NAMES as usize || cursor.follows_owner {
            return Some(Names::One(node.name()));
        }

        Some(
            self.take_segment(node, cursor)
                .unwrap_or_else(|| Names::One(node.name())),
        )
    }

    /// Moves the cursor past the rest of the segment that starts with `first`. A segment is a run
    /// of siblings whose encoded names are cached. `None` if none starts there, if it has changed
    /// since the view began, or if the cache is full.
    fn take_segment(self, first: ViewNode<'a>, cursor: &mut ListCursor) -> Option<Names<'a>> {
        let segment = self
            .tree
            .segments
            .slab
            .try_get(first.record().segment(first.extension())?)?;
        if segment.first != first.id || segment.generation > self.id.0 {
            return None;
        }

        let names = match segment.encoded.get() {
            Some(encoded) => Names::Many {
                encoded,
                visited: 1,
            },
            None => Names::Many {
                encoded: self.tree.encode_segment(segment)?,
                visited: segment.count as usize,
            },
        };

        cursor.next = self.existing(segment.last).record().next;
        cursor.left -= segment.count as usize - 1;
        Some(names)
    }

    /// Replaces the content of `path` with the path of a node other than the root.
    pub fn write_path(self, mut node: ViewNode<'a>, path: &mut String) {
        let mut names = Vec::new();
        while node.id != NodeId::ROOT {
            names.push(node.name());
            node = self.existing(node.record().parent);
        }

        path.clear();
        path.extend(names.iter().rev().flat_map(|name| ["/", name]));
    }
}

impl<'a> ViewNode<'a> {
    fn record(self) -> &'a Record {
        self.saved
            .map_or_else(|| self.tree.record(self.id), |saved| &saved.record)
    }

    fn extension(self) -> Option<&'a Extension> {
        self.saved.map_or_else(
            || self.tree.extension(self.id),
            |saved| saved.extension.as_ref(),
        )
    }

    /// Unique within the view.
    pub fn slot(self) -> u32 {
        self.id.0
    }

    pub fn name(self) -> &'a str {
        self.record().content.name()
    }

    pub fn data(self) -> Option<&'a [u8]> {
        self.record().content.data()
    }

    /// Like [`crate::Node::shared_data`]. Not API.
    #[doc(hidden)]
    pub fn shared_data(self) -> Option<SharedBytes> {
        self.record().content.shared()
    }

    /// Like [`ViewNode::shared_data`], also for data that is faster to copy. Not API.
    #[doc(hidden)]
    pub fn shareable_data(self) -> Option<SharedBytes> {
        self.record().content.shared_if_separate()
    }

    pub fn stat(self) -> Stat {
        self.tree.stat_of(self.record(), self.extension())
    }

    /// Like [`Tree::acl_of`].
    pub fn acl(self) -> Option<&'a AclList> {
        let acl = self.saved.map_or_else(
            || self.tree.acls.list(self.record().acl),
            |saved| &saved.acl,
        );
        Some(acl).filter(|acl| !acl.is_empty())
    }

    /// In the order of [`crate::Node::children`].
    pub fn children(self) -> ListCursor {
        let (next, left) = self.extension().map_or((NodeId::NONE, 0), |e| {
            (e.first_child, e.num_children as usize)
        });
        ListCursor {
            next,
            left,
            follows_owner: false,
        }
    }
}
