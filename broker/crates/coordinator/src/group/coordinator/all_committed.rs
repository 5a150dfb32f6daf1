//! The committed offsets of all groups, for metrics and for the object store.

use std::ops::Bound;

use corelog_protocol::{PartitionIndex, TopicId};
use corelog_types::GroupId;

use super::{Coordinator, OffsetAndMetadata};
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

/// Consecutive groups with their offsets, which may be none.
pub type CommittedPage = Vec<CommittedGroup>;

#[derive(Debug)]
pub struct CommittedGroup {
    pub group_id: GroupId,
    /// If so, the offsets are start offsets, and have no metadata.
    pub is_share_group: bool,
    pub offsets: Vec<(TopicId, PartitionIndex, OffsetAndMetadata)>,
}

impl Coordinator {
    /// The whole groups that follow `after`, until they and their offsets number `enough`. It is
    /// empty after the last.
    pub fn committed_page(
        &self,
        topics: &Topics,
        after: Option<GroupId>,
        enough: usize,
    ) -> CommittedPage {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let (mut page, mut count) = (CommittedPage::new(), 0);
        for (group_id, group) in self.groups.range((from, Bound::Unbounded)) {
            let is_share_group = group.is_share_group();
            let offsets = if is_share_group {
                group.start_offsets(topics)
            } else {
                let offsets = group.offsets.current(topics);
                Vec::from_iter(offsets.filter_map(|(topic, partition, committed)| {
                    Some((topics.get(topic)?.id, partition, committed.clone()))
                }))
            };
            count += 1 + offsets.len();
            page.push(CommittedGroup {
                group_id: group_id.clone(),
                is_share_group,
                offsets,
            });
            if count >= enough {
                break;
            }
        }
        page
    }

    /// Collects the offsets of existing topics, group by group, up to `most` offsets in total.
    /// Share groups are omitted.
    pub fn all_committed(&self, topics: &Topics, most: usize) -> AllCommitted {
        let mut all = AllCommitted::default();
        let mut remaining = most;
        for (group_id, group) in self.groups.iter().filter(|(_, it)| !it.is_share_group()) {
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
