//! Replays a coordinator's log, after waiting for all of it to be committed.
//!
//! A new leader's high watermark may be below what its predecessor acknowledged. Loading only up to
//! there would lose acknowledged state.

use std::fmt::Display;
use std::time::Duration;

use corelog_log::MemoryWait;
use corelog_protocol::record::{
    BatchError, BatchView, EndMarker, ReadBatchError, RecordError, split_batches,
};
use corelog_protocol::{ErrorCode, IsolationLevel, Offset};
use corelog_replica::partition::{FetchCommand, FetchedData, Partition};
use corelog_runtime::{Elapsed, now, timeout, yield_now};
use corelog_types::{ApiError, ProducerIdAndEpoch, TopicPartition};

use crate::canary::{Canary, is_planted};

/// Bytes read at a time.
const READ_BYTES: usize = 1 << 20;
/// A load yields after this many bytes. A yield lasts until the next I/O poll, which takes a busy shard
/// much longer than a small batch does.
const YIELD_BYTES: usize = 16 << 10;
/// Limit on a decompressed batch. Corelog writes them uncompressed, but an imported log may differ.
const MAX_DECOMPRESSED_BYTES: usize = 64 << 20;
/// How long a load waits for the high watermark to reach the log end offset. Queued requests then
/// get a retriable error.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// An entry of a coordinator's log.
pub(crate) enum Entry<'a> {
    Record {
        key: &'a [u8],
        value: Option<&'a [u8]>,
        /// The producer, if the record is transactional, whether committed or not.
        transaction: Option<ProducerIdAndEpoch>,
    },
    Marker(EndMarker),
}

/// Why a coordinator could not be loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error("{}", .0.message)]
    Read(ApiError),
    #[error(
        "the end of the coordinator's log is not committed yet: its disk is slow, or replicas are \
         missing"
    )]
    Uncommitted,
    #[error("the batch after offset {offset} is damaged: {error}")]
    Batch { offset: Offset, error: BatchError },
    #[error("the batch at offset {offset} cannot be read: {error}")]
    Records {
        offset: Offset,
        error: ReadBatchError,
    },
    #[error("a record of the batch at offset {offset} cannot be read: {error}")]
    Record { offset: Offset, error: RecordError },
    #[error("the record at offset {offset} is not a valid coordinator record: {reason}")]
    Foreign { offset: Offset, reason: String },
}

impl LoadError {
    /// Whether this broker stopped leading during the load, as in any shutdown.
    pub(super) fn is_leader_change(&self) -> bool {
        matches!(self, Self::Read(error) if error.code == ErrorCode::NotLeaderOrFollower)
    }
}

/// Calls `apply` on every entry, including those past the last stable offset. Returns their number,
/// once the previous coordinator's lease has expired.
pub(crate) async fn replay<E: Display>(
    id: TopicPartition,
    partition: &Partition,
    mut apply: impl FnMut(Entry<'_>) -> Result<(), E>,
) -> Result<u64, LoadError> {
    if !is_planted(Canary::GroupsLoadedShort) {
        let committed = timeout(COMMIT_TIMEOUT, partition.wait_for_high_watermark()).await;
        committed
            .map_err(|Elapsed| LoadError::Uncommitted)?
            .map_err(LoadError::Read)?;
    }
    let marks = partition.offsets();
    let (mut offset, mut entries, mut unyielded) = (marks.log_start_offset, 0, 0);
    while offset < marks.high_watermark {
        let outcome = partition.fetch(command(id, offset)).await;
        let fetched = outcome.result.map_err(LoadError::Read)?;
        if fetched.data.is_empty() {
            break;
        }
        let bytes = contiguous(&fetched.data);
        drop(fetched);
        for batch in split_batches(&bytes) {
            let batch = batch.map_err(|error| LoadError::Batch { offset, error })?;
            let mut decompressed = Vec::new();
            entries += read_batch(&batch, &mut decompressed, &mut apply)?;
            offset = batch.next_offset();
            unyielded += batch.size_in_bytes() + decompressed.len();
            if unyielded >= YIELD_BYTES {
                unyielded = 0;
                yield_now().await;
            }
        }
    }
    partition.wait_for_previous_lease().await;
    Ok(entries)
}

fn command(id: TopicPartition, fetch_offset: Offset) -> FetchCommand {
    FetchCommand {
        topic_partition: id,
        leader_epoch: None,
        last_fetched_epoch: None,
        fetch_offset,
        max_bytes: READ_BYTES,
        may_exceed: true,
        min_bytes: 0,
        deadline: now(),
        isolation: IsolationLevel::ReadUncommitted,
        room: MemoryWait::Awaited,
    }
}

fn read_batch<E: Display>(
    batch: &BatchView<'_>,
    decompressed: &mut Vec<u8>,
    apply: &mut impl FnMut(Entry<'_>) -> Result<(), E>,
) -> Result<u64, LoadError> {
    let mut apply = |offset, entry: Entry<'_>| {
        apply(entry).map_err(|error| LoadError::Foreign {
            offset,
            reason: error.to_string(),
        })
    };
    let offset = batch.base_offset();
    batch
        .verify_crc()
        .map_err(|error| LoadError::Batch { offset, error })?;
    if batch.is_control() {
        return match EndMarker::of(batch) {
            Some(marker) => apply(offset, Entry::Marker(marker)).map(|()| 1),
            None => Ok(0),
        };
    }
    let producer = batch.producer_id().zip(batch.producer_epoch());
    let producer = producer.filter(|_| batch.is_transactional());
    let transaction = producer.map(|(id, epoch)| ProducerIdAndEpoch { id, epoch });
    let records = batch
        .records(decompressed, MAX_DECOMPRESSED_BYTES)
        .map_err(|error| LoadError::Records { offset, error })?;
    let mut entries = 0;
    for record in records {
        let record = record.map_err(|error| LoadError::Record { offset, error })?;
        let Some(key) = record.key else {
            tracing::warn!(offset = %record.offset, "a record without a key is skipped");
            continue;
        };
        let entry = Entry::Record {
            key,
            value: record.value,
            transaction,
        };
        apply(record.offset, entry)?;
        entries += 1;
    }
    Ok(entries)
}

pub(crate) fn contiguous(data: &FetchedData) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(data.len());
    for slice in data.slices() {
        bytes.extend_from_slice(slice);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_change_is_told_from_an_unreadable_log() {
        let read = |code| LoadError::Read(ApiError::new(code, "the read failed"));
        assert!(read(ErrorCode::NotLeaderOrFollower).is_leader_change());
        assert!(!read(ErrorCode::CorruptMessage).is_leader_change());
        assert!(!LoadError::Uncommitted.is_leader_change());
    }
}
