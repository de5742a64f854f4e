//! The old states of nodes that a tree keeps for its views.
//!
//! A change is recorded once, under the newest view, however many views there are. A view finds its
//! state in the first record under itself or a later view.

use crate::content::{Content, content_bytes, separate_bytes};
use crate::node::{Extension, NodeId, Record};
use crate::sizes::acl_bytes;
use oxkeeper_types::AclList;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// Identifies a state of the tree. Never reused, even by a tree that replaces it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ViewId(pub(crate) u64);

const LAST_VIEW: ViewId = ViewId(u64::MAX);

/// An entry of [`Undo::nodes`] and of [`Recorded::nodes`], both of which may be half empty.
const ENTRY_BYTES: usize = 2 * (size_of::<((u32, ViewId), SavedNode)>() + size_of::<u32>());

/// The parent's slot, and the name.
type Child = (u32, Box<str>);

pub(crate) struct Undo {
    views: BTreeMap<ViewId, Recorded>,
    /// By slot. `None`: the slot was free.
    nodes: BTreeMap<(u32, ViewId), Option<SavedNode>>,
    /// The nodes that the index no longer has.
    deleted: BTreeMap<(Child, ViewId), NodeId>,
    /// The large values and the ACLs of `nodes`, by address.
    shared: BTreeMap<usize, Shared>,
    bytes: usize,
}

#[derive(Default)]
struct Shared {
    holders: usize,
    /// Zero while the tree has it too.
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
}

impl SavedNode {
    /// Without what it shares.
    fn bytes(&self) -> usize {
        let content = &self.record.content;
        let separate = content.separate_data();
        content_bytes(content) - separate.map_or(0, |data| separate_bytes(data.len()))
    }

    fn shared_addresses(&self) -> impl Iterator<Item = usize> {
        let data = self.record.content.separate_data().map(address);
        data.into_iter().chain([address(&self.acl)])
    }
}

impl Undo {
    pub(crate) const fn new() -> Undo {
        Undo {
            views: BTreeMap::new(),
            nodes: BTreeMap::new(),
            deleted: BTreeMap::new(),
            shared: BTreeMap::new(),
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
        let Some((&newest, recorded)) = self.views.iter_mut().next_back() else {
            return;
        };
        let Entry::Vacant(entry) = self.nodes.entry((slot, newest)) else {
            return;
        };

        recorded.nodes.push(slot);
        self.bytes += ENTRY_BYTES;
        if let Some(node) = entry.insert(node()) {
            self.bytes += node.bytes();
            for address in node.shared_addresses() {
                self.shared.entry(address).or_default().holders += 1;
            }
        }
    }

    /// Call this when the tree stops using the content's data.
    #[inline]
    pub(crate) fn note_dropped_data(&mut self, content: &Content) {
        if self.has_views()
            && let Some(data) = content.separate_data()
        {
            self.count_if_kept(address(data), separate_bytes(data.len()));
        }
    }

    /// Call this when no node of the tree has the list any more.
    pub(crate) fn note_dropped_acl(&mut self, list: &AclList) {
        self.count_if_kept(address(list), acl_bytes(list));
    }

    fn count_if_kept(&mut self, address: usize, bytes: usize) {
        if let Some(shared) = self.shared.get_mut(&address) {
            shared.bytes += bytes;
            self.bytes += bytes;
        }
    }

    fn forget(&mut self, node: Option<SavedNode>) {
        self.bytes -= ENTRY_BYTES;
        let Some(node) = node else { return };

        self.bytes -= node.bytes();
        for address in node.shared_addresses() {
            let shared = self.shared.get_mut(&address).expect("it is held");
            shared.holders -= 1;
            if shared.holders == 0 {
                self.bytes -= shared.bytes;
                self.shared.remove(&address);
            }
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
            match previous.filter(|previous| !self.nodes.contains_key(&(slot, *previous))) {
                Some(previous) => {
                    self.nodes.insert((slot, previous), node);
                    self.recorded(previous).nodes.push(slot);
                }
                None => self.forget(node),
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

fn address<T>(items: &[T]) -> usize {
    items.as_ptr().addr()
}

/// The name is kept twice.
fn deleted_bytes((_, name): &Child) -> usize {
    2 * (size_of::<(Child, ViewId, NodeId)>() + name.len())
}
