//! The bytes that one read has gathered from the cached byte ranges of a segment.

use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::ReadBuffer;

use crate::partition::{BatchPrefix, PEEK_BYTES, PartitionLog};
use crate::segments::SegmentRange;

/// Contiguous file bytes in a series of read buffers.
#[derive(Default)]
pub(crate) struct BufferChain {
    buffers: VecDeque<ReadBuffer>,
    length: usize,
    /// Which bytes of the file came from which range.
    sources: Vec<(Range<u64>, Rc<SegmentRange>)>,
}

impl BufferChain {
    /// Appends the part of `wanted` that `range` has. Returns false if its read has failed.
    pub(crate) fn push_range(&mut self, range: &Rc<SegmentRange>, wanted: Range<u64>) -> bool {
        let start = wanted.start;
        let Some(buffer) = range.slice(wanted) else {
            return false;
        };
        self.sources
            .push((start..start + buffer.len() as u64, Rc::clone(range)));
        self.push(buffer);
        true
    }

    /// Whether these bytes of the file, which are all there, have passed a CRC check.
    pub(crate) fn is_verified(&self, bytes: Range<u64>) -> bool {
        self.sources_of(bytes)
            .all(|(part, range)| range.is_verified(part))
    }

    pub(crate) fn mark_verified(&self, bytes: Range<u64>) {
        self.sources_of(bytes)
            .for_each(|(part, range)| range.mark_verified(part));
    }

    pub(crate) fn mark_consumed(&self, bytes: Range<u64>, log: &PartitionLog, end: Offset) {
        self.sources_of(bytes)
            .for_each(|(part, range)| log.mark_consumed(range, part, end));
    }

    fn sources_of(&self, bytes: Range<u64>) -> impl Iterator<Item = (Range<u64>, &SegmentRange)> {
        self.sources.iter().filter_map(move |(taken, range)| {
            let part = taken.start.max(bytes.start)..taken.end.min(bytes.end);
            (!part.is_empty()).then_some((part, &**range))
        })
    }

    fn push(&mut self, buffer: ReadBuffer) {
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
                crc = corelog_runtime::crc32c_append(crc, bytes);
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
