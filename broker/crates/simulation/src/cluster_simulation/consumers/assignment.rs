//! The partitions of one connection, and the checks of what its broker sends for them. No I/O.
//!
//! Only the time from a request's last byte to its response's first counts against the broker,
//! because a connection may be arbitrarily slow.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::record::split_batches;
use corelog_protocol::{ErrorCode, IsolationLevel, Offset};

use super::super::cluster::Cluster;
use super::super::model::{PartitionId, ProcessRun, ensure};
use super::transport::{FetchParams, PartitionData};
use super::{ConsumerOptions, Delivery};

pub(super) struct Assignment {
    pub(super) cluster: Rc<Cluster>,
    pub(super) options: Rc<ConsumerOptions>,
    pub(super) broker: ProcessRun,
    /// Of the latest request.
    pub(super) params: FetchParams,
    /// As in Java's client, a partition moves to the end when it gets records.
    pub(super) partitions: Vec<AssignedPartition>,
}

pub(super) struct AssignedPartition {
    pub(super) id: PartitionId,
    pub(super) position: Offset,
    /// How long earlier requests have waited in vain while the broker had something to send.
    withheld: Duration,
}

impl AssignedPartition {
    pub(super) fn new(id: PartitionId, position: Offset) -> Self {
        Self {
            id,
            position,
            withheld: Duration::ZERO,
        }
    }
}

impl Assignment {
    pub(super) fn is_owed_a_response(&self) -> bool {
        let any_batch_suffices = self.params.min_bytes == 1;
        self.partitions
            .iter()
            .any(|it| self.due_at(it, any_batch_suffices).is_some())
    }

    /// Checks a request that has had no response during `wait`.
    pub(super) fn check_wait(&self, wait: &Range<Duration>) -> Result<(), String> {
        // The broker's clock may be 5 % slow.
        let allowed = self.params.max_wait().mul_f64(1.06) + self.max_delay();
        ensure!(
            wait.end - wait.start <= allowed,
            "does not respond to a fetch by its deadline"
        );
        for partition in &self.partitions {
            self.check_withheld(partition, wait, self.params.min_bytes == 1)?;
        }
        Ok(())
    }

    /// Checks the response that ended `wait`, and advances the positions. A partition with an error
    /// leaves the assignment.
    pub(super) fn accept(
        &mut self,
        response: &[PartitionData],
        wait: &Range<Duration>,
    ) -> Result<(), String> {
        self.check_wait(wait)?;
        let mut served = Vec::new();
        for data in response {
            let name = || self.name_of(data.partition_id);
            let index = self
                .partitions
                .iter()
                .position(|it| it.id == data.partition_id);
            let index = index.ok_or_else(|| format!("sends {} unasked, or twice", name()))?;
            if data.error != ErrorCode::None {
                // These workloads inject no corruption.
                let is_possible =
                    data.error.is_retriable() && data.error != ErrorCode::CorruptMessage;
                ensure!(is_possible, "rejects {} with {:?}", name(), data.error);
                self.partitions.remove(index);
            } else if !data.batches.is_empty() {
                let next = self.check_batches(data, self.partitions[index].position);
                let next = next.map_err(|why| format!("{why}, in {}", name()))?;
                self.partitions.remove(index);
                served.push(AssignedPartition::new(data.partition_id, next));
            }
        }
        self.check_min_bytes(response, wait)?;
        // At its deadline, a fetch gets what there is.
        let is_empty = response
            .iter()
            .all(|it| it.batches.is_empty() && it.error == ErrorCode::None);
        let any_batch_suffices = self.params.min_bytes == 1 || is_empty;
        for index in 0..self.partitions.len() {
            self.partitions[index].withheld =
                self.check_withheld(&self.partitions[index], wait, any_batch_suffices)?;
        }
        self.partitions.extend(served);
        Ok(())
    }

    /// Returns the offset after the batches.
    fn check_batches(&self, data: &PartitionData, fetch_offset: Offset) -> Result<Offset, String> {
        let (isolation, mut next) = (self.params.isolation, fetch_offset);
        for batch in split_batches(&data.batches) {
            let batch = batch.and_then(|it| it.verify_crc().map(|()| it));
            let batch = batch.map_err(|error| format!("serves a corrupt batch: {error}"))?;
            let base = batch.base_offset();
            ensure!(
                batch.next_offset() > next,
                "goes back from offset {next} to {base}"
            );
            ensure!(
                base <= next || self.is_compacted(data.partition_id),
                "skips from offset {next} to {base}"
            );
            next = batch.next_offset();
        }
        let end = match isolation {
            IsolationLevel::ReadUncommitted => data.high_watermark,
            IsolationLevel::ReadCommitted => data.last_stable_offset,
        };
        ensure!(
            next.get() <= end,
            "serves up to offset {next}, beyond {end}"
        );
        self.cluster.model().count(self.params.mode.counted_as());
        (self.options.check)(&Delivery {
            data,
            fetch_offset,
            isolation,
            by: self.broker,
        });
        Ok(next)
    }

    /// Finds from the response's own batches when `min_bytes` were readable.
    fn check_min_bytes(
        &self,
        response: &[PartitionData],
        wait: &Range<Duration>,
    ) -> Result<(), String> {
        let FetchParams {
            min_bytes,
            partition_max_bytes,
            ..
        } = self.params;
        let is_reached_at = |time: Duration| {
            let readable = response.iter().map(|data| {
                let batches = split_batches(&data.batches).flatten().filter(|batch| {
                    self.readable_at(data.partition_id, batch.last_offset())
                        .is_some_and(|at| at <= time)
                });
                batches
                    .map(|it| it.size_in_bytes() as u32)
                    .sum::<u32>()
                    .min(partition_max_bytes)
            });
            readable.sum::<u32>() >= min_bytes
        };
        let overdue = wait.end.saturating_sub(self.max_delay());
        ensure!(
            overdue < wait.start || !is_reached_at(overdue),
            "withholds a response that has min_bytes"
        );
        if min_bytes > 1 && !is_reached_at(wait.start) && is_reached_at(wait.end) {
            self.cluster.model().count("fetches that reach min_bytes");
        }
        Ok(())
    }

    /// Returns for how long the partition has been withheld, including `wait`.
    fn check_withheld(
        &self,
        partition: &AssignedPartition,
        wait: &Range<Duration>,
        any_batch_suffices: bool,
    ) -> Result<Duration, String> {
        let due_at = self
            .due_at(partition, any_batch_suffices)
            .unwrap_or(wait.end);
        let withheld = partition.withheld + wait.end.saturating_sub(due_at.max(wait.start));
        ensure!(
            withheld <= self.max_delay(),
            "withholds {} at offset {} for {withheld:?}, due at {due_at:?}",
            self.name_of(partition.id),
            partition.position
        );
        Ok(withheld)
    }

    /// Since when the broker has had records or an error to send. Offsets do not tell whether a
    /// compacted partition has records; [`Self::check_min_bytes`] covers those.
    fn due_at(&self, partition: &AssignedPartition, any_batch_suffices: bool) -> Option<Duration> {
        let deposed_at = self
            .cluster
            .leader_offsets()
            .deposed_at(self.broker.node, partition.id);
        self.readable_at(partition.id, partition.position)
            .filter(|_| any_batch_suffices && !self.is_compacted(partition.id))
            .or(deposed_at)
    }

    fn readable_at(&self, id: PartitionId, offset: Offset) -> Option<Duration> {
        self.cluster.leader_offsets().readable_at(
            self.broker.node,
            id,
            offset,
            self.params.isolation,
        )
    }

    fn max_delay(&self) -> Duration {
        self.options.max_delays[self.broker.node]
    }

    fn is_compacted(&self, (topic, _): PartitionId) -> bool {
        self.options.topics[&topic].is_compacted
    }

    fn name_of(&self, (topic, index): PartitionId) -> String {
        format!("{}-{index}", self.options.topics[&topic].name)
    }
}
