//! `corelog group reset-offsets`: plans a reset, and commits it with `--execute`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail};
use corelog_client::{
    Admin, AdminError, CommittedOffset, ConsumeError, ListedOffset, Offset, OffsetQuery,
    PartitionIndex, Timestamp, TopicPartition,
};
use corelog_collections::InsertAll;
use serde::Serialize;

use super::arguments::{ResetArguments, ResetScope, Target};
use super::offsets::GroupOffsets;
use crate::args::Format;
use crate::existing;
use crate::output;
use crate::table::{Table, dash};

#[derive(Serialize)]
struct Plan<'a> {
    group: &'a str,
    /// Whether the group exists. If not, `--execute` creates it.
    exists: bool,
    dry_run: bool,
    offsets: Vec<Reset>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Reset {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    /// The current committed offset.
    pub(crate) committed: Option<i64>,
    /// The new offset.
    pub(crate) offset: i64,
    /// Whether the requested offset was outside the log.
    clamped: bool,
}

pub(super) async fn run(
    admin: &Admin,
    arguments: &ResetArguments,
    format: Format,
) -> anyhow::Result<ExitCode> {
    let group = arguments.group.as_str();
    let mut found = GroupOffsets::fetch(admin, group).await?;
    let members = found.members;
    if arguments.share && members.is_some() && !found.is_share {
        bail!("group {group} is a consumer group: choose another name, or delete it first");
    }
    found.is_share |= arguments.share;
    if let Some(members @ 1..) = members
        && arguments.execute
    {
        bail!(
            "group {group} has {}: stop them first, because offsets can be reset only for a group \
             without members",
            count(members, "member")
        );
    }
    let mut offsets = plan(admin, &found, &arguments.of, arguments.to.target()).await?;
    let failures = match arguments.execute {
        true => commit(admin, &found, &mut offsets).await?,
        false => Vec::new(),
    };
    let plan = Plan {
        group,
        exists: members.is_some(),
        dry_run: !arguments.execute,
        offsets,
    };
    let code = existing::report(admin, &failures, format).await;
    output::finish(plan.print(&found, format), code)
}

/// Commits a plan. Removes the offsets that failed from it, and returns their errors.
pub(crate) async fn commit(
    admin: &Admin,
    found: &GroupOffsets<'_>,
    offsets: &mut Vec<Reset>,
) -> Result<Vec<AdminError>, AdminError> {
    let mut failures = Vec::new();
    let wanted = offsets.iter().map(|reset| {
        let index = PartitionIndex::new(reset.partition);
        (
            TopicPartition::new(reset.topic.as_str(), index),
            Offset::new(reset.offset),
        )
    });
    if found.is_share {
        admin
            .alter_share_group_offsets(found.group, &wanted.insert_all())
            .await?;
        return Ok(failures);
    }
    let wanted: BTreeMap<_, _> = wanted
        .map(|(partition, offset)| (partition, CommittedOffset::from(offset)))
        .insert_all();
    let outcomes = admin.alter_group_offsets(found.group, &wanted).await?;
    // Both are in the order of the partitions.
    let mut done = wanted.keys().map(|partition| match &outcomes[partition] {
        Ok(()) => true,
        Err(error) => {
            failures.push(error.clone());
            false
        }
    });
    offsets.retain(|_| done.next().unwrap_or(false));
    Ok(failures)
}

/// The offsets that a reset would commit, sorted by partition.
pub(crate) async fn plan(
    admin: &Admin,
    found: &GroupOffsets<'_>,
    scope: &ResetScope,
    target: Target,
) -> anyhow::Result<Vec<Reset>> {
    let partitions = partitions_of(admin, found.group, scope, &found.offsets).await?;
    let bounds = Bounds::ask(admin, &partitions, target).await?;
    let mut offsets = Vec::with_capacity(partitions.len());
    for partition in &partitions {
        let committed = found.offsets.get(partition).copied();
        let wanted = bounds.wanted(partition, target, committed)?;
        let offset = bounds.clamp(partition, wanted);
        offsets.push(Reset {
            topic: partition.topic.to_string(),
            partition: partition.partition.get(),
            committed: committed.map(Offset::get),
            offset: offset.get(),
            clamped: offset.get() != wanted,
        });
    }
    Ok(offsets)
}

impl Plan<'_> {
    fn print(&self, found: &GroupOffsets<'_>, format: Format) -> anyhow::Result<()> {
        output::print(format, self, |out| {
            let old = if found.is_share { "START" } else { "COMMITTED" };
            let mut table = Table::new(&["TOPIC", "PARTITION", old, "NEW"]);
            for reset in &self.offsets {
                let clamped = if reset.clamped {
                    " (the nearest in the log)"
                } else {
                    ""
                };
                table.row([
                    reset.topic.clone(),
                    reset.partition.to_string(),
                    dash(reset.committed),
                    format!("{}{clamped}", reset.offset),
                ]);
            }
            table.write(out, "")?;
            if !self.dry_run {
                return Ok(());
            }
            if !self.exists {
                writeln!(
                    out,
                    "group {} does not exist, --execute makes it",
                    self.group
                )?;
            }
            writeln!(out, "dry run: nothing was committed, --execute does it")?;
            if let Some(members @ 1..) = found.members {
                let members = count(members, "member");
                writeln!(out, "group {} has {members}: stop them before", self.group)?;
            }
            Ok(())
        })
    }
}

fn count(number: usize, what: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {what}{plural}")
}

/// The selected partitions, sorted and deduplicated.
async fn partitions_of(
    admin: &Admin,
    group: &str,
    scope: &ResetScope,
    committed: &BTreeMap<TopicPartition, Offset>,
) -> anyhow::Result<Vec<TopicPartition>> {
    if scope.all_topics {
        if committed.is_empty() {
            bail!("group {group} has committed nothing, if it exists: name topics with --topic");
        }
        return Ok(committed.keys().cloned().collect());
    }
    let topics: BTreeSet<&str> = scope.topics.iter().map(|it| it.topic.as_str()).insert_all();
    let topics: Vec<&str> = topics.into_iter().collect();
    let mut counts = HashMap::new();
    for described in admin.describe_topics(&topics).await? {
        let topic = described?;
        counts.insert(topic.name, topic.partitions.len());
    }
    let mut partitions = BTreeSet::new();
    for scope in &scope.topics {
        let count = counts[&scope.topic];
        match scope.named() {
            None => {
                let indexes = (0..).take(count).map(PartitionIndex::new);
                partitions
                    .extend(indexes.map(|index| TopicPartition::new(scope.topic.as_str(), index)));
            }
            Some(named) => {
                for partition in named {
                    if usize::try_from(partition.partition.get()).is_ok_and(|index| index >= count)
                    {
                        bail!(
                            "{partition} does not exist: topic {} has {count} partitions",
                            scope.topic
                        );
                    }
                    partitions.insert(partition);
                }
            }
        }
    }
    Ok(partitions.into_iter().collect())
}

/// The offset ranges of the logs.
struct Bounds {
    starts: HashMap<TopicPartition, Offset>,
    ends: HashMap<TopicPartition, Offset>,
    /// End offsets from before the timestamp lookup, used when the lookup finds no record.
    ends_before: HashMap<TopicPartition, Offset>,
    /// Results of the timestamp lookup, if any. `None` if no record is that recent.
    by_time: HashMap<TopicPartition, Option<Offset>>,
}

impl Bounds {
    async fn ask(
        admin: &Admin,
        partitions: &[TopicPartition],
        target: Target,
    ) -> anyhow::Result<Self> {
        let offset = |found: Option<ListedOffset>| found.map(|found| found.offset);
        let starts = list(admin, partitions, OffsetQuery::Earliest).await?;
        // Fetched before the timestamp lookup, so that records appended in between are not skipped.
        let ends_before = list(admin, partitions, OffsetQuery::Latest).await?;
        let by_time = match target {
            Target::Timestamp(millis) => Some(millis),
            Target::Age(age) => {
                let then = SystemTime::now().checked_sub(age);
                let since_1970 = then.and_then(|then| then.duration_since(UNIX_EPOCH).ok());
                let millis = since_1970.map_or(0, |since| since.as_millis());
                Some(i64::try_from(millis).unwrap_or(i64::MAX))
            }
            Target::Earliest
            | Target::Latest
            | Target::Current
            | Target::Offset(_)
            | Target::Shift(_) => None,
        };
        let by_time = match by_time {
            Some(millis) => {
                let query = OffsetQuery::Timestamp(Timestamp::new(millis));
                list(admin, partitions, query).await?
            }
            None => HashMap::new(),
        };
        // Fetched last, so that offsets found by timestamp are below these.
        let ends = list(admin, partitions, OffsetQuery::Latest).await?;
        let known = |listed: HashMap<TopicPartition, Option<ListedOffset>>| {
            listed
                .into_iter()
                .map(|(partition, found)| (partition, offset(found).unwrap_or(Offset::ZERO)))
                .collect()
        };
        Ok(Self {
            starts: known(starts),
            ends_before: known(ends_before),
            ends: known(ends),
            by_time: by_time
                .into_iter()
                .map(|(partition, found)| (partition, offset(found)))
                .collect(),
        })
    }

    /// The requested offset, before clamping.
    fn wanted(
        &self,
        partition: &TopicPartition,
        target: Target,
        committed: Option<Offset>,
    ) -> anyhow::Result<i64> {
        let end = self.ends[partition].get();
        Ok(match target {
            Target::Earliest => self.starts[partition].get(),
            Target::Latest => end,
            Target::Current => committed.map_or(end, Offset::get),
            Target::Offset(offset) => offset,
            Target::Timestamp(_) | Target::Age(_) => self.by_time[partition]
                .unwrap_or(self.ends_before[partition])
                .get(),
            Target::Shift(by) => committed
                .with_context(|| {
                    format!("nothing is committed of {partition}: there is nothing to shift")
                })?
                .get()
                .saturating_add(by),
        })
    }

    fn clamp(&self, partition: &TopicPartition, wanted: i64) -> Offset {
        let start = self.starts[partition].get();
        let end = self.ends[partition].get();
        Offset::new(wanted.min(end).max(start))
    }
}

async fn list(
    admin: &Admin,
    partitions: &[TopicPartition],
    query: OffsetQuery,
) -> Result<HashMap<TopicPartition, Option<ListedOffset>>, ConsumeError> {
    let queries: Vec<(TopicPartition, OffsetQuery)> = partitions
        .iter()
        .map(|partition| (partition.clone(), query))
        .collect();
    admin.list_offsets(&queries).await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn partition() -> TopicPartition {
        TopicPartition::new("orders", PartitionIndex::new(0))
    }

    /// A log that holds offsets 100 to 200, and a time before which 150 are.
    fn bounds(by_time: Option<i64>) -> Bounds {
        let at = |offset| HashMap::from([(partition(), Offset::new(offset))]);
        Bounds {
            starts: at(100),
            ends: at(200),
            ends_before: at(190),
            by_time: HashMap::from([(partition(), by_time.map(Offset::new))]),
        }
    }

    fn reset(target: Target, committed: Option<i64>, by_time: Option<i64>) -> anyhow::Result<i64> {
        let bounds = bounds(by_time);
        let wanted = bounds.wanted(&partition(), target, committed.map(Offset::new))?;
        Ok(bounds.clamp(&partition(), wanted).get())
    }

    #[test]
    fn every_target_lies_within_the_log() {
        for (target, committed, expected) in [
            (Target::Earliest, Some(160), 100),
            (Target::Latest, Some(160), 200),
            (Target::Current, Some(160), 160),
            (Target::Current, Some(40), 100),
            (Target::Current, None, 200),
            (Target::Offset(170), None, 170),
            (Target::Offset(0), None, 100),
            (Target::Offset(900), None, 200),
            (Target::Shift(-10), Some(160), 150),
            (Target::Shift(-1_000), Some(160), 100),
            (Target::Shift(i64::MAX), Some(160), 200),
            (Target::Shift(i64::MIN), Some(160), 100),
        ] {
            let found = reset(target, committed, None).unwrap();
            assert_eq!(found, expected, "{target:?} from {committed:?}");
        }
    }

    #[test]
    fn a_time_without_records_after_it_is_the_end_there_was_when_it_was_asked_for() {
        let time = Target::Timestamp(1);
        assert_eq!(reset(time, None, Some(150)).unwrap(), 150);
        assert_eq!(reset(time, None, None).unwrap(), 190);
    }

    #[test]
    fn what_was_never_committed_cannot_be_shifted() {
        let error = reset(Target::Shift(1), None, None).unwrap_err();
        assert!(error.to_string().contains("orders-0"), "{error}");
    }
}
