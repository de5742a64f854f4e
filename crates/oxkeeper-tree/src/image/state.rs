//! What a tree keeps for each frozen image.

use crate::node::AclIndex;
use crate::saved::SavedNodes;
use oxkeeper_types::{AclList, Millis, SessionId, Zxid};

/// Identifies a frozen image. Never reused within a tree.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ImageId(pub(super) u64);

/// A bit per slot.
#[derive(Debug)]
pub(super) struct SlotSet(Vec<u64>);

impl SlotSet {
    pub(super) fn new(slots: u32) -> SlotSet {
        SlotSet(vec![0; (slots as usize).div_ceil(64)])
    }

    pub(super) fn contains(&self, slot: u32) -> bool {
        self.0[slot as usize / 64] >> (slot % 64) & 1 == 1
    }

    pub(super) fn insert(&mut self, slot: u32) {
        self.0[slot as usize / 64] |= 1 << (slot % 64);
    }
}

pub(crate) struct Image {
    pub(super) id: ImageId,
    pub(super) zxid: Zxid,
    pub(super) digest: u64,
    pub(super) sessions: Vec<(SessionId, Millis)>,
    pub(super) acls: Vec<(AclIndex, AclList)>,
    /// Slots from here on were first used after the image was frozen.
    pub(super) slots: u32,
    pub(super) nodes: usize,
    pub(crate) saved: SavedNodes,
    /// The slots that [`Tree::free_written`] has given up: all below a bound, and single ones above
    /// it.
    pub(super) written_below: u32,
    pub(super) written: SlotSet,
}

impl Image {
    /// Whether the slot belongs to the image and may still have to be written.
    pub(super) fn needs(&self, slot: u32) -> bool {
        (self.written_below..self.slots).contains(&slot) && !self.written.contains(slot)
    }
}
