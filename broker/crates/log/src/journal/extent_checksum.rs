//! Computes the CRC of an extent, a range of bytes written directly to a segment. It uses the CRCs
//! of the batches, without reading their bytes again.
//!
//! The CRC of a concatenation can be derived from the CRCs of its parts, and that of one part from
//! the whole and the other part. So of a batch only the 21 header bytes that its own CRC does not
//! cover are read, and of a large one at the extent's edge also the bytes outside.

use std::ops::Range;

use corelog_protocol::record::CRC_COVERS_FROM;
use corelog_protocol::record::checksum::{first_piece, second_piece};
use corelog_runtime::{crc32c_append, crc32c_join};

use super::body_checksum::MIN_JOINED_BATCH;
use crate::partition::Tail;

/// A batch at the extent's edge with fewer bytes inside is checksummed directly.
const MIN_COMBINE_BYTES: u64 = 64 << 10;

/// The CRC-32C of these bytes of a tail.
pub(super) fn extent_checksum(tail: &Tail, extent: &Range<u64>) -> u32 {
    let read = |crc, from: u64, to: u64| {
        let slices = tail.slices(from, to);
        slices.fold(crc, |crc, bytes| crc32c_append(crc, &bytes))
    };
    let (mut crc, mut at) = (0, extent.start);
    let first = tail.batch_ending_after(extent.start);
    for batch in tail.batches.range(first..) {
        if batch.start >= extent.end {
            break;
        }
        let covered = batch.start..batch.end();
        let covered = covered.start + CRC_COVERS_FROM as u64..covered.end;
        // The part of the batch's CRC range that is inside the extent.
        let (from, to) = (at.max(covered.start), covered.end.min(extent.end));
        let outside = from - covered.start + (covered.end - to);
        let part = if outside == 0 && batch.length >= MIN_JOINED_BATCH {
            batch_checksum(tail, covered.start)
        } else if to.saturating_sub(from) >= MIN_COMBINE_BYTES && outside < MIN_COMBINE_BYTES / 2 {
            let whole = batch_checksum(tail, covered.start);
            let after = read(0, to, covered.end);
            let up_to = first_piece(whole, after, length(to..covered.end));
            second_piece(up_to, read(0, covered.start, from), length(from..to))
        } else {
            continue;
        };
        crc = crc32c_join(read(crc, at, from), part, (to - from) as u32);
        at = to;
    }
    read(crc, at, extent.end)
}

fn length(range: Range<u64>) -> usize {
    usize::try_from(range.end - range.start).expect("inside a batch")
}

/// The CRC field of the batch whose checksummed range starts at cursor `covered`.
fn batch_checksum(tail: &Tail, covered: u64) -> u32 {
    let add_byte = |crc: u32, byte: &u8| crc << 8 | u32::from(*byte);
    let slices = tail.slices(covered - 4, covered);
    slices.fold(0, |crc, slice| slice.iter().fold(crc, add_byte))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::path::Path;
    use std::rc::Rc;

    use corelog_protocol::record::BatchBuilder;
    use corelog_protocol::{Compression, Offset, Timestamp};
    use corelog_runtime::{BLOCK, BufferPool};
    use crc32c::crc32c;

    use super::*;
    use crate::partition::BatchLocation;
    use crate::segments::{OpenFiles, Segment};

    fn tail_of(batches: &[usize]) -> Tail {
        let (pool, open_files) = (BufferPool::new(32 << 20), OpenFiles::new(1));
        let segment = Segment::create(&open_files, Path::new("data/a-0"), Offset::ZERO, 4096);
        let (segment, mut tail) = (Rc::new(segment), Tail::default());
        for (index, length) in batches.iter().enumerate() {
            let mut batch = BatchBuilder::new(Compression::None, *length);
            let value = vec![index as u8; *length];
            batch
                .append(Timestamp::new(1), None, Some(&value), &[])
                .unwrap();
            let batch = batch.finish(None);
            let plan = tail.plan(batch.len(), 1 << 20);
            let buffers = plan.sizes.iter().map(|size| pool.append_buffer(*size));
            let buffers = buffers.collect::<Result<_, _>>().unwrap();
            tail.add_chunks(plan.replaces_last, buffers, &segment);
            tail.begin_batch(BatchLocation {
                gap: 0,
                base_offset: Offset::new(index as i64),
                next_offset: Offset::new(index as i64 + 1),
                start: tail.end(),
                length: u32::try_from(batch.len()).unwrap(),
            });
            tail.write(&batch);
        }
        tail
    }

    #[test]
    fn an_extent_has_the_checksum_of_its_bytes() {
        let mut lengths = vec![300, 1 << 20, 100_000, 70, 300_000, 90_000, 90_000, 1 << 20];
        lengths.extend(300..900);
        let tail = tail_of(&lengths);
        let whole: Vec<u8> = tail
            .slices(0, tail.end())
            .flat_map(|it| it.to_vec())
            .collect();
        let cuts: Vec<_> = (0..tail.end()).step_by(5 * BLOCK).collect();
        for (index, &start) in cuts.iter().enumerate() {
            for &end in cuts[index..].iter().step_by(7) {
                let bytes = &whole[start as usize..end as usize];
                let found = extent_checksum(&tail, &(start..end));
                assert_eq!(found, crc32c(bytes), "{start}..{end}");
            }
        }
    }
}
