//! Kafka's test for a duplicate: a batch has the same first and last sequence (bounds) as one of
//! its producer's last five batches.
//!
//! The producer state knows the bounds of what was appended since the log was opened or truncated.
//! A checkpoint has only the ranges of consecutive batches, so earlier batches are read from the
//! log, five at most. Where the log no longer proves a duplicate, the batch is not treated as one:
//! a wrong acknowledgement would lose records.
//!
//! Where bounds are not enough, a batch's records can be compared with those of its original.

use corelog_protocol::record::BatchView;
use corelog_protocol::{Offset, ProducerId, Sequence};
use corelog_runtime::yield_now;
use futures_util::future::LocalBoxFuture;

use super::{MemoryWait, ReadBatches, ReadLimits, ReadPurpose};
use crate::ReadError;
use crate::partition::BatchPrefix;
use crate::partition::PartitionLog;
use crate::producers::REMEMBERED_BATCHES;

const ONE_BATCH: ReadLimits = ReadLimits {
    room: MemoryWait::Awaited,
    min_bytes: 0,
    max_bytes: 1,
    may_exceed: true,
};

/// The limit on an original, and on the decompressed records of either batch. A comparison does not
/// yield, so a shard holds the memory of one at most.
const MAX_COMPARED_BYTES: usize = 4 << 20;

impl PartitionLog {
    /// Whether one of the last five batches of the producer's current epoch has exactly these
    /// sequences. `elsewhere` gives the last offset delta of the batch that begins at an offset of
    /// which this log has none. The caller must not append or truncate meanwhile.
    #[doc(hidden)]
    pub async fn is_recent_batch<E: From<ReadError>>(
        &self,
        id: ProducerId,
        base_sequence: Sequence,
        last_offset_delta: i32,
        elsewhere: impl Fn(Offset) -> Result<Option<i32>, E>,
    ) -> Result<bool, E> {
        let Some(producer) = self.with_producers(|all| all.get(id).cloned()) else {
            return Ok(false);
        };
        let Some(batch) = producer.find(base_sequence, last_offset_delta) else {
            return Ok(false);
        };
        let (mut known, mut known_from) = (0, producer.next_sequence());
        for recent in producer.recent_batches() {
            if recent.base_offset <= batch.last_offset() {
                return Ok(recent == batch);
            }
            (known, known_from) = (known + 1, recent.base_sequence);
        }
        let mut sequence = base_sequence;
        for _ in known..REMEMBERED_BATCHES {
            let stored = match producer.find(sequence, 0) {
                Some(record) => match self.last_offset_delta_at(record.base_offset).await? {
                    None => elsewhere(record.base_offset)?,
                    found => found,
                },
                None => None,
            };
            if sequence == base_sequence && stored != Some(last_offset_delta) {
                return Ok(false);
            }
            // Each record of a gap may have been a batch.
            sequence = sequence.advance(stored.unwrap_or(0)).advance(1);
            if sequence == known_from {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the stored batch with the sequences of `batch` has other keys or values. `None` if
    /// that batch is gone, compacted, unreadable or too large.
    #[doc(hidden)]
    pub async fn differs_from_original(&self, batch: &BatchView<'_>) -> Option<bool> {
        let original = self.with_producers(|all| {
            let producer = all.get(batch.producer_id()?)?;
            producer.find(batch.base_sequence()?, batch.last_offset_delta())
        });
        let offset = original?.base_offset;
        // A series of retries must not hold the shard.
        yield_now().await;
        let stored = match self.read_one_batch(offset).await {
            Ok(read) if read.bytes <= MAX_COMPARED_BYTES => read.to_bytes(),
            _ => return None,
        };
        let (stored, _) = BatchView::parse(&stored).ok()?;
        if stored.base_offset() != offset || stored.record_count() != batch.record_count() {
            return None;
        }
        Some(stored.header().crc != batch.header().crc && keys_or_values_differ(&stored, batch)?)
    }

    /// Of the batch that begins at `offset`, if there is one.
    async fn last_offset_delta_at(&self, offset: Offset) -> Result<Option<i32>, ReadError> {
        let read = match self.read_one_batch(offset).await {
            Err(ReadError::OutOfRange { .. }) => return Ok(None),
            read => read?,
        };
        Ok(BatchPrefix::in_slices(&read.slices, 0)
            .filter(|it| it.base_offset == offset.get())
            .and_then(|it| i32::try_from(it.last_offset - it.base_offset).ok()))
    }

    /// Takes no fetch permit, so that consumers cannot delay a produce.
    fn read_one_batch(&self, from: Offset) -> LocalBoxFuture<'_, Result<ReadBatches, ReadError>> {
        Box::pin(async move {
            self.read_pieces(
                from,
                self.log_end_offset(),
                &ONE_BATCH,
                usize::MAX,
                None,
                ReadPurpose::Broker,
            )
            .await
        })
    }
}

/// `None` if a batch is malformed or too large. Timestamps, headers and compression are ignored:
/// the broker, or a client that builds its retry anew, may change them.
fn keys_or_values_differ(stored: &BatchView<'_>, sent: &BatchView<'_>) -> Option<bool> {
    let (mut stored_scratch, mut sent_scratch) = (Vec::new(), Vec::new());
    let stored = stored
        .records(&mut stored_scratch, MAX_COMPARED_BYTES)
        .ok()?;
    let sent = sent.records(&mut sent_scratch, MAX_COMPARED_BYTES).ok()?;
    for (stored, sent) in stored.zip(sent) {
        let (stored, sent) = (stored.ok()?, sent.ok()?);
        if (stored.key, stored.value) != (sent.key, sent.value) {
            return Some(true);
        }
    }
    Some(false)
}
