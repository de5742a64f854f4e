//! Returns the memory of deleted nodes to the allocator, in short steps between which the tree may
//! change.
//!
//! Every node keeps its ID, so neither reads, images nor views can observe it.

use crate::relocation::Relocation;
use crate::tree::Tree;

/// The work of one step, in copied bytes. Tests interleave the smallest steps with transactions.
const STEP_WORK: usize = if cfg!(test) { 1 } else { 1 << 20 };

/// What looking at a slot or a table costs.
const POSITION_WORK: usize = 16;

/// The progress of one pass of [`Tree::compact`].
#[derive(Debug, Default)]
pub struct Compaction {
    phase: Phase,
    position: usize,
    relocation: Relocation,
}

/// The phases of a pass, in order. The tables are the slabs' chunks and the index's shards.
/// Counting finds the allocator's sparse pages, and moving reallocates the blocks on them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    #[default]
    ShrinkTables,
    CountTables,
    CountNodes,
    MoveTables,
    MoveNodes,
    Done,
}

impl Compaction {
    fn next_phase(&mut self) {
        self.position = 0;
        self.phase = match self.phase {
            Phase::ShrinkTables => Phase::CountTables,
            Phase::CountTables => Phase::CountNodes,
            Phase::CountNodes => {
                self.relocation.end_census();
                Phase::MoveTables
            }
            Phase::MoveTables => Phase::MoveNodes,
            Phase::MoveNodes | Phase::Done => Phase::Done,
        };
    }
}

impl Tree {
    /// Runs one step of a pass that shrinks the tables and defragments the heap. Returns whether
    /// more steps are left. Not API.
    #[doc(hidden)]
    pub fn compact(&mut self, pass: &mut Compaction) -> bool {
        let tables = self.nodes.chunk_count().max(self.index.shard_count());
        let slots = self.slot_count();
        pass.relocation.work = 0;

        while pass.relocation.work < STEP_WORK {
            let at = pass.position;
            let relocation = &mut pass.relocation;
            pass.position += 1;
            relocation.work += POSITION_WORK;

            match pass.phase {
                Phase::ShrinkTables if at < tables => {
                    relocation.work +=
                        self.nodes.pack(at) + self.extensions.pack(at) + self.index.shrink(at);
                }
                Phase::CountTables | Phase::MoveTables if at < tables => {
                    self.nodes.relocate(at, relocation);
                    self.extensions.relocate(at, relocation);
                    self.index.relocate(at, relocation);
                }
                Phase::CountNodes | Phase::MoveNodes if at < slots => {
                    if self.nodes.try_get(at as u32).is_some() {
                        self.nodes.get_mut(at as u32).content.relocate(relocation);
                    }
                }
                Phase::Done => return false,
                _ => pass.next_phase(),
            }
        }

        true
    }
}
