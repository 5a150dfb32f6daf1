//! The offsets of all groups at once, for who watches them.

use corelog_protocol::PartitionIndex;
use corelog_types::GroupId;

use super::Coordinator;
use crate::group::consumer::Topics;

/// A group's offsets, by topic and partition.
type OffsetsOfGroup = (GroupId, Vec<(String, PartitionIndex, i64)>);

/// Where groups go on reading, in the order of their names. A group is there with all its offsets or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AllCommitted {
    pub groups: Vec<OffsetsOfGroup>,
    /// How many offsets the groups have for which there was no room.
    pub left_out: usize,
}

impl Coordinator {
    /// Those of topics that are there, of the first groups that have at most so many together.
    pub fn all_committed(&self, topics: &Topics, most: usize) -> AllCommitted {
        let mut all = AllCommitted::default();
        let mut room = most;
        for (group_id, group) in &self.groups {
            let count = group.offsets.current(topics).count();
            if count > room || all.left_out > 0 {
                all.left_out += count;
            } else if count > 0 {
                room -= count;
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
