//! The read path: from the in-memory tail if it holds the offset, otherwise by a `DiskRead`.
//!
//! Sequential reads trigger read-ahead. A read continues across segment, chunk and buffer
//! boundaries, so its result does not depend on them.
//!
//! Compaction, here or on the leader, leaves offset gaps. A read starts with the first batch at or
//! after the requested offset, in a later segment if necessary. Any other gap is corruption; see
//! `partition::checks`.

mod committed;
mod copies;
mod each_batch;
mod empty_batches;
mod from_tail;
mod nonblocking;
mod recent_batches;
mod timestamps;
mod txn_indexes;
mod uploads;

use std::cell::RefCell;
use std::ops::Deref;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::Offset;
use corelog_runtime::{BLOCK, BufferSlice, Instant, ReadBuffer, now};

use super::ReadError;
use super::partition::{Bounds, DiskRead, PartitionLog, ReadPurpose, SegmentRead, check_in_range};
use super::resources::{FetchPermit, ReadSize};
pub use from_tail::ReadCursor;
use from_tail::read_tail;

/// A read from a slow or throttled disk returns what it has after this long.
const MAX_FILL_TIME: Duration = Duration::from_secs(1);

/// A piece of the log: memory of the tail, or bytes read from a segment.
#[derive(Debug, Clone)]
pub enum LogSlice {
    /// A part of the tail. It cannot leave its shard.
    Memory(BufferSlice),
    /// Bytes from a segment file.
    Disk(ReadBuffer),
}

impl Deref for LogSlice {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            LogSlice::Memory(slice) => slice,
            LogSlice::Disk(buffer) => buffer,
        }
    }
}

impl AsRef<[u8]> for LogSlice {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl LogSlice {
    /// Bytes that holding this slice keeps in memory.
    fn held_bytes(&self) -> usize {
        match self {
            LogSlice::Memory(slice) => slice.held_bytes(),
            LogSlice::Disk(buffer) => buffer.held_bytes(),
        }
    }
}

/// Whole batches in offset order, as uncopied slices.
#[derive(Debug, Default)]
pub struct ReadBatches {
    /// The pieces; a batch may run from one into the next.
    pub slices: Vec<LogSlice>,
    /// The sum of their lengths.
    pub bytes: usize,
    /// The offset of the next read.
    pub next_offset: Offset,
    /// Whether the read met a batch without records.
    has_empty_batch: bool,
    /// Accounts for the memory that the slices pin.
    fetch_permit: FetchPermit,
}

/// What a read does when fetch memory is exhausted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemoryWait {
    /// Wait in FIFO order. The caller must hold no earlier read, or readers could deadlock.
    Awaited,
    /// Return an empty result.
    IfFree,
}

/// The size limits of a read.
#[derive(Debug, Clone, Copy)]
pub struct ReadLimits {
    /// Whether to wait when the shard's fetch memory is exhausted.
    pub room: MemoryWait,
    /// Keep reading until this many bytes, if available.
    pub min_bytes: usize,
    pub max_bytes: usize,
    /// Return the first batch even if it exceeds `max_bytes`.
    pub may_exceed: bool,
}

impl ReadLimits {
    /// The limits of [`PartitionLog::read`].
    fn up_to(max_bytes: usize) -> Self {
        Self {
            room: MemoryWait::Awaited,
            min_bytes: 0,
            max_bytes,
            may_exceed: true,
        }
    }
}

/// The most lists of slices that a thread keeps for reuse, and their largest capacity.
const SPARE_LISTS: usize = 256;
const SPARE_LIST_CAPACITY: usize = 4;

thread_local! {
    static SPARE_SLICES: RefCell<Vec<Vec<LogSlice>>> = const { RefCell::new(Vec::new()) };
}

impl ReadBatches {
    /// An empty read, with the list of one that was recycled.
    fn recycled() -> Self {
        Self {
            slices: SPARE_SLICES.with_borrow_mut(Vec::pop).unwrap_or_default(),
            ..Self::default()
        }
    }

    /// Drops it, so that a later read of a tail needs no allocation.
    #[doc(hidden)]
    pub fn recycle(mut self) {
        self.slices.clear();
        if self.slices.capacity() <= SPARE_LIST_CAPACITY {
            SPARE_SLICES.with_borrow_mut(|spares| {
                if spares.len() < SPARE_LISTS {
                    spares.push(self.slices);
                }
            });
        }
    }

    /// Whether no batch was read.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Joins the parts of one buffer, so that it counts once.
    fn push(&mut self, piece: ReadBuffer) {
        self.bytes += piece.len();
        if let Some(LogSlice::Disk(last)) = self.slices.last_mut()
            && last.try_extend(&piece)
        {
            return;
        }
        self.slices.push(LogSlice::Disk(piece));
    }

    /// The memory that the slices pin.
    #[doc(hidden)]
    #[inline]
    pub fn held_bytes(&self) -> usize {
        self.slices.iter().map(LogSlice::held_bytes).sum()
    }

    #[inline]
    fn size(&self) -> ReadSize {
        ReadSize {
            record_bytes: self.bytes,
            held_bytes: self.held_bytes(),
        }
    }

    /// Releases the log's buffers for a copy, and a permit of its size.
    #[doc(hidden)]
    pub fn into_copy(mut self) -> (Bytes, FetchPermit) {
        (self.to_bytes(), self.fetch_permit.split_off(self.bytes))
    }

    /// Copies the batches into one buffer, which can be sent to another shard.
    pub fn to_bytes(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(self.bytes);
        for slice in &self.slices {
            bytes.extend_from_slice(slice);
        }
        bytes.into()
    }
}

impl PartitionLog {
    /// Reads whole batches, starting with the one that contains `from`, that end at or before
    /// `until` and fit `max_bytes`. The first batch is returned even if it is larger. The result is
    /// empty if `from >= until`.
    ///
    /// Data in memory is returned at once, and the disk is read concurrently. The result is shorter
    /// than `max_bytes` if fetch memory is scarce, or the disk takes more than a second.
    ///
    /// The result pins its memory until it is dropped. Waits if fetch memory is exhausted.
    pub async fn read(
        &self,
        from: Offset,
        until: Offset,
        max_bytes: usize,
    ) -> Result<ReadBatches, ReadError> {
        let limits = ReadLimits::up_to(max_bytes);
        self.read_with_permit(limits, from, until, None, ReadPurpose::Broker)
            .await
    }

    /// Like [`PartitionLog::read`], but a batch may have moved within a gap. A repair checks that
    /// by itself, and needs the batches near a corrupt header.
    #[doc(hidden)]
    pub async fn read_unconfirmed(
        &self,
        from: Offset,
        until: Offset,
        max_bytes: usize,
    ) -> Result<ReadBatches, ReadError> {
        let limits = ReadLimits::up_to(max_bytes);
        self.read_with_permit(limits, from, until, None, ReadPurpose::Repair)
            .await
    }

    /// Like [`PartitionLog::read`], with explicit limits. What it reads from the disk stays cached.
    pub async fn read_portion(
        &self,
        portion: ReadLimits,
        from: Offset,
        until: Offset,
    ) -> Result<ReadBatches, ReadError> {
        self.read_with_deadline(portion, from, until, None).await
    }

    /// Like [`PartitionLog::read_portion`], but returns nothing if it still waits for memory at
    /// `deadline`, and the queue has stood still for a second. Disk I/O is never abandoned.
    pub(crate) fn read_with_deadline(
        &self,
        portion: ReadLimits,
        from: Offset,
        until: Offset,
        deadline: Option<Instant>,
    ) -> impl Future<Output = Result<ReadBatches, ReadError>> {
        self.read_with_permit(portion, from, until, deadline, ReadPurpose::Consumer)
    }

    async fn read_with_permit(
        &self,
        portion: ReadLimits,
        from: Offset,
        until: Offset,
        deadline: Option<Instant>,
        purpose: ReadPurpose,
    ) -> Result<ReadBatches, ReadError> {
        let resources = &self.resources;
        let is_on_disk = || from < until && self.state().tail().batch_at(from).is_none();
        let least = resources.options.read_bytes.max(portion.min_bytes);
        let window = portion.max_bytes.clamp(BLOCK, least);
        // Acquired before the disk read, so that buffers in flight count too.
        let mut wanted = if is_on_disk() {
            ReadSize {
                record_bytes: self.read_sizes.window(window),
                held_bytes: self.read_sizes.held_by(window),
            }
        } else {
            ReadSize::default()
        };
        loop {
            let fetch_permit = match portion.room {
                _ if wanted.held_bytes == 0 || from >= until => Some(FetchPermit::default()),
                MemoryWait::Awaited => resources.fetch_memory.acquire_until(wanted, deadline).await,
                MemoryWait::IfFree => resources.fetch_memory.try_acquire(wanted),
            };
            let Some(mut fetch_permit) = fetch_permit else {
                return Ok(ReadBatches::default());
            };
            let (mut limits, free) = (portion, self.free_fetch_memory(from));
            let mut max_held = fetch_permit.bytes() + free;
            if is_on_disk() {
                // The first and the last buffer may be pinned for a few bytes each.
                let slack = self
                    .read_sizes
                    .held_by(window.min(resources.options.read_bytes));
                // Half of what is free is left to those who come during the disk read.
                let filled = portion.max_bytes.saturating_add(slack);
                fetch_permit.grow_if_free(filled.min(max_held - free / 2));
                max_held = fetch_permit.bytes();
                // Even the shortest read has room for `min_bytes` and the batch that reaches them.
                let shortest =
                    least.max(portion.min_bytes.saturating_add(self.read_sizes.window(0)));
                limits.max_bytes = max_held
                    .saturating_sub(slack)
                    .max(shortest)
                    .min(portion.max_bytes);
            }
            let end = match purpose {
                ReadPurpose::Repair => until,
                _ => self.completeness.end_before_withheld(from, until),
            };
            let mut read = self
                .read_pieces(from, end, &limits, max_held, deadline, purpose)
                .await?;
            if end < until && read.is_empty() {
                return Err(self.withheld_at(end));
            }
            wanted = read.size();
            if let Some(fetch_permit) = resources.fetch_memory.try_resize(fetch_permit, wanted) {
                read.fetch_permit = fetch_permit;
                return Ok(read);
            }
        }
    }

    /// What a reader at `from` can get of the fetch memory without waiting.
    #[inline]
    fn free_fetch_memory(&self, from: Offset) -> usize {
        let memory = &self.resources.fetch_memory;
        memory.free_bytes(|| match self.state().tail().batch_at(from) {
            Some(_) => self.bytes_from(from) as usize,
            None => usize::MAX,
        })
    }

    async fn read_pieces(
        &self,
        from: Offset,
        until: Offset,
        portion: &ReadLimits,
        max_held: usize,
        memory_deadline: Option<Instant>,
        purpose: ReadPurpose,
    ) -> Result<ReadBatches, ReadError> {
        check_in_range(&self.state(), from)?;
        let mut read = ReadBatches::default();
        let mut bounds = Bounds {
            from,
            until: until.min(self.log_end_offset()),
            max_bytes: portion.max_bytes,
            max_held,
            is_first: portion.may_exceed,
            may_wait: portion.may_exceed && portion.room == MemoryWait::Awaited,
            memory_deadline,
        };
        let window = portion
            .max_bytes
            .clamp(BLOCK, self.resources.options.read_bytes);
        let (began, mut cursor) = (now(), ReadCursor::default());
        while bounds.from < bounds.until && bounds.max_bytes > 0 {
            if let Some(bytes) = read_tail(self.state().tail(), &bounds, &mut cursor, &mut read) {
                self.resources
                    .count(|stats| stats.cached_read_bytes += bytes as u64);
                return Ok(read);
            }
            if read.bytes >= portion.min_bytes.max(1) && began.elapsed() >= MAX_FILL_TIME {
                break;
            }
            let found = DiskRead::new(self, purpose).batches(&bounds, window).await;
            let (pieces, valid) = match found {
                Ok(SegmentRead::Batches(pieces, valid)) => (pieces, valid),
                Ok(SegmentRead::Gap(next_offset)) => {
                    bounds.from = next_offset;
                    continue;
                }
                Ok(SegmentRead::Nothing) => break,
                // Return the valid batches. The next read reports the error.
                Err(_) if !read.is_empty() => break,
                Err(error) => return Err(error),
            };
            let bytes = valid.bytes;
            read.has_empty_batch |= valid.has_empty_batch;
            self.resources.count(|stats| {
                stats.read_bytes += (bytes - valid.cached_bytes) as u64;
                stats.cached_read_bytes += valid.cached_bytes as u64;
            });
            bounds = Bounds {
                from: valid.next_offset,
                max_bytes: bounds.max_bytes.saturating_sub(bytes),
                is_first: false,
                may_wait: false,
                ..bounds
            };
            pieces.into_iter().for_each(|piece| read.push(piece));
        }
        read.next_offset = bounds.from;
        Ok(read)
    }
}
