//! The memory allocator, and how long it keeps freed memory.

use mimalloc::{MiMalloc, sys};
use std::alloc::{GlobalAlloc, Layout};
use std::ffi::c_long;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// Requests are allocated by one thread and freed by another, which the C library's allocator does
/// slowly.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// mimalloc keeps such a block resident after it is freed, until its whole page of up to 4 MiB is
/// free. Each thread has pages for each size, so a busy leader would waste many tens of MiB.
const POOLED_BYTES: RangeInclusive<usize> = 32 << 10..=512 << 10;

/// Whether those blocks go back to the system at once, which makes their next use slower.
static IS_MEMORY_SHORT: AtomicBool = AtomicBool::new(false);

/// The current memory limit, in bytes.
pub(crate) static LIMIT: AtomicU64 = AtomicU64::new(u64::MAX);

/// mimalloc's own purge delay.
const DEFAULT_DELAY_MS: c_long = 1000;

struct Allocator;

#[inline]
fn must_release(layout: Layout) -> bool {
    POOLED_BYTES.contains(&layout.size()) && IS_MEMORY_SHORT.load(Relaxed)
}

/// Returns the whole pages of a block to the system.
///
/// # Safety
/// The caller owns these bytes, and no longer needs their content.
#[cold]
unsafe fn release(block: *mut u8, size: usize) {
    // SAFETY: the call only returns a number.
    let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
    let skipped = block.addr().next_multiple_of(page) - block.addr();
    let length = size.saturating_sub(skipped) / page * page;

    if length > 0 {
        // SAFETY: the range lies within the block. If the call fails, it merely stays resident.
        unsafe { libc::madvise(block.add(skipped).cast(), length, libc::MADV_DONTNEED) };
    }
}

// SAFETY: every block comes from mimalloc and returns to it, with the caller's layout. A block is
// released only while this thread still owns it.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: by the caller's promise.
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: by the caller's promise.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller gives up a block of this layout.
        unsafe {
            if must_release(layout) {
                release(block, layout.size());
            }
            MiMalloc.dealloc(block, layout)
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller owns a block of this layout, and `size` is valid for its alignment.
        unsafe {
            if !must_release(layout) {
                return MiMalloc.realloc(block, layout, size);
            }

            let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
            if !moved.is_null() {
                moved.copy_from_nonoverlapping(block, size.min(layout.size()));
                self.dealloc(block, layout);
            }
            moved
        }
    }
}

/// Freed memory stays resident for the purge delay, and no budget counts it. A server frees up to a
/// MiB per millisecond, so this keeps it below the eighth of the limit that lies outside the
/// budget.
fn purge_delay_ms(limit_bytes: u64) -> c_long {
    ((limit_bytes >> 20).saturating_sub(256) / 8).min(DEFAULT_DELAY_MS as u64) as c_long
}

/// How many pages of one size class a thread may take back by freeing a block on them. By default
/// it takes all, and no other thread can then fill or release them, which would defeat the tree's
/// compaction.
fn reclaimed_pages_max(limit_bytes: u64) -> c_long {
    (limit_bytes >> 29).min(16) as c_long
}

/// Leaves mimalloc's options as they are. Near a lowered limit, the server calls [`purge`] instead.
pub(crate) fn set_limit(limit_bytes: u64) {
    LIMIT.store(limit_bytes, Relaxed);
}

/// Returns the free pages to the system, except those that other threads own. An idle allocator
/// never does so by itself. The server calls this whenever unused memory has grown.
pub(crate) fn purge() {
    // SAFETY: any thread may make the call.
    unsafe { sys::mi_collect(true) }

    let resident = oxkeeper_server::internal::anonymous_bytes().unwrap_or(0);
    IS_MEMORY_SHORT.store(resident > LIMIT.load(Relaxed) / 2, Relaxed);
}

/// mimalloc's variables in the environment, such as `MIMALLOC_PURGE_DELAY`, take precedence.
pub(crate) fn stay_within(limit_bytes: u64) {
    set_limit(limit_bytes);

    let reclaimed_pages = reclaimed_pages_max(limit_bytes);
    set_default(sys::mi_option_purge_delay, purge_delay_ms(limit_bytes));
    set_default(sys::mi_option_arena_purge_mult, 1);
    set_default(sys::mi_option_page_max_reclaim, reclaimed_pages);
}

/// By default, mimalloc returns memory to the system only in whole huge pages.
pub(crate) fn purge_small_ranges() {
    set_default(sys::mi_option_allow_thp, 1);
}

fn set_default(option: sys::mi_option_t, value: c_long) {
    // SAFETY: the call stores one word atomically, and checks the option's number.
    unsafe { sys::mi_option_set_default(option, value) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mimallocs_defaults_are_those_that_the_settings_assume() {
        let options = [
            sys::mi_option_purge_delay,
            sys::mi_option_arena_purge_mult,
            sys::mi_option_page_max_reclaim,
            sys::mi_option_page_cross_thread_max_reclaim,
        ];
        // SAFETY: the call only returns a number.
        let defaults = options.map(|option| unsafe { sys::mi_option_get(option) });
        assert_eq!(defaults, [DEFAULT_DELAY_MS, 4, -1, 32]);
    }

    /// With the feature `no_thp`, mimalloc turns them off before `main`. The server would take that
    /// for the operator's choice.
    #[test]
    fn mimalloc_has_not_turned_huge_pages_off() {
        // SAFETY: the call only returns a number.
        assert_ne!(unsafe { sys::mi_option_get(sys::mi_option_allow_thp) }, 0);
    }

    /// This needs `MIMALLOC_DEFINES` from `.cargo/config.toml`.
    #[test]
    fn a_large_block_has_the_size_that_the_budget_counts() {
        let block = vec![0_u8; 81 << 10];
        // SAFETY: the block comes from mimalloc.
        let size = unsafe { sys::mi_usable_size(block.as_ptr().cast()) };
        assert_eq!(size, 96 << 10);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_release_drops_the_pages_of_its_block_and_none_of_its_neighbours() {
        let mut bytes = vec![1_u8; 500_000];
        // SAFETY: the range lies within the vector.
        unsafe { release(bytes.as_mut_ptr().add(100_001), 300_000) };

        assert!(!bytes[..100_001].contains(&0) && !bytes[400_001..].contains(&0));
        assert!(!bytes[170_000..330_000].contains(&1));
    }

    #[test]
    fn only_small_limits_shorten_the_delay() {
        assert_eq!(
            [128 << 20, 1 << 30, 16 << 30].map(purge_delay_ms),
            [0, 96, DEFAULT_DELAY_MS]
        );
    }
}
