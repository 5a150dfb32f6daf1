//! The records that `poll` has returned and the application has not finished. No commit passes the
//! first of them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

use corelog_protocol::{LeaderEpoch, Offset};

use super::PendingCommit;
use super::offsets::CommittedOffset;
use super::shared::Shared;
use crate::consumer::ConsumerBatch;
use crate::record::{ConsumerRecord, TopicPartition};

/// Marks records as processed, in any order and from any task. Of each partition, only the records
/// before the first unmarked one are committed. It comes from
/// [`GroupConsumer::progress`](crate::GroupConsumer::progress).
///
/// ```no_run
/// # async fn example(mut consumer: corelog_client::GroupConsumer) {
/// use futures_util::StreamExt;
///
/// let progress = consumer.progress();
/// let records = consumer.stream().for_each_concurrent(100, async |next| match next {
///     Ok(record) => {
///         println!("{:?}", record.value);
///         progress.mark_done(&record);
///     }
///     Err(error) => eprintln!("{error}"),
/// });
/// records.await;
/// # }
/// ```
///
/// A revocation does not wait for unmarked records, so the partition's next owner gets them again.
/// [`GroupConsumer::run_until`](crate::GroupConsumer::run_until) does wait, and keeps each key's
/// order.
#[derive(Clone)]
pub struct Progress {
    pub(super) shared: Arc<Shared>,
}

impl Progress {
    /// Lets the next commit include this record, once all earlier ones of its partition are marked
    /// too. Does nothing if the partition has been revoked, or the record is marked already.
    pub fn mark_done(&self, record: &ConsumerRecord) {
        let partition = TopicPartition::new(Arc::clone(&record.topic), record.partition);
        self.shared.unfinished().finish(&partition, record.offset);
    }

    /// Commits the marked records now, as
    /// [`GroupConsumer::commit_async`](crate::GroupConsumer::commit_async) does.
    pub fn commit(&self) -> PendingCommit {
        let outcome = self.shared.commit_processed(|_| ());
        PendingCommit { outcome }
    }
}

impl fmt::Debug for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Progress")
            .field("group", &self.shared.settings.group_id)
            .finish_non_exhaustive()
    }
}

#[derive(Default)]
pub(super) struct Unfinished {
    partitions: HashMap<TopicPartition, Polled>,
}

#[derive(Default)]
struct Polled {
    unfinished: BTreeMap<Offset, Record>,
    total: Amount,
}

struct Record {
    leader_epoch: Option<LeaderEpoch>,
    /// The partition's total before this record.
    before: Amount,
    /// A seek or a truncation can return an offset again before it is finished.
    deliveries: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Amount {
    pub(super) records: u64,
    pub(super) bytes: u64,
}

impl Unfinished {
    pub(super) fn add_records(&mut self, records: &[ConsumerRecord]) {
        for run in records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic) {
            let partition = TopicPartition::new(Arc::clone(&run[0].topic), run[0].partition);
            let polled = self.partitions.entry(partition).or_default();
            for record in run {
                let headers = record.headers.iter().map(|it| &it.value);
                let parts = [&record.key, &record.value].into_iter().chain(headers);
                let bytes = parts.flatten().map(|it| it.len() as u64).sum();
                polled.add(record.offset, record.leader_epoch, bytes);
            }
        }
    }

    pub(super) fn add_batch(&mut self, batch: &ConsumerBatch) {
        let partition = TopicPartition::new(Arc::clone(&batch.topic), batch.partition);
        let polled = self.partitions.entry(partition).or_default();
        let leader_epoch = batch.view().partition_leader_epoch();
        let decoded = batch.for_each_record(|it| polled.add(it.offset, leader_epoch, 0));
        if decoded.is_err() {
            polled.add(batch.position, leader_epoch, 0);
        }
    }

    /// Finishes the offset once all its deliveries are finished.
    pub(super) fn finish_delivery(&mut self, partition: &TopicPartition, offset: Offset) {
        if let Some(polled) = self.partitions.get_mut(partition)
            && let Entry::Occupied(mut record) = polled.unfinished.entry(offset)
        {
            record.get_mut().deliveries -= 1;
            if record.get().deliveries == 0 {
                record.remove();
            }
        }
    }

    fn finish(&mut self, partition: &TopicPartition, offset: Offset) {
        if let Some(polled) = self.partitions.get_mut(partition) {
            polled.unfinished.remove(&offset);
        }
    }

    /// The offset to commit for the records before the first unfinished one.
    pub(super) fn first(&self, partition: &TopicPartition) -> Option<CommittedOffset> {
        let (offset, record) = self
            .partitions
            .get(partition)?
            .unfinished
            .first_key_value()?;
        Some(CommittedOffset {
            leader_epoch: record.leader_epoch,
            ..CommittedOffset::from(*offset)
        })
    }

    /// What was polled from the first unfinished record on. Finished records count too: they may
    /// share their memory with an unfinished one, and a crash repeats them.
    pub(super) fn uncommittable(&self, partition: &TopicPartition) -> Amount {
        let polled = self.partitions.get(partition);
        let first = polled.and_then(|it| it.unfinished.values().next());
        polled
            .zip(first)
            .map_or_else(Amount::default, |(polled, first)| Amount {
                records: polled.total.records - first.before.records,
                bytes: polled.total.bytes - first.before.bytes,
            })
    }

    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.partitions.remove(partition);
    }

    /// Forgets all records, and returns each partition's first unfinished offset.
    pub(super) fn take_first_offsets(&mut self) -> Vec<(TopicPartition, Offset)> {
        let partitions = self.partitions.drain();
        let first = partitions.filter_map(|(name, it)| Some((name, *it.unfinished.keys().next()?)));
        first.collect()
    }
}

impl Polled {
    fn add(&mut self, offset: Offset, leader_epoch: Option<LeaderEpoch>, bytes: u64) {
        let record = self.unfinished.entry(offset).or_insert(Record {
            leader_epoch,
            before: self.total,
            deliveries: 0,
        });
        record.deliveries = record.deliveries.saturating_add(1);
        self.total.records += 1;
        self.total.bytes += bytes;
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::PartitionIndex;

    use super::*;

    /// Scenario: a truncation puts another record at offset 7 while the old one is being handled.
    #[test]
    fn an_offset_that_came_twice_is_unfinished_until_both_are_handled() {
        let (partition, offset) = (
            TopicPartition::new("t", PartitionIndex::ZERO),
            Offset::new(7),
        );
        let mut unfinished = Unfinished::default();
        let polled = unfinished.partitions.entry(partition.clone()).or_default();
        polled.add(offset, None, 1);
        polled.add(offset, None, 1);
        unfinished.finish_delivery(&partition, offset);
        assert_eq!(unfinished.first(&partition), Some(offset.into()));
        unfinished.finish_delivery(&partition, offset);
        assert_eq!(unfinished.first(&partition), None);
    }
}
