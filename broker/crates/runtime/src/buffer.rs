//! Buffers for direct I/O, charged to a shard's memory budget.
//!
//! A [`BufferPool`] belongs to one shard. Its buffers are 4096-aligned, count against the budget
//! while they live, and return to the pool on drop. Freed memory goes on a free list and is reused
//! for buffers of the same size, most recent first, so the hot path neither allocates nor zeroes.
//! Memory in use plus the free list never exceeds the budget and its extension.
//!
//! An [`AlignedBuffer`] has one owner, which may write anywhere in it. An [`AppendBuffer`] is
//! append-only, so readers on the same shard can hold slices of the filled part. Neither exposes
//! uninitialised memory, and neither is `Send`.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::{Deref, DerefMut, Range};
use std::rc::Rc;

use bytes::BufMut;
use bytes::buf::UninitSlice;

use super::allocator::releasing_freed_memory;
use super::memory::Memory;
use super::sync::{Permit, Semaphore};

/// The unit of direct I/O. Devices may accept less, but file systems perform best with whole pages.
pub const BLOCK: usize = 4096;

/// Bounds the linear search of the free list. The budget bounds its bytes.
const FREE_LIST_MAX: usize = 256;
/// A longer free list stays within this fraction of the budget. A cache evicts many small buffers at
/// once, and the allocator would give their pages back just before they are needed again.
const LONG_FREE_LIST_DIVISOR: usize = 16;

/// The shard's buffer budget is exhausted. Release memory or wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "a buffer of {wanted} bytes does not fit: {in_use} of the budget's {budget} bytes are in use"
)]
pub struct OutOfBudget {
    pub wanted: usize,
    pub in_use: usize,
    pub budget: usize,
}

/// Allocates all buffers of one shard. Clones share the pool.
#[derive(Debug, Clone)]
pub struct BufferPool {
    pool: Rc<Pool>,
    /// Live bytes allocated through this handle and its clones.
    in_share: Rc<Cell<usize>>,
}

#[derive(Debug)]
struct Pool {
    budget: usize,
    /// See [`BufferPool::set_extension`].
    extension: Cell<usize>,
    /// See [`BufferPool::releasing_to_kernel`].
    releases_to_kernel: Cell<bool>,
    /// One permit per block.
    blocks: Semaphore,
    free_list: RefCell<VecDeque<Memory>>,
    free_list_bytes: Cell<usize>,
}

impl BufferPool {
    /// A pool of at most `budget` bytes, rounded down to whole blocks.
    pub fn new(budget: usize) -> Self {
        let blocks = budget / BLOCK;
        Self {
            pool: Rc::new(Pool {
                budget: blocks * BLOCK,
                extension: Cell::new(0),
                releases_to_kernel: Cell::new(false),
                blocks: Semaphore::new(blocks),
                free_list: RefCell::new(VecDeque::new()),
                free_list_bytes: Cell::new(0),
            }),
            in_share: Rc::default(),
        }
    }

    /// Returns a handle to the same budget with its own usage counter, for per-component
    /// accounting.
    #[must_use]
    pub fn share(&self) -> BufferPool {
        Self {
            pool: Rc::clone(&self.pool),
            in_share: Rc::default(),
        }
    }

    /// Bytes of live buffers and charges allocated through this handle and its clones.
    pub fn in_share(&self) -> usize {
        self.in_share.get()
    }

    pub fn budget(&self) -> usize {
        self.pool.budget
    }

    /// Bytes of all live buffers and charges.
    pub fn in_use(&self) -> usize {
        self.pool.budget + self.extension() - self.available()
    }

    /// Bytes that no buffer or charge takes.
    #[doc(hidden)]
    #[inline]
    pub fn available(&self) -> usize {
        self.pool.blocks.available() * BLOCK
    }

    /// Bytes that the pool has beyond its budget.
    #[doc(hidden)]
    #[inline]
    pub fn extension(&self) -> usize {
        self.pool.extension.get()
    }

    /// Lets the pool exceed its budget by `bytes`, rounded down to blocks. An extension shrinks only
    /// as far as memory is available. No single request may count on it.
    #[doc(hidden)]
    pub fn set_extension(&self, bytes: usize) {
        let pool = &self.pool;
        let (before, wanted) = (self.extension() / BLOCK, bytes / BLOCK);
        if wanted > before {
            pool.extension.set(wanted * BLOCK);
            pool.blocks.add_permits(wanted - before);
        } else {
            let removed = pool.blocks.remove_permits(before - wanted);
            pool.extension.set((before - removed) * BLOCK);
            pool.trim_free_list();
        }
    }

    /// Returns the pages of the buffers that `free` drops to the kernel. The allocator would keep
    /// them for as long as the thread is idle. Memory that is only charged needs a `ReleasingAllocator`
    /// for that.
    #[doc(hidden)]
    pub fn releasing_to_kernel<T>(&self, free: impl FnOnce() -> T) -> T {
        self.pool.releases_to_kernel.set(true);
        let result = releasing_freed_memory(free);
        self.pool.releases_to_kernel.set(false);
        result
    }

    /// Allocates `len` bytes, a multiple of [`BLOCK`]. Reused memory keeps its old contents.
    pub fn aligned(&self, len: usize) -> Result<AlignedBuffer, OutOfBudget> {
        Ok(self.make_aligned(self.permit(len)?))
    }

    /// Like [`BufferPool::aligned`], but waits for the budget in FIFO order.
    ///
    /// # Panics
    /// If `len` exceeds the whole budget, since the wait would never end.
    pub async fn aligned_wait(&self, len: usize) -> AlignedBuffer {
        self.make_aligned(self.permit_wait(len).await)
    }

    /// Like [`BufferPool::append_buffer`], but waits for the budget in FIFO order.
    ///
    /// # Panics
    /// If `capacity` exceeds the whole budget, since the wait would never end.
    #[doc(hidden)]
    pub async fn append_buffer_wait(&self, capacity: usize) -> AppendBuffer {
        self.make_append(self.permit_wait(capacity).await)
    }

    /// Converts a charge against this pool into a buffer of the same size.
    #[doc(hidden)]
    pub fn aligned_from(&self, charge: Charge) -> AlignedBuffer {
        self.make_aligned(charge.0)
    }

    /// An empty buffer of `capacity` bytes, a multiple of [`BLOCK`]. Its memory is not cleared first,
    /// since only what was appended can be read.
    pub fn append_buffer(&self, capacity: usize) -> Result<AppendBuffer, OutOfBudget> {
        Ok(self.make_append(self.permit(capacity)?))
    }

    /// Like [`BufferPool::append_buffer`], but deducts the capacity from a charge against this
    /// pool.
    #[doc(hidden)]
    pub fn append_buffer_from(&self, charge: &mut Charge, capacity: usize) -> AppendBuffer {
        self.make_append(BudgetPermit {
            permit: charge.0.permit.split_off(capacity / BLOCK),
            in_share: Rc::clone(&charge.0.in_share),
        })
    }

    /// Charges `bytes`, rounded up to blocks, for memory allocated elsewhere, such as read results
    /// and received frames.
    #[inline]
    pub fn charge(&self, bytes: usize) -> Result<Charge, OutOfBudget> {
        Ok(self.make_charge(self.permit(bytes.next_multiple_of(BLOCK))?))
    }

    /// Like [`BufferPool::charge`], but waits for the budget in FIFO order.
    ///
    /// # Panics
    /// If `bytes` exceeds the whole budget.
    pub async fn charge_wait(&self, bytes: usize) -> Charge {
        self.make_charge(self.permit_wait(bytes.next_multiple_of(BLOCK)).await)
    }

    /// Whether any task is waiting for memory.
    #[doc(hidden)]
    pub fn has_waiters(&self) -> bool {
        self.pool.blocks.has_line()
    }

    /// Completes the next time memory is released.
    pub async fn available_changed(&self) {
        self.pool.blocks.released().await;
    }

    fn permit(&self, len: usize) -> Result<BudgetPermit, OutOfBudget> {
        assert!(
            len.is_multiple_of(BLOCK),
            "a buffer is made of whole blocks"
        );
        let permit = self.pool.blocks.try_acquire(len / BLOCK);
        let permit = permit.ok_or(OutOfBudget {
            wanted: len,
            in_use: self.in_use(),
            budget: self.pool.budget,
        })?;
        Ok(BudgetPermit::new(permit, &self.in_share))
    }

    async fn permit_wait(&self, len: usize) -> BudgetPermit {
        assert!(
            len.is_multiple_of(BLOCK),
            "a buffer is made of whole blocks"
        );
        assert!(
            len <= self.pool.budget,
            "a buffer larger than the whole budget"
        );
        let permit = self.pool.blocks.acquire(len / BLOCK).await;
        BudgetPermit::new(permit, &self.in_share)
    }

    fn make_aligned(&self, held: BudgetPermit) -> AlignedBuffer {
        let mut memory = self.pool.memory(held.bytes());
        memory.initialise();
        AlignedBuffer {
            len: memory.len(),
            pooled: self.pooled(memory, held),
        }
    }

    fn make_append(&self, held: BudgetPermit) -> AppendBuffer {
        let memory = self.pool.memory(held.bytes());
        AppendBuffer(Rc::new(Filled {
            len: Cell::new(0),
            _padding: [0; 3],
            pooled: self.pooled(memory, held),
        }))
    }

    fn make_charge(&self, held: BudgetPermit) -> Charge {
        self.pool.trim_free_list();
        Charge(held)
    }

    fn pooled(&self, memory: Memory, held: BudgetPermit) -> PooledMemory {
        PooledMemory {
            memory: Some(memory),
            charged: Some((Rc::clone(&self.pool), held)),
        }
    }
}

/// A part of the budget, attributed to the handle that acquired it.
#[derive(Debug)]
struct BudgetPermit {
    permit: Permit,
    in_share: Rc<Cell<usize>>,
}

impl BudgetPermit {
    fn new(permit: Permit, in_share: &Rc<Cell<usize>>) -> BudgetPermit {
        let in_share = Rc::clone(in_share);
        in_share.set(in_share.get() + permit.permits() * BLOCK);
        BudgetPermit { permit, in_share }
    }

    fn bytes(&self) -> usize {
        self.permit.permits() * BLOCK
    }

    /// Releases all but `bytes`, rounded up to blocks.
    fn shrink_to(&mut self, bytes: usize) {
        let before = self.bytes();
        self.permit.shrink_to(bytes.div_ceil(BLOCK));
        self.in_share
            .set(self.in_share.get() - (before - self.bytes()));
    }
}

impl Drop for BudgetPermit {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl Pool {
    /// Reuses or allocates exactly `len` bytes. The caller has already charged the budget.
    fn memory(&self, len: usize) -> Memory {
        let mut free_list = self.free_list.borrow_mut();
        let oldest = free_list.len().saturating_sub(FREE_LIST_MAX);
        if let Some(index) = free_list.range(oldest..).rposition(|it| it.len() == len)
            && let Some(memory) = free_list.remove(oldest + index)
        {
            self.free_list_bytes.set(self.free_list_bytes.get() - len);
            return memory;
        }
        drop(free_list);
        self.trim_free_list();
        Memory::allocate(len)
    }

    /// Evicts from the free list, oldest first, until it fits in the unused budget.
    fn trim_free_list(&self) {
        let free = self.blocks.available() * BLOCK;
        let mut free_list = self.free_list.borrow_mut();
        while self.free_list_bytes.get() > free
            || free_list.len() > FREE_LIST_MAX
                && self.free_list_bytes.get() > self.budget / LONG_FREE_LIST_DIVISOR
        {
            let Some(memory) = free_list.pop_front() else {
                return;
            };
            self.free_list_bytes
                .set(self.free_list_bytes.get() - memory.len());
        }
    }

    fn recycle(&self, memory: Memory) {
        debug_assert!(memory.is_unshared(), "no write uses recycled memory");
        if self.releases_to_kernel.get() {
            return memory.release_to_kernel();
        }
        self.free_list_bytes
            .set(self.free_list_bytes.get() + memory.len());
        self.free_list.borrow_mut().push_back(memory);
    }
}

/// Memory that returns to its pool on drop.
#[derive(Debug)]
#[repr(C)]
struct PooledMemory {
    /// `None` only while it is being dropped.
    memory: Option<Memory>,
    /// `None` for [`AppendBuffer::unpooled`].
    charged: Option<(Rc<Pool>, BudgetPermit)>,
}

impl PooledMemory {
    #[inline]
    fn memory(&self) -> &Memory {
        self.memory
            .as_ref()
            .expect("the memory is taken only on drop")
    }

    fn memory_mut(&mut self) -> &mut Memory {
        self.memory
            .as_mut()
            .expect("the memory is taken only on drop")
    }
}

impl Drop for PooledMemory {
    fn drop(&mut self) {
        let (Some(memory), Some((pool, held))) = (self.memory.take(), &mut self.charged) else {
            return;
        };
        // Memory still used by a cancelled write is not recycled; it is freed when the write
        // completes.
        held.shrink_to(0);
        if memory.is_unshared() {
            pool.recycle(memory);
            pool.trim_free_list();
        }
    }
}

/// An owned buffer: aligned, whole blocks, readable and writable anywhere.
#[derive(Debug)]
pub struct AlignedBuffer {
    pooled: PooledMemory,
    len: usize,
}

impl AlignedBuffer {
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Shortens the buffer to a multiple of [`BLOCK`]. It cannot grow back.
    pub fn truncate(&mut self, len: usize) {
        assert!(
            len.is_multiple_of(BLOCK),
            "a buffer is made of whole blocks"
        );
        self.len = self.len.min(len);
    }

    pub(super) fn memory(&self) -> &Memory {
        self.pooled.memory()
    }
}

impl Deref for AlignedBuffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.pooled.memory().slice(self.len)
    }
}

impl DerefMut for AlignedBuffer {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        let len = self.len;
        self.pooled.memory_mut().slice_mut(len)
    }
}

/// The state shared by an `AppendBuffer` and its slices. What they read comes first, after the
/// reference counts.
#[derive(Debug)]
#[repr(C)]
struct Filled {
    len: Cell<usize>,
    pooled: PooledMemory,
    /// Makes the allocation two cache lines long, which the allocator then aligns.
    _padding: [usize; 3],
}

impl Drop for Filled {
    fn drop(&mut self) {
        self.mark_initialised();
    }
}

/// An append-only buffer of fixed capacity. Slices may outlive it; the memory returns to the pool
/// when the last one is dropped.
#[derive(Debug)]
pub struct AppendBuffer(Rc<Filled>);

impl AppendBuffer {
    /// Allocates at most one block outside the budget, so it never waits. The caller must bound the
    /// number of such buffers.
    #[doc(hidden)]
    pub fn unpooled(capacity: usize) -> Self {
        assert!(capacity <= BLOCK, "larger buffers come from a pool");
        Self(Rc::new(Filled {
            len: Cell::new(0),
            _padding: [0; 3],
            pooled: PooledMemory {
                memory: Some(Memory::on_heap(capacity)),
                charged: None,
            },
        }))
    }

    #[inline]
    pub fn capacity(&self) -> usize {
        self.0.pooled.memory().len()
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.0.len.get()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    pub fn remaining(&self) -> usize {
        self.capacity() - self.len()
    }

    #[inline]
    pub fn as_slice(&self) -> &[u8] {
        self.0.bytes(0, self.len())
    }

    /// Mutable access to the filled part; `None` while a slice exists or a write is in flight.
    #[inline]
    pub fn as_mut_slice(&mut self) -> Option<&mut [u8]> {
        let filled = Rc::get_mut(&mut self.0)?;
        filled.mark_initialised();
        let (len, memory) = (filled.len.get(), filled.pooled.memory_mut());
        memory.is_unshared().then(|| memory.slice_mut(len))
    }

    /// Appends as many bytes as fit, and returns the count.
    #[expect(unsafe_code, reason = "writes beside slices that are lent out")]
    #[inline]
    pub fn append(&mut self, bytes: &[u8]) -> usize {
        let start = self.len();
        let taken = bytes.len().min(self.remaining());
        // SAFETY: slices cover only bytes below `len`, and `&mut self` excludes other appends.
        unsafe { self.0.pooled.memory().fill(start, &bytes[..taken]) };
        self.0.len.set(start + taken);
        taken
    }

    /// Appends zeroes up to `len` bytes in all.
    #[expect(unsafe_code, reason = "writes beside slices that are lent out")]
    pub fn pad_to(&mut self, len: usize) {
        assert!(len <= self.capacity(), "padding beyond the capacity");
        let start = self.len();
        if len > start {
            // SAFETY: as in `append`.
            unsafe { self.0.pooled.memory().fill_zeroes(start, len - start) };
            self.0.len.set(len);
        }
    }

    /// Returns an immutable slice of the filled part.
    #[inline]
    pub fn slice(&self, range: Range<usize>) -> BufferSlice {
        assert!(range.start <= range.end, "a range runs forward");
        assert!(
            range.end <= self.len(),
            "only what was appended can be read"
        );
        BufferSlice {
            filled: Rc::clone(&self.0),
            start: range.start,
            end: range.end,
        }
    }
}

// SAFETY: `chunk_mut` returns the spare capacity, and `advance_mut` never advances beyond it.
#[expect(unsafe_code, reason = "lets a socket append")]
unsafe impl BufMut for AppendBuffer {
    fn remaining_mut(&self) -> usize {
        self.remaining()
    }

    unsafe fn advance_mut(&mut self, count: usize) {
        assert!(count <= self.remaining(), "appending beyond the capacity");
        self.0.len.set(self.len() + count);
    }

    fn chunk_mut(&mut self) -> &mut UninitSlice {
        let start = self.0.pooled.memory().start().as_ptr();
        // SAFETY: within the memory, and as in `append`.
        unsafe { UninitSlice::from_raw_parts_mut(start.add(self.len()), self.remaining()) }
    }
}

impl Filled {
    /// Tells the memory how much was appended.
    #[expect(unsafe_code, reason = "only this type knows what was written")]
    #[inline]
    fn mark_initialised(&mut self) {
        // SAFETY: `len` grows only over bytes that were written.
        unsafe { self.pooled.memory_mut().mark_initialised(self.len.get()) }
    }

    #[expect(unsafe_code, reason = "reads memory that is filled further at its end")]
    #[inline]
    fn bytes(&self, start: usize, end: usize) -> &[u8] {
        assert!(end <= self.len.get(), "only what was appended can be read");
        // SAFETY: everything below `len` was appended, and appending never writes below it.
        unsafe { self.pooled.memory().filled(start, end) }
    }
}

/// An immutable part of an [`AppendBuffer`]; cheap to clone.
#[derive(Debug, Clone)]
pub struct BufferSlice {
    filled: Rc<Filled>,
    start: usize,
    end: usize,
}

impl BufferSlice {
    /// Does not read the buffer.
    #[doc(hidden)]
    #[inline]
    pub fn len(&self) -> usize {
        self.end - self.start
    }

    #[doc(hidden)]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.start == self.end
    }

    /// Returns a subslice. The range is relative to this slice.
    #[inline]
    pub fn slice(&self, range: Range<usize>) -> BufferSlice {
        assert!(range.start <= range.end, "a range runs forward");
        assert!(range.end <= self.len(), "a part lies within the whole");
        BufferSlice {
            filled: Rc::clone(&self.filled),
            start: self.start + range.start,
            end: self.start + range.end,
        }
    }

    /// The memory that this slice keeps alive: its whole buffer.
    #[inline]
    pub fn held_bytes(&self) -> usize {
        self.filled.pooled.memory().len()
    }

    /// The underlying memory, and this slice's range in it.
    pub(super) fn place(&self) -> (&Memory, Range<usize>) {
        (self.filled.pooled.memory(), self.start..self.end)
    }
}

impl Deref for BufferSlice {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.filled.bytes(self.start, self.end)
    }
}

impl AsRef<[u8]> for BufferSlice {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        self
    }
}

/// A memory permit: budget reserved for memory allocated outside the pool. Released on drop.
#[derive(Debug)]
pub struct Charge(BudgetPermit);

impl Charge {
    pub fn bytes(&self) -> usize {
        self.0.bytes()
    }

    /// Moves `bytes`, rounded up to blocks, or else all that is left into a new charge.
    #[doc(hidden)]
    #[must_use]
    pub fn split_off(&mut self, bytes: usize) -> Charge {
        let blocks = bytes.min(self.bytes()).div_ceil(BLOCK);
        Charge(BudgetPermit {
            permit: self.0.permit.split_off(blocks),
            in_share: Rc::clone(&self.0.in_share),
        })
    }

    /// Releases all but `bytes`, rounded up to blocks.
    pub fn shrink_to(&mut self, bytes: usize) {
        if bytes < self.0.bytes() {
            self.0.shrink_to(bytes);
        }
    }
}

#[cfg(test)]
mod tests;
