//! Asks the CPU to load memory that will soon be used. A prefetch never faults, so any address will do.

/// The smallest cache line of the supported CPUs.
pub const CACHE_LINE: usize = 64;

/// Prefetches all of `value`, and nothing that it points to.
#[inline(always)]
pub fn prefetch<T>(value: &T) {
    prefetch_bytes(std::ptr::from_ref(value), size_of::<T>());
}

/// Prefetches `len` bytes from `start` on.
#[inline(always)]
pub fn prefetch_bytes<T: ?Sized>(start: *const T, len: usize) {
    let start = start.cast::<u8>();
    for line in 0..len.div_ceil(CACHE_LINE) {
        prefetch_line(start.wrapping_add(line * CACHE_LINE));
    }
    prefetch_line(start.wrapping_add(len.saturating_sub(1)));
}

#[cfg(target_arch = "x86_64")]
#[inline(always)]
#[expect(unsafe_code, reason = "an instruction that safe Rust lacks")]
fn prefetch_line(address: *const u8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 has the instruction, and it accepts any address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address.cast()) }
}

#[cfg(not(target_arch = "x86_64"))]
#[inline(always)]
fn prefetch_line(_address: *const u8) {}
