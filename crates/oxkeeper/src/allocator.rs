//! The memory allocator, and how long it keeps freed memory.

use std::ffi::{c_int, c_long};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Requests are allocated by one thread and freed by another, which the C library's allocator does
/// slowly.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The current memory limit, in bytes.
pub(crate) static LIMIT: AtomicU64 = AtomicU64::new(u64::MAX);

/// `mi_option_purge_delay` in `mimalloc.h`, for which the `mimalloc` crate has no binding.
const PURGE_DELAY: c_int = 15;
const DEFAULT_DELAY_MS: c_long = 1000;

/// `mi_option_page_max_reclaim`
const PAGE_MAX_RECLAIM: c_int = 41;

unsafe extern "C" {
    fn mi_option_set_default(option: c_int, value: c_long);
    fn mi_collect(force: bool);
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

/// mimalloc's options cannot change while threads run. Near a lowered limit, the server calls
/// [`purge`] instead.
pub(crate) fn set_limit(limit_bytes: u64) {
    LIMIT.store(limit_bytes, Relaxed);
}

/// Returns the free pages to the system, except those that other threads own. An idle allocator
/// never does so by itself.
pub(crate) fn purge() {
    // SAFETY: the signature is that of `mimalloc.h`, and any thread may make the call.
    unsafe { mi_collect(true) }
}

/// `MIMALLOC_PURGE_DELAY` and `MIMALLOC_PAGE_MAX_RECLAIM` in the environment take precedence.
///
/// # Safety
/// No other thread may run, because mimalloc's options are not atomic.
pub(crate) unsafe fn stay_within(limit_bytes: u64) {
    set_limit(limit_bytes);

    // SAFETY: the signature is that of `mimalloc.h`. The call stores one word, and checks the
    // option's number.
    unsafe {
        mi_option_set_default(PURGE_DELAY, purge_delay_ms(limit_bytes));
        mi_option_set_default(PAGE_MAX_RECLAIM, reclaimed_pages_max(limit_bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    unsafe extern "C" {
        fn mi_option_get(option: c_int) -> c_long;
    }

    #[test]
    fn the_options_have_not_been_renumbered() {
        // SAFETY: the signature is that of `mimalloc.h`, and the call checks the option's number.
        let defaults = [PURGE_DELAY, PAGE_MAX_RECLAIM, PAGE_MAX_RECLAIM + 1]
            .map(|option| unsafe { mi_option_get(option) });
        assert_eq!(defaults, [DEFAULT_DELAY_MS, -1, 32]);
    }

    #[test]
    fn only_small_limits_shorten_the_delay() {
        assert_eq!(
            [128 << 20, 1 << 30, 16 << 30].map(purge_delay_ms),
            [0, 96, DEFAULT_DELAY_MS]
        );
    }
}
