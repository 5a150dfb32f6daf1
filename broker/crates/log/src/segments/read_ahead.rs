//! Where each reader of a log goes on, and the reads of those bytes, already under way.
//!
//! What is read ahead follows without a gap in the file, in reads of one size, and does not care
//! where batches begin: what is left of one read is the beginning of the next. The more a reader
//! takes in a row, the more reads are under way for it, so that the disk is never without one.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::rc::{Rc, Weak};

use corelog_protocol::Offset;
use corelog_runtime::{BLOCK, ReadBuffer, Task, spawn};

use super::segment::Segment;
use crate::resources::Resources;

/// Readers of one partition whose place is remembered.
const READERS: usize = 4;
/// Bytes of one read ahead, at most.
const LARGEST_STEP: usize = 512 << 10;
/// Reads under way for one reader, at most, beside those of a window: enough for the disk to work at
/// several at a time.
const STEPS: usize = 16;

/// Bytes that follow each other in a file, in the buffers they were read into.
#[derive(Default)]
pub(crate) struct Pieces {
    buffers: VecDeque<ReadBuffer>,
    length: usize,
}

impl Pieces {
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

/// A read under way.
struct Coming {
    length: usize,
    task: Task<io::Result<ReadBuffer>>,
}

/// Where a reader goes on, and what was read for it.
pub(crate) struct ReadAhead {
    offset: Offset,
    /// The position is one in this segment's file; the segment may have been replaced since.
    segment: Weak<Segment>,
    pub(crate) position: u64,
    /// The offset behind the batch that ends there.
    pub(crate) follows: Offset,
    /// The bytes from there on.
    pub(crate) here: Pieces,
    coming: VecDeque<Coming>,
    /// Bytes to have here or under way: more for a reader that takes one read after the other.
    wanted: usize,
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
            here: Pieces::default(),
            coming: VecDeque::new(),
            wanted: 0,
        }
    }

    /// Waits for what is under way until `length` bytes are here. Fewer are where nothing more is
    /// under way, or a read of it failed: then whoever reads again meets the error.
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

    /// Gives up what was read ahead.
    pub(crate) fn forget(&mut self) {
        self.here = Pieces::default();
        self.coming.clear();
    }

    /// Goes on `taken` bytes farther, at `offset`, and starts the reads that are missing up to `end`
    /// while there is memory for them: `window` bytes at first, and twice as many each time.
    pub(crate) fn advance(
        &mut self,
        resources: &Resources,
        segment: &Rc<Segment>,
        (offset, taken): (Offset, usize),
        end: u64,
        window: usize,
    ) {
        self.offset = offset;
        if taken > 0 {
            self.position += taken as u64;
            self.follows = offset;
        }
        let step = step(window);
        self.wanted = (2 * self.wanted).clamp(window, window + STEPS * step);
        let reads = &resources.memory.reads;
        // Readers that take much leave room for those that begin.
        let is_scarce = reads.in_share() > reads.budget() / 4;
        let target = if is_scarce { window } else { self.wanted };
        let under_way: usize = self.coming.iter().map(|read| read.length).sum();
        let mut ahead = self.here.len() + under_way;
        // Some at once, not one after each window: the disk is asked less often.
        if ahead >= window.max(target - target / 8) {
            return;
        }
        while ahead < target {
            let from = self.position + ahead as u64;
            // Reads end where blocks do, so that none is read twice.
            let until = from + step.min(target - ahead) as u64;
            let until = until.next_multiple_of(BLOCK as u64).min(end);
            let length = usize::try_from(until.saturating_sub(from)).unwrap_or(0);
            if length == 0 || (ahead == 0 && length <= BLOCK) {
                return;
            }
            let Ok(charge) = reads.charge(length) else {
                return;
            };
            let (storage, segment) = (resources.storage.clone(), segment.clone());
            let task = spawn(async move {
                let file = segment.file(&storage).await?;
                let buffer = file.read_at(from, length).await?;
                Ok(buffer.with_charge(Some(charge)))
            });
            self.coming.push_back(Coming { length, task });
            ahead += length;
        }
    }
}

/// What the reads of one log teach its later ones.
#[derive(Default)]
pub(crate) struct ReadAheads {
    /// Newest last.
    places: RefCell<VecDeque<ReadAhead>>,
    /// Of the batch that was appended or read last: those nearby are about as large.
    batch_bytes: Cell<usize>,
}

impl ReadAheads {
    pub(crate) fn take(&self, offset: Offset, segment: &Rc<Segment>) -> Option<ReadAhead> {
        let mut aheads = self.places.borrow_mut();
        let index = aheads.iter().position(|ahead| ahead.offset == offset)?;
        let ahead = aheads.remove(index)?;
        std::ptr::eq(ahead.segment.as_ptr(), Rc::as_ptr(segment)).then_some(ahead)
    }

    pub(crate) fn put(&self, ahead: ReadAhead) {
        let mut aheads = self.places.borrow_mut();
        if aheads.len() == READERS {
            aheads.pop_front();
        }
        aheads.push_back(ahead);
    }

    /// Forgets the places, with the memory they hold.
    pub(crate) fn clear(&self) {
        self.places.borrow_mut().clear();
    }

    pub(crate) fn note_batch(&self, bytes: usize) {
        self.batch_bytes.set(bytes);
    }

    /// Bytes to be read, `window` or more, so that a whole batch is likely among them: less than one
    /// is read for nothing.
    pub(crate) fn window(&self, window: usize) -> usize {
        let batch = self.batch_bytes.get();
        window.max(batch + batch / 16 + BLOCK)
    }

    /// Bytes of memory that a read of `window` holds, nearly always: it may begin in one buffer and
    /// end in another.
    pub(crate) fn held_by(&self, window: usize) -> usize {
        let window = self.window(window);
        window + step(window)
    }
}

/// Bytes of one read ahead, for a reader that takes `window` at a time.
fn step(window: usize) -> usize {
    window.min(LARGEST_STEP)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn pieces(of: &[&[u8]]) -> Pieces {
        let mut pieces = Pieces::default();
        for bytes in of {
            pieces.push(ReadBuffer::from_bytes(bytes.to_vec().into()));
        }
        pieces
    }

    #[test]
    fn bytes_are_found_wherever_the_pieces_are_cut() {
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
