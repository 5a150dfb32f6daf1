//! Decodes the records that a response has locked for this member.

use std::sync::Arc;

use bytes::Bytes;
use corelog_protocol::Offset;
use corelog_protocol::native::AcquiredRecords;
use corelog_protocol::record::{BatchView, Record, split_batches};

use crate::consumer::{ConsumerBatch, check_batches};
use crate::error::ConsumeError;
use crate::record::{ConsumerRecord, RecordHeader, TopicPartition};

/// Returns each acquired offset with its record. An offset has none after a compaction.
pub(super) fn decode(
    partition: &TopicPartition,
    acquired: &[AcquiredRecords],
    bytes: &Bytes,
    max_records: u32,
    check_crcs: bool,
) -> Result<Vec<(Offset, Option<ConsumerRecord>)>, ConsumeError> {
    let checked = check_batches(bytes, Offset::ZERO, check_crcs);
    let corrupt = |reason| ConsumeError::Corrupt {
        partition: partition.clone(),
        offset: checked.next_offset.max(acquired[0].first_offset),
        reason,
    };
    let offsets = acquired
        .iter()
        .flat_map(|it| it.first_offset.get()..=it.last_offset.get());
    let offsets = offsets.take(max_records as usize + 1).map(Offset::new);
    let mut found = Vec::from_iter(offsets.map(|offset| (offset, None)));
    let Some(&(last, _)) = found.last() else {
        return Ok(found);
    };
    if let Some(reason) = &checked.corruption {
        return Err(corrupt(reason.clone()));
    }
    // An offset that is wrongly taken for a gap would never be delivered again.
    let is_ascending = found.is_sorted_by(|one, next| one.0 < next.0);
    if !is_ascending || found.len() > max_records as usize || last >= checked.next_offset {
        return Err(corrupt(
            "the acquired offsets do not fit the request and the batches".to_owned(),
        ));
    }
    let mut rest = bytes.clone();
    for view in split_batches(bytes).flatten() {
        let batch = ConsumerBatch {
            topic: Arc::clone(&partition.topic),
            partition: partition.partition,
            bytes: rest.split_to(view.size_in_bytes()),
            position: view.base_offset(),
        };
        let first = found.partition_point(|it| it.0 < view.base_offset());
        if found.get(first).is_some_and(|it| it.0 < view.next_offset()) {
            batch.for_each_record(|record| {
                if let Ok(index) = found.binary_search_by_key(&record.offset, |it| it.0) {
                    found[index].1 = Some(copy(partition, &view, record));
                }
            })?;
        }
    }
    Ok(found)
}

/// A shared record would keep its batch in memory, and each response has its own copy of that batch.
fn copy(partition: &TopicPartition, batch: &BatchView<'_>, record: &Record<'_>) -> ConsumerRecord {
    let headers = record.headers.map(|header| RecordHeader {
        key: header.key.to_owned(),
        value: header.value.map(Bytes::copy_from_slice),
    });
    ConsumerRecord {
        topic: Arc::clone(&partition.topic),
        partition: partition.partition,
        offset: record.offset,
        timestamp: record.timestamp,
        leader_epoch: batch.partition_leader_epoch(),
        key: record.key.map(Bytes::copy_from_slice),
        value: record.value.map(Bytes::copy_from_slice),
        headers: headers.collect(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::record::BatchBuilder;
    use corelog_protocol::{Compression, PartitionIndex, Timestamp};

    use super::*;

    fn values(ranges: &[(i64, i64)], max_records: u32) -> Result<Vec<u8>, ConsumeError> {
        let mut builder = BatchBuilder::new(Compression::Lz4, 0);
        for value in 0..10 {
            builder
                .append(Timestamp::new(1), None, Some(&[value]), &[])
                .unwrap();
        }
        let acquired = Vec::from_iter(ranges.iter().map(|(first, last)| {
            let mut it = AcquiredRecords::default();
            (it.first_offset, it.last_offset) = (Offset::new(*first), Offset::new(*last));
            it
        }));
        let partition = TopicPartition::new("jobs", PartitionIndex::ZERO);
        let found = decode(
            &partition,
            &acquired,
            &builder.finish(None),
            max_records,
            true,
        )?;
        Ok(found
            .into_iter()
            .map(|it| it.1.unwrap().value.unwrap()[0])
            .collect())
    }

    #[test]
    fn only_the_acquired_records_of_a_batch_are_taken() {
        assert_eq!(values(&[(2, 3), (9, 9)], 3).unwrap(), [2, 3, 9]);
    }

    #[test]
    fn offsets_that_the_batches_lack_or_that_were_not_asked_for_are_an_error() {
        for ranges in [
            &[(9, 10)][..],
            &[(0, i64::MAX)],
            &[(0, 3)],
            &[(5, 5), (4, 4)],
        ] {
            assert!(
                matches!(values(ranges, 3), Err(ConsumeError::Corrupt { .. })),
                "{ranges:?}"
            );
        }
    }
}
