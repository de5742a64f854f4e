//! The pre-images of one frozen image, queued so that they can be written early and freed.
//!
//! A slot is queued at its first change, and again when its node is deleted. Children are deleted
//! before their parent, so a deleted parent's name stays available until all of their paths have
//! been written.

use crate::content::{Content, content_bytes};
use crate::node::{AclIndex, NodeId};
use crate::sizes::PRE_IMAGE_BYTES;
use oxkeeper_types::StatPersisted;
use std::collections::VecDeque;

/// Slots per table.
const TABLE: usize = 256;

pub(crate) struct PreImage {
    pub parent: NodeId,
    pub content: Content,
    pub stat: StatPersisted,
    pub acl: AclIndex,
}

pub(crate) struct Saved {
    slot: u32,
    /// How often the slot is in the queue.
    queued: u8,
    /// The slot no longer holds the image's node.
    is_gone: bool,
    /// `None` if the slot was empty when the image was frozen.
    pub node: Option<Box<PreImage>>,
}

impl Saved {
    fn bytes(&self) -> usize {
        self.node.as_ref().map_or(2 * size_of::<Saved>(), |node| {
            PRE_IMAGE_BYTES + content_bytes(&node.content)
        })
    }
}

/// Sorted by slot.
pub(crate) type SavedTable = Vec<Saved>;

pub(crate) struct SavedNodes {
    tables: Vec<SavedTable>,
    queue: VecDeque<u32>,
    /// How many slots have left the queue.
    dequeued: usize,
    pub count: usize,
    pub bytes: usize,
}

fn search(table: &SavedTable, slot: u32) -> Result<usize, usize> {
    table.binary_search_by_key(&slot, |saved| saved.slot)
}

impl SavedNodes {
    pub(crate) fn new(slots: u32) -> SavedNodes {
        let tables = (0..(slots as usize).div_ceil(TABLE))
            .map(|_| Vec::new())
            .collect();
        SavedNodes {
            tables,
            queue: VecDeque::new(),
            dequeued: 0,
            count: 0,
            bytes: 0,
        }
    }

    pub(crate) fn get(&self, slot: u32) -> Option<&Saved> {
        let table = &self.tables[slot as usize / TABLE];
        search(table, slot).ok().map(|at| &table[at])
    }

    /// Saves `node` unless the slot already has a pre-image.
    pub(crate) fn save(
        &mut self,
        slot: u32,
        is_gone: bool,
        node: impl FnOnce() -> Option<Box<PreImage>>,
    ) {
        let table = &mut self.tables[slot as usize / TABLE];
        match search(table, slot) {
            Err(at) => {
                table.insert(
                    at,
                    Saved {
                        slot,
                        queued: 1,
                        is_gone,
                        node: node(),
                    },
                );
                self.count += 1;
                self.bytes += table[at].bytes();
            }
            Ok(at) if is_gone && !table[at].is_gone => {
                table[at].is_gone = true;
                table[at].queued += 1;
            }
            Ok(_) => return,
        }

        self.queue.push_back(slot);
    }

    /// The slot at this position, counted from the first that was ever queued.
    pub(crate) fn queued(&self, position: usize) -> Option<u32> {
        self.queue.get(position - self.dequeued).copied()
    }

    /// Takes the oldest slot if its position is before `end`, and frees its pre-image unless it is
    /// queued again.
    pub(crate) fn dequeue_before(&mut self, end: usize) -> Option<u32> {
        if self.dequeued >= end {
            return None;
        }
        let slot = self.queue.pop_front()?;
        self.dequeued += 1;

        let table = &mut self.tables[slot as usize / TABLE];
        let at = search(table, slot).expect("a queued slot has a pre-image");
        table[at].queued -= 1;
        if table[at].queued == 0 {
            self.count -= 1;
            self.bytes -= table.remove(at).bytes();
        }
        if table.len() <= table.capacity() / 4 {
            table.shrink_to_fit();
        }

        Some(slot)
    }

    pub(crate) fn into_tables(self) -> impl Iterator<Item = SavedTable> {
        self.tables.into_iter().filter(|table| !table.is_empty())
    }
}
