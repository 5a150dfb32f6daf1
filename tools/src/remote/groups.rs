//! Commits the groups' offsets of restored topics.

use std::collections::BTreeMap;
use std::slice;

use anyhow::{anyhow, bail};
use corelog_client::{Admin, AdminError, CommittedOffset, GroupState, TopicPartition};
use corelog_remote::{GroupCommit, GroupsFile, RestoredOffsets, group_commits};
use futures_util::{StreamExt, stream};
use serde::Serialize;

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
    for it in admin.list_groups().await? {
        if commits.contains_key(&*it.group)
            && !matches!(it.state, GroupState::Empty | GroupState::Dead)
        {
            bail!(
                "group `{}` has members, which would start without their offsets: stop them, or \
                 leave the groups out with --no-groups",
                it.group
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
    /// Commits the offsets of one topic, which `is_new` if this run has created it.
    pub(super) async fn add(
        &mut self,
        admin: &Admin,
        files: &[GroupsFile],
        topic: &RestoredOffsets<'_>,
        is_new: bool,
        is_dry_run: bool,
    ) {
        let commits = stream::iter(group_commits(files, slice::from_ref(topic)));
        let commits = commits.map(|(group, commits)| async move {
            (group, commit_group(admin, group, commits, is_dry_run).await)
        });
        let mut commits = commits.buffered(GROUPS_AT_ONCE);
        while let Some((group, result)) = commits.next().await {
            match result {
                Ok((counts, passed)) => {
                    self.errors.extend(passed.iter().filter(|_| is_new).map(|it| anyhow!(
                        "group `{group}` has started during the restore, and may have skipped records \
                         of `{}`, partition {}: stop it, and set offset {} with `corelog group reset-offsets`",
                        it.topic, it.partition, it.offset
                    )));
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
    }
}

/// Also returns the commits that the group is beyond already.
async fn commit_group<'a>(
    admin: &Admin,
    group: &str,
    mut commits: Vec<GroupCommit<'a>>,
    is_dry_run: bool,
) -> Result<(Group, Vec<GroupCommit<'a>>), AdminError> {
    let (all, partition) = (commits.len(), |it: &GroupCommit<'_>| {
        TopicPartition::new(it.topic, it.partition)
    });
    let mut passed = Vec::new();
    // Even asking would make a new cluster create `__consumer_offsets`.
    if !is_dry_run {
        let present = admin.group_offsets(group).await?;
        passed.extend(commits.extract_if(.., |it| present.contains_key(&partition(it))));
        passed.retain(|it| present[&partition(it)].offset > it.offset);
    }
    if !is_dry_run && !commits.is_empty() {
        let offsets = BTreeMap::from_iter(commits.iter().map(|it| {
            let (offset, metadata) = (it.offset, it.metadata.to_owned());
            (
                partition(it),
                CommittedOffset {
                    offset,
                    leader_epoch: None,
                    metadata,
                },
            )
        }));
        let outcomes = admin.alter_group_offsets(group, &offsets).await?;
        outcomes.into_values().collect::<Result<(), _>>()?;
    }
    let counts = Group {
        group: group.to_owned(),
        committed: commits.len(),
        lowered: commits
            .iter()
            .filter(|it| it.offset < it.old_offset)
            .count(),
        kept: all - commits.len(),
    };
    Ok((counts, passed))
}
