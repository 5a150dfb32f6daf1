//! Reads which batches a corrupt range held, from what is left of their headers.
//!
//! A repair then needs only the corrupt ones from another replica. In a compacted log the range also
//! spans gaps, in which the other replicas may be corrupt themselves.

use std::ops::Range;

use corelog_protocol::record::{BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES};
use corelog_protocol::record::{BatchHeader, CRC_COVERS_FROM};
use corelog_protocol::{LeaderEpoch, Offset};
use crc32c::{crc32c, crc32c_combine};
use zerocopy::FromBytes;

use super::RepairError;
use super::reader::PacedReader;
use super::scan::{CorruptRange, MAGIC, RawHeader};
use crate::partition::LogState;

/// Each corrupt batch costs a call. This also bounds the search for a base offset that has moved.
const MAX_CORRUPT_BATCHES: usize = 64;

/// The batches of a corrupt range.
pub(super) struct NamedBatches {
    /// The range's bytes, with the headers restored as far as possible.
    pub(super) bytes: Vec<u8>,
    pub(super) batches: Vec<NamedBatch>,
}

pub(super) struct NamedBatch {
    /// Its place in [`NamedBatches::bytes`].
    pub(super) bytes: Range<usize>,
    pub(super) condition: Condition,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Intact,
    /// Its CRC proves what was wrong in its header, and that is corrected.
    Restored,
    /// It has the right CRC. But it may be a truncated batch whose replacement the disk has lost.
    WrongEpoch,
    /// Its length, epoch and magic are right, so its base offset is believed too.
    WrongCrc,
    /// Only a batch with the CRC that it names may replace it.
    Doubtful,
}

impl NamedBatches {
    /// Returns `None` if the range exceeds `room` or cannot be read, or its headers do not lead from
    /// one to the next.
    pub(super) async fn read(
        reader: &mut PacedReader<'_>,
        range: &CorruptRange,
        room: usize,
    ) -> Result<Option<Self>, RepairError> {
        let (length, mut bytes) = ((range.bytes.end - range.bytes.start) as usize, Vec::new());
        while length <= room && bytes.len() < length {
            let part = reader.bytes_at(range.bytes.start + bytes.len() as u64, 1);
            match part.await? {
                [] => break,
                part => bytes.extend_from_slice(&part[..part.len().min(length - bytes.len())]),
            }
        }
        reader.release_memory();
        let is_whole = bytes.len() == length;
        Ok(Self::parse(bytes, &range.offsets, &reader.log.state()).filter(|_| is_whole))
    }

    fn parse(mut bytes: Vec<u8>, offsets: &Range<Offset>, log: &LogState) -> Option<Self> {
        let (mut batches, mut position, mut corrupt) = (Vec::new(), 0, 0);
        while position < bytes.len() {
            let (size, mut condition) = examine(&mut bytes[position..], offsets)?;
            let header = header_mut(&mut bytes[position..]);
            let epoch = LeaderEpoch::to_sentinel(log.epoch_written_at(header.base_offset.get()));
            if header.partition_leader_epoch.get() != epoch {
                condition = match condition {
                    Condition::Intact => Condition::WrongEpoch,
                    _ => Condition::Doubtful,
                };
            }
            if condition == Condition::WrongEpoch && offsets_name(offsets, header) {
                header.partition_leader_epoch.set(epoch);
            }
            corrupt += usize::from(condition != Condition::Intact);
            if corrupt > MAX_CORRUPT_BATCHES {
                return None;
            }
            let bytes = position..position + size;
            position = bytes.end;
            batches.push(NamedBatch { bytes, condition });
        }
        Some(Self { bytes, batches })
    }

    pub(super) fn header(&self, batch: &NamedBatch) -> RawHeader {
        RawHeader::of(&self.bytes[batch.bytes.clone()]).expect("a batch has a header")
    }

    /// The offsets that the batch is known to have.
    pub(super) fn offsets(&self, batch: &NamedBatch) -> Range<i64> {
        let header = self.header(batch);
        let (base, delta) = (
            header.fields().base_offset,
            header.fields().last_offset_delta,
        );
        let count = match batch.condition {
            Condition::WrongCrc | Condition::Doubtful => 1,
            _ => i64::from(delta.get().max(0)) + 1,
        };
        base.get()..base.get().saturating_add(count)
    }

    /// Whether the batches lie in `offsets` and in order.
    pub(super) fn are_ordered(&self, offsets: &Range<Offset>) -> bool {
        is_ordered(self.batches.iter().map(|it| self.offsets(it)), offsets)
    }

    /// Each batch and base offset for which the flip of one bit would put the batches in order.
    pub(super) fn reorderings(&self, offsets: &Range<Offset>) -> Vec<(usize, Offset)> {
        let named: Vec<_> = self.batches.iter().map(|it| self.offsets(it)).collect();
        let batches = 0..named.len().min(MAX_CORRUPT_BATCHES);
        let flips = batches.flat_map(|index| (0..i64::BITS).map(move |bit| (index, bit)));
        let fitting = flips.filter_map(|(index, bit)| {
            let (base, count) = (
                named[index].start ^ (1 << bit),
                named[index].clone().count(),
            );
            let moved = base..base.checked_add(count as i64)?;
            let (earlier, later) = (&named[..index], &named[index + 1..]);
            let all = earlier.iter().chain([&moved]).chain(later).cloned();
            is_ordered(all, offsets).then(|| (index, Offset::new(base)))
        });
        fitting.take(MAX_CORRUPT_BATCHES).collect()
    }

    /// Corrects a base offset. The batch is then taken from the replica that has confirmed it.
    pub(super) fn move_to(&mut self, index: usize, base_offset: Offset) {
        let batch = &mut self.batches[index];
        let header = header_mut(&mut self.bytes[batch.bytes.clone()]);
        header.base_offset.set(base_offset.get());
        batch.condition = Condition::Doubtful;
    }
}

fn is_ordered(mut batches: impl Iterator<Item = Range<i64>>, offsets: &Range<Offset>) -> bool {
    let mut end = offsets.start.get();
    batches.all(|it| std::mem::replace(&mut end, it.end) <= it.start) && end <= offsets.end.get()
}

fn offsets_name(offsets: &Range<Offset>, header: &BatchHeader) -> bool {
    (offsets.start.get()..offsets.end.get()).contains(&header.base_offset.get())
}

fn header_mut(batch: &mut [u8]) -> &mut BatchHeader {
    let header = BatchHeader::mut_from_prefix(batch);
    header.expect("a batch has a header").0
}

/// Returns the size and condition of the first batch in `bytes`, and restores its header if it can.
fn examine(bytes: &mut [u8], offsets: &Range<Offset>) -> Option<(usize, Condition)> {
    let found = RawHeader::of(bytes)?;
    let claimed = usize::try_from(found.size()).ok();
    let claimed = claimed.filter(|it| (BATCH_HEADER_BYTES..=bytes.len()).contains(it));
    let has_magic = found.fields().magic.cast_unsigned() == MAGIC;
    let has_crc = |size: &usize| crc32c(&bytes[CRC_COVERS_FROM..*size]) == found.crc();
    if let Some(size) = claimed.filter(has_crc) {
        header_mut(bytes).magic = MAGIC.cast_signed();
        let condition = match has_magic {
            true => Condition::Intact,
            false => Condition::Restored,
        };
        return Some((size, condition));
    }
    let next = next_header(bytes, offsets);
    if has_crc(&next) {
        let header = header_mut(bytes);
        let length = i32::try_from(next - BATCH_PREFIX_BYTES).ok()?;
        header.batch_length.set(length);
        header.magic = MAGIC.cast_signed();
        return Some((next, Condition::Restored));
    }
    let size = claimed?;
    // A length that reaches past the next header may hide whole batches.
    let condition = match has_magic && size <= next {
        true if undo_flip(&mut bytes[..size]) => Condition::Restored,
        true => Condition::WrongCrc,
        false => Condition::Doubtful,
    };
    Some((size, condition))
}

/// Where the second batch in `bytes` seems to begin, or else their end.
fn next_header(bytes: &[u8], offsets: &Range<Offset>) -> usize {
    let is_header = |rest: &[u8]| {
        let header = BatchHeader::ref_from_prefix(rest);
        header.is_ok_and(|(it, _)| offsets_name(offsets, it) && it.check(rest.len()).is_ok())
    };
    let found = (BATCH_HEADER_BYTES..bytes.len()).find(|at| is_header(&bytes[*at..]));
    found.unwrap_or(bytes.len())
}

/// Corrects one flipped bit in the CRC or in the header fields after it. Such a flip hides the batch's
/// identity or the later batches, and keeps the `.checksums` file from confirming any offset near it
/// to another replica. Other corruption passes for that once in 2^23.
fn undo_flip(batch: &mut [u8]) -> bool {
    let (computed, stored) = (
        crc32c(&batch[CRC_COVERS_FROM..]),
        header_mut(batch).crc.get(),
    );
    if (stored ^ computed).is_power_of_two() {
        header_mut(batch).crc.set(computed);
        return true;
    }
    // A CRC is linear: each bit of the fields' CRC changes that of the batch in a fixed way.
    let records_bytes = batch.len() - BATCH_HEADER_BYTES;
    let effects: [u32; 32] = std::array::from_fn(|bit| crc32c_combine(1 << bit, 0, records_bytes));
    let fields = &mut batch[CRC_COVERS_FROM..BATCH_HEADER_BYTES];
    let found = crc32c(fields);
    for bit in 0..8 * fields.len() {
        fields[bit / 8] ^= 1 << (bit % 8);
        let changed = crc32c(fields) ^ found;
        let changed = (0..effects.len()).filter(|it| changed & (1 << it) != 0);
        if changed.fold(computed, |crc, it| crc ^ effects[it]) == stored {
            return true;
        }
        fields[bit / 8] ^= 1 << (bit % 8);
    }
    false
}
