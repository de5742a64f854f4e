//! The paths that one connection watches, as a sparse bitmap.
//!
//! Paths that are watched together get neighbouring IDs, so the set is usually far smaller than a
//! table of IDs. That keeps it in the CPU cache while a large number of watches fire.

use super::paths::{PathId, spread};
use hashbrown::HashTable;

#[derive(Clone, Copy)]
struct Block {
    /// The IDs' common part.
    number: u32,
    /// Never zero.
    bits: u32,
}

#[derive(Default)]
pub(super) struct PathSet {
    blocks: HashTable<Block>,
    len: usize,
}

/// The number of the path's block, and its bit in that block.
fn locate(path: PathId) -> (u32, u32) {
    (path.0 / u32::BITS, 1 << (path.0 % u32::BITS))
}

fn hash(block: &Block) -> u64 {
    spread(block.number)
}

impl PathSet {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// In no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = PathId> + '_ {
        self.blocks.iter().flat_map(|&Block { number, bits }| {
            // Each step clears the lowest set bit.
            let rests = std::iter::successors(Some(bits), |bits| {
                Some(bits & (bits - 1)).filter(|rest| *rest != 0)
            });
            rests.map(move |rest| PathId(number * u32::BITS + rest.trailing_zeros()))
        })
    }

    /// The path must not be in the set.
    pub(crate) fn insert(&mut self, path: PathId) {
        let (number, bit) = locate(path);
        let entry = self
            .blocks
            .entry(spread(number), |block| block.number == number, hash);
        let block = entry.or_insert(Block { number, bits: 0 }).into_mut();
        assert_eq!(block.bits & bit, 0, "{path:?} is in the set");
        block.bits |= bit;
        self.len += 1;
    }

    /// The path must be in the set.
    pub(crate) fn remove(&mut self, path: PathId) {
        let (number, bit) = locate(path);
        let found = self.blocks.find_entry(spread(number), |block| {
            block.number == number && block.bits & bit != 0
        });
        let mut entry = found.unwrap_or_else(|_| panic!("{path:?} is not in the set"));

        self.len -= 1;
        entry.get_mut().bits &= !bit;
        if entry.get().bits == 0 {
            entry.remove();
            if self.blocks.capacity() > 64 && self.blocks.len() * 8 < self.blocks.capacity() {
                self.blocks.shrink_to(self.blocks.len() * 2, hash);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn agrees_with_a_plain_set() {
        let mut set = PathSet::default();
        let mut model = BTreeSet::new();
        for step in 0..20_000u32 {
            let id = step.wrapping_mul(2_654_435_761) % 5000;
            if model.insert(id) {
                set.insert(PathId(id));
            } else {
                model.remove(&id);
                set.remove(PathId(id));
            }
            assert_eq!(set.len(), model.len());
            if step % 500 == 0 {
                assert_eq!(BTreeSet::from_iter(set.iter().map(|path| path.0)), model);
            }
        }
    }
}
