//! Records which offsets each leader could serve, and since when, on the simulation's global clock.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_protocol::{IsolationLevel, LeaderEpoch, Offset};
use corelog_replica::observer::ObservedEvent;

use super::super::model::PartitionId;
use super::super::plan::Node;

#[derive(Default)]
pub(crate) struct LeaderOffsets(BTreeMap<(Node, PartitionId), Leadership>);

/// A node's latest leadership of a partition.
struct Leadership {
    epoch: LeaderEpoch,
    high_watermarks: Vec<(Offset, Duration)>,
    last_stable_offsets: Vec<(Offset, Duration)>,
    ended_at: Option<Duration>,
}

impl LeaderOffsets {
    pub(crate) fn observe(&mut self, node: Node, event: &ObservedEvent, now: Duration) {
        let ObservedEvent::PartitionOffsets {
            log, marks, leads, ..
        } = event;
        let key = (node, (log.id().topic_id, log.id().partition));
        if !leads {
            if let Some(leadership) = self.0.get_mut(&key) {
                leadership.ended_at.get_or_insert(now);
            }
            return;
        }
        let begin = || Leadership {
            epoch: marks.leader_epoch,
            high_watermarks: Vec::new(),
            last_stable_offsets: Vec::new(),
            ended_at: None,
        };
        let leadership = self.0.entry(key).or_insert_with(begin);
        if leadership.epoch != marks.leader_epoch || leadership.ended_at.is_some() {
            *leadership = begin();
        }
        for (ends, end) in [
            (&mut leadership.high_watermarks, marks.high_watermark),
            (
                &mut leadership.last_stable_offsets,
                marks.last_stable_offset,
            ),
        ] {
            if ends.last().is_none_or(|(last, _)| *last < end) {
                ends.push((end, now));
            }
        }
    }

    /// Call when the node's process exits.
    pub(crate) fn forget(&mut self, node: Node) {
        self.0.retain(|(it, _), _| *it != node);
    }

    /// The latest epoch in which the node's process has led the partition.
    pub(crate) fn epoch(&self, node: Node, partition_id: PartitionId) -> LeaderEpoch {
        self.0[&(node, partition_id)].epoch
    }

    /// The epoch in which the node believes that it leads the partition.
    pub(crate) fn current_epoch(&self, node: Node, id: PartitionId) -> Option<LeaderEpoch> {
        let leadership = self.0.get(&(node, id))?;
        leadership.ended_at.is_none().then_some(leadership.epoch)
    }

    pub(super) fn leaders(&self) -> impl Iterator<Item = (Node, PartitionId)> {
        let current = self.0.iter().filter(|(_, it)| it.ended_at.is_none());
        current.map(|(key, _)| *key)
    }

    pub(super) fn deposed_at(&self, node: Node, partition_id: PartitionId) -> Option<Duration> {
        self.0.get(&(node, partition_id))?.ended_at
    }

    /// Since when the node could serve `offset`.
    pub(super) fn readable_at(
        &self,
        node: Node,
        partition_id: PartitionId,
        offset: Offset,
        isolation: IsolationLevel,
    ) -> Option<Duration> {
        let leadership = self.0.get(&(node, partition_id))?;
        let ends = match isolation {
            IsolationLevel::ReadUncommitted => &leadership.high_watermarks,
            IsolationLevel::ReadCommitted => &leadership.last_stable_offsets,
        };
        let first = ends.get(ends.partition_point(|(end, _)| *end <= offset));
        first.map(|(_, at)| *at)
    }
}
