//! Commits the groups' offsets of restored topics.

use std::collections::BTreeMap;
use std::slice;

use anyhow::{anyhow, bail};
use corelog_client::{
    Admin, AdminError, CommittedOffset, GroupState, Offset, PartitionIndex, TopicPartition,
};
use corelog_collections::InsertAll;
use corelog_remote::{GroupCommit, GroupsFile, RestoredOffsets, group_commits};
use futures_util::{StreamExt, stream};
use serde::Serialize;

use super::report::Outcome;
use super::topic::Restored;
use crate::groups::is_unknown;

const GROUPS_AT_ONCE: usize = 16;

/// The counts are of partitions.
#[derive(Default, Serialize)]
pub(super) struct Group {
    pub(super) group: String,
    pub(super) committed: usize,
    /// Of those committed: the group had read beyond the restored end.
    pub(super) lowered: usize,
    /// The group has an offset in this cluster already.
    pub(super) kept: usize,
}

/// A running consumer would find no offset in the new topic, and might skip to its end.
pub(super) async fn check_stopped(
    admin: &Admin,
    files: &[GroupsFile],
    topic: &RestoredOffsets<'_>,
) -> anyhow::Result<()> {
    let commits = group_commits(files, slice::from_ref(topic));
    if commits.is_empty() {
        return Ok(());
    }
    let listed = admin.list_groups().await?.into_iter();
    let mut states = Vec::from_iter(listed.map(|it| (it.group, it.state)));
    if commits.values().flatten().any(|it| it.is_share_group) {
        let listed = admin.list_share_groups().await?.into_iter();
        states.extend(listed.map(|it| (it.group, it.state)));
    }
    for (group, state) in states {
        if commits.contains_key(&*group) && !matches!(state, GroupState::Empty | GroupState::Dead) {
            bail!(
                "group `{group}` has members, which would start without their offsets: stop them, or \
                 leave the groups out with --no-groups"
            );
        }
    }
    Ok(())
}

/// The commits of a run.
#[derive(Default)]
pub(super) struct Commits {
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) errors: Vec<anyhow::Error>,
}

impl Commits {
    /// Commits the offsets of one topic. Returns the old offsets at which each group now stands.
    pub(super) async fn add(
        &mut self,
        admin: &Admin,
        files: &[GroupsFile],
        restored: &Restored<'_>,
        is_dry_run: bool,
    ) -> BTreeMap<String, BTreeMap<PartitionIndex, Offset>> {
        let (topic, mut committed) = (&restored.offsets, BTreeMap::new());
        let is_new = matches!(restored.outcome, Outcome::Restored | Outcome::CreatedEmpty);
        // Even asking would make a new cluster create `__consumer_offsets`.
        let asks = !is_dry_run || restored.outcome == Outcome::RestoredBefore;
        let commits = stream::iter(group_commits(files, slice::from_ref(topic)));
        let commits = commits.map(|(group, commits)| async move {
            let old: BTreeMap<_, _> = commits
                .iter()
                .map(|it| (it.partition, it.old_offset))
                .insert_all();
            (
                group,
                old,
                commit_group(admin, group, commits, asks, is_new, is_dry_run).await,
            )
        });
        let mut commits = commits.buffered(GROUPS_AT_ONCE);
        while let Some((group, mut old, result)) = commits.next().await {
            match result {
                Ok((counts, differing)) => {
                    let earlier = restored.receipt.as_ref().and_then(|it| it.groups.get(group));
                    for (it, present) in differing {
                        old.remove(&it.partition);
                        let earlier = earlier.and_then(|offsets| offsets.get(&it.partition));
                        let is_outdated = earlier.map_or(present < it.offset, |old| *old != it.old_offset);
                        if is_new && present > it.offset {
                            self.errors.push(started_early(group, &it));
                        } else if !is_new && is_outdated && restored.lacks.is_none() {
                            self.errors.push(outdated(group, &it, present));
                        }
                    }
                    committed.insert(group.to_owned(), old);
                    let sum = self.groups.entry(group.to_owned()).or_default();
                    sum.group = counts.group;
                    sum.committed += counts.committed;
                    sum.lowered += counts.lowered;
                    sum.kept += counts.kept;
                }
                Err(error) => self.errors.push(anyhow!(
                    "cannot commit the offsets of group `{group}` in `{}`: {error}; stop its members and \
                     run the command again. If they have committed meanwhile, they may have skipped records",
                    topic.plan.name
                )),
            }
        }
        committed
    }
}

fn started_early(group: &str, commit: &GroupCommit<'_>) -> anyhow::Error {
    anyhow!(
        "group `{group}` has started during the restore, and may have skipped records of `{}`, \
         partition {}: stop it, and set offset {} with `corelog group reset-offsets`",
        commit.topic,
        commit.partition,
        commit.offset
    )
}

fn outdated(group: &str, commit: &GroupCommit<'_>, present: Offset) -> anyhow::Error {
    anyhow!(
        "group `{group}` keeps offset {present} of `{topic}`, partition {}, but the backup has \
         offset {} now. If the earlier restore was a rehearsal, run `corelog group delete-offsets \
         {group} --topic {topic}`, and this command again. Otherwise leave the groups out with \
         --no-groups",
        commit.partition,
        commit.offset,
        topic = commit.topic
    )
}

async fn present_offsets(
    admin: &Admin,
    group: &str,
    is_share_group: bool,
) -> Result<BTreeMap<TopicPartition, Offset>, AdminError> {
    if !is_share_group {
        let offsets = admin.group_offsets(group).await?.into_iter();
        return Ok(offsets.map(|(id, it)| (id, it.offset)).insert_all());
    }
    let offsets = match admin.describe_share_group(group).await {
        Err(error) if is_unknown(&error) => return Ok(BTreeMap::new()),
        described => described?.offsets.into_iter(),
    };
    Ok(offsets.map(|(id, it)| (id, it.start_offset)).insert_all())
}

/// Also returns the commits for which the group has another offset, with that.
async fn commit_group<'a>(
    admin: &Admin,
    group: &str,
    mut commits: Vec<GroupCommit<'a>>,
    asks: bool,
    is_new_topic: bool,
    is_dry_run: bool,
) -> Result<(Group, Vec<(GroupCommit<'a>, Offset)>), AdminError> {
    let (all, partition) = (commits.len(), |it: &GroupCommit<'_>| {
        TopicPartition::new(it.topic, it.partition)
    });
    let mut differing = Vec::new();
    let is_share_group = commits.iter().any(|it| it.is_share_group);
    if asks {
        let mut present = present_offsets(admin, group, is_share_group).await?;
        // A share group that has the topic's name from before shows this start by itself.
        if is_share_group && is_new_topic {
            present.retain(|_, start| *start > Offset::ZERO);
        }
        for it in commits.extract_if(.., |it| present.contains_key(&partition(it))) {
            let offset = present[&partition(&it)];
            differing.extend((offset != it.offset).then_some((it, offset)));
        }
    }
    let alters = !is_dry_run && !commits.is_empty();
    if alters && is_share_group {
        let starts = commits.iter().map(|it| (partition(it), it.offset));
        admin
            .alter_share_group_offsets(group, &starts.insert_all())
            .await?;
    } else if alters {
        let offsets: BTreeMap<_, _> = commits
            .iter()
            .map(|it| {
                let (offset, metadata) = (it.offset, it.metadata.to_owned());
                (
                    partition(it),
                    CommittedOffset {
                        offset,
                        leader_epoch: None,
                        metadata,
                    },
                )
            })
            .insert_all();
        let outcomes = admin.alter_group_offsets(group, &offsets).await?;
        outcomes.into_values().collect::<Result<(), _>>()?;
    }
    let counts = Group {
        group: group.to_owned(),
        committed: commits.len(),
        lowered: commits.iter().filter(|it| it.is_lowered).count(),
        kept: all - commits.len(),
    };
    Ok((counts, differing))
}
