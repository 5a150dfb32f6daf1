//! The committed offsets of all groups, for metrics.

use corelog_protocol::PartitionIndex;
use corelog_types::GroupId;

use super::Coordinator;
use crate::group::consumer::Topics;

/// A group's offsets, by topic and partition.
type OffsetsOfGroup = (GroupId, Vec<(String, PartitionIndex, i64)>);

/// Committed offsets, sorted by group id. A group is included in full or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AllCommitted {
    pub groups: Vec<OffsetsOfGroup>,
    /// The number of offsets omitted because of the limit.
    pub left_out: usize,
}

impl Coordinator {
    /// Collects the offsets of existing topics, group by group, up to `most` offsets in total.
    pub fn all_committed(&self, topics: &Topics, most: usize) -> AllCommitted {
        let mut all = AllCommitted::default();
        let mut remaining = most;
        for (group_id, group) in &self.groups {
            let count = group.offsets.current(topics).count();
            if count > remaining || all.left_out > 0 {
                all.left_out += count;
            } else if count > 0 {
                remaining -= count;
                let offsets = group.offsets.current(topics);
                let offsets = offsets.map(|(topic, partition, committed)| {
                    (topic.to_owned(), partition, committed.offset)
                });
                all.groups.push((group_id.clone(), offsets.collect()));
            }
        }
        all
    }
}
