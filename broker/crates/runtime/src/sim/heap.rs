//! Measures the heap of each simulated machine.
//!
//! An allocation counts for the machine whose task made it, until any task frees it. So the
//! measurement does not depend on what the broker charges to its own budgets.

#![expect(unsafe_code, reason = "a global allocator")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;

/// The number of the test's own machine, which is not measured.
const UNMETERED: u8 = 0;

struct Meter {
    bytes: Cell<usize>,
    peak: Cell<usize>,
}

thread_local! {
    static CURRENT: Cell<u8> = const { Cell::new(UNMETERED) };
    static METERS: [Meter; 256] =
        const { [const { Meter { bytes: Cell::new(0), peak: Cell::new(0) } }; 256] };
}

/// The global allocator of a test binary that measures heaps. It stores the machine's number in one
/// more byte at the end of each allocation.
#[doc(hidden)]
pub struct MeteredAllocator<A>(pub A);

fn with_tag(layout: Layout) -> Option<Layout> {
    Layout::from_size_align(layout.size() + 1, layout.align()).ok()
}

// SAFETY: every block is one of `A`, allocated and freed with the same layout, which has the
// caller's alignment and more than its size.
unsafe impl<A: GlobalAlloc> GlobalAlloc for MeteredAllocator<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let Some(tagged) = with_tag(layout) else {
            return std::ptr::null_mut();
        };
        // SAFETY: the size is not zero.
        let block = unsafe { self.0.alloc(tagged) };
        if !block.is_null() {
            let machine = CURRENT.get();
            // SAFETY: the last byte of the block.
            unsafe { block.add(layout.size()).write(machine) };
            with_meter(machine, |meter| {
                meter.bytes.set(meter.bytes.get() + layout.size());
                meter.peak.set(meter.peak.get().max(meter.bytes.get()));
            });
        }
        block
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: `alloc` wrote this byte, and found this layout valid.
        let machine = unsafe {
            let machine = block.add(layout.size()).read();
            self.0.dealloc(block, with_tag(layout).unwrap_unchecked());
            machine
        };
        // The block may be older than the last reset.
        with_meter(machine, |meter| {
            meter
                .bytes
                .set(meter.bytes.get().saturating_sub(layout.size()));
        });
    }
}

fn with_meter(machine: u8, update: impl FnOnce(&Meter)) {
    if machine != UNMETERED {
        METERS.with(|meters| update(&meters[usize::from(machine)]));
    }
}

/// Counts what `run` allocates for this machine.
pub(super) fn metered<T>(machine: usize, run: impl FnOnce() -> T) -> T {
    struct Restore(u8);
    impl Drop for Restore {
        fn drop(&mut self) {
            CURRENT.set(self.0);
        }
    }
    let _restore = Restore(CURRENT.replace(machine as u8));
    run()
}

/// For allocations that stand for a disk, a socket buffer or the test's own records.
pub fn unmetered<T>(run: impl FnOnce() -> T) -> T {
    metered(UNMETERED.into(), run)
}

pub(super) fn current() -> usize {
    CURRENT.get().into()
}

pub(super) fn peak(machine: usize) -> usize {
    METERS.with(|meters| meters[machine].peak.get())
}

pub(super) fn reset(machine: usize) {
    with_meter(machine as u8, |meter| {
        meter.bytes.set(0);
        meter.peak.set(0);
    });
}
