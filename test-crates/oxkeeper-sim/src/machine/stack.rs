//! Coroutine stacks. They start at different page offsets; otherwise the few hot lines of all
//! threads would evict each other from the CPU cache.

use corosensei::stack::{DefaultStack, STACK_ALIGNMENT, Stack, StackPointer};

/// Bytes. Only what is touched takes memory.
const STACK_BYTES: usize = 512 << 10;
const PAGE_BYTES: usize = 4096;

/// A prime number of cache lines.
const STEP_BYTES: usize = 13 * 64;

pub(crate) struct ThreadStack {
    stack: DefaultStack,
    /// Unused bytes at the base.
    free: usize,
}

impl ThreadStack {
    /// `number` counts the stacks allocated before.
    pub(crate) fn new(number: usize) -> ThreadStack {
        let stack = DefaultStack::new(STACK_BYTES).expect("there is memory for a stack");
        let free = number * STEP_BYTES % PAGE_BYTES;
        assert!(free.is_multiple_of(STACK_ALIGNMENT));
        ThreadStack { stack, free }
    }
}

// SAFETY: it is the system's own stack with its guard page, less than a page shorter at its
// beginning.
unsafe impl Stack for ThreadStack {
    fn base(&self) -> StackPointer {
        StackPointer::new(self.stack.base().get() - self.free)
            .expect("no stack begins at the first page")
    }

    fn limit(&self) -> StackPointer {
        self.stack.limit()
    }
}
