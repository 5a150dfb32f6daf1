//! Compares the groups: their offsets, their settings, and where their members run.

use std::collections::{BTreeMap, HashMap};

use anyhow::Context;
use corelog_cli_core::mirror::ends::{Ends, Relation, TopicEnds};
use corelog_cli_core::mirror::group_settings::own_settings;
use corelog_cli_core::mirror::groups::running_groups;
use corelog_cli_core::mirror::source::groups::SourceGroup;
use corelog_client::{AdminError, ErrorCode, Mirror, Offset, TopicPartition};
use futures_util::{StreamExt, stream};

use super::{Comparison, Differences};

const CONCURRENT_GROUPS: usize = 8;
const HIDDEN: &str =
    "groups may be missing, because the source lists only those that its user may describe";
const HIDDEN_REMEDY: &str = "allow the user of --source-config Describe on the cluster";
const LEFT_BEHIND: &str = "these groups still run at the source, where they get none of the new \
    records; restart their members with this cluster's address";
const OTHER_OFFSETS: &str = "these groups have stopped at the source, and would read other records \
    here; do not start them before `corelog mirror verify` passes";
const RUNNING: &str = "these groups have members at the source, and other offsets here; before you move \
    one, stop it and run `corelog mirror verify`";
const READ_ELSEWHERE: &str = "these groups have committed offsets here that they did not read in the \
    mirror, and that the source's groups have not reached; if they read records that a reversal has \
    removed, they would skip others, so set them back with `corelog group reset-offsets`";
const OTHER_SETTINGS: &str =
    "these settings of groups differ here; `corelog config set --group` changes them";

/// A group's offsets in this cluster, each with whether it may be a copy.
type OwnOffsets = BTreeMap<TopicPartition, (Offset, bool)>;

impl Comparison<'_> {
    /// The groups that are not excluded. Notes if the source may hide some.
    async fn list_groups(&self, found: &mut Differences) -> anyhow::Result<Vec<SourceGroup>> {
        let mut listed = self.source.groups().await;
        listed
            .error
            .map_or(Ok(()), Err)
            .context("cannot list the source's groups")?;
        if self.source.may_hide_groups().await? {
            // A user who sees some groups has probably been allowed those that matter.
            found.add(
                "hidden_groups",
                listed.groups.is_empty(),
                HIDDEN,
                HIDDEN_REMEDY.to_owned(),
            );
        }
        listed.groups.retain(|it| self.includes(&it.id));
        Ok(listed.groups)
    }

    /// Reads what a copier would, and compares nothing.
    pub(in super::super) async fn rights_to_groups(
        &self,
        found: &mut Differences,
    ) -> anyhow::Result<()> {
        let groups = self.list_groups(found).await?;
        let reading =
            stream::iter(&groups).map(async |it| (it, self.source.group_offsets(it, false).await));
        let mut reading = reading.buffered(CONCURRENT_GROUPS);
        while let Some((group, read)) = reading.next().await {
            read.with_context(|| group.not_copied())?;
        }
        self.group_settings(&groups, found).await
    }

    fn includes(&self, group: &str) -> bool {
        !self.excluded_groups.iter().any(|it| it.is_match(group))
    }

    pub(super) async fn groups(&self, ends: &Ends, found: &mut Differences) -> anyhow::Result<()> {
        let groups = self.list_groups(found).await?;
        let relation = |it: &Mirror| Relation::of(it, &ends.source_topics.0[it.name.as_str()]);
        let running = running_groups(self.source, &groups).await?;
        for mirror in self.mirrors.iter().filter(|it| it.promoted_epoch.is_some()) {
            if relation(mirror) != Relation::Successor {
                for group in running.get(mirror.name.as_str()).into_iter().flatten() {
                    found.problem(
                        "running_groups",
                        LEFT_BEHIND,
                        format!("{group} reads {}", mirror.name),
                    );
                }
            }
        }

        let source_ends = ends.topics.iter().flat_map(TopicEnds::partitions);
        let source_ends = HashMap::<_, _>::from_iter(source_ends.map(|it| (&it.partition, it.end)));
        let copies = self
            .mirrors
            .iter()
            .filter(|it| relation(it) == Relation::Origin);
        let copies = &HashMap::<&str, &Mirror>::from_iter(copies.map(|it| (it.name.as_str(), it)));
        let reading = stream::iter(&groups).map(async |group| {
            let mut theirs = self.source.group_offsets(group, false).await?;
            theirs.retain(|it| copies.contains_key(&*it.0.topic));
            let ours = match theirs.is_empty() {
                true => OwnOffsets::new(),
                false => self.own_offsets(group, copies).await?,
            };
            anyhow::Ok((group, theirs, ours))
        });
        let mut reading = reading.buffered(CONCURRENT_GROUPS);
        let mut unread = self.offsets_read_elsewhere(copies).await?;
        while let Some(read) = reading.next().await {
            let (group, theirs, ours) = read?;
            if let Some(unread) = unread.get_mut(&group.id) {
                let has_reached = |partition: &TopicPartition, ours: Offset| {
                    theirs.iter().any(|it| {
                        it.0 == *partition && it.1.as_ref().is_ok_and(|it| it.offset >= ours)
                    })
                };
                unread.retain(|it| !has_reached(&it.0, it.1));
            }
            for (partition, theirs) in theirs {
                let is_running = running
                    .get(&partition.topic)
                    .is_some_and(|it| it.contains(&group.id));
                let end = source_ends.get(&partition).copied().unwrap_or(Offset::MAX);
                let theirs = theirs?.offset;
                // A copy never lies beyond the records.
                let is_equal = |ours: Offset| (theirs.min(end)..=theirs).contains(&ours);
                let here = match ours.get(&partition) {
                    Some(&(ours, is_copy)) if is_equal(ours) || !is_copy => continue,
                    Some((ours, _)) if group.is_share() && *ours > theirs => continue,
                    Some((ours, _)) => format!("at {ours}"),
                    None => "nowhere".to_owned(),
                };
                let item = format!(
                    "{} is at {theirs} of {partition} there, and {here} here",
                    group.id
                );
                match is_running {
                    true => found.note("running_groups", RUNNING, item),
                    false => found.problem("group_offsets", OTHER_OFFSETS, item),
                }
                break;
            }
        }
        for (group, offsets) in unread {
            if let Some((partition, offset)) = offsets.first() {
                found.note(
                    "unread_offsets",
                    READ_ELSEWHERE,
                    format!("{group} is at {offset} of {partition}"),
                );
            }
        }
        self.group_settings(&groups, found).await
    }

    /// The offsets that groups have committed here without the leader epoch of a mirror's batch.
    async fn offsets_read_elsewhere(
        &self,
        mirrors: &HashMap<&str, &Mirror>,
    ) -> Result<BTreeMap<String, Vec<(TopicPartition, Offset)>>, AdminError> {
        let groups = self
            .admin
            .list_groups()
            .await?
            .into_iter()
            .filter(|it| self.includes(&it.group));
        let reading = stream::iter(groups)
            .map(async |it| (self.admin.group_offsets(&it.group).await, it.group));
        let (mut reading, mut found) = (reading.buffered(CONCURRENT_GROUPS), BTreeMap::new());
        while let Some((offsets, group)) = reading.next().await {
            let offsets = offsets?.into_iter().filter(|(partition, it)| {
                mirrors
                    .get(&*partition.topic)
                    .is_some_and(|mirror| match it.leader_epoch {
                        Some(epoch) => epoch < mirror.first_epoch && !mirror.is_copied(Some(epoch)),
                        None => mirror.promoted_epoch.is_none(),
                    })
            });
            found.insert(
                group,
                offsets
                    .map(|(partition, it)| (partition, it.offset))
                    .collect(),
            );
        }
        Ok(found)
    }

    async fn own_offsets(
        &self,
        group: &SourceGroup,
        mirrors: &HashMap<&str, &Mirror>,
    ) -> Result<OwnOffsets, AdminError> {
        if !group.is_share() {
            let offsets = self.admin.group_offsets(&group.id).await?.into_iter();
            return Ok(OwnOffsets::from_iter(offsets.map(|(partition, it)| {
                let is_copy = mirrors
                    .get(&*partition.topic)
                    .is_some_and(|mirror| mirror.is_copied(it.leader_epoch));
                (partition, (it.offset, is_copy))
            })));
        }
        match self.admin.describe_share_group(&group.id).await {
            Ok(it) => Ok(it
                .offsets
                .into_iter()
                .map(|(partition, it)| (partition, (it.start_offset, true)))
                .collect()),
            Err(AdminError::Group {
                code: ErrorCode::GroupIdNotFound,
                ..
            }) => Ok(OwnOffsets::new()),
            Err(error) => Err(error),
        }
    }

    async fn group_settings(
        &self,
        groups: &[SourceGroup],
        found: &mut Differences,
    ) -> anyhow::Result<()> {
        for (group, theirs) in self.source.group_settings(groups).await? {
            match theirs {
                _ if !self.includes(&group) => {}
                Err(error) => found.note(
                    "unknown",
                    &format!("the settings of these groups are not copied: {error}"),
                    group,
                ),
                // Before there is a mirror, only the right to read them is of interest.
                Ok(theirs) if theirs.is_empty() || self.mirrors.is_empty() => {}
                Ok(theirs) => {
                    let ours = own_settings(self.admin, &group).await?;
                    for (name, value) in theirs {
                        if !ours
                            .get(&name)
                            .is_some_and(|it| it.eq_ignore_ascii_case(&value))
                        {
                            found.note(
                                "group_settings",
                                OTHER_SETTINGS,
                                format!("{group} has {name}={value} at the source"),
                            );
                        }
                    }
                }
            }
        }
        Ok(())
    }
}
