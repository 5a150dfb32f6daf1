//! Waits until mirrors can be promoted without a loss.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use corelog_cli_core::mirror::groups::{GroupCopy, GroupsByTopic};
use corelog_cli_core::mirror::offsets::{SourceTopics, copied_ends};
use corelog_cli_core::mirror::partitions_of;
use corelog_cli_core::mirror::problem::{Problem, Stop};
use corelog_cli_core::mirror::source::topics::OffsetSpec;
use corelog_cli_core::mirror::source::{Source, SourceError};
use corelog_cli_core::mirror::watch::Snapshot;
use corelog_client::{Admin, Mirror, Offset, TopicPartition};
use tokio::time::{Instant, sleep, timeout};

use crate::args::Format;
use crate::mirror::arguments::PromoteArguments;
use crate::output;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const NOTICE_INTERVAL: Duration = Duration::from_secs(5);

/// How the mirrors' group offsets and records may still differ from the source's.
#[derive(Default)]
pub(super) struct Differences {
    pub(super) moved: GroupsByTopic,
    pub(super) stale: GroupsByTopic,
    pub(super) may_lack_unreplicated: bool,
}

/// An error that waiting does not cure.
#[derive(Debug)]
struct Refused(String, String);

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.0, self.1)
    }
}

impl std::error::Error for Refused {}

struct Readiness<'a> {
    source: &'a Source,
    admin: &'a Admin,
    snapshot: &'a Snapshot,
    arguments: &'a PromoteArguments,
    mirrors: Vec<Mirror>,
    ends: SourceEnds,
    /// The groups whose offsets were copied since the mirrors became complete. With many
    /// transactional groups, all are hardly ever stable at once.
    copied_groups: HashMap<String, Vec<Arc<str>>>,
    differences: Differences,
}

/// Returns once the mirrors have all of their source's records and group offsets.
pub(super) async fn wait(
    source: &Source,
    admin: &Admin,
    snapshot: &Snapshot,
    arguments: &PromoteArguments,
    format: Format,
) -> anyhow::Result<Differences> {
    let mirrors = snapshot
        .mirrors
        .iter()
        .filter(|it| it.promoted_epoch.is_none());
    let mut readiness = Readiness {
        source,
        admin,
        snapshot,
        mirrors: mirrors.cloned().collect(),
        ends: SourceEnds {
            idle: arguments.idle,
            ..SourceEnds::default()
        },
        arguments,
        copied_groups: HashMap::new(),
        differences: Differences::default(),
    };
    if readiness.mirrors.is_empty() {
        return Ok(readiness.differences);
    }
    check_not_stopped(snapshot, &readiness.mirrors)?;
    let mut reason = anyhow!("the source or this cluster does not answer");
    let polling = async {
        let mut next_notice = Instant::now();
        while let Err(error) = readiness.attempt().await {
            if error.is::<Refused>()
                || error
                    .downcast_ref()
                    .is_some_and(|it: &SourceError| !it.is_retriable())
            {
                return Err(error);
            }
            if format == Format::Text && Instant::now() >= next_notice {
                output::print_stderr(format_args!("corelog: waiting: {}", output::chain(&error)));
                next_notice = Instant::now() + NOTICE_INTERVAL;
            }
            reason = error;
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    match timeout(arguments.timeout, polling).await {
        Ok(result) => result.map(|()| readiness.differences),
        Err(_) => Err(reason).context(format!("the timeout of {:?} has passed", arguments.timeout)),
    }
}

fn refused(topic: &str, problem: &Problem) -> anyhow::Error {
    Refused(topic.to_owned(), problem.to_string()).into()
}

fn check_not_stopped(snapshot: &Snapshot, mirrors: &[Mirror]) -> anyhow::Result<()> {
    let stop = mirrors
        .iter()
        .find_map(|it| Some(refused(&it.name, snapshot.state.stop(it.id)?)));
    stop.map_or(Ok(()), Err)
}

impl Readiness<'_> {
    async fn attempt(&mut self) -> anyhow::Result<()> {
        if let Err(error) = self.check_records().await {
            self.copied_groups.clear();
            return Err(error);
        }
        self.differences.may_lack_unreplicated = self.source.may_hide_log_end().await?;
        self.copy_groups().await?;
        let snapshot = Snapshot::take(self.admin, Some(self.snapshot)).await?;
        check_not_stopped(&snapshot, &self.mirrors)?;
        if let Some(error) = snapshot.error {
            bail!(error);
        }
        self.check_records()
            .await
            .inspect_err(|_| self.copied_groups.clear())
    }

    async fn check_records(&mut self) -> anyhow::Result<()> {
        let topics = self.source_topics().await?;
        let partitions = Vec::from_iter(self.mirrors.iter().flat_map(partitions_of));
        // In this order, an intact source is never behind its mirror.
        let copied = copied_ends(self.admin, &self.mirrors).await;
        let stable = topics
            .offsets(self.source, &partitions, OffsetSpec::LastStable)
            .await;
        let ends = topics
            .offsets(self.source, &partitions, OffsetSpec::Latest)
            .await;
        let written = topics
            .offsets(self.source, &partitions, OffsetSpec::LogEnd)
            .await;
        let mut seen = Vec::with_capacity(partitions.len());
        for partition in partitions {
            let [copied, stable, end, written] = [&copied, &stable, &ends, &written].map(|it| {
                it[&partition]
                    .clone()
                    .map_err(|it| anyhow!("{partition}: {it}"))
            });
            seen.push(Seen {
                copied: copied?,
                stable: stable?,
                end: end?,
                written: written?,
                partition,
            });
        }
        self.ends
            .obstacle(seen, Instant::now())
            .map_or(Ok(()), |it| Err(anyhow!(it)))
    }

    async fn source_topics(&mut self) -> anyhow::Result<SourceTopics> {
        let names = Vec::from_iter(self.mirrors.iter().map(|it| it.name.as_str()));
        let metadata = self
            .source
            .metadata(Some(&names))
            .await
            .context("cannot read the source (`corelog mirror failover` needs none)")?;
        let cluster_id = metadata.cluster_id.clone();
        let topics = SourceTopics::new(metadata);
        for mirror in &mut self.mirrors {
            let name = mirror.name.as_str();
            if mirror.source_cluster_id != cluster_id {
                return Err(refused(
                    name,
                    &Problem::other_cluster(&mirror.source_cluster_id, &cluster_id),
                ));
            }
            let topic = topics
                .0
                .get(name)
                .ok_or(SourceError::Invalid("too few topics"))?;
            if let Some(problem) = Problem::of_source_topic(mirror, topic) {
                return Err(refused(name, &problem));
            }
            if topic.error.is_none() && topic.partitions.len() < mirror.partitions as usize {
                bail!("{name} has fewer partitions at the source; add them there");
            }
            if topic.partitions.len() > mirror.partitions as usize {
                mirror.partitions =
                    self.admin.list_partitions(&[name]).await?.remove(0)?.len() as i32;
                bail!(
                    "{name} has more partitions at the source; check that `corelog mirror run` runs"
                );
            }
        }
        Ok(topics)
    }

    async fn copy_groups(&mut self) -> anyhow::Result<()> {
        let mut ends = self.ends.seen.iter().map(|it| Some(it.end));
        let mirrors = self.mirrors.iter().map(|it| {
            let ends = ends.by_ref().take(it.partitions as usize).collect();
            (it.name.as_str().into(), (it.clone(), ends))
        });
        let copy = GroupCopy {
            source: self.source,
            admin: self.admin,
            mirrors: mirrors.collect(),
            excluded: &self.arguments.source.excluded_groups,
            require_stable: true,
        };
        if self.copied_groups.is_empty() {
            self.differences.moved.clear();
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
            self.differences
                .moved
                .entry(topic)
                .or_default()
                .extend(groups);
        }
        self.copied_groups.extend(copied.topics);
        if let Some((_, error)) = copied.failed.pop() {
            return Err(error);
        }
        self.differences.stale = copy.stale(&self.copied_groups).await?;
        Ok(())
    }
}

/// One partition's offsets: the mirror's end, and the source's last stable offset, high
/// watermark and log end.
struct Seen {
    partition: TopicPartition,
    copied: Offset,
    stable: Offset,
    end: Offset,
    written: Offset,
}

/// Decides whether the producers have stopped and the mirrors are complete.
#[derive(Default)]
struct SourceEnds {
    idle: Duration,
    seen: Vec<Seen>,
    unchanged_since: Option<Instant>,
    last_written: Option<TopicPartition>,
}

impl SourceEnds {
    fn obstacle(&mut self, seen: Vec<Seen>, now: Instant) -> Option<String> {
        if seen.len() != self.seen.len() {
            self.unchanged_since = None;
        } else if let Some((new, _)) = seen
            .iter()
            .zip(&self.seen)
            .find(|(new, old)| new.written != old.written)
        {
            (self.unchanged_since, self.last_written) = (None, Some(new.partition.clone()));
        }
        self.seen = seen;
        let is_idle = now - *self.unchanged_since.get_or_insert(now) >= self.idle;
        if let (false, Some(partition)) = (is_idle, &self.last_written) {
            return Some(format!(
                "{partition} still gets records at the source; stop its producers"
            ));
        }
        let waiting =
            || (!is_idle).then(|| format!("the source must get no record for {:?}", self.idle));
        self.seen.iter().find_map(Seen::obstacle).or_else(waiting)
    }
}

impl Seen {
    fn obstacle(&self) -> Option<String> {
        let Self {
            partition,
            copied,
            stable,
            end,
            written,
        } = self;
        if copied > end {
            Some(format!(
                "{}: {}",
                partition.topic,
                Stop::Diverged(*end).problem(partition.partition)
            ))
        } else if end < written {
            Some(format!(
                "{partition} has records from offset {end} on that the source has not replicated yet; check its followers"
            ))
        } else if stable < end {
            Some(format!(
                "a transaction is open at offset {stable} of {partition} at the source; let it end or time out"
            ))
        } else if copied < end {
            Some(format!(
                "{partition} is copied up to offset {copied} of {end}; `corelog mirror status` shows whether it advances"
            ))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use corelog_client::PartitionIndex;

    use super::*;

    #[test]
    fn a_mirror_is_ready_once_its_source_is_idle_stable_and_copied() {
        let (start, idle) = (Instant::now(), Duration::from_secs(5));
        let mut ends = SourceEnds {
            idle,
            ..SourceEnds::default()
        };
        for (second, offsets, expected) in [
            (0, [9, 9, 9, 9], "must get no record"),
            (5, [10, 10, 10, 10], "stop its producers"),
            (9, [10, 10, 10, 10], "stop its producers"),
            (10, [10, 7, 10, 10], "a transaction is open at offset 7"),
            (10, [8, 10, 10, 10], "up to offset 8 of 10"),
            (10, [9, 9, 9, 10], "has not replicated"),
            (10, [12, 10, 10, 10], "the source lost"),
            (10, [10, 10, 10, 10], "ready"),
        ] {
            let [copied, stable, end, written] = offsets.map(Offset::new);
            let partition = TopicPartition::new("orders", PartitionIndex::ZERO);
            let found = ends.obstacle(
                vec![Seen {
                    partition,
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
