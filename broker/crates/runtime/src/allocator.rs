//! Bounds the freed memory that the allocator keeps resident.
//!
//! An allocator keeps freed blocks for each thread and size, which saves page faults. With buffers of
//! many sizes, it can keep as much as is in use, and a cgroup counts all of it. So while the process
//! is above a threshold, the pages of each large block go back to the kernel when it is freed.

#![expect(unsafe_code, reason = "a global allocator")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{Mode, OFlags};
use rustix::param::page_size;

use crate::memory::release_pages;

/// Smaller blocks are not worth a system call.
const LARGE_BYTES: usize = 32 << 10;
/// A thread measures again when it has freed this fraction of the distance to the threshold.
const HEADROOM_DIVISOR: u64 = 32;
/// It frees at least this much between two measurements.
const MIN_FREED_BYTES: u64 = 1 << 20;

static THRESHOLD: AtomicU64 = AtomicU64::new(u64::MAX);

// These have no destructors, so they never allocate.
thread_local! {
    static BYTES_UNTIL_MEASUREMENT: Cell<u64> = const { Cell::new(0) };
    static RELEASES_ALL: Cell<bool> = const { Cell::new(false) };
    static IS_ABOVE_THRESHOLD: Cell<bool> = const { Cell::new(false) };
}

/// Wraps a program's allocator, so that [`release_freed_memory_above`] has an effect.
#[derive(Debug)]
pub struct ReleasingAllocator<A>(A);

impl<A> ReleasingAllocator<A> {
    pub const fn new(allocator: A) -> Self {
        Self(allocator)
    }
}

impl<A: GlobalAlloc> ReleasingAllocator<A> {
    /// # Safety
    /// As for [`GlobalAlloc::dealloc`].
    #[cold]
    #[inline(never)]
    unsafe fn dealloc_large(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller owns the block until it is freed, and does not read it again.
        unsafe {
            if RELEASES_ALL.get() || should_release(layout.size()) {
                release_pages(NonNull::new_unchecked(block), layout.size());
            }
            self.0.dealloc(block, layout);
        }
    }
}

// SAFETY: `A` allocates and frees every block. Only the contents of freed blocks are discarded.
unsafe impl<A: GlobalAlloc> GlobalAlloc for ReleasingAllocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are passed on.
        unsafe { self.0.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are passed on.
        unsafe { self.0.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller's promises are passed on.
        unsafe {
            match layout.size() < LARGE_BYTES {
                true => self.0.dealloc(block, layout),
                false => self.dealloc_large(block, layout),
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller promises a live block, and a size that is valid with its alignment. Both
        // blocks have at least the copied length.
        unsafe {
            if layout.size() < LARGE_BYTES || !IS_ABOVE_THRESHOLD.get() {
                return self.0.realloc(block, layout, size);
            }
            let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
            if !moved.is_null() {
                moved.copy_from_nonoverlapping(block, layout.size().min(size));
                self.dealloc_large(block, layout);
            }
            moved
        }
    }
}

/// Sets the [`resident_bytes`] above which a [`ReleasingAllocator`] keeps no large freed blocks.
pub fn release_freed_memory_above(bytes: u64) {
    THRESHOLD.store(bytes, Ordering::Relaxed);
}

/// Makes a [`ReleasingAllocator`] keep no large block that `free` drops.
pub(crate) fn releasing_freed_memory<T>(free: impl FnOnce() -> T) -> T {
    let before = RELEASES_ALL.replace(true);
    let result = free();
    RELEASES_ALL.set(before);
    result
}

/// The process's resident memory without mapped files. This allocates nothing.
pub fn resident_bytes() -> Option<u64> {
    let file = rustix::fs::open(c"/proc/self/statm", OFlags::CLOEXEC, Mode::empty()).ok()?;
    let mut text = [0_u8; 128];
    let length = rustix::io::read(file, &mut text[..]).ok()?;
    let mut fields = str::from_utf8(&text[..length]).ok()?.split(' ').skip(1);
    let mut pages = || fields.next()?.parse::<u64>().ok();
    let (resident, of_files) = (pages()?, pages()?);
    Some(resident.saturating_sub(of_files) * page_size() as u64)
}

fn should_release(freed_bytes: usize) -> bool {
    let threshold = THRESHOLD.load(Ordering::Relaxed);
    BYTES_UNTIL_MEASUREMENT.set(
        BYTES_UNTIL_MEASUREMENT
            .get()
            .saturating_sub(freed_bytes as u64),
    );
    if BYTES_UNTIL_MEASUREMENT.get() == 0 && threshold != u64::MAX {
        // This fails at the limit of open files, and the last measurement then stands.
        let headroom = resident_bytes().map(|it| threshold.saturating_sub(it));
        IS_ABOVE_THRESHOLD.set(headroom.map_or(IS_ABOVE_THRESHOLD.get(), |it| it == 0));
        BYTES_UNTIL_MEASUREMENT.set(MIN_FREED_BYTES.max(headroom.unwrap_or(0) / HEADROOM_DIVISOR));
    }
    IS_ABOVE_THRESHOLD.get()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Frees nothing, so that a test can look at a freed block.
    struct Keeping;

    // SAFETY: it returns no block.
    unsafe impl GlobalAlloc for Keeping {
        unsafe fn alloc(&self, _: Layout) -> *mut u8 {
            std::ptr::null_mut()
        }

        unsafe fn dealloc(&self, _: *mut u8, _: Layout) {}
    }

    #[test]
    fn only_above_the_threshold_a_freed_block_loses_its_pages_and_its_neighbours_never() {
        const BYTES: usize = 1 << 20;
        for (threshold, is_released) in [(1, true), (1 << 50, false)] {
            release_freed_memory_above(threshold);
            let mut heap = vec![1_u8; BYTES + 2];
            let (block, layout) = (heap[1..].as_mut_ptr(), Layout::new::<[u8; BYTES]>());
            // SAFETY: the block lies within `heap`, which stays allocated.
            unsafe { ReleasingAllocator::new(Keeping).dealloc(block, layout) };
            assert_eq!(heap[BYTES / 2] == 0, is_released);
            assert_eq!([heap[0], heap[BYTES + 1]], [1, 1]);
        }
    }
}
