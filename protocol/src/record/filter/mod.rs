//! Removes records from a batch, for compaction and for share groups.
//!
//! The base offset, last offset delta and base timestamp are preserved, so retained records are
//! copied byte for byte. The exception is a delete horizon (KIP-534): it replaces the base
//! timestamp, so the timestamp deltas are rewritten.

mod indexed;
#[cfg(test)]
mod tests;

use std::ops::Range;

use bytes::BytesMut;

use crate::record::compression::Compressor;
use crate::record::decoded::ReadBatchError;
use crate::record::header::{Attributes, BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchHeader};
use crate::record::patch::seal;
use crate::record::records::{Record, RecordError, RecordIter, RecordsInfo};
use crate::record::varint::{put_varint, put_varlong, take_varint, take_varlong, varlong_length};
use crate::record::view::BatchView;
use crate::{Compression, Timestamp, TimestampType};
pub use indexed::IndexedBatch;

/// Why records cannot be taken out of a batch.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FilterError {
    /// The batch cannot be read.
    #[error(transparent)]
    Batch(#[from] ReadBatchError),
    /// One of its records cannot be read.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The retained records exceed the maximum batch size.
    #[error("a batch of {bytes} bytes is too large for the record batch format")]
    TooLarge {
        /// The bytes.
        bytes: usize,
    },
}

/// What [`Filter::select`] found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Survivors {
    /// The number of retained records.
    pub kept: u32,
    /// The number of removed records.
    pub removed: u32,
    /// Whether any retained record is a tombstone.
    pub tombstones: bool,
    /// Greatest timestamp of those that stay.
    max_timestamp: Option<Timestamp>,
}

/// Filters batches, reusing its buffers.
#[derive(Default)]
pub struct Filter {
    /// The records of a compressed batch.
    decompressed: Vec<u8>,
    /// The byte ranges of retained records, within the uncompressed data.
    runs: Vec<Range<usize>>,
    survivors: Option<Survivors>,
    plain: BytesMut,
    compressed: BytesMut,
    compressors: Vec<Compressor>,
}

impl Filter {
    /// Creates a filter without allocating.
    pub fn new() -> Self {
        Self::default()
    }

    /// Bytes of memory that it keeps.
    pub fn capacity(&self) -> usize {
        self.decompressed.capacity()
            + self.plain.capacity()
            + self.compressed.capacity()
            + self.runs.capacity() * size_of::<Range<usize>>()
    }

    /// Gives the memory back.
    pub fn shrink(&mut self) {
        *self = Self::default();
    }

    /// Selects the records for which `stays` returns true. The caller must check the CRC with
    /// [`BatchView::verify_crc`].
    ///
    /// # Errors
    /// The batch or a record is malformed, or the output exceeds `max_decompressed_bytes`.
    pub fn select(
        &mut self,
        batch: &BatchView<'_>,
        max_decompressed_bytes: usize,
        mut stays: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<Survivors, FilterError> {
        self.runs.clear();
        self.survivors = None;
        let mut found = Survivors {
            kept: 0,
            removed: 0,
            tombstones: false,
            max_timestamp: None,
        };
        let plain = batch.plain_records(max_decompressed_bytes, &mut self.decompressed)?;
        let mut records = RecordIter::new(RecordsInfo::of(batch), plain);
        let mut start = 0;
        while let Some(record) = records.next() {
            let record = record?;
            let end = plain.len() - records.bytes_left();
            if stays(&record) {
                found.kept += 1;
                found.tombstones |= record.value.is_none();
                found.max_timestamp = found.max_timestamp.max(Some(record.timestamp));
                match self.runs.last_mut() {
                    Some(run) if run.end == start => run.end = end,
                    _ => self.runs.push(start..end),
                }
            } else {
                found.removed += 1;
            }
            start = end;
        }
        self.survivors = Some(found);
        Ok(found)
    }

    /// Appends the most recently selected batch with only its retained records. A `horizon`
    /// replaces the base timestamp.
    ///
    /// # Errors
    /// [`FilterError::TooLarge`]; `out` is then unchanged.
    ///
    /// # Panics
    /// If `select` was not called, or retained no records. Use [`empty_batch`] for the latter.
    pub fn write(
        &mut self,
        batch: &BatchView<'_>,
        horizon: Option<Timestamp>,
        out: &mut Vec<u8>,
    ) -> Result<(), FilterError> {
        let survivors = self.survivors.expect("records were selected");
        assert!(
            survivors.kept > 0,
            "a batch without records is written by another function"
        );
        let codec = batch.compression().unwrap_or(Compression::None);
        let records = match codec {
            Compression::None => batch.records_bytes(),
            _ => &self.decompressed,
        };
        // Skip the horizon if a delta would overflow, which no realistic timestamp causes.
        let horizon = horizon.filter(|horizon| {
            self.runs
                .iter()
                .all(|run| shift_all(&records[run.clone()], batch, *horizon, |_, _| ()).is_some())
        });
        let start = out.len();
        out.resize(start + BATCH_HEADER_BYTES, 0);
        self.plain.clear();
        match (codec, horizon) {
            (Compression::None, None) => {
                for run in &self.runs {
                    out.extend_from_slice(&records[run.clone()]);
                }
            }
            (_, None) => {
                for run in &self.runs {
                    self.plain.extend_from_slice(&records[run.clone()]);
                }
            }
            (_, Some(horizon)) => {
                for run in &self.runs {
                    shift_all(&records[run.clone()], batch, horizon, |delta, rest| {
                        put_shifted(&mut self.plain, delta, rest);
                    });
                }
            }
        }
        if codec == Compression::None {
            out.extend_from_slice(&self.plain);
        } else {
            self.compressed.clear();
            compressor(&mut self.compressors, codec).compress(&self.plain, &mut self.compressed);
            out.extend_from_slice(&self.compressed);
        }
        let mut header = batch.header().clone();
        if let Some(horizon) = horizon {
            let attributes = batch.attributes().with_delete_horizon(true);
            header.attributes.set(attributes.bits());
            header.base_timestamp.set(horizon.get());
        }
        if batch.timestamp_type() == TimestampType::CreateTime
            && let Some(max_timestamp) = survivors.max_timestamp
        {
            // As in Kafka, times before 1970 do not count.
            header
                .max_timestamp
                .set(max_timestamp.max(Timestamp::NONE).get());
        }
        finish(header, survivors.kept, out, start)
    }
}

/// Completes the batch at `start`, which has room for its header and then `count` records. Removes
/// it if it is too large.
fn finish(
    mut header: BatchHeader,
    count: u32,
    out: &mut Vec<u8>,
    start: usize,
) -> Result<(), FilterError> {
    let bytes = out.len() - start;
    let Ok(length) = i32::try_from(bytes - BATCH_PREFIX_BYTES) else {
        out.truncate(start);
        return Err(FilterError::TooLarge { bytes });
    };
    header.batch_length.set(length);
    header.records_count.set(count.cast_signed());
    seal(header, &mut out[start..]);
    Ok(())
}

/// Appends a header-only batch that preserves the producer state and offset range, like Kafka's
/// `DefaultRecordBatch.writeEmptyHeader`.
pub fn empty_batch(batch: &BatchView<'_>, out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + BATCH_HEADER_BYTES, 0);
    let mut header = batch.header().clone();
    let attributes = Attributes::with_compression(Compression::None)
        .with_timestamp_type(batch.timestamp_type())
        .with_transactional(batch.is_transactional())
        .with_control(batch.is_control());
    header.attributes.set(attributes.bits());
    header
        .batch_length
        .set((BATCH_HEADER_BYTES - BATCH_PREFIX_BYTES) as i32);
    header.base_timestamp.set(batch.max_timestamp().get());
    header.records_count.set(0);
    seal(header, &mut out[start..]);
}

fn compressor(known: &mut Vec<Compressor>, codec: Compression) -> &mut Compressor {
    let index = known.iter().position(|it| it.codec() == codec);
    let index = index.unwrap_or_else(|| {
        known.push(Compressor::new(codec));
        known.len() - 1
    });
    &mut known[index]
}

/// Calls `each` with every record's timestamp delta from `horizon`, and the bytes after the delta.
/// Returns `None` on overflow.
fn shift_all(
    run: &[u8],
    batch: &BatchView<'_>,
    horizon: Timestamp,
    mut each: impl FnMut(i64, &[u8]),
) -> Option<()> {
    let mut rest = run;
    while !rest.is_empty() {
        let length = usize::try_from(take_varint(&mut rest).ok()?).ok()?;
        let mut body = rest.split_off(..length)?;
        body.split_off(..1)?;
        let delta = take_varlong(&mut body).ok()?;
        let timestamp = batch.base_timestamp().get().checked_add(delta)?;
        each(timestamp.checked_sub(horizon.get())?, body);
    }
    Some(())
}

/// Writes a record with a new timestamp delta.
fn put_shifted(out: &mut BytesMut, delta: i64, rest: &[u8]) {
    let length = 1 + varlong_length(delta) + rest.len();
    put_varint(out, i32::try_from(length).unwrap_or(i32::MAX));
    out.extend_from_slice(&[0]);
    put_varlong(out, delta);
    out.extend_from_slice(rest);
}
