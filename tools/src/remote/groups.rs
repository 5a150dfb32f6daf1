//! Commits the groups' offsets of restored topics.

use std::collections::BTreeMap;

use anyhow::anyhow;
use corelog_client::{Admin, AdminError, CommittedOffset, TopicPartition};
use corelog_remote::{GroupCommit, GroupsFile, RestoredOffsets, group_commits};
use futures_util::{StreamExt, stream};
use serde::Serialize;

const GROUPS_AT_ONCE: usize = 16;

/// The counts are of partitions.
#[derive(Serialize)]
pub(super) struct Group {
    pub(super) group: String,
    pub(super) committed: usize,
    /// Of those committed: the group had read beyond the restored end.
    pub(super) lowered: usize,
    /// The group has an offset in this cluster already.
    pub(super) kept: usize,
}

pub(super) async fn commit<'a>(
    admin: &Admin,
    files: &'a [GroupsFile],
    topics: &[RestoredOffsets<'a>],
    is_dry_run: bool,
) -> (Vec<Group>, Vec<anyhow::Error>) {
    let commits = stream::iter(group_commits(files, topics)).map(|(group, commits)| async move {
        let committed = commit_group(admin, group, commits, is_dry_run).await;
        committed.map_err(|error| anyhow!(
            "cannot commit the offsets of group `{group}`: {error}; stop its members and run the \
             command again, or leave the groups out with --no-groups"
        ))
    });
    let mut commits = commits.buffered(GROUPS_AT_ONCE);
    let (mut groups, mut errors) = (Vec::new(), Vec::new());
    while let Some(result) = commits.next().await {
        match result {
            Ok(group) => groups.push(group),
            Err(error) => errors.push(error),
        }
    }
    (groups, errors)
}

async fn commit_group(
    admin: &Admin,
    group: &str,
    mut commits: Vec<GroupCommit<'_>>,
    is_dry_run: bool,
) -> Result<Group, AdminError> {
    let (all, partition) = (commits.len(), |it: &GroupCommit<'_>| {
        TopicPartition::new(it.topic, it.partition)
    });
    // Even asking would make a new cluster create `__consumer_offsets`.
    if !is_dry_run {
        let present = admin.group_offsets(group).await?;
        commits.retain(|it| !present.contains_key(&partition(it)));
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
    Ok(Group {
        group: group.to_owned(),
        committed: commits.len(),
        lowered: commits
            .iter()
            .filter(|it| it.offset < it.old_offset)
            .count(),
        kept: all - commits.len(),
    })
}
