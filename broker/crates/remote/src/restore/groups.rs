//! The groups' offsets that a restore commits.

use std::collections::BTreeMap;
use std::ops::Range;

use corelog_collections::{DynSort, InsertAll};
use corelog_protocol::{Offset, PartitionIndex, TopicId};

use super::TopicPlan;
use crate::GroupsFile;

/// The old offsets that a topic has after its restore.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RestoredOffsets<'a> {
    pub plan: &'a TopicPlan,
    /// A partition that is not listed is empty, at offset 0.
    pub ranges: BTreeMap<PartitionIndex, Range<Offset>>,
    /// For the partitions whose records have got new offsets, those of some old ones.
    pub new_offsets: BTreeMap<PartitionIndex, BTreeMap<Offset, Offset>>,
}

impl<'a> RestoredOffsets<'a> {
    pub fn as_planned(plan: &'a TopicPlan) -> Self {
        let ranges = plan
            .partitions
            .iter()
            .map(|it| (it.index, it.offsets.clone()));
        Self {
            plan,
            ranges: ranges.insert_all(),
            new_offsets: BTreeMap::new(),
        }
    }

    /// Where a reader goes on that had reached `old`. It may read records again, and skips none.
    pub fn new_offset(&self, partition: PartitionIndex, old: Offset) -> Offset {
        let offset = match self.new_offsets.get(&partition) {
            Some(known) => known.range(..=old).next_back().map(|(_, new)| *new),
            None => self
                .ranges
                .get(&partition)
                .map(|it| old.min(it.end).max(it.start)),
        };
        offset.unwrap_or(Offset::ZERO)
    }
}

/// One offset to commit, unless the group has one for the partition: it may have moved on since an
/// earlier run.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupCommit<'a> {
    pub topic: &'a str,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub old_offset: Offset,
    /// Whether the group had read records that do not come back.
    pub is_lowered: bool,
    pub metadata: &'a str,
    /// The same for all commits of a group.
    pub is_share_group: bool,
}

/// The commits by group, each within the restored offsets. One beyond the end would skip new
/// records, and one below the start would leave the choice to `auto.offset.reset`.
pub fn group_commits<'a>(
    files: &'a [GroupsFile],
    topics: &[RestoredOffsets<'a>],
) -> BTreeMap<&'a str, Vec<GroupCommit<'a>>> {
    let by_id = topics
        .iter()
        .filter_map(|it| Some((it.plan.source_id?, it)));
    let by_id: BTreeMap<TopicId, _> = by_id.insert_all();
    // If two files have a group, the later one counts.
    let mut files = Vec::from_iter(files);
    files.dyn_sort_by_key(|it| it.written_at_ms);
    let mut commits = BTreeMap::new();
    for group in files.into_iter().flat_map(|it| &it.groups) {
        let offsets = group.offsets.iter().filter_map(|stored| {
            let topic = by_id.get(&stored.topic_id)?;
            let (plan, offset) = (
                topic.plan,
                topic.new_offset(stored.partition, stored.offset),
            );
            let end = topic
                .ranges
                .get(&stored.partition)
                .map_or(Offset::ZERO, |it| it.end);
            (stored.partition.get() < plan.partition_count).then_some(GroupCommit {
                topic: &plan.name,
                partition: stored.partition,
                offset,
                old_offset: stored.offset,
                is_lowered: stored.offset > end,
                metadata: &stored.metadata,
                is_share_group: group.is_share_group,
            })
        });
        commits.insert(&*group.name, Vec::from_iter(offsets));
    }
    commits.retain(|_, offsets| !offsets.is_empty());
    commits
}
