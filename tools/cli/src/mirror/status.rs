//! `corelog mirror status`.

use std::io;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use corelog_cli_core::cluster::describe::manual;
use corelog_cli_core::mirror::Millis;
use corelog_cli_core::mirror::offsets::{self, Offsets};
use corelog_cli_core::mirror::problem::{UNVERIFIED, describe_skipped};
use corelog_cli_core::mirror::state::Report;
use corelog_cli_core::mirror::watch::Snapshot;
use corelog_client::{Admin, Mirror, Offset, PartitionIndex};
use corelog_collections::DynSort;
use corelog_telemetry::TroubleKind;
use indicatif::{HumanBytes, HumanDuration};
use serde::Serialize;

use crate::admin::connect;
use crate::args::Global;
use crate::output::{self, TextWriter};
use crate::table::Table;

/// If a partition is offline, the copier's figure stands in after this time.
const ENDS_TIMEOUT: Duration = Duration::from_secs(3);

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
    bytes_per_second: Option<u64>,
    seconds_left: Option<u64>,
    source_reached_ms_ago: Option<u64>,
    error: Option<String>,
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

pub(super) async fn run(topics: &[String], global: &Global) -> anyhow::Result<ExitCode> {
    let admin = connect(global).await?;
    let mut snapshot = Snapshot::take(&admin, None).await?;
    snapshot.narrow(topics);
    for topic in topics {
        if snapshot.refusals().all(|it| it.0 != topic) {
            require_mirror(&snapshot, topic)?;
        }
    }
    let status = Status::of(&admin, &snapshot).await;
    let printed = output::print(global.format, &status, |out| status.write(out));
    output::finish(
        printed,
        ExitCode::from(u8::from(!status.findings.is_empty())),
    )
}

pub(super) fn require_mirror(snapshot: &Snapshot, topic: &str) -> anyhow::Result<()> {
    if snapshot.mirrors.iter().all(|it| it.name != topic) {
        bail!("this cluster has no mirror {topic}; `corelog mirror status` lists the mirrors");
    }
    Ok(())
}

impl Status {
    pub(super) async fn of(admin: &Admin, snapshot: &Snapshot) -> Self {
        let admin = admin.with_timeouts(ENDS_TIMEOUT, ENDS_TIMEOUT);
        let ends = offsets::copied_ends(&admin, &snapshot.mirrors).await;
        let findings = snapshot.findings().into_iter().map(|it| Finding {
            kind: it.kind.name(),
            topics: it.topics,
            what: it.what,
            remedy: it.remedy,
            manual: manual::entry(it.kind),
        });
        Self {
            mirrors: snapshot
                .mirrors
                .iter()
                .map(|it| Row::new(snapshot, it, &ends))
                .collect(),
            findings: findings.collect(),
        }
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

impl Row {
    fn new(snapshot: &Snapshot, mirror: &Mirror, ends: &Offsets) -> Self {
        let report = snapshot
            .state
            .report(mirror.id)
            .cloned()
            .unwrap_or_default();
        let ends = report
            .promoted_ends
            .clone()
            .or_else(|| offsets::of_mirror(ends, mirror).ok());
        let lag = lag(&report, ends.as_deref());
        let state = match snapshot.problem_of(mirror) {
            _ if mirror.promoted_epoch.is_some() => "promoted",
            Some((TroubleKind::MirrorStopped, _)) => "stopped",
            Some(_) => "stalled",
            None if report.failure.is_some() => "retrying",
            None => "copying",
        };
        let is_active = matches!(state, "copying" | "retrying");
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
            bytes_per_second: is_active.then_some(report.bytes_per_second),
            seconds_left: lag
                .filter(|it| *it == 0)
                .or(report.seconds_left)
                .filter(|_| is_active),
            source_reached_ms_ago: report.reached_at.map(ago),
            error: report.failure.map(|it| it.message),
            promoted_at_offsets: mirror.promoted_epoch.and(ends),
            unverified: report.unverified,
            skipped,
            moved_groups: report.moved_groups,
        }
    }

    fn cells(&self) -> [String; 7] {
        let time = |seconds| format!("{:#}", HumanDuration(Duration::from_secs(seconds)));
        let cells = [
            Some(self.topic.clone()),
            Some(self.state.to_owned()),
            Some(self.partitions.to_string()),
            self.lag.map(|it| it.to_string()),
            self.bytes_per_second
                .map(|it| format!("{}/s", HumanBytes(it))),
            self.seconds_left.map(time),
            self.source_reached_ms_ago
                .map(|it| format!("{} ago", time(it / 1000))),
        ];
        cells.map(|it| it.unwrap_or_else(|| "-".to_owned()))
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
    let ends = ends
        .filter(|_| report.promoted_ends.is_none())
        .unwrap_or_default();
    let copied = ends.iter().map(|it| it.get().unsigned_abs());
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
