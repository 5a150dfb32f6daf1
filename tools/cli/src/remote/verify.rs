//! `corelog remote verify`: finds missing offsets and damaged objects in the object store.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::process::ExitCode;

use anyhow::bail;
use corelog_backup::{ClusterStore, Finding, TopicBackup};
use corelog_cli_core::remote::patiently;
use corelog_client::{Offset, PartitionIndex, RemoteLogs};
use corelog_collections::InsertAll;
use corelog_remote::{Catalog, ClusterPrefix, LogId, LogState, StoredLog, is_backup_topic};
use indicatif::HumanBytes;
use serde::Serialize;

use super::arguments::LogsArguments;
use super::list::take_states;
use super::store;
use crate::args::Global;
use crate::output::{self, TextWriter};

#[derive(Serialize)]
struct Report {
    url: String,
    /// `cluster` or `snapshot`.
    checked_against: &'static str,
    logs: Vec<Log>,
    /// Those of compacted topics.
    backups: Vec<Log>,
    unreadable: Vec<String>,
    /// Their lack is no problem, because older releases write none.
    has_settings: bool,
}

#[derive(Serialize)]
struct Log {
    topic: String,
    log_id: LogId,
    state: String,
    objects: usize,
    size_bytes: u64,
    problems: Vec<Problem>,
    /// Damaged objects that no reader needs.
    passed_over: Vec<String>,
    notice: Option<String>,
}

#[derive(Serialize)]
struct Problem {
    partition: i32,
    start_offset: i64,
    end_offset: i64,
    /// The key of a damaged object; `None` for a gap.
    object: Option<String>,
    what: String,
}

pub(super) async fn run(
    arguments: &LogsArguments,
    names_only: bool,
    global: &Global,
) -> anyhow::Result<ExitCode> {
    let (found, running) = store::find(arguments, global).await?;
    let location = found.cluster()?;
    let (mut catalog, mut unreadable) =
        patiently(async || location.store.catalog(&arguments.topics).await).await?;
    let (stored, manifests) =
        patiently(async || location.store.backups(&arguments.topics).await).await?;
    unreadable.extend(manifests);
    let (settings, damaged) = patiently(async || location.store.settings().await).await?;
    unreadable.extend(damaged);
    if arguments.topics.is_empty() {
        unreadable.extend(patiently(async || location.store.groups().await).await?.1);
    }
    let chosen = settings.as_ref().map_or("", |it| it.backup_topics.as_str());
    let missing = missing_backups(&catalog, &stored, chosen, &arguments.topics);
    if let Some(running) = &running {
        add_lost_logs(&mut catalog, &running.logs, &arguments.topics);
        take_states(&mut catalog, &running.logs);
    }
    if let Some(topic) = (arguments.topics.iter()).find(|&name| {
        catalog.logs.iter().all(|it| it.topic != *name)
            && stored.iter().all(|it| it.topic.name != *name)
    }) {
        bail!(
            "the object store has no log of topic `{topic}`: `corelog remote list` shows its logs"
        );
    }
    let mut logs = Vec::new();
    for log in &catalog.logs {
        let recorded = match &running {
            Some(running) => recorded_by(&running.logs, log),
            None => log.described.as_ref().map(|it| it.ranges.clone()),
        };
        let recorded = recorded.unwrap_or_default();
        let mut verified = patiently(async || match running {
            Some(_) => {
                location
                    .store
                    .verify_running(log, &recorded, !names_only)
                    .await
            }
            None => location.store.verify(log, &recorded, !names_only).await,
        })
        .await?;
        if running.is_some() {
            // Beyond the recorded end, the listing may have missed uploads that ran beside it.
            verified.findings.retain(|it| {
                it.damage.is_some()
                    || recorded
                        .get(&it.partition)
                        .is_none_or(|range| it.offsets.start < range.end)
            });
        }
        if let Some(running) = running.as_ref().filter(|_| !verified.findings.is_empty()) {
            // Retention, or the topic's deletion, may have taken them since.
            let now = running.admin.describe_remote_logs(&[]).await?;
            let ranges = recorded_by(&now, log).unwrap_or_default();
            verified
                .findings
                .retain(|it| match ranges.get(&it.partition) {
                    Some(range) => it.offsets.end > range.start,
                    None => !recorded.contains_key(&it.partition),
                });
        }
        let is_live = running.is_some();
        logs.push(Log {
            topic: log.topic.clone(),
            log_id: log.prefix.id(),
            state: log.state.to_string(),
            objects: verified.objects,
            size_bytes: verified.bytes,
            problems: verified
                .findings
                .into_iter()
                .map(|it| Problem::new(it, is_live))
                .collect(),
            passed_over: verified
                .passed_over
                .iter()
                .map(ToString::to_string)
                .collect(),
            notice: None,
        });
    }
    let mut backups = Vec::new();
    for backup in &stored {
        backups.push(
            verify_backup(
                &location.store,
                &location.url,
                &catalog,
                backup,
                !names_only,
            )
            .await?,
        );
    }
    // Hours may have passed, in which a copy has become a topic that must not be deleted.
    if let Some(running) = &running {
        take_states(
            &mut catalog,
            &running.admin.describe_remote_logs(&[]).await?,
        );
    }
    for (reported, log) in logs.iter_mut().zip(&catalog.logs) {
        reported.state = log.state.to_string();
        reported.notice = notice(log, &location.url, running.is_some());
    }
    let report = Report {
        url: location.url,
        checked_against: if running.is_some() {
            "cluster"
        } else {
            "snapshot"
        },
        logs,
        backups,
        unreadable: unreadable
            .iter()
            .map(ToString::to_string)
            .chain(missing)
            .collect(),
        has_settings: settings.is_some(),
    };
    let printed = output::print(global.format, &report, |out| report.write(out));
    output::finish(printed, ExitCode::from(u8::from(report.problems() > 0)))
}

/// The compacted topics among the `chosen` ones that have a partition without a backup.
fn missing_backups(
    catalog: &Catalog,
    stored: &[TopicBackup],
    chosen: &str,
    wanted: &[String],
) -> Vec<String> {
    let counts: BTreeMap<_, _> = stored
        .iter()
        .map(|it| (it.topic.id, it.partitions.len()))
        .insert_all();
    let mut missing = Vec::new();
    for topic in catalog.snapshot.iter().flat_map(|it| &it.topics) {
        let (name, count) = (&topic.name, counts.get(&topic.id).copied().unwrap_or(0));
        if (wanted.is_empty() || wanted.contains(name))
            && topic
                .settings
                .get("cleanup.policy")
                .is_some_and(|it| it.contains("compact"))
            && is_backup_topic(chosen, name)
            && count < topic.partitions as usize
        {
            missing.push(format!(
                "only {count} of the {} partitions of `{name}` have a backup. A running leader writes one after \
                 its next record or restart, or within a day, unless `/health` names an obstacle",
                topic.partitions
            ));
        }
    }
    missing
}

async fn verify_backup(
    store: &ClusterStore,
    url: &str,
    catalog: &Catalog,
    backup: &TopicBackup,
    downloads: bool,
) -> anyhow::Result<Log> {
    let verified = patiently(async || store.verify_backup(backup, downloads).await).await?;
    let (topic, prefix, count) = (
        &backup.topic,
        backup.prefix.as_str(),
        backup.partitions.len(),
    );
    let notice = if !verified.findings.is_empty() {
        Some(format!(
            "move the damaged objects out of {prefix}, and keep them: a running leader then copies its partition anew, within a day"
        ))
    } else if backup.is_of_deleted_topic(catalog) {
        let (name, id) = (&topic.name, backup.prefix.id());
        Some(format!(
            "its topic was deleted, or the metadata has lost it. If the backup outlasts \
             `remote.log.delete.delay.ms`, save its records with `corelog remote restore {url} \
             --topic {name} --log-id {id} --as {name}-saved --no-groups`, and only then delete \
             {prefix} from the store"
        ))
    } else {
        (count < topic.partitions as usize).then(|| {
            format!(
                "only {count} of its {} partitions are backed up",
                topic.partitions
            )
        })
    };
    Ok(Log {
        topic: topic.name.clone(),
        log_id: backup.prefix.id(),
        state: "backup".to_owned(),
        objects: verified.objects,
        size_bytes: verified.bytes,
        problems: verified
            .findings
            .into_iter()
            .map(|it| Problem::new(it, true))
            .collect(),
        passed_over: Vec::new(),
        notice,
    })
}

/// Adds the cluster's logs of which the store has nothing at all.
fn add_lost_logs(catalog: &mut Catalog, cluster: &RemoteLogs, wanted: &[String]) {
    let prefix = ClusterPrefix::new(&cluster.cluster_id);
    for topic in cluster
        .topics
        .iter()
        .filter(|it| wanted.is_empty() || wanted.contains(&it.name))
    {
        if let Some(id) = topic.log_id.map(LogId)
            && catalog.logs.iter().all(|it| it.prefix.id() != id)
        {
            catalog.logs.push(StoredLog {
                prefix: prefix.log(&topic.name, id),
                topic: topic.name.clone(),
                topic_id: Some(topic.id),
                state: LogState::Current,
                described: None,
                objects: BTreeMap::new(),
                marked_starts: BTreeMap::new(),
            });
        }
    }
}

fn recorded_by(
    cluster: &RemoteLogs,
    log: &StoredLog,
) -> Option<BTreeMap<PartitionIndex, Range<Offset>>> {
    let topic = cluster
        .topics
        .iter()
        .find(|it| it.log_id == Some(log.prefix.id().0))?;
    Some(
        topic
            .partitions
            .iter()
            .map(|it| (it.index, it.start_offset..it.end_offset))
            .insert_all(),
    )
}

fn notice(log: &StoredLog, url: &str, is_live: bool) -> Option<String> {
    let (prefix, topic, id) = (log.prefix.as_str(), &log.topic, log.prefix.id());
    match log.state {
        LogState::Copying if is_live => Some(format!(
            "a restore has not finished this copy: run it again. If no restore runs, and its source \
             still has the records, you can instead delete {prefix} from the store"
        )),
        // The cluster may have made a topic of it since the snapshot.
        LogState::Copying => Some("a restore has not finished this copy: run it again".to_owned()),
        LogState::Unknown if is_live => Some(format!(
            "the cluster does not know this log, and never deletes it. Save its records with \
             `corelog remote restore {url} --topic {topic} --log-id {id} --as {topic}-saved \
             --no-groups`. Only then, and if no copy of this cluster uses it, delete {prefix} from \
             the store"
        )),
        LogState::Unknown => Some("the newest snapshot does not know this log".to_owned()),
        _ => None,
    }
}

impl Problem {
    fn new(finding: Finding, is_live: bool) -> Self {
        let gap = match is_live {
            true => "no object holds them",
            false => "no object holds them: they are lost, or were deleted after the snapshot",
        };
        let (object, what) = finding.damage.unzip();
        Self {
            partition: finding.partition.get(),
            start_offset: finding.offsets.start.get(),
            end_offset: finding.offsets.end.get(),
            object,
            what: what.unwrap_or_else(|| gap.to_owned()),
        }
    }
}

impl Report {
    fn problems(&self) -> usize {
        self.logs
            .iter()
            .chain(&self.backups)
            .map(|it| it.problems.len())
            .sum::<usize>()
            + self.unreadable.len()
    }

    fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        writeln!(
            out,
            "{}  checked against the {}",
            self.url, self.checked_against
        )?;
        for log in self.logs.iter().chain(&self.backups) {
            let (
                Log {
                    topic,
                    log_id,
                    state,
                    objects,
                    ..
                },
                size,
            ) = (log, HumanBytes(log.size_bytes));
            writeln!(
                out,
                "{topic}  log {log_id}  {state}  objects {objects}  size {size}"
            )?;
            for it in &log.problems {
                let object = it
                    .object
                    .as_ref()
                    .map_or(String::new(), |key| format!("{key}: "));
                let (partition, first, last) = (it.partition, it.start_offset, it.end_offset - 1);
                writeln!(
                    out,
                    "  partition {partition}, offsets {first} to {last}: {object}{}",
                    it.what
                )?;
            }
            log.passed_over
                .iter()
                .chain(&log.notice)
                .try_for_each(|it| writeln!(out, "  {it}"))?;
        }
        self.unreadable
            .iter()
            .try_for_each(|it| writeln!(out, "{it}"))?;
        if let Some((topic, first)) =
            (self.logs.iter()).find_map(|it| Some((&it.topic, it.problems.first()?)))
        {
            writeln!(
                out,
                "Put the objects back from a copy or an earlier version. If the leader's disk still \
                 has a damaged object's offsets, move it out of the store and keep it: the leader \
                 uploads them again within a day.\nA group that has stopped at such offsets can \
                 skip them, as with `corelog group reset-offsets GROUP --topic {topic}:{} \
                 --to-offset {} --execute`.",
                first.partition, first.end_offset
            )?;
        }
        if !self.has_settings {
            writeln!(
                out,
                "The store has no ACLs, quotas and dynamic settings. An upgraded controller writes them within a day."
            )?;
        }
        match self.problems() {
            0 => writeln!(out, "no problems"),
            1 => writeln!(out, "1 problem"),
            count => writeln!(out, "{count} problems"),
        }
    }
}
