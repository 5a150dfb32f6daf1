//! Checks committed offsets and partition assignments. Each group has one committer, whose offsets
//! increase.

use std::collections::{BTreeMap, BTreeSet};

use corelog_metadata::OFFSETS_TOPIC;

use super::{Model, PartitionId, ensure};

#[derive(Default)]
pub(crate) struct Groups {
    commits: BTreeMap<String, Commits>,
    /// The owner of each partition in each member epoch. Only one group has members.
    owners: BTreeMap<(PartitionId, i32), String>,
}

#[derive(Default)]
struct Commits {
    acknowledged: Option<i64>,
    /// Unacknowledged commits, which may still take effect.
    in_doubt: BTreeSet<i64>,
}

impl Groups {
    pub(crate) fn sent(&mut self, group: &str, offset: i64) {
        let commits = self.commits.entry(group.to_owned()).or_default();
        commits.in_doubt.insert(offset);
    }

    /// The commit must not have been retried.
    pub(crate) fn acknowledged(&mut self, group: &str, offset: i64) {
        let commits = self.commits.get_mut(group).unwrap();
        commits.in_doubt.remove(&offset);
        commits.acknowledged = Some(offset);
    }

    pub(crate) fn has_commits(&self, group: &str) -> bool {
        self.commits.contains_key(group)
    }
}

impl Model {
    pub(crate) fn fetched(&self, group: &str, found: Option<i64>) -> Result<(), String> {
        let commits = &self.groups.commits[group];
        ensure!(
            found == commits.acknowledged
                || found.is_some_and(|it| commits.in_doubt.contains(&it))
                || self.has_lost_some_of(OFFSETS_TOPIC),
            "a commit is lost: group {group} was acknowledged {:?}, and has {found:?}",
            commits.acknowledged
        );
        Ok(())
    }

    pub(crate) fn assigned(
        &mut self,
        member: &str,
        epoch: i32,
        partition_id: PartitionId,
    ) -> Result<(), String> {
        self.count("partitions assigned");
        let other = self
            .groups
            .owners
            .insert((partition_id, epoch), member.to_owned());
        ensure!(
            other.as_deref().is_none_or(|it| it == member) || self.has_lost_some_of(OFFSETS_TOPIC),
            "{} has two owners in epoch {epoch}: {other:?} and {member}",
            self.name_of(partition_id)
        );
        Ok(())
    }
}
