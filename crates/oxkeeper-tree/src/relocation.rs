//! Chooses the allocations to move, so that the allocator can release their pages.
//!
//! mimalloc keeps each size class on its own pages, and one surviving block keeps a whole page
//! resident. A census of the addresses finds the sparse pages, and their blocks are then allocated
//! again. The allocator fills the holes of one page after another before it takes a new one, so
//! this needs no further memory. A page that receives a block keeps all that it has, and the other
//! sparse pages end up empty. With another allocator the moves are harmless.

use crate::sizes::block_bytes;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// What looking at an allocation costs, in copied bytes.
const VISIT_WORK: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Page {
    block_bytes: usize,
    bytes: usize,
    number: usize,
}

impl Page {
    /// `None` for an allocation that shares its page with no other.
    fn of(address: usize, size: usize) -> Option<Page> {
        // mimalloc's small, medium and large pages, by the block's size in KiB.
        let bytes = match size.div_ceil(1 << 10) {
            1..=10 => 64 << 10,
            11..=80 => 512 << 10,
            81..=512 => 4 << 20,
            _ => return None,
        };

        Some(Page {
            block_bytes: block_bytes(size),
            bytes,
            number: address / bytes,
        })
    }
}

#[derive(Debug, Default)]
pub(crate) struct Relocation {
    /// The number of blocks on each page. After the census, only the pages to empty remain.
    pages: HashMap<Page, usize, FixedState>,
    is_moving: bool,
    /// In copied bytes, since the caller last reset it.
    pub work: usize,
}

impl Relocation {
    /// mimalloc reuses the holes of a page only once they exceed an eighth of it.
    pub(crate) fn end_census(&mut self) {
        self.pages
            .retain(|page, blocks| *blocks * page.block_bytes < page.bytes / 8 * 7);
        self.is_moving = true;
    }

    /// Counts or moves one allocation. `reallocate` returns the new address.
    pub(crate) fn visit(
        &mut self,
        address: usize,
        size: usize,
        reallocate: impl FnOnce() -> usize,
    ) {
        self.work += VISIT_WORK;
        let Some(page) = Page::of(address, size) else {
            return;
        };

        if !self.is_moving {
            *self.pages.entry(page).or_default() += 1;
        } else if self.pages.contains_key(&page) {
            self.work += VISIT_WORK + size;
            // The page that receives the block is filling up, so it is no longer to be emptied.
            let new_address = reallocate();
            self.pages.remove(&Page {
                number: new_address / page.bytes,
                ..page
            });
        }
    }

    pub(crate) fn visit_vec<T>(&mut self, values: &mut Vec<T>) {
        self.visit(
            values.as_ptr().addr(),
            values.capacity() * size_of::<T>(),
            || {
                let mut moved = Vec::with_capacity(values.capacity());
                moved.append(values);
                *values = moved;
                values.as_ptr().addr()
            },
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_leave_only_sparse_pages_that_have_received_none() {
        const BLOCK: usize = 1 << 10;
        let full_page = 0..64;
        let blocks = Vec::from_iter(full_page.chain([64, 65, 128, 129, 192]));
        let mut relocation = Relocation::default();
        for block in &blocks {
            relocation.visit(block * BLOCK, BLOCK, || panic!("the census moves nothing"));
        }
        relocation.end_census();

        let mut moved = Vec::new();
        for block in blocks {
            relocation.visit(block * BLOCK, BLOCK, || {
                moved.push(block);
                (130 + moved.len()) * BLOCK
            });
        }

        assert_eq!(moved, [64, 65, 192]);
    }
}
