//! Sends a few acquired records without the rest of their batches. No I/O.
//!
//! An *extract* is a copy of the batches that has only the acquired records. Without it, a job that
//! is delivered alone would carry its producer's whole batch. It is an optimisation: whenever memory
//! or a limit forbids it, the response has the stored batches.
//!
//! **Invariant:** a share-partition keeps a batch that it has decompressed until all its records are
//! done, and evicts none. So its deliveries do not decompress the batch again, in whatever order they
//! come.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use corelog_coordinator::share::Acquired;
use corelog_protocol::Offset;
use corelog_protocol::record::IndexedBatch;
use corelog_replica::partition::FetchedData;

use super::batches::{Batches, Location};
use super::limits::{MemoryPermit, ShareMemory};
use super::message::RecordsCopy;

/// A smaller batch is always sent whole.
const MIN_BATCH_BYTES: usize = 4 << 10;
/// An extract has at most one in this many of its batches' offsets. First deliveries are the bulk of
/// the traffic, and keep their path without a copy unless they waste much.
const FIRST_DELIVERY_RATIO: i64 = 8;
const REDELIVERY_RATIO: i64 = 2;
/// These two bound the time for which one extract occupies the shard.
const MAX_DECOMPRESSED_BYTES: usize = 8 << 20;
const MAX_RECOMPRESSED_BYTES: usize = 128 << 10;
/// About the memory of an entry without its records.
const ENTRY_BYTES: usize = 512;

/// The unfinished batches of one share-partition from which extracts were made, by their end offsets.
#[derive(Default)]
pub(super) struct Extracts(BTreeMap<Offset, Entry>);

struct Entry {
    /// Compaction may rewrite the batch.
    crc: u32,
    /// Or else the limit with which it could not be read or kept.
    batch: Result<IndexedBatch, usize>,
    _memory: MemoryPermit,
}

impl Extracts {
    /// Returns `None` if `data` should be sent as it is. It ends with the last acquired batch.
    pub(super) fn extract(
        &mut self,
        data: &FetchedData,
        batches: &Batches,
        acquired: &Acquired,
        memory: &ShareMemory,
    ) -> Option<Bytes> {
        if data.len() < MIN_BATCH_BYTES {
            return None;
        }
        let read = batches
            .located()
            .take_while(|it| it.1.bytes.end <= data.len());
        let offsets: i64 = read.clone().map(|it| length(it.0)).sum();
        let ratio = match acquired.ranges.iter().any(|it| it.delivery_count > 1) {
            true => REDELIVERY_RATIO,
            false => FIRST_DELIVERY_RATIO,
        };
        let expected_bytes = data.len() / offsets as usize * acquired.records as usize;
        if acquired.records * ratio > offsets || expected_bytes > memory.room_for_extracts() {
            return None;
        }
        let ranges = Vec::from_iter(acquired.ranges.iter().map(|it| it.offsets.clone()));
        let (mut out, mut compressible) = (Vec::new(), MAX_RECOMPRESSED_BYTES);
        let mut decompressible = MAX_DECOMPRESSED_BYTES;
        for (offsets, location) in read {
            let ranges = &ranges[ranges.partition_point(|it| it.end <= offsets.start)..];
            let ranges = &ranges[..ranges.partition_point(|it| it.start < offsets.end)];
            let is_whole = |it: &Range<Offset>| it.start <= offsets.start && offsets.end <= it.end;
            let Some(first) = ranges.first() else {
                continue;
            };
            let mut write = |batch: &IndexedBatch| match location.is_compressed {
                true => (batch.write(ranges, compressible, &mut out)).map(|it| compressible -= it),
                false => batch.write(ranges, usize::MAX, &mut out).map(drop),
            };
            let is_written = location.bytes.len() >= MIN_BATCH_BYTES
                && !is_whole(first)
                && self.with_batch(
                    data,
                    offsets.end,
                    location,
                    memory,
                    &mut decompressible,
                    &mut |it| write(it).is_ok(),
                );
            if !is_written {
                if out.len() + location.bytes.len() > data.len() / 2 {
                    return None;
                }
                copy(data, &location.bytes, &mut out);
            }
        }
        out.shrink_to_fit();
        let charge = memory.charge_extract(out.len())?;
        Some(Bytes::from_owner(RecordsCopy::new(out, charge)))
    }

    /// Returns what `write` returns, or false if the batch cannot be indexed.
    fn with_batch(
        &mut self,
        data: &FetchedData,
        end: Offset,
        location: &Location,
        memory: &ShareMemory,
        decompressible: &mut usize,
        write: &mut dyn FnMut(&IndexedBatch) -> bool,
    ) -> bool {
        let room = memory.room_for_indexed_batches();
        let limit = room.min(*decompressible);
        let known = self.0.get(&end).filter(|it| it.crc == location.crc);
        let least_limit = match known.map(|it| &it.batch) {
            Some(Ok(batch)) => return write(batch),
            // The doubling bounds the work of all attempts.
            Some(Err(tried)) => 2 * tried,
            None => location.bytes.len(),
        };
        // Indexing an uncompressed batch costs about as much as sending it, so it need not be kept.
        if location.is_compressed && limit < least_limit {
            return false;
        }
        let mut bytes = Vec::with_capacity(location.bytes.len());
        copy(data, &location.bytes, &mut bytes);
        let batch = IndexedBatch::new(&bytes, limit as u32).ok();
        if location.is_compressed {
            *decompressible -= batch.as_ref().map_or(limit, |it| it.capacity().min(limit));
        }
        let is_written = batch.as_ref().is_some_and(write);
        let batch = batch.filter(|it| ENTRY_BYTES + it.capacity() <= room);
        let bytes = ENTRY_BYTES + batch.as_ref().map_or(0, IndexedBatch::capacity);
        if (batch.is_some() || location.is_compressed)
            && let Ok(permit) = memory.admit(bytes)
        {
            let entry = Entry {
                crc: location.crc,
                batch: batch.ok_or(limit),
                _memory: permit,
            };
            self.0.insert(end, entry);
        }
        is_written
    }

    /// Frees the batches that have no record from `start_offset` on.
    pub(super) fn forget_below(&mut self, start_offset: Offset) {
        while let Some(entry) = self.0.first_entry().filter(|it| *it.key() <= start_offset) {
            entry.remove();
        }
    }
}

fn length(offsets: &Range<Offset>) -> i64 {
    offsets.end.distance_from(offsets.start)
}

fn copy(data: &FetchedData, bytes: &Range<usize>, out: &mut Vec<u8>) {
    let mut position = 0;
    for slice in data.slices() {
        let within = |at: usize| at.saturating_sub(position).min(slice.len());
        out.extend_from_slice(&slice[within(bytes.start)..within(bytes.end)]);
        position += slice.len();
    }
}
