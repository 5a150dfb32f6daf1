//! Tracks corrupted disks. One must cause no data loss. With several, a partition may lose records,
//! provided that the loss is reported.

use std::collections::{BTreeMap, BTreeSet};

use corelog_protocol::Offset;

use super::super::plan::Node;
use super::{Model, PartitionId, ensure};

#[derive(Default)]
pub(crate) struct BadDisks {
    nodes: BTreeSet<Node>,
    /// The offsets at which the final reads got stuck.
    unreadable_from: BTreeMap<PartitionId, Offset>,
}

impl BadDisks {
    pub(crate) fn is_corrupted(&self, node: Node) -> bool {
        self.nodes.contains(&node)
    }

    pub(crate) fn are_several(&self) -> bool {
        self.nodes.len() > 1
    }

    pub(super) fn is_one_of_several(&self, node: Node) -> bool {
        self.are_several() && self.is_corrupted(node)
    }

    pub(crate) fn cannot_be_read(&mut self, partition_id: PartitionId, from: Offset) {
        self.unreadable_from.insert(partition_id, from);
    }

    pub(super) fn is_unreadable(&self, partition_id: PartitionId, offset: Offset) -> bool {
        (self.unreadable_from.get(&partition_id)).is_some_and(|from| offset >= *from)
    }
}

impl Model {
    pub(crate) fn record_corruption(&mut self, node: Node) {
        self.bad_disks.nodes.insert(node);
    }

    /// Checks that a log start offset given to a consumer skips only deleted records.
    pub(crate) fn reported_start(
        &self,
        partition_id: PartitionId,
        start: Offset,
    ) -> Result<(), String> {
        let partition = &self.partitions.0[&partition_id];
        ensure!(
            self.may_skip(partition_id, partition.deletable_below..start)
                || !partition.is_lossless(),
            "a reader skips records: {} begins at {start}, and was deleted below {} at most",
            partition.name,
            partition.deletable_below
        );
        Ok(())
    }

    /// Whether a leader took over without all committed records, or the partition cannot be read to
    /// its end.
    pub(crate) fn is_short(&self, partition_id: PartitionId) -> bool {
        self.breaks(partition_id) > 0 || self.bad_disks.unreadable_from.contains_key(&partition_id)
    }

    /// The number of leaders that took over with possible data loss.
    pub(crate) fn breaks(&self, partition_id: PartitionId) -> usize {
        self.partitions.0[&partition_id].history.breaks.len()
    }

    pub(crate) fn was_recovering(&self, partition_id: PartitionId) -> bool {
        !self.partitions.0[&partition_id].recoveries.is_empty()
    }
}
