//! Kafka's test for a duplicate: it has the bounds of one of its producer's last five batches.
//!
//! The producer state knows the bounds of what was appended since the log was opened or truncated.
//! A checkpoint has only runs, so earlier batches are read from the log, five at most. Where the log
//! no longer proves a duplicate, the batch is none: a wrong acknowledgement would lose records.

use corelog_protocol::{Offset, ProducerId, Sequence};

use super::checks::BatchPrefix;
use super::{MemoryWait, ReadLimits};
use crate::producers::REMEMBERED_BATCHES;
use crate::{PartitionLog, ReadError};

const ONE_BATCH: ReadLimits = ReadLimits {
    room: MemoryWait::Awaited,
    min_bytes: 0,
    max_bytes: 1,
    may_exceed: true,
};

impl PartitionLog {
    /// Whether one of the last five batches of the producer's current epoch has exactly these
    /// sequences. The caller must not append or truncate meanwhile.
    #[doc(hidden)]
    pub async fn is_recent_batch(
        &self,
        id: ProducerId,
        base_sequence: Sequence,
        last_offset_delta: i32,
    ) -> Result<bool, ReadError> {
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
                Some(record) => self.last_offset_delta_at(record.base_offset).await?,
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

    /// Of the batch that begins at `offset`, if there is one. Takes no fetch permit, so that
    /// consumers cannot delay a produce.
    async fn last_offset_delta_at(&self, offset: Offset) -> Result<Option<i32>, ReadError> {
        let read = self.read_pieces(offset, self.log_end_offset(), &ONE_BATCH, usize::MAX, None);
        let read = match read.await {
            Err(ReadError::OutOfRange { .. }) => return Ok(None),
            read => read?,
        };
        Ok(BatchPrefix::in_slices(&read.slices, 0)
            .filter(|it| it.base_offset == offset.get())
            .and_then(|it| i32::try_from(it.last_offset - it.base_offset).ok()))
    }
}
