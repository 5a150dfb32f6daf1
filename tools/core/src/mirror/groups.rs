//! Copies the committed offsets of the source's groups.
//!
//! A group has *moved* once it has members in the target, or has committed there. The coordinator
//! leaves such a group's offsets alone, whatever a copier sends.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use anyhow::Context;
use corelog_client::{
    Admin, AdminError, CommittedOffset, ErrorCode, Mirror, Offset, TopicPartition,
};
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};

use super::source::Source;
use super::source::groups::SourceGroup;

/// Each takes a connection to the source.
const CONCURRENT_GROUPS: usize = 8;

type Offsets = BTreeMap<TopicPartition, CommittedOffset>;

pub(super) struct GroupCopy<'a> {
    pub(super) source: &'a Source,
    pub(super) admin: &'a Admin,
    /// The mirrors by name, with the end of each partition's copied records, where that is known.
    pub(super) mirrors: HashMap<Arc<str>, (Mirror, Vec<Option<Offset>>)>,
    pub(super) require_stable: bool,
}

#[derive(Default)]
pub(super) struct CopiedGroups {
    /// The groups that have moved, by topic.
    pub(super) moved: HashMap<Arc<str>, Vec<String>>,
    pub(super) failed: Vec<(SourceGroup, anyhow::Error)>,
}

#[derive(Debug, PartialEq)]
enum Decision {
    Moved,
    Equal,
    Set(CommittedOffset),
    /// The group was reset at the source.
    Lower(CommittedOffset),
}

impl GroupCopy<'_> {
    pub(super) fn run(&self, groups: Vec<SourceGroup>) -> LocalBoxFuture<'_, CopiedGroups> {
        Box::pin(async move {
            let copying = stream::iter(groups).map(|it| async move { (self.copy(&it).await, it) });
            let mut copying = copying.buffer_unordered(CONCURRENT_GROUPS);
            let mut copied = CopiedGroups::default();
            while let Some((result, group)) = copying.next().await {
                match result
                    .with_context(|| format!("cannot copy the offsets of group {}", group.id))
                {
                    Ok(topics) => {
                        for topic in topics {
                            let moved = copied.moved.entry(topic).or_default();
                            if let Err(place) = moved.binary_search(&group.id) {
                                moved.insert(place, group.id.clone());
                            }
                        }
                    }
                    Err(error) => copied.failed.push((group, error)),
                }
            }
            copied
        })
    }

    /// Returns the topics in which the group has moved.
    async fn copy(&self, group: &SourceGroup) -> anyhow::Result<Vec<Arc<str>>> {
        let (at_source, mut moved) = (self.read_source(group).await?, Vec::new());
        if at_source.is_empty() {
            return Ok(moved);
        }
        let at_target = self.admin.group_offsets(&group.id).await?;
        let (mut set, mut lower) = (Offsets::new(), Offsets::new());
        for (partition, offset) in &at_source {
            let (mirror, ends) = &self.mirrors[&partition.topic];
            let Some(Some(end)) = ends.get(partition.partition.get() as usize) else {
                continue;
            };
            match decide(mirror, *end, offset, at_target.get(partition)) {
                Decision::Moved => moved.push(Arc::clone(&partition.topic)),
                Decision::Equal => {}
                Decision::Set(offset) => drop(set.insert(partition.clone(), offset)),
                Decision::Lower(offset) => drop(lower.insert(partition.clone(), offset)),
            }
        }
        if !lower.is_empty() {
            // The target may instead have a newer offset, from `promote` or another copier.
            let again = self.read_source(group).await?;
            lower.retain(|it, _| {
                again
                    .get(it)
                    .is_some_and(|now| now.offset < at_target[it].offset)
            });
        }
        for (offsets, may_lower) in [(set, false), (lower, true)] {
            if offsets.is_empty() {
                continue;
            }
            match self
                .admin
                .mirror_group_offsets(&group.id, &offsets, may_lower)
                .await
            {
                Err(AdminError::Group {
                    code: ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup,
                    ..
                }) => {
                    moved.extend(offsets.into_keys().map(|it| it.topic));
                }
                outcomes => outcomes?.into_values().collect::<Result<(), _>>()?,
            }
        }
        Ok(moved)
    }

    async fn read_source(&self, group: &SourceGroup) -> anyhow::Result<Offsets> {
        let mut offsets = Offsets::new();
        for (partition, offset) in self
            .source
            .group_offsets(group, self.require_stable)
            .await?
        {
            if self.mirrors.contains_key(&partition.topic) {
                offsets.insert(partition, offset?);
            }
        }
        Ok(offsets)
    }
}

fn decide(
    mirror: &Mirror,
    end: Offset,
    source: &CommittedOffset,
    target: Option<&CommittedOffset>,
) -> Decision {
    // Whoever copied the target's offset knew that the mirror reaches it.
    let end = target.map_or(end, |it| it.offset.max(end));
    let epoch = source.leader_epoch.filter(|it| mirror.is_copied(Some(*it)));
    let wanted = CommittedOffset {
        offset: source.offset.min(end),
        leader_epoch: Some(epoch.unwrap_or_default()),
        metadata: source.metadata.clone(),
    };
    match target {
        Some(it) if !mirror.is_copied(it.leader_epoch) => Decision::Moved,
        Some(it) if *it == wanted => Decision::Equal,
        Some(it) if it.offset > wanted.offset => Decision::Lower(wanted),
        _ => Decision::Set(wanted),
    }
}

#[cfg(test)]
mod tests {
    use corelog_client::LeaderEpoch;

    use super::Decision::{Equal, Lower, Moved, Set};
    use super::*;

    #[test]
    fn an_offset_is_lowered_to_the_copied_end_and_replaces_only_a_copied_one() {
        let at = |offset, epoch| CommittedOffset {
            offset: Offset::new(offset),
            leader_epoch: LeaderEpoch::from_sentinel(epoch),
            metadata: "kept".to_owned(),
        };
        let mut mirror = Mirror::default();
        mirror.first_epoch = LeaderEpoch::new(1000);
        for (source, target, expected) in [
            (at(70, 3), None, Set(at(70, 3))),
            (at(70, -1), None, Set(at(70, 0))),
            (at(70, 5000), None, Set(at(70, 0))),
            (at(170, 3), Some(at(70, 3)), Set(at(100, 3))),
            (at(170, 3), Some(at(150, 3)), Equal),
            (at(10, 3), Some(at(70, 3)), Lower(at(10, 3))),
            (at(70, 3), Some(at(90, 1000)), Moved),
            (at(70, 3), Some(at(10, -1)), Moved),
        ] {
            assert_eq!(
                decide(&mirror, Offset::new(100), &source, target.as_ref()),
                expected
            );
        }
    }
}
