//! The old state that a tree keeps for each view.

use crate::node::{Extension, NodeId, Record};
use oxkeeper_types::AclList;
use std::collections::BTreeMap;

/// Identifies a state of the tree. Never reused, even by a tree that replaces it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ViewId(pub(crate) u64);

/// What has changed since a view began.
pub(crate) struct Undo {
    /// By slot. `None`: the slot was free.
    pub(super) nodes: BTreeMap<u32, Option<SavedNode>>,
    /// The nodes of the view that the index no longer has, by the parent's slot.
    pub(super) deleted: BTreeMap<u32, BTreeMap<Box<str>, NodeId>>,
    pub(crate) bytes: usize,
}

/// An entry of [`Undo::nodes`], whose pages may be half empty.
pub(super) const ENTRY_BYTES: usize = 2 * size_of::<SavedNode>();

impl Undo {
    pub(super) const fn new() -> Undo {
        Undo {
            nodes: BTreeMap::new(),
            deleted: BTreeMap::new(),
            bytes: 0,
        }
    }
}

pub(super) struct SavedNode {
    pub(super) record: Record,
    pub(super) extension: Option<Extension>,
    pub(super) acl: AclList,
}
