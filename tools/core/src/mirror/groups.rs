//! Copies the committed offsets of the source's groups.
//!
//! A group has *moved* once it consumes the topic in the target, or has committed there. The
//! coordinator leaves such a group's offsets alone, whatever a copier sends.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use corelog_client::{
    Admin, AdminError, CommittedOffset, ErrorCode, Mirror, Offset, TopicPartition,
};
use corelog_collections::InsertAll;
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};
use regex::Regex;
use tokio::sync::Semaphore;

use super::source::groups::SourceGroup;
use super::source::{Source, SourceError};
use super::state_topic::StateTopic;

/// Each takes a connection to the source.
const CONCURRENT_GROUPS: usize = 8;
/// The offsets that are compared at once. A larger group is compared alone.
const CONCURRENT_OFFSETS: usize = 4000;

pub(super) type Offsets = BTreeMap<TopicPartition, CommittedOffset>;
pub type GroupsByTopic = HashMap<Arc<str>, Vec<String>>;

pub struct GroupCopy<'a> {
    pub source: &'a Source,
    pub admin: &'a Admin,
    pub state: &'a StateTopic,
    /// The mirrors by name, with the end of each partition's copied records, where that is known.
    pub mirrors: HashMap<Arc<str>, (Mirror, Vec<Option<Offset>>)>,
    pub excluded: &'a [Regex],
    pub require_stable: bool,
}

#[derive(Default)]
pub struct CopiedGroups {
    pub moved: GroupsByTopic,
    /// The mirrors in which each group has offsets at the source.
    pub topics: HashMap<String, Vec<Arc<str>>>,
    pub failed: Vec<(SourceGroup, anyhow::Error)>,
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
    pub fn run(&self, mut groups: Vec<SourceGroup>) -> LocalBoxFuture<'_, CopiedGroups> {
        groups.retain(|it| self.includes(&it.id));
        Box::pin(async move {
            let budget = &Semaphore::new(CONCURRENT_OFFSETS);
            let copying = stream::iter(groups).map(|group| async move {
                let copying = async {
                    let offsets = self.read_source(&group).await?;
                    let _permit = budget
                        .acquire_many(offsets.len().min(CONCURRENT_OFFSETS) as u32)
                        .await?;
                    anyhow::Ok((self.copy(&group, &offsets).await?, offsets))
                };
                (copying.await, group)
            });
            let mut copying = copying.buffer_unordered(CONCURRENT_GROUPS);
            let mut copied = CopiedGroups::default();
            while let Some((result, group)) = copying.next().await {
                match result {
                    Ok((moved, offsets)) => copied.add(group.id, moved, offsets),
                    Err(error) => {
                        let what = group.not_copied();
                        copied.failed.push((group, error.context(what)));
                    }
                }
            }
            copied
        })
    }

    pub(super) fn includes(&self, group: &str) -> bool {
        !self.excluded.iter().any(|it| it.is_match(group))
    }

    /// The groups with copied offsets that the source no longer has, by topic. They are not
    /// deleted, because the source also omits what its user may not see.
    pub async fn stale(
        &self,
        at_source: &HashMap<String, Vec<Arc<str>>>,
    ) -> anyhow::Result<GroupsByTopic> {
        let mut stale = GroupsByTopic::new();
        for group in self
            .admin
            .list_groups()
            .await?
            .into_iter()
            .map(|it| it.group)
            .filter(|it| self.includes(it))
        {
            for (TopicPartition { topic, .. }, offset) in self.admin.group_offsets(&group).await? {
                if self
                    .mirrors
                    .get(&topic)
                    .is_some_and(|it| it.0.is_copied(offset.leader_epoch))
                    && at_source
                        .get(&group)
                        .is_none_or(|it| it.binary_search(&topic).is_err())
                {
                    insert(&mut stale, topic, &group);
                }
            }
        }
        Ok(stale)
    }

    /// Returns the topics in which the group has moved.
    async fn copy(
        &self,
        group: &SourceGroup,
        at_source: &Offsets,
    ) -> anyhow::Result<Vec<Arc<str>>> {
        let mut moved = Vec::new();
        if at_source.is_empty() {
            return Ok(moved);
        }
        if group.is_share() {
            return Box::pin(self.copy_start_offsets(&group.id, at_source)).await;
        }
        let at_target = self.admin.group_offsets(&group.id).await?;
        let (mut set, mut lower) = (Offsets::new(), Offsets::new());
        for (partition, offset) in at_source {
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
            if offsets.is_empty() || self.commit(group, &offsets, may_lower).await? {
                continue;
            }
            for of_topic in Vec::from_iter(offsets).chunk_by(|a, b| a.0.topic == b.0.topic) {
                if !self
                    .commit(group, &of_topic.iter().cloned().insert_all(), may_lower)
                    .await?
                {
                    moved.push(Arc::clone(&of_topic[0].0.topic));
                }
            }
        }
        Ok(moved)
    }

    /// Returns false if a member in the target subscribes to one of the topics.
    async fn commit(
        &self,
        group: &SourceGroup,
        offsets: &Offsets,
        may_lower: bool,
    ) -> Result<bool, AdminError> {
        let outcomes = Box::pin(
            self.admin
                .mirror_group_offsets(&group.id, offsets, may_lower),
        )
        .await;
        match outcomes.and_then(|it| it.into_values().collect()) {
            Ok(()) => Ok(true),
            Err(AdminError::Group {
                code: ErrorCode::UnknownMemberId,
                ..
            }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn read_source(&self, group: &SourceGroup) -> anyhow::Result<Offsets> {
        let mut offsets = Offsets::new();
        for (partition, offset) in self
            .source
            .group_offsets(group, self.require_stable)
            .await?
        {
            // All groups share one copy of the name.
            if let Some((name, _)) = self.mirrors.get_key_value(&partition.topic) {
                offsets.insert(
                    TopicPartition::new(Arc::clone(name), partition.partition),
                    offset?,
                );
            }
        }
        Ok(offsets)
    }
}

/// The groups whose members read each topic at the source.
pub async fn running_groups(
    source: &Source,
    groups: &[SourceGroup],
) -> Result<GroupsByTopic, SourceError> {
    let asking = stream::iter(groups).map(async |it| (it, source.subscribed_topics(it).await));
    let (mut asking, mut running) = (
        asking.buffer_unordered(CONCURRENT_GROUPS),
        GroupsByTopic::new(),
    );
    while let Some((group, topics)) = asking.next().await {
        for topic in topics? {
            insert(&mut running, topic.into(), &group.id);
        }
    }
    Ok(running)
}

impl CopiedGroups {
    fn add(&mut self, group: String, moved: Vec<Arc<str>>, at_source: Offsets) {
        for topic in moved {
            insert(&mut self.moved, topic, &group);
        }
        let mut topics = Vec::from_iter(at_source.into_keys().map(|it| it.topic));
        topics.dedup();
        topics.shrink_to_fit();
        self.topics.insert(group, topics);
    }
}

fn insert(groups: &mut GroupsByTopic, topic: Arc<str>, group: &String) {
    let groups = groups.entry(topic).or_default();
    if let Err(place) = groups.binary_search(group) {
        groups.insert(place, group.clone());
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
