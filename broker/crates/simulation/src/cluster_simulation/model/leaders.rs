//! Checks the responses that require a valid leader lease: ListOffsets, and produces with acks=1.

use std::time::Duration;

use corelog_protocol::{LeaderEpoch, Offset};

use super::{Model, PartitionId, ensure, true_time};

/// The longest that a lease can last from its renewal request, on the slowest clock.
const LEASE_MAX: Duration = Duration::from_millis(1_100);

/// The model's state when a request was sent.
pub(crate) struct RequestContext {
    partition_id: PartitionId,
    at: Duration,
    listed_end: Offset,
    /// The highest exposed by any leader.
    high_watermark: Offset,
}

impl Model {
    pub(crate) fn request_context(&self, partition_id: PartitionId) -> RequestContext {
        let partition = &self.partitions.0[&partition_id];
        RequestContext {
            partition_id,
            at: true_time(),
            listed_end: partition.listed_end,
            high_watermark: partition.history.committed.end,
        }
    }

    /// Checks that the leader of `epoch` could still hold its lease when the request was sent.
    pub(crate) fn check_lease(
        &self,
        context: &RequestContext,
        epoch: LeaderEpoch,
    ) -> Result<(), String> {
        let partition = &self.partitions.0[&context.partition_id];
        let deposed_at = partition.history.deposed_at(epoch);
        let late = deposed_at.map_or(Duration::ZERO, |at| context.at.saturating_sub(at));
        // A sole replica needs no lease.
        ensure!(
            late <= LEASE_MAX || partition.was_alone || !partition.is_lossless(),
            "a deposed leader responds: that of {} in epoch {epoch}, {late:?} after the next took over",
            partition.name
        );
        Ok(())
    }

    /// Checks that the latest offset from ListOffsets never decreases, even across leaders.
    pub(crate) fn listed(
        &mut self,
        context: &RequestContext,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<(), String> {
        self.count("ends listed");
        self.check_lease(context, epoch)?;
        let partition = self.partitions.0.get_mut(&context.partition_id).unwrap();
        partition.listed_end = partition.listed_end.max(end);
        let known = context.listed_end.max(context.high_watermark);
        ensure!(
            end >= known || !partition.is_lossless(),
            "an old end is listed: {end} for {} in epoch {epoch}, after {known} was shown",
            partition.name
        );
        Ok(())
    }

    /// Checks that a record acknowledged with acks=1 survived, if `epoch` ended in a leader
    /// transfer.
    pub(super) fn check_leader_transfer(
        &self,
        partition_id: PartitionId,
        epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<(), String> {
        let (partition, next) = (
            &self.partitions.0[&partition_id],
            LeaderEpoch::new(epoch.get() + 1),
        );
        let successor = partition.history.leaderships.get(&next);
        let successor = successor.filter(|_| partition.transferred_epochs.contains(&next));
        ensure!(
            successor.is_none_or(|it| offset < it.inherited_end) || !partition.is_lossless(),
            "a leader transfer loses a record: offset {offset} of {} was acknowledged before {successor:?}",
            partition.name
        );
        Ok(())
    }
}
