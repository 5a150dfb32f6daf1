//! Waits until mirrors can be promoted without a loss.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use corelog_cli_core::mirror::ends::{Ends, PartitionEnds, TopicEnds};
use corelog_cli_core::mirror::groups::{GroupCopy, GroupsByTopic};
use corelog_cli_core::mirror::source::Source;
use corelog_cli_core::mirror::state_topic::StateTopic;
use corelog_cli_core::mirror::watch::Snapshot;
use corelog_client::{Admin, Mirror, Offset, TopicPartition};
use tokio::time::{Instant, timeout};

use crate::args::Format;
use crate::mirror::arguments::PromoteArguments;
use crate::mirror::comparison::Comparison;
use crate::mirror::waiting::{self, refused};

/// How the mirrors' group offsets and records may still differ from the source's.
#[derive(Default)]
pub(super) struct Remarks {
    pub(super) moved: GroupsByTopic,
    pub(super) stale: GroupsByTopic,
    pub(super) may_lack_unreplicated: bool,
    /// Why a topic's last records were not compared, by its name.
    pub(super) uncompared: HashMap<String, String>,
}

struct Readiness<'a> {
    source: &'a Source,
    admin: &'a Admin,
    state: &'a StateTopic,
    snapshot: &'a Snapshot,
    arguments: &'a PromoteArguments,
    mirrors: Vec<Mirror>,
    idleness: Idleness,
    /// The groups whose offsets were copied since the mirrors became complete. With many
    /// transactional groups, all are hardly ever stable at once.
    copied_groups: HashMap<String, Vec<Arc<str>>>,
    remarks: Remarks,
}

/// Returns once the mirrors have all of their source's records and group offsets.
pub(super) async fn wait(
    source: &Source,
    admin: &Admin,
    state: &StateTopic,
    snapshot: &Snapshot,
    arguments: &PromoteArguments,
    format: Format,
) -> anyhow::Result<Remarks> {
    let mirrors = snapshot
        .mirrors
        .iter()
        .filter(|it| it.promoted_epoch.is_none());
    let mut readiness = Readiness {
        source,
        admin,
        state,
        snapshot,
        mirrors: mirrors.cloned().collect(),
        idleness: Idleness {
            needed: arguments.idle,
            ..Idleness::default()
        },
        arguments,
        copied_groups: HashMap::new(),
        remarks: Remarks::default(),
    };
    if !readiness.mirrors.is_empty() {
        check_not_stopped(snapshot, &readiness.mirrors)?;
        readiness.compare_records(format).await?;
        waiting::until(arguments.timeout, format, async || {
            readiness.attempt().await
        })
        .await?;
    }
    Ok(readiness.remarks)
}

fn check_not_stopped(snapshot: &Snapshot, mirrors: &[Mirror]) -> anyhow::Result<()> {
    let stop = mirrors
        .iter()
        .find_map(|it| Some(refused(&it.name, snapshot.state.stop(it.id)?)));
    stop.map_or(Ok(()), Err)
}

fn check_known(mirrors: &[Mirror], ends: &Ends) -> anyhow::Result<()> {
    mirrors
        .iter()
        .zip(&ends.topics)
        .try_for_each(|(Mirror { name, .. }, it)| match it {
            TopicEnds::Known(_) => Ok(()),
            TopicEnds::Unknown(error) => Err(anyhow!("{name}: {error}")),
            TopicEnds::Unrelated(problem) => Err(refused(name, problem)),
        })
}

impl Readiness<'_> {
    /// Once is enough, because a copier checks that what it appends continues these records.
    async fn compare_records(&mut self, format: Format) -> anyhow::Result<()> {
        let (comparison, limit) = (self.comparison(), self.arguments.timeout);
        let mut ends = waiting::until(limit, format, async || self.known_ends().await).await?;
        let compared = timeout(limit, comparison.records(&mut ends, false)).await;
        let failure = compared
            .context("it takes longer than --timeout")
            .and_then(|it| it)
            .err();
        for (mirror, found) in self.mirrors.iter().zip(&ends.topics) {
            let error = match (found, &failure) {
                (TopicEnds::Unrelated(problem), _) => return Err(refused(&mirror.name, problem)),
                (TopicEnds::Unknown(error), _) => error.clone(),
                (TopicEnds::Known(_), Some(error)) => {
                    format!("cannot compare the last records: {error:#}")
                }
                (TopicEnds::Known(_), None) => continue,
            };
            // Nothing else shows that such a topic was created again.
            ensure!(
                !mirror.source_topic_id.is_zero(),
                "{}: {error}",
                mirror.name
            );
            self.remarks.uncompared.insert(mirror.name.clone(), error);
        }
        Ok(())
    }

    async fn attempt(&mut self) -> anyhow::Result<()> {
        let ends = self
            .check_ends()
            .await
            .inspect_err(|_| self.copied_groups.clear())?;
        self.remarks.may_lack_unreplicated = self.source.may_hide_log_end().await?;
        self.copy_groups(&ends).await?;
        let snapshot = Snapshot::take(self.admin, Some(self.snapshot)).await?;
        check_not_stopped(&snapshot, &self.mirrors)?;
        if let Some(error) = snapshot.error {
            bail!(error);
        }
        self.check_ends()
            .await
            .map(drop)
            .inspect_err(|_| self.copied_groups.clear())
    }

    fn comparison(&self) -> Comparison<'_> {
        Comparison {
            source: self.source,
            admin: self.admin,
            mirrors: &self.mirrors,
            state: &self.snapshot.state,
            excluded_groups: &self.arguments.source.excluded_groups,
        }
    }

    async fn known_ends(&self) -> anyhow::Result<Ends> {
        let ends = self.comparison().ends().await;
        let ends = ends.context("`corelog mirror failover` needs no source")?;
        check_known(&self.mirrors, &ends).map(|()| ends)
    }

    async fn check_ends(&mut self) -> anyhow::Result<Ends> {
        let ends = self.known_ends().await?;
        for (mirror, found) in self.mirrors.iter_mut().zip(&ends.topics) {
            if found.partitions().len() > mirror.partitions as usize {
                let name = mirror.name.as_str();
                mirror.partitions =
                    self.admin.list_partitions(&[name]).await?.remove(0)?.len() as i32;
                bail!(
                    "{name} has more partitions at the source; check that `corelog mirror run` runs"
                );
            }
        }
        let partitions = Vec::from_iter(ends.topics.iter().flat_map(TopicEnds::partitions));
        match self.idleness.obstacle(&partitions, Instant::now()) {
            Some(obstacle) => bail!(obstacle),
            None => Ok(ends),
        }
    }

    async fn copy_groups(&mut self, ends: &Ends) -> anyhow::Result<()> {
        let mirrors = self.mirrors.iter().zip(&ends.topics).map(|(it, ends)| {
            let ends = ends.partitions().iter().map(|it| Some(it.end)).collect();
            (it.name.as_str().into(), (it.clone(), ends))
        });
        self.state.refresh().await?;
        let copy = GroupCopy {
            source: self.source,
            admin: self.admin,
            state: self.state,
            mirrors: mirrors.collect(),
            excluded: &self.arguments.source.excluded_groups,
            require_stable: true,
        };
        if self.copied_groups.is_empty() {
            self.remarks.moved.clear();
        }
        let mut listed = self.source.groups().await;
        if let Some(error) = listed.error {
            return Err(error).context("cannot list the source's groups");
        }
        listed
            .groups
            .retain(|it| !self.copied_groups.contains_key(&it.id));
        let mut copied = copy.run(listed.groups).await;
        for (topic, groups) in copied.moved {
            self.remarks.moved.entry(topic).or_default().extend(groups);
        }
        self.copied_groups.extend(copied.topics);
        if let Some((_, error)) = copied.failed.pop() {
            return Err(error);
        }
        self.remarks.stale = copy.stale(&self.copied_groups).await?;
        Ok(())
    }
}

/// Decides whether the producers have stopped and the mirrors are complete.
#[derive(Default)]
struct Idleness {
    needed: Duration,
    /// The source's log end offsets.
    seen: Vec<Offset>,
    unchanged_since: Option<Instant>,
    last_written: Option<TopicPartition>,
}

impl Idleness {
    fn obstacle(&mut self, partitions: &[&PartitionEnds], now: Instant) -> Option<String> {
        let mut pairs = partitions.iter().zip(&self.seen);
        if partitions.len() != self.seen.len() {
            self.unchanged_since = None;
        } else if let Some((new, _)) = pairs.find(|(new, old)| new.written != **old) {
            (self.unchanged_since, self.last_written) = (None, Some(new.partition.clone()));
        }
        self.seen = partitions.iter().map(|it| it.written).collect();
        let is_idle = now - *self.unchanged_since.get_or_insert(now) >= self.needed;
        if let (false, Some(partition)) = (is_idle, &self.last_written) {
            return Some(format!(
                "{partition} still gets records at the source; stop its producers"
            ));
        }
        let waiting =
            || (!is_idle).then(|| format!("the source must get no record for {:?}", self.needed));
        partitions
            .iter()
            .find_map(|it| it.obstacle())
            .or_else(waiting)
    }
}

#[cfg(test)]
mod tests {
    use corelog_client::PartitionIndex;

    use super::*;

    #[test]
    fn a_mirror_is_ready_once_its_source_is_idle_stable_and_copied() {
        let (start, idle) = (Instant::now(), Duration::from_secs(5));
        let mut ends = Idleness {
            needed: idle,
            ..Idleness::default()
        };
        for (second, offsets, expected) in [
            (0, [9, 9, 9, 9], "must get no record"),
            (5, [10, 10, 10, 10], "stop its producers"),
            (9, [10, 10, 10, 10], "stop its producers"),
            (10, [10, 7, 10, 10], "a transaction is open at offset 7"),
            (10, [8, 10, 10, 10], "up to offset 8 of 10"),
            (10, [9, 9, 9, 10], "has not replicated"),
            (10, [10, 10, 10, 10], "ready"),
        ] {
            let [copied, stable, end, written] = offsets.map(Offset::new);
            let partition = TopicPartition::new("orders", PartitionIndex::ZERO);
            let found = ends.obstacle(
                &[&PartitionEnds {
                    partition,
                    start: Offset::ZERO,
                    lag: 0,
                    copied,
                    stable,
                    end,
                    written,
                }],
                start + Duration::from_secs(second),
            );
            assert!(
                found.as_deref().unwrap_or("ready").contains(expected),
                "{found:?}"
            );
        }
    }
}
