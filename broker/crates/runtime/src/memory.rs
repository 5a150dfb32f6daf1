//! Aligned memory, allocated by the engine, or from the heap in a simulation.
//!
//! Invariant: only bytes that have been written are exposed as slices, so allocations need not be
//! zeroed. All bytes below `initialised` have been written.

#![expect(
    unsafe_code,
    reason = "raw memory with its own alignment and initialisation rules"
)]

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::ops::Range;
use std::ptr::NonNull;
use std::rc::Rc;

use super::backend::{self, Backend};
use super::buffer::BLOCK;
use super::engine;

/// A block of aligned memory of fixed size.
#[derive(Debug)]
#[repr(C)]
pub(super) struct Memory {
    start: NonNull<u8>,
    len: usize,
    initialised: usize,
    block: Block,
}

#[derive(Debug)]
enum Block {
    /// Shared with the engine while a write is in flight, even a cancelled one.
    Engine(Rc<engine::Buffer>),
    Heap(#[expect(dead_code, reason = "held to be freed")] HeapBlock),
}

/// A heap allocation, block-aligned unless it is smaller than a block.
#[derive(Debug)]
pub(super) struct HeapBlock {
    start: NonNull<u8>,
    layout: Layout,
}

impl HeapBlock {
    pub(super) fn new(len: usize) -> Self {
        let align = if len < BLOCK { 1 } else { BLOCK };
        let layout = Layout::from_size_align(len, align).expect("a buffer's size is bounded");
        assert!(len > 0, "an allocation has a size");
        // SAFETY: the layout's size is not zero.
        let start = unsafe { alloc(layout) };
        let Some(start) = NonNull::new(start) else {
            handle_alloc_error(layout);
        };
        Self { start, layout }
    }
}

/// The `ring` engine uses this type as its `Buffer`.
#[cfg(not(feature = "glommio"))]
impl HeapBlock {
    pub(super) fn start(&self) -> NonNull<u8> {
        self.start
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.layout.size()
    }

    /// Whether no write in flight uses the block.
    pub(super) fn is_unshared(self: &Rc<Self>) -> bool {
        Rc::strong_count(self) == 1
    }
}

// SAFETY: any thread may free an allocation.
unsafe impl Send for HeapBlock {}
// SAFETY: a reference gives only the address and the size. Whoever uses the address rules out races.
unsafe impl Sync for HeapBlock {}

impl Drop for HeapBlock {
    fn drop(&mut self) {
        // SAFETY: allocated in `new` with this layout, and freed once.
        unsafe { dealloc(self.start.as_ptr(), self.layout) }
    }
}

/// Takes the whole pages of a block out of the resident set. If that fails, they merely stay.
///
/// # Safety
/// The caller owns the `len` bytes from `start` on, and nothing reads them again.
pub(super) unsafe fn release_pages(start: NonNull<u8>, len: usize) {
    let page = rustix::param::page_size();
    let lead = start.align_offset(page);
    let len = len.saturating_sub(lead) / page * page;
    if len > 0 {
        // SAFETY: the pages lie within the block.
        unsafe { libc::madvise(start.add(lead).as_ptr().cast(), len, libc::MADV_DONTNEED) };
    }
}

impl Memory {
    /// Allocates uninitialised memory.
    pub(super) fn allocate(len: usize) -> Self {
        assert!(
            len > 0 && len.is_multiple_of(BLOCK),
            "a buffer is made of whole blocks"
        );
        let (block, start) = match backend::current() {
            Some(Backend::Real) => {
                let buffer = engine::Buffer::new(len);
                let start = buffer.start();
                (Block::Engine(Rc::new(buffer)), start)
            }
            Some(Backend::Simulated(_)) | None => {
                let heap = HeapBlock::new(len);
                let start = heap.start;
                (Block::Heap(heap), start)
            }
        };
        assert!(
            start.as_ptr().addr().is_multiple_of(BLOCK),
            "direct I/O needs aligned memory"
        );
        Self {
            block,
            start,
            len,
            initialised: 0,
        }
    }

    /// Allocates from the heap, which allows any non-zero length.
    pub(super) fn on_heap(len: usize) -> Self {
        let heap = HeapBlock::new(len);
        Self {
            start: heap.start,
            block: Block::Heap(heap),
            len,
            initialised: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// False while a cancelled write is still in flight.
    pub(super) fn is_unshared(&self) -> bool {
        match &self.block {
            Block::Engine(buffer) => buffer.is_unshared(),
            Block::Heap(_) => true,
        }
    }

    /// Returns an engine buffer and range for writing `part`. Copies if the memory is not the
    /// engine's, or the part is not block-aligned.
    pub(super) fn for_engine(&self, part: Range<usize>) -> (Rc<engine::Buffer>, Range<usize>) {
        assert!(part.start <= part.end, "a range runs forward");
        assert!(part.end <= self.len, "a part lies within the whole");
        match &self.block {
            Block::Engine(buffer) if part.start.is_multiple_of(BLOCK) => (Rc::clone(buffer), part),
            _ => {
                let copy = engine::Buffer::new(part.len().max(BLOCK));
                // SAFETY: the part is in bounds, and the copy is a new allocation of at least its
                // size.
                unsafe {
                    copy.start()
                        .copy_from_nonoverlapping(self.start.add(part.start), part.len())
                };
                (Rc::new(copy), 0..part.len())
            }
        }
    }

    /// Frees the memory, and takes its whole pages out of the resident set.
    pub(super) fn release_to_kernel(self) {
        // glommio registers buffers with the ring, which would go on using the old pages.
        let is_own = matches!(self.block, Block::Engine(_)) && !cfg!(feature = "glommio");
        if is_own && self.is_unshared() {
            // SAFETY: the block is ours alone, and is freed next.
            unsafe { release_pages(self.start, self.len) };
        }
    }

    /// The address of the first byte.
    pub(super) fn start(&self) -> NonNull<u8> {
        self.start
    }

    /// Zeroes the uninitialised bytes, so that all may be read.
    pub(super) fn initialise(&mut self) {
        let from = self.initialised;
        // SAFETY: `from..len` is in bounds, and `&mut self` rules out live slices.
        unsafe { self.start.add(from).write_bytes(0, self.len - from) };
        self.initialised = self.len;
    }

    /// Lets [`Memory::slice`] expose the bytes below `upto`.
    ///
    /// # Safety
    /// Every byte below `upto` was written.
    pub(super) unsafe fn mark_initialised(&mut self, upto: usize) {
        assert!(upto <= self.len, "the mark lies within the block");
        self.initialised = self.initialised.max(upto);
    }

    pub(super) fn slice(&self, len: usize) -> &[u8] {
        assert!(len <= self.initialised, "these bytes were never written");
        // SAFETY: the bytes are initialised and live as long as `self`. They change only through
        // `&mut self`, or through `fill`, which never touches borrowed bytes.
        unsafe { std::slice::from_raw_parts(self.start.as_ptr(), len) }
    }

    pub(super) fn slice_mut(&mut self, len: usize) -> &mut [u8] {
        assert!(len <= self.initialised, "these bytes were never written");
        // SAFETY: as in `slice`, and `&mut self` makes the borrow exclusive.
        unsafe { std::slice::from_raw_parts_mut(self.start.as_ptr(), len) }
    }

    /// A part of memory that is shared and filled from the front.
    ///
    /// # Safety
    /// Every byte below `end` was written through [`Memory::fill`] and none is written again.
    #[inline]
    pub(super) unsafe fn filled(&self, start: usize, end: usize) -> &[u8] {
        assert!(
            start <= end && end <= self.len,
            "the range lies within the block"
        );
        // SAFETY: within the block; initialised and unchanging as the caller promises.
        unsafe { std::slice::from_raw_parts(self.start.add(start).as_ptr(), end - start) }
    }

    /// Writes bytes at `position` while slices of earlier bytes are borrowed.
    ///
    /// # Safety
    /// No slice lent out covers any byte of `position..position + bytes.len()`.
    #[inline]
    pub(super) unsafe fn fill(&self, position: usize, bytes: &[u8]) {
        let end = position
            .checked_add(bytes.len())
            .expect("lengths are bounded");
        assert!(end <= self.len, "the range lies within the block");
        // SAFETY: within the block; `bytes` cannot overlap it, as no slice covers the range.
        unsafe {
            self.start
                .add(position)
                .copy_from_nonoverlapping(NonNull::from(bytes).cast(), bytes.len());
        }
    }

    /// Writes zeroes, under the same conditions as [`Memory::fill`].
    ///
    /// # Safety
    /// No slice lent out covers any byte of `position..position + len`.
    pub(super) unsafe fn fill_zeroes(&self, position: usize, len: usize) {
        let end = position.checked_add(len).expect("lengths are bounded");
        assert!(end <= self.len, "the range lies within the block");
        // SAFETY: within the block, and no slice covers the range.
        unsafe { self.start.add(position).write_bytes(0, len) }
    }
}
