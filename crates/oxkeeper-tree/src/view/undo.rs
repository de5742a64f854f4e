//! The old states of nodes that a tree keeps for its views.
//!
//! A change is recorded once, under the newest view, however many views there are. A view finds its
//! state in the first record under itself or a later view.

use crate::content::content_bytes;
use crate::node::{Extension, NodeId, Record};
use oxkeeper_types::AclList;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// Identifies a state of the tree. Never reused, even by a tree that replaces it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ViewId(pub(crate) u64);

const LAST_VIEW: ViewId = ViewId(u64::MAX);

/// An entry of [`Undo::nodes`], whose pages may be half empty.
const ENTRY_BYTES: usize = 2 * size_of::<SavedNode>();

/// The parent's slot, and the name.
type Child = (u32, Box<str>);

pub(crate) struct Undo {
    views: BTreeMap<ViewId, Recorded>,
    /// By slot. `None`: the slot was free.
    nodes: BTreeMap<(u32, ViewId), Option<SavedNode>>,
    /// The nodes that the index no longer has.
    deleted: BTreeMap<(Child, ViewId), NodeId>,
    bytes: usize,
}

/// The keys of the records under one view.
#[derive(Default)]
struct Recorded {
    nodes: Vec<u32>,
    deleted: Vec<Child>,
}

pub(super) struct SavedNode {
    pub(super) record: Record,
    pub(super) extension: Option<Extension>,
    pub(super) acl: AclList,
    /// Its part of that list, which may outlive its place in the tree.
    pub(super) acl_bytes: usize,
}

impl Undo {
    pub(crate) const fn new() -> Undo {
        Undo {
            views: BTreeMap::new(),
            nodes: BTreeMap::new(),
            deleted: BTreeMap::new(),
            bytes: 0,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    #[inline]
    pub(crate) fn has_views(&self) -> bool {
        !self.views.is_empty()
    }

    /// Oldest first.
    pub(super) fn views(&self) -> impl Iterator<Item = ViewId> {
        self.views.keys().copied()
    }

    pub(super) fn has(&self, view: ViewId) -> bool {
        self.views.contains_key(&view)
    }

    #[inline]
    pub(super) fn has_changes(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// The view must be newer than all others.
    pub(super) fn add(&mut self, view: ViewId) {
        self.views.insert(view, Recorded::default());
    }

    /// What the slot held in this view, if it has changed since.
    #[inline]
    pub(super) fn node(&self, slot: u32, view: ViewId) -> Option<&Option<SavedNode>> {
        if !self.has_changes() {
            return None;
        }

        let mut later = self.nodes.range((slot, view)..=(slot, LAST_VIEW));
        later.next().map(|(_, saved)| saved)
    }

    /// The first node of this name that was deleted after the view began.
    pub(super) fn deleted(&self, parent: NodeId, name: &str, view: ViewId) -> Option<NodeId> {
        if self.deleted.is_empty() {
            return None;
        }

        let first = ((parent.0, name.into()), view);
        let ((child, _), id) = self.deleted.range(&first..).next()?;
        (*child == first.0).then_some(*id)
    }

    /// Records what the slot holds, unless it has already changed since the newest view began.
    pub(super) fn save(&mut self, slot: u32, node: impl FnOnce() -> Option<SavedNode>) {
        if let Some(&newest) = self.views.keys().next_back() {
            self.save_under(newest, slot, node);
        }
    }

    fn save_under(&mut self, view: ViewId, slot: u32, node: impl FnOnce() -> Option<SavedNode>) {
        if let Entry::Vacant(entry) = self.nodes.entry((slot, view)) {
            self.bytes += saved_bytes(entry.insert(node()));
            self.recorded(view).nodes.push(slot);
        }
    }

    /// Follows [`Undo::save`] for a node that is about to be removed.
    pub(super) fn note_deleted(&mut self, id: NodeId) {
        if let Some(&newest) = self.views.keys().next_back() {
            self.note_deleted_under(newest, id);
        }
    }

    /// The node that the view has in this slot is gone, even if it is an earlier one.
    fn note_deleted_under(&mut self, view: ViewId, id: NodeId) {
        let Some(Some(SavedNode { record, .. })) = self.node(id.0, view) else {
            return;
        };

        let child: Child = (record.parent.0, record.content.name().into());
        if let Entry::Vacant(entry) = self.deleted.entry((child.clone(), view)) {
            entry.insert(id);
            self.bytes += deleted_bytes(&child);
            self.recorded(view).deleted.push(child);
        }
    }

    fn recorded(&mut self, view: ViewId) -> &mut Recorded {
        self.views.get_mut(&view).expect("the view is kept")
    }

    /// Drops the view if it is kept. The previous one inherits the records that it needs.
    pub(super) fn remove(&mut self, view: ViewId) {
        let Some(recorded) = self.views.remove(&view) else {
            return;
        };
        if self.views.is_empty() {
            *self = Undo::new();
            return;
        }

        let previous = self.views.range(..view).next_back().map(|(id, _)| *id);
        for slot in recorded.nodes {
            let node = self.nodes.remove(&(slot, view)).expect("it is recorded");
            self.bytes -= saved_bytes(&node);
            if let Some(previous) = previous {
                self.save_under(previous, slot, || node);
            }
        }

        for child in recorded.deleted {
            self.bytes -= deleted_bytes(&child);
            let id = self.deleted.remove(&(child, view)).expect("it is recorded");
            if let Some(previous) = previous {
                self.note_deleted_under(previous, id);
            }
        }
    }

    /// The oldest view needs the most records.
    pub(crate) fn remove_oldest(&mut self) {
        if let Some(&oldest) = self.views.keys().next() {
            self.remove(oldest);
        }
    }
}

fn saved_bytes(node: &Option<SavedNode>) -> usize {
    let bytes_of = |node: &SavedNode| content_bytes(&node.record.content) + node.acl_bytes;
    ENTRY_BYTES + node.as_ref().map_or(0, bytes_of)
}

/// The name is kept twice.
fn deleted_bytes((_, name): &Child) -> usize {
    2 * (size_of::<(Child, ViewId, NodeId)>() + name.len())
}
