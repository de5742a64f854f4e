//! Measures the heap of each simulated server.
//!
//! The allocator ends every block with a byte that names its owner: the machine whose thread
//! allocated it, or the simulator. The block counts for that owner until any thread frees it.

use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;

/// The owner of the networks, the disks, the checkers and all machines that are not measured.
const SIMULATOR: u8 = 0;

#[global_allocator]
static ALLOCATOR: Tagging = Tagging;

thread_local! {
    static OWNER: Cell<u8> = const { Cell::new(SIMULATOR) };
    static BYTES: [Cell<i64>; 256] = const { [const { Cell::new(0) }; 256] };
    /// The last owner that was handed out.
    static NEWEST: Cell<u8> = const { Cell::new(SIMULATOR) };
}

/// The heap of one server process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Heap(u8);

impl Heap {
    /// Owners are reused only after 255 processes, which is more than a run measures.
    pub(super) fn new() -> Heap {
        let owner = NEWEST.get() % u8::MAX + 1;
        NEWEST.set(owner);
        BYTES.with(|bytes| bytes[usize::from(owner)].set(0));
        Heap(owner)
    }

    pub(crate) fn bytes(self) -> u64 {
        let bytes = BYTES.with(|bytes| bytes[usize::from(self.0)].get());
        bytes.max(0).unsigned_abs()
    }
}

/// Runs `work`, and charges what it allocates to `heap` or else to the simulator.
#[inline]
pub(super) fn within<R>(heap: Option<Heap>, work: impl FnOnce() -> R) -> R {
    struct Restore(u8);

    impl Drop for Restore {
        fn drop(&mut self) {
            OWNER.set(self.0);
        }
    }

    let _restore = Restore(OWNER.replace(heap.map_or(SIMULATOR, |heap| heap.0)));
    work()
}

/// For the simulator's own work on a server's thread, which must not park meanwhile.
#[inline]
pub(super) fn unmeasured<R>(work: impl FnOnce() -> R) -> R {
    within(None, work)
}

/// Whether the running thread's allocations count for a server.
pub(super) fn is_measuring() -> bool {
    OWNER.get() != SIMULATOR
}

#[inline]
fn count(owner: u8, change: i64) {
    if owner != SIMULATOR {
        BYTES.with(|bytes| bytes[usize::from(owner)].update(|bytes| bytes + change));
    }
}

#[inline]
fn with_tag(layout: Layout) -> Layout {
    Layout::from_size_align(layout.size() + 1, layout.align())
        .unwrap_or_else(|_| std::process::abort())
}

/// # Safety
///
/// `block` is null, or has `size + 1` bytes.
#[inline]
unsafe fn tag(block: *mut u8, size: usize, owner: u8) -> *mut u8 {
    if !block.is_null() {
        // SAFETY: this is the block's last byte.
        unsafe { block.add(size).write(owner) };
        count(owner, size as i64);
    }
    block
}

struct Tagging;

// SAFETY: every call goes to mimalloc with the same alignment and one more byte, which the caller
// does not know of and therefore leaves alone.
unsafe impl GlobalAlloc for Tagging {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the size is not zero, and the block has room for its tag.
        unsafe { tag(MiMalloc.alloc(with_tag(layout)), layout.size(), OWNER.get()) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the block was allocated and tagged with this layout.
        unsafe {
            count(block.add(layout.size()).read(), -(layout.size() as i64));
            MiMalloc.dealloc(block, with_tag(layout));
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the block was allocated and tagged with this layout, and the new one has room
        // for its tag.
        unsafe {
            let owner = block.add(layout.size()).read();
            let moved = MiMalloc.realloc(block, with_tag(layout), size + 1);
            if !moved.is_null() {
                count(owner, -(layout.size() as i64));
            }
            tag(moved, size, owner)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::hint::black_box;

    #[test]
    fn a_block_counts_for_its_first_owner_until_it_is_freed() {
        let heap = Heap::new();
        let (mut owned, other) = within(Some(heap), || {
            let owned = black_box(Vec::<u8>::with_capacity(1000));
            (owned, unmeasured(|| black_box(vec![0_u8; 500])))
        });
        assert_eq!(heap.bytes(), 1000);

        owned.reserve_exact(3000);
        assert_eq!(heap.bytes(), 3000);

        drop((owned, other));
        assert_eq!(heap.bytes(), 0);
    }
}
