//! `corelog mirror status`.

use std::io;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{anyhow, bail};
use corelog_cli_core::mirror::ends::{Ends, TopicEnds};
use corelog_cli_core::mirror::offsets::{self, Offsets};
use corelog_cli_core::mirror::problem::{Problem, UNVERIFIED, describe_skipped};
use corelog_cli_core::mirror::state::Report;
use corelog_cli_core::mirror::watch::Snapshot;
use corelog_cli_core::mirror::{Millis, time_of};
use corelog_client::{Admin, Mirror, Offset, PartitionIndex};
use corelog_collections::DynSort;
use corelog_telemetry::TroubleKind;
use indicatif::{HumanBytes, HumanDuration};
use serde::Serialize;
use tokio::time::timeout;

use super::arguments::{SourceArguments, StatusArguments};
use super::comparison::{Comparison, is_complete};
use crate::admin::connect;
use crate::args::Global;
use crate::output::{self, TextWriter};
use crate::table::{Table, dash};

/// If a partition is offline, the copier's figure stands in after this time.
const ENDS_TIMEOUT: Duration = Duration::from_secs(3);
const SOURCE_TIMEOUT: Duration = Duration::from_secs(15);
const UNKNOWN_REMEDY: &str = "the lag is unknown until both clusters answer";

#[derive(Serialize)]
pub(super) struct Status {
    pub(super) mirrors: Vec<Row>,
    findings: Vec<Finding>,
}

#[derive(Serialize)]
pub(super) struct Row {
    topic: String,
    state: &'static str,
    source_cluster_id: String,
    partitions: i32,
    /// In offsets, as of the time when the source was last reached.
    pub(super) lag: Option<u64>,
    /// The topic has all that the source had at this time, in milliseconds since 1970.
    pub(super) complete_as_of: Option<Millis>,
    bytes_per_second: Option<u64>,
    seconds_left: Option<u64>,
    source_reached_ms_ago: Option<u64>,
    error: Option<String>,
    /// Below these, a consumer gets the same records from both clusters.
    promoted_at_offsets: Option<Vec<Offset>>,
    unverified: bool,
    skipped: Vec<SkippedRange>,
    moved_groups: Vec<String>,
}

#[derive(Serialize)]
struct SkippedRange {
    partition: PartitionIndex,
    start_offset: Offset,
    end_offset: Offset,
}

#[derive(Serialize)]
struct Finding {
    kind: &'static str,
    topics: Vec<String>,
    what: String,
    remedy: String,
    manual: &'static str,
}

pub(super) async fn run(arguments: &StatusArguments, global: &Global) -> anyhow::Result<ExitCode> {
    let (admin, topics) = (connect(global).await?, &arguments.topics);
    let mut snapshot = Snapshot::take(&admin, None).await?;
    snapshot.narrow(topics);
    for topic in topics {
        if snapshot.refusals().all(|it| it.0 != topic) {
            require_mirror(&snapshot, topic)?;
        }
    }
    let status = Status::of(&admin, &snapshot, arguments.source.as_ref()).await?;
    let printed = output::print(global.format, &status, |out| status.write(out));
    output::finish(
        printed,
        ExitCode::from(u8::from(!status.findings.is_empty())),
    )
}

/// The named mirrors, or all. There is at least one.
pub(super) async fn choose(admin: &Admin, topics: &[String]) -> anyhow::Result<Snapshot> {
    let mut snapshot = Snapshot::take(admin, None).await?;
    snapshot.narrow(topics);
    topics
        .iter()
        .try_for_each(|it| require_mirror(&snapshot, it))?;
    if snapshot.mirrors.is_empty() {
        bail!("this cluster has no mirrors: --brokers must name the cluster that has the copy");
    }
    Ok(snapshot)
}

fn require_mirror(snapshot: &Snapshot, topic: &str) -> anyhow::Result<()> {
    if snapshot.mirrors.iter().all(|it| it.name != topic) {
        bail!("this cluster has no mirror {topic}; `corelog mirror status` lists the mirrors");
    }
    Ok(())
}

impl Status {
    /// With `source`, the comparison's figures replace those of the copiers.
    pub(super) async fn of(
        admin: &Admin,
        snapshot: &Snapshot,
        source: Option<&SourceArguments>,
    ) -> anyhow::Result<Self> {
        let admin = admin.with_timeouts(ENDS_TIMEOUT, ENDS_TIMEOUT);
        let ends = offsets::copied_ends(&admin, &snapshot.mirrors).await;
        let findings = snapshot.findings().into_iter();
        let mut status = Self {
            mirrors: snapshot
                .mirrors
                .iter()
                .map(|it| Row::new(snapshot, it, &ends))
                .collect(),
            findings: findings
                .map(|it| Finding::new(it.kind, it.topics, it.what, it.remedy))
                .collect(),
        };
        if let Some(arguments) = source {
            let comparison = Comparison {
                source: &arguments.open()?,
                admin: &admin,
                mirrors: &snapshot.mirrors,
                state: &snapshot.state,
                excluded_groups: &arguments.excluded_groups,
            };
            let compared = timeout(SOURCE_TIMEOUT, comparison.ends_of_same_topics()).await;
            match compared.unwrap_or_else(|_| Err(anyhow!("the source does not answer"))) {
                Ok(ends) => status.correct(snapshot, &ends),
                Err(error) => {
                    let (what, remedy) = (output::chain(&error), UNKNOWN_REMEDY.to_owned());
                    status.findings.push(Finding::new(
                        TroubleKind::MirrorStalled,
                        Vec::new(),
                        what,
                        remedy,
                    ));
                }
            }
        }
        Ok(status)
    }

    fn correct(&mut self, snapshot: &Snapshot, ends: &Ends) {
        for ((row, mirror), found) in self
            .mirrors
            .iter_mut()
            .zip(&snapshot.mirrors)
            .zip(&ends.topics)
        {
            row.lag = found.lag();
            let (kind, problem) = match (found, row.lag) {
                (TopicEnds::Unrelated(problem), _) => {
                    row.complete_as_of = None;
                    (TroubleKind::MirrorStopped, problem.clone())
                }
                (TopicEnds::Unknown(error), _) => (
                    TroubleKind::MirrorStalled,
                    Problem::new(error.clone(), UNKNOWN_REMEDY),
                ),
                (_, Some(lag @ 1..)) if mirror.promoted_epoch.is_some() => {
                    (TroubleKind::MirrorIncomplete, Problem::left_behind(lag))
                }
                _ if row.state == "stopped" => {
                    row.lag = row.lag.filter(|it| *it > 0);
                    continue;
                }
                _ => {
                    row.source_reached_ms_ago = Some(0);
                    row.complete_as_of = is_complete(mirror, found)
                        .then_some(ends.at)
                        .or(row.complete_as_of);
                    continue;
                }
            };
            if !self
                .findings
                .iter()
                .any(|it| it.kind == kind.name() && it.topics.contains(&row.topic))
            {
                let what = format!("mirror {}: {}", row.topic, problem.what);
                self.findings.push(Finding::new(
                    kind,
                    vec![row.topic.clone()],
                    what,
                    problem.remedy,
                ));
            }
        }
    }

    /// The gravest finding about `topic`, and whether copying had stopped.
    pub(super) fn finding_of(&self, topic: &String) -> Option<(&str, bool)> {
        let found = self.findings.iter().filter(|it| it.topics.contains(topic));
        found
            .map(|it| {
                (
                    it.what.as_str(),
                    it.kind == TroubleKind::MirrorStopped.name(),
                )
            })
            .max_by_key(|it| it.1)
    }

    pub(super) fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        let mut table = Table::new(&[
            "TOPIC",
            "STATE",
            "PARTITIONS",
            "LAG",
            "RATE",
            "TIME LEFT",
            "SOURCE REACHED",
            "COMPLETE AS OF",
        ]);
        self.mirrors.iter().for_each(|it| table.row(it.cells()));
        match self.mirrors.is_empty() {
            true => writeln!(out, "no mirrors; `corelog mirror run` creates them")?,
            false => table.write(out, "")?,
        }
        self.mirrors.iter().try_for_each(|it| it.write_notes(out))?;
        for it in &self.findings {
            writeln!(out, "problem: {}", it.what)?;
            writeln!(out, "  {}; see {}", it.remedy, it.manual)?;
        }
        Ok(())
    }
}

impl Finding {
    fn new(kind: TroubleKind, topics: Vec<String>, what: String, remedy: String) -> Self {
        Self {
            kind: kind.name(),
            topics,
            what,
            remedy,
            manual: kind.manual_entry(),
        }
    }
}

impl Row {
    fn new(snapshot: &Snapshot, mirror: &Mirror, ends: &Offsets) -> Self {
        let report = snapshot
            .state
            .report(mirror.id)
            .cloned()
            .unwrap_or_default();
        let stored_ends = snapshot.state.promoted_ends(mirror).cloned();
        let ends = stored_ends.or_else(|| offsets::of_mirror(ends, mirror).ok());
        let state = match snapshot.problem_of(mirror) {
            _ if mirror.promoted_epoch.is_some() => "promoted",
            Some((TroubleKind::MirrorStopped, _)) => "stopped",
            Some((TroubleKind::MirrorStalled, _)) => "stalled",
            _ if report.failure.is_some() => "retrying",
            _ => "copying",
        };
        let is_active = matches!(state, "copying" | "retrying");
        let promotion = snapshot.state.promotion(mirror);
        let had_stopped =
            state == "stopped" || state == "promoted" && promotion.is_some_and(|it| it.had_stopped);
        let lag = match state {
            "promoted" => snapshot
                .report_since_promotion(mirror)
                .filter(|it| it.failure.is_none())
                .and_then(|it| it.lag)
                .filter(|it| *it > 0 || !had_stopped),
            "stopped" => None,
            // An old lag is only the least that is missing.
            "stalled" => lag(&report, ends.as_deref()).filter(|it| *it > 0),
            _ => lag(&report, ends.as_deref()),
        };
        let ago = |time: Millis| snapshot.at.saturating_sub(time).max(0).unsigned_abs();
        let skipped = snapshot
            .state
            .mirrors
            .get(&mirror.id)
            .into_iter()
            .flat_map(|it| &it.skipped);
        let skipped = skipped.map(|(partition, it)| SkippedRange {
            partition: *partition,
            start_offset: it.start_offset,
            end_offset: it.end_offset,
        });
        let mut skipped = Vec::from_iter(skipped);
        skipped.dyn_sort_by_key(|it| it.partition);
        Self {
            topic: mirror.name.clone(),
            state,
            source_cluster_id: mirror.source_cluster_id.clone(),
            partitions: mirror.partitions,
            lag,
            complete_as_of: report.complete_at.filter(|_| !had_stopped),
            bytes_per_second: is_active.then_some(report.bytes_per_second),
            seconds_left: lag
                .filter(|it| *it == 0)
                .or(report.seconds_left)
                .filter(|_| is_active),
            source_reached_ms_ago: report.reached_at.map(ago),
            error: report.failure.map(|it| it.message),
            promoted_at_offsets: mirror.promoted_epoch.and(match promotion {
                Some(it) => it.is_complete.then(|| it.agreed_ends()),
                None => ends,
            }),
            unverified: report.unverified,
            skipped,
            moved_groups: report.moved_groups,
        }
    }

    fn cells(&self) -> [String; 8] {
        let time = |seconds| format!("{:#}", HumanDuration(Duration::from_secs(seconds)));
        let cells = [
            Some(self.topic.clone()),
            Some(self.state.to_owned()),
            Some(self.partitions.to_string()),
            Some(self.lag.map_or("unknown".to_owned(), |it| it.to_string())),
            self.bytes_per_second
                .map(|it| format!("{}/s", HumanBytes(it))),
            self.seconds_left.map(time),
            self.source_reached_ms_ago
                .map(|it| format!("{} ago", time(it / 1000))),
            self.complete_as_of.map(time_of),
        ];
        cells.map(dash)
    }

    fn write_notes(&self, out: &mut TextWriter) -> io::Result<()> {
        let topic = &self.topic;
        if let ("retrying", Some(error)) = (self.state, &self.error) {
            writeln!(out, "{topic}: {error}")?;
        }
        if self.unverified {
            writeln!(out, "{topic}: {UNVERIFIED}")?;
        }
        for it in &self.skipped {
            writeln!(
                out,
                "{topic}-{}: {}",
                it.partition,
                describe_skipped(it.start_offset, it.end_offset)
            )?;
        }
        if !self.moved_groups.is_empty() {
            writeln!(out, "{topic}: {}", describe_moved(&self.moved_groups))?;
        }
        Ok(())
    }
}

/// The mirror may have grown since the report.
fn lag(report: &Report, ends: Option<&[Offset]>) -> Option<u64> {
    let copied = ends
        .unwrap_or_default()
        .iter()
        .map(|it| it.get().unsigned_abs());
    Some(
        copied
            .fold(report.source_end?, u64::saturating_sub)
            .min(report.lag?),
    )
}

pub(super) fn describe_moved(groups: &[String]) -> String {
    format!(
        "these groups have moved here, and keep their own offsets: {}",
        groups.join(", ")
    )
}
