//! Undecoded record batches, and lazy decoding of their records.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use corelog_protocol::record::{BatchView, DecodedBatch, Record, RecordPlace};
use corelog_protocol::{Offset, PartitionIndex};

use crate::error::ConsumeError;
use crate::record::{ConsumerRecord, RecordHeader, TopicPartition};

/// Limits the decompressed size of a batch, to guard against decompression bombs.
pub(super) const MAX_DECOMPRESSED_BYTES: usize = 256 << 20;

/// A whole record batch, as stored in the log. Its header has been validated, and so has its CRC if
/// `check.crcs` is on.
#[derive(Clone)]
pub struct ConsumerBatch {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition it was read from.
    pub partition: PartitionIndex,
    /// The batch in Kafka's format, version 2.
    pub bytes: Bytes,
    /// The consumer's position. Records below it precede the fetch offset, or were already returned
    /// by [`Consumer::poll`](crate::Consumer::poll).
    pub position: Offset,
}

impl fmt::Debug for ConsumerBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerBatch")
            .field("topic", &self.topic)
            .field("partition", &self.partition)
            .field("bytes", &self.bytes.len())
            .finish_non_exhaustive()
    }
}

impl ConsumerBatch {
    /// The header, read in place.
    #[must_use]
    pub fn view(&self) -> BatchView<'_> {
        let (view, _) = BatchView::parse(&self.bytes).expect("it was parsed when it was fetched");
        view
    }

    /// Decodes the records from `position` on.
    ///
    /// # Errors
    /// [`ConsumeError::Corrupt`].
    pub fn records(&self) -> Result<Vec<ConsumerRecord>, ConsumeError> {
        let partition = TopicPartition::new(Arc::clone(&self.topic), self.partition);
        let mut batch = BatchReader::open(&partition, self.bytes.clone(), self.position)?;
        let mut records = Vec::new();
        batch.take(&partition, usize::MAX, &mut records)?;
        Ok(records)
    }

    /// Calls `look` with each record from `position` on, borrowed from the batch. This is the
    /// cheapest way to read many small records: there is no allocation or reference counting per
    /// record. To keep records, copy them or use [`records`](Self::records).
    ///
    /// # Errors
    /// [`ConsumeError::Corrupt`], after visiting the records before the corruption.
    pub fn for_each_record(&self, mut look: impl FnMut(&Record<'_>)) -> Result<(), ConsumeError> {
        let partition = TopicPartition::new(Arc::clone(&self.topic), self.partition);
        let corrupt = |reason| corrupt(&partition, self.position, reason);
        // Allocates only for compressed batches.
        let mut decompressed = Vec::new();
        let view = self.view();
        if view.is_control() {
            return Ok(());
        }
        let records = view.records(&mut decompressed, MAX_DECOMPRESSED_BYTES);
        for record in records.map_err(|error| corrupt(error.to_string()))? {
            let record = record.map_err(|error| corrupt(error.to_string()))?;
            if record.offset >= self.position {
                look(&record);
            }
        }
        Ok(())
    }
}

fn corrupt(partition: &TopicPartition, offset: Offset, reason: String) -> ConsumeError {
    ConsumeError::Corrupt {
        partition: partition.clone(),
        offset,
        reason,
    }
}

/// A batch whose records are decoded when they are taken.
pub(super) struct BatchReader {
    bytes: Bytes,
    decoded: DecodedBatch,
    next: RecordPlace,
    /// Records below this offset are skipped.
    position: Offset,
}

impl BatchReader {
    /// Reads the header and decompresses the records of a batch whose CRC was checked before.
    pub(super) fn open(
        partition: &TopicPartition,
        bytes: Bytes,
        position: Offset,
    ) -> Result<Self, ConsumeError> {
        let decoded = DecodedBatch::decode_verified(&bytes, MAX_DECOMPRESSED_BYTES)
            .map_err(|error| corrupt(partition, position, error.to_string()))?;
        Ok(Self {
            next: decoded.borrowed_records().place(),
            bytes,
            decoded,
            position,
        })
    }

    /// The next offset to return.
    pub(super) fn position(&self) -> Offset {
        self.position
    }

    /// The whole batch.
    pub(super) fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// Appends up to `capacity` records to `taken`. False if there are no more.
    pub(super) fn take(
        &mut self,
        partition: &TopicPartition,
        capacity: usize,
        taken: &mut Vec<ConsumerRecord>,
    ) -> Result<bool, ConsumeError> {
        if self.decoded.is_control() {
            return Ok(false);
        }
        let mut records = self.decoded.borrowed_records_from(self.next);
        if taken.len() == taken.capacity() {
            let (_, most) = records.size_hint();
            taken.reserve(capacity.min(most.unwrap_or(0)));
        }
        let limit = taken.len().saturating_add(capacity);
        while taken.len() < limit {
            let Some(record) = records.next() else {
                return Ok(false);
            };
            let record =
                record.map_err(|error| corrupt(partition, self.position, error.to_string()))?;
            if record.offset >= self.position {
                self.position = Offset::new(record.offset.get() + 1);
                taken.push(owned(partition, &self.decoded, &record));
            }
        }
        self.next = records.place();
        Ok(records.next().is_some())
    }
}

/// A record that shares its batch's memory.
#[inline]
fn owned(partition: &TopicPartition, batch: &DecodedBatch, record: &Record<'_>) -> ConsumerRecord {
    let headers = record.headers.map(|header| RecordHeader {
        key: header.key.to_owned(),
        value: header.value.map(|value| batch.share(value)),
    });
    ConsumerRecord {
        topic: Arc::clone(&partition.topic),
        partition: partition.partition,
        offset: record.offset,
        timestamp: record.timestamp,
        leader_epoch: batch.partition_leader_epoch(),
        key: record.key.map(|key| batch.share(key)),
        value: record.value.map(|value| batch.share(value)),
        // Collecting nothing is slower than this.
        headers: match record.headers.len() {
            0 => Vec::new(),
            _ => headers.collect(),
        },
    }
}
