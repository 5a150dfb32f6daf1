//! A consumer's view of a partition: the fetched records and the outcomes of their transactions.

use std::collections::BTreeMap;
use std::ops::Range;

use corelog_protocol::record::{EndMarker, split_batches};
use corelog_protocol::{Offset, ProducerId, TransactionOutcome};

use super::super::model::{FetchedRecord, PartitionId, TransactionStatus, Value};

#[derive(Default)]
pub(super) struct Log {
    pub(super) records: Vec<FetchedRecord>,
    /// Where the next fetch begins.
    pub(super) end: Offset,
    /// The abort markers.
    pub(super) aborts: Vec<(ProducerId, Offset)>,
    /// Indexes into `records` for each producer's open transaction.
    open: BTreeMap<ProducerId, Vec<usize>>,
}

impl Log {
    pub(super) fn from(end: Offset) -> Self {
        Self {
            end,
            ..Self::default()
        }
    }

    pub(super) fn has_open_transactions(&self) -> bool {
        !self.open.is_empty()
    }

    /// Appends the batches of a fetch at `end`. Offset gaps are allowed only where `may_skip` says so.
    pub(super) fn take(
        &mut self,
        partition_id: PartitionId,
        batches: &[u8],
        may_skip: &dyn Fn(Range<Offset>) -> bool,
    ) -> Result<(), String> {
        let mut scratch = Vec::new();
        for batch in split_batches(batches) {
            let batch = batch.and_then(|it| it.verify_crc().map(|()| it));
            let batch = batch.map_err(|error| format!("a damaged batch is served: {error}"))?;
            let (offsets, end) = (batch.base_offset()..batch.next_offset(), self.end);
            if offsets.end <= end || offsets.start > end && !may_skip(end..offsets.start) {
                return Err(format!("offsets {offsets:?} are served behind {end}"));
            }
            self.end = offsets.end;
            if let Some(marker) = EndMarker::of(&batch) {
                if marker.outcome == TransactionOutcome::Abort {
                    self.aborts.push((marker.producer_id, offsets.start));
                }
                for partition_id in self.open.remove(&marker.producer_id).unwrap_or_default() {
                    self.records[partition_id].status = TransactionStatus::Ended(marker.outcome);
                }
                continue;
            }
            let transaction = batch.producer_id().filter(|_| batch.is_transactional());
            for record in batch.records(&mut scratch, 1 << 20).unwrap() {
                let record = record.unwrap();
                if record.offset < end {
                    continue;
                }
                if let Some(producer) = transaction {
                    self.open
                        .entry(producer)
                        .or_default()
                        .push(self.records.len());
                }
                let number = (record.value).or_else(|| record.headers.into_iter().next()?.value);
                self.records.push(FetchedRecord {
                    partition_id,
                    offset: record.offset,
                    value: Value::from_le_bytes(*number.unwrap().first_chunk().unwrap()),
                    producer: batch.producer_id(),
                    status: transaction
                        .map_or(TransactionStatus::Plain, |_| TransactionStatus::Open),
                });
            }
        }
        Ok(())
    }
}
