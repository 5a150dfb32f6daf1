//! Read-ahead for sequential consumers.
//!
//! Reads are contiguous, equally sized and independent of batch boundaries; leftover bytes start
//! the next result. The depth grows as a consumer keeps reading sequentially, to keep the disk
//! busy, unless the reader yields to commits.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::rc::{Rc, Weak};

use corelog_log_core::partition::{CATCH_UP_FACTOR, read_ahead_step};
use corelog_log_core::reading::{BatchPrefix, PEEK_BYTES};
use corelog_log_core::resources::Resources;
use corelog_log_core::segments::Segment;
use corelog_log_scheduler::{IoClass, IoKind};
use corelog_protocol::Offset;
use corelog_runtime::{BLOCK, ReadBuffer, Task, spawn_unboxed};

use super::read_ahead_budget::{ReadAheadBudget, ReadAheadShare};

/// The number of reader positions tracked per partition.
const READERS: usize = 4;
/// The most reads in flight per reader beyond its window, enough for the disk to work in parallel.
const STEPS: usize = 16;
/// The same beside commits, for a reader that does not yield to them.
const STEPS_BESIDE_APPENDS: usize = 3;
/// Within this many bytes of the log end, a consumer or follower has only just missed the tail. It
/// must not queue behind readers of old records.
const NEAR_THE_END: u64 = 8 << 20;

/// Contiguous file bytes in a series of read buffers.
#[derive(Default)]
pub(crate) struct BufferChain {
    buffers: VecDeque<ReadBuffer>,
    length: usize,
}

impl BufferChain {
    pub(crate) fn push(&mut self, buffer: ReadBuffer) {
        if !buffer.is_empty() {
            self.length += buffer.len();
            self.buffers.push_back(buffer);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.length
    }

    /// The `N` bytes from `at` on, if they are all there.
    pub(crate) fn array_at<const N: usize>(&self, mut at: usize) -> Option<[u8; N]> {
        let mut array = [0; N];
        let mut filled = 0;
        for buffer in &self.buffers {
            if let Some(bytes) = buffer.get(at..) {
                let taken = bytes.len().min(N - filled);
                array[filled..filled + taken].copy_from_slice(&bytes[..taken]);
                filled += taken;
                if filled == N {
                    return Some(array);
                }
            }
            at = at.saturating_sub(buffer.len());
        }
        None
    }

    /// The prefix of the batch that begins at `at`.
    pub(crate) fn prefix_at(&self, at: usize) -> Option<BatchPrefix> {
        BatchPrefix::read(&self.array_at::<PEEK_BYTES>(at)?)
    }

    /// The CRC-32C of these bytes, which are all there.
    pub(crate) fn crc32c(&self, Range { mut start, mut end }: Range<usize>) -> u32 {
        let mut crc = 0;
        for buffer in &self.buffers {
            if let Some(bytes) = buffer.get(start..end.min(buffer.len())) {
                crc = crc32c::crc32c_append(crc, bytes);
            }
            if end <= buffer.len() {
                break;
            }
            (start, end) = (start.saturating_sub(buffer.len()), end - buffer.len());
        }
        crc
    }

    /// Takes the first `bytes` out, uncopied.
    pub(crate) fn split_to(&mut self, mut bytes: usize) -> Vec<ReadBuffer> {
        assert!(bytes <= self.length, "no more than there is");
        self.length -= bytes;
        let mut taken = Vec::new();
        while bytes > 0 {
            let first = self.buffers.pop_front();
            let first = first.expect("the lengths of the pieces add up to the whole");
            if first.len() > bytes {
                taken.push(first.slice(0..bytes));
                self.buffers.push_front(first.slice(bytes..first.len()));
                break;
            }
            bytes -= first.len();
            taken.push(first);
        }
        taken
    }
}

/// A read in progress.
struct PendingRead {
    length: usize,
    task: Task<io::Result<ReadBuffer>>,
}

/// Where the log of a reader ends.
#[derive(Clone, Copy)]
pub(crate) struct LogEnd {
    pub(crate) offset: Offset,
    /// Whether the reader's segment is the last one.
    pub(crate) is_in_segment: bool,
}

/// What the read in progress still asks for.
#[derive(Clone, Copy)]
pub(crate) struct Demand {
    /// Its fetch permit covers these, so they need no share of the budget.
    pub(crate) bytes: usize,
    /// It takes this much at a time.
    pub(crate) window: usize,
    /// Nothing is read ahead from this position of the segment on.
    pub(crate) end: u64,
}

/// One reader's position and prefetched data.
pub(crate) struct ReadAhead {
    offset: Offset,
    /// The segment that `position` refers to. It may have been replaced since.
    segment: Weak<Segment>,
    pub(crate) position: u64,
    /// The end offset of the batch before `position`.
    pub(crate) follows: Offset,
    /// The size of the batch at `position`, or 0 if it is unknown.
    pub(crate) next_batch_bytes: usize,
    /// The completed reads, starting at `position`.
    pub(crate) here: BufferChain,
    coming: VecDeque<PendingRead>,
    /// How far to read beyond the demand. Grows with sequential reads.
    wanted: usize,
    /// The reader's offset and the log end offset when read-ahead began.
    began: Option<(Offset, Offset)>,
}

impl ReadAhead {
    /// A reader that begins at `position`.
    pub(crate) fn begin(
        offset: Offset,
        segment: &Rc<Segment>,
        position: u64,
        follows: Offset,
    ) -> ReadAhead {
        ReadAhead {
            offset,
            segment: Rc::downgrade(segment),
            position,
            follows,
            next_batch_bytes: 0,
            here: BufferChain::default(),
            coming: VecDeque::new(),
            wanted: 0,
            began: None,
        }
    }

    /// Waits for reads in flight until `length` bytes are buffered. Stops early if none is left or
    /// one failed; the caller's own read then reports the error.
    pub(crate) async fn gather(&mut self, length: usize) {
        while self.here.len() < length
            && let Some(next) = self.coming.pop_front()
        {
            let buffer = next.task.await.ok();
            if buffer.as_ref().map_or(0, |read| read.len()) < next.length {
                self.coming.clear();
            }
            buffer.into_iter().for_each(|read| self.here.push(read));
        }
    }

    /// Discards the prefetched data.
    pub(crate) fn forget(&mut self) {
        self.here = BufferChain::default();
        self.coming.clear();
    }

    /// Whether the scheduler may delay a reader that has `left` bytes of the segment to go. Readers
    /// share one class, so with many readers none might catch up: those that do not outrun their
    /// log's appends by [`CATCH_UP_FACTOR`] are exempt.
    fn may_be_throttled(&mut self, log_end: LogEnd, left: u64) -> bool {
        let (first_offset, first_log_end) =
            *self.began.get_or_insert((self.offset, log_end.offset));
        let read = self.offset.get() - first_offset.get();
        let appended = log_end.offset.get() - first_log_end.get();
        let is_near_the_end = log_end.is_in_segment && left <= NEAR_THE_END;
        !is_near_the_end && read / i64::from(CATCH_UP_FACTOR) >= appended
    }

    /// Advances by `taken` bytes to `offset`.
    pub(crate) fn advance(&mut self, offset: Offset, taken: usize) {
        self.offset = offset;
        if taken > 0 {
            self.position += taken as u64;
            self.follows = offset;
        }
    }

    /// Starts the reads of a demand for several windows side by side, unless they are under way or
    /// might be throttled.
    pub(crate) fn start(&mut self, resources: &Resources, segment: &Rc<Segment>, demand: Demand) {
        let Demand { bytes, window, end } = demand;
        if bytes > window && self.coming.is_empty() && !resources.disk.has_commits() {
            let target = bytes.min(window + STEPS * read_ahead_step(window));
            self.request(
                resources,
                segment,
                (target, end),
                read_ahead_step(window),
                false,
            );
        }
    }

    /// Starts reads for the demand, and beyond it as the budget allows. That depth starts at one
    /// window and doubles with each call.
    pub(crate) fn refill(
        &mut self,
        resources: &Resources,
        segment: &Rc<Segment>,
        demand: Demand,
        log_end: LogEnd,
        budget: &ReadAheadBudget,
    ) {
        let Demand { bytes, window, end } = demand;
        // The read ends before a batch that does not fit.
        let bytes = if self.next_batch_bytes > bytes {
            0
        } else {
            bytes
        };
        let is_limited = resources.disk.has_commits();
        let left = end.saturating_sub(self.position);
        let is_throttled = self.may_be_throttled(log_end, left) && is_limited;
        let (step, steps) = match (is_throttled, is_limited) {
            (true, _) => (resources.disk.step(read_ahead_step(window)), 0),
            (false, true) => (read_ahead_step(window), STEPS_BESIDE_APPENDS),
            (false, false) => (read_ahead_step(window), STEPS),
        };
        let deepest = window + steps * step;
        self.wanted = (2 * self.wanted).clamp(window, deepest);
        let beyond = self.wanted.min(budget.allowance(window));
        let target = bytes.saturating_add(beyond).min(deepest);
        // Refill in batches rather than after every window, to submit I/O less often.
        if self.here.len() + self.under_way() < window.max(target - target / 8) {
            self.request(resources, segment, (target, end), step, is_throttled);
        }
        // A few leftover bytes pin their whole buffer.
        if bytes == 0 && self.coming.is_empty() && self.held_bytes() > budget.free() {
            self.forget();
        }
    }

    fn under_way(&self) -> usize {
        self.coming.iter().map(|read| read.length).sum()
    }

    fn held_bytes(&self) -> usize {
        let here: usize = self.here.buffers.iter().map(ReadBuffer::held_bytes).sum();
        here + self.under_way()
    }

    /// Starts reads of `step` bytes until `target` bytes are here or under way, as far as the
    /// position `end` and free memory allow.
    fn request(
        &mut self,
        resources: &Resources,
        segment: &Rc<Segment>,
        (target, end): (usize, u64),
        step: usize,
        is_throttled: bool,
    ) {
        let mut ahead = self.here.len() + self.under_way();
        while ahead < target {
            let from = self.position + ahead as u64;
            // Reads end where blocks do, so that none is read twice.
            let until = from + step.min(target - ahead) as u64;
            let until = until.next_multiple_of(BLOCK as u64).min(end);
            let length = usize::try_from(until.saturating_sub(from)).unwrap_or(0);
            if length == 0 || (ahead == 0 && length <= BLOCK) {
                return;
            }
            let Some(charge) = resources.memory.try_charge_read(length) else {
                return;
            };
            let (storage, segment) = (resources.storage.clone(), segment.clone());
            let disk = Rc::clone(&resources.disk);
            let task = spawn_unboxed(async move {
                let bytes = length as u64;
                if is_throttled {
                    let is_idle = || !disk.has_commits();
                    disk.admit(IoClass::ReadAhead, bytes, 0.0, is_idle).await;
                }
                let file = segment.file(&storage).await?;
                let read = file.read_at(from, length);
                let buffer = disk.run(IoKind::Read, bytes, read).await?;
                Ok(buffer.with_charge(Some(charge)))
            });
            self.coming.push_back(PendingRead { length, task });
            ahead += length;
        }
    }
}

/// A log's read-ahead state.
#[derive(Default)]
pub(crate) struct ReadAheads {
    /// Newest last.
    places: RefCell<VecDeque<(ReadAhead, ReadAheadShare)>>,
}

impl ReadAheads {
    pub(crate) fn take(&self, offset: Offset, segment: &Rc<Segment>) -> Option<ReadAhead> {
        let mut aheads = self.places.borrow_mut();
        let index = aheads
            .iter()
            .position(|(ahead, _)| ahead.offset == offset)?;
        let (ahead, _) = aheads.remove(index)?;
        std::ptr::eq(ahead.segment.as_ptr(), Rc::as_ptr(segment)).then_some(ahead)
    }

    pub(crate) fn put(&self, ahead: ReadAhead, budget: &Rc<ReadAheadBudget>) {
        let mut aheads = self.places.borrow_mut();
        if aheads.len() == READERS {
            aheads.pop_front();
        }
        let share = budget.take(ahead.held_bytes());
        aheads.push_back((ahead, share));
    }

    pub(crate) fn drop_expired(&self) {
        self.places
            .borrow_mut()
            .retain(|(_, share)| !share.is_expired());
    }

    /// Discards all reader positions and their buffers.
    pub(crate) fn clear(&self) {
        self.places.borrow_mut().clear();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn pieces(of: &[&[u8]]) -> BufferChain {
        let mut pieces = BufferChain::default();
        for bytes in of {
            pieces.push(ReadBuffer::from_bytes(bytes.to_vec().into()));
        }
        pieces
    }

    #[test]
    fn bytes_are_found_wherever_the_pieces_are_split() {
        let whole: Vec<u8> = (0..40).collect();
        for cut in 0..40 {
            for second in cut..40 {
                let parts = [&whole[..cut], &whole[cut..second], &whole[second..]];
                let mut pieces = pieces(&parts);
                assert_eq!(pieces.len(), 40);
                assert_eq!(pieces.array_at::<9>(7), whole[7..16].try_into().ok());
                assert_eq!(pieces.array_at::<9>(31), whole[31..].try_into().ok());
                assert_eq!(pieces.array_at::<9>(32), None);
                assert_eq!(pieces.crc32c(7..33), crc32c::crc32c(&whole[7..33]));
                let first: Vec<u8> = pieces
                    .split_to(13)
                    .iter()
                    .flat_map(|it| it.to_vec())
                    .collect();
                assert_eq!(first, whole[..13]);
                assert_eq!(pieces.array_at::<9>(0), whole[13..22].try_into().ok());
                assert_eq!(pieces.len(), 27);
            }
        }
    }
}
