//! Takes records out of one batch many times, each time at the cost of only those records.

use std::ops::Range;

use bytes::BytesMut;

use super::{FilterError, finish};
use crate::record::compression::Compressor;
use crate::record::decoded::ReadBatchError;
use crate::record::header::{BATCH_HEADER_BYTES, BatchHeader};
use crate::record::records::{RecordIter, RecordsInfo};
use crate::record::view::BatchView;
use crate::{Compression, Offset};

/// A decompressed batch with the position of each record. Internal to the broker.
#[doc(hidden)]
pub struct IndexedBatch {
    header: BatchHeader,
    codec: Compression,
    plain: Vec<u8>,
    /// Each record's offset delta, and where it starts in `plain`.
    index: Vec<(u32, u32)>,
}

impl IndexedBatch {
    /// Reads the batch at the start of `bytes`. Checks its CRC, because a new one would hide
    /// corruption.
    ///
    /// # Errors
    /// The batch is corrupt, or decompresses to more than `max_decompressed_bytes`.
    pub fn new(bytes: &[u8], max_decompressed_bytes: u32) -> Result<Self, FilterError> {
        let (batch, _) = BatchView::parse(bytes).map_err(ReadBatchError::from)?;
        batch.verify_crc().map_err(ReadBatchError::from)?;
        let (mut plain, mut index) = (Vec::new(), Vec::new());
        let bytes = batch.plain_records(max_decompressed_bytes as usize, &mut plain)?;
        let (mut records, mut start) = (RecordIter::new(RecordsInfo::of(&batch), bytes), 0);
        while let Some(record) = records.next() {
            let delta = record?.offset.distance_from(batch.base_offset());
            index.push((delta as u32, start as u32));
            start = bytes.len() - records.bytes_left();
        }
        let codec = batch.compression().unwrap_or(Compression::None);
        if codec == Compression::None {
            plain = batch.records_bytes().to_vec();
        }
        plain.shrink_to_fit();
        index.shrink_to_fit();
        Ok(Self {
            header: batch.header().clone(),
            codec,
            plain,
            index,
        })
    }

    /// Bytes of memory that it keeps.
    pub fn capacity(&self) -> usize {
        self.plain.capacity() + self.index.capacity() * size_of::<(u32, u32)>()
    }

    /// Appends the batch with only the records at `offsets`, which are ascending. Of its header, only
    /// the length, the count and the CRC change. If compaction has removed all those records, the
    /// batch keeps its last one, so that no client has to read an empty batch.
    ///
    /// Returns the size of the records before compression.
    ///
    /// # Errors
    /// [`FilterError::TooLarge`] if that size exceeds `max_bytes`; `out` is then unchanged.
    pub fn write(
        &self,
        offsets: &[Range<Offset>],
        max_bytes: usize,
        out: &mut Vec<u8>,
    ) -> Result<usize, FilterError> {
        let runs = offsets
            .iter()
            .map(|it| self.find(it.start)..self.find(it.end));
        let mut runs = Vec::from_iter(runs.filter(|it| !it.is_empty()));
        if runs.is_empty() {
            runs.push(self.index.len().saturating_sub(1)..self.index.len());
        }
        let bytes = runs.iter().map(|it| self.bytes_of(it).len()).sum();
        if bytes > max_bytes {
            return Err(FilterError::TooLarge { bytes });
        }
        let (mut plain, mut compressed) = (Vec::with_capacity(bytes), BytesMut::new());
        for run in &runs {
            plain.extend_from_slice(self.bytes_of(run));
        }
        let start = out.len();
        out.resize(start + BATCH_HEADER_BYTES, 0);
        if self.codec == Compression::None {
            out.extend_from_slice(&plain);
        } else {
            Compressor::new(self.codec).compress(&plain, &mut compressed);
            out.extend_from_slice(&compressed);
        }
        let count: usize = runs.iter().map(Range::len).sum();
        finish(self.header.clone(), count as u32, out, start).map(|()| bytes)
    }

    /// The number of records below `offset`.
    fn find(&self, offset: Offset) -> usize {
        let delta = offset.get() - self.header.base_offset.get();
        self.index.partition_point(|it| i64::from(it.0) < delta)
    }

    fn bytes_of(&self, records: &Range<usize>) -> &[u8] {
        let start_of = |record: usize| {
            let entry = self.index.get(record);
            entry.map_or(self.plain.len(), |it| it.1 as usize)
        };
        &self.plain[start_of(records.start)..start_of(records.end)]
    }
}
