//! Counts a thread's allocations and task polls, for tests that bound them.

#![expect(unsafe_code, reason = "a global allocator")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
    pub(crate) static TASK_POLLS: Cell<u64> = const { Cell::new(0) };
}

/// This thread's calls of a [`CountingAllocator`] that asked for memory.
pub fn allocations() -> u64 {
    ALLOCATIONS.get()
}

/// The tasks that this thread's executor has polled. Only the default engine counts them.
pub fn task_polls() -> u64 {
    TASK_POLLS.get()
}

pub struct CountingAllocator<A>(pub A);

// SAFETY: every call goes to `A` unchanged. The counter has no destructor, so it never allocates.
unsafe impl<A: GlobalAlloc> GlobalAlloc for CountingAllocator<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: the caller's promises are passed on.
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: the caller's promises are passed on.
        unsafe { self.0.realloc(block, layout, size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller's promises are passed on.
        unsafe { self.0.dealloc(block, layout) }
    }
}
