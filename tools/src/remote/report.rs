//! What a restore prints.

use std::io;

use corelog_remote::{LogId, RestoredOffsets, TopicPlan, Warning};
use indicatif::HumanBytes;
use serde::Serialize;

use super::groups::Group;
use super::list::time;
use crate::output::TextWriter;
use crate::table::Table;

#[derive(Serialize)]
pub(super) struct Report {
    pub(super) url: String,
    pub(super) dry_run: bool,
    /// When the snapshot that gave the topics and settings was written.
    pub(super) snapshot_ms: Option<i64>,
    pub(super) topics: Vec<Topic>,
    pub(super) groups: Vec<Group>,
    pub(super) unreadable: Vec<String>,
    pub(super) not_restored: [&'static str; 4],
    pub(super) errors: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Outcome {
    Restored,
    RestoredBefore,
    CreatedEmpty,
    /// A topic that was not tiered, and that the cluster has.
    Exists,
}

#[derive(Serialize)]
pub(super) struct Topic {
    name: String,
    outcome: Outcome,
    source_log_id: Option<LogId>,
    partition_count: i32,
    objects: usize,
    size_bytes: u64,
    /// The others are empty.
    partitions: Vec<Partition>,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct Partition {
    partition: i32,
    start_offset: i64,
    end_offset: i64,
}

pub(super) fn size_of_plan(plan: &TopicPlan) -> u64 {
    plan.objects()
        .map(|(_, it)| it.size)
        .fold(0, u64::saturating_add)
}

impl Topic {
    pub(super) fn new(outcome: Outcome, restored: &RestoredOffsets<'_>) -> Self {
        let plan = restored.plan;
        let partitions = restored.ranges.iter().map(|(index, offsets)| Partition {
            partition: index.get(),
            start_offset: offsets.start.get(),
            end_offset: offsets.end.get(),
        });
        let warnings = plan.warnings.iter().filter(|_| outcome != Outcome::Exists);
        Self {
            name: plan.name.clone(),
            outcome,
            source_log_id: plan.source_log.as_ref().map(|it| it.id()),
            partition_count: plan.partition_count,
            objects: plan.objects().count(),
            size_bytes: size_of_plan(plan),
            partitions: partitions.collect(),
            warnings: warnings.map(with_remedy).collect(),
        }
    }
}

fn with_remedy(warning: &Warning) -> String {
    let remedy = match warning {
        Warning::Expired => "; `--config retention.ms=-1` keeps them",
        Warning::RetentionLifted => ", as with `--config retention.ms=7d`",
        Warning::LeftOut(..) => "; --after-gaps chooses the later side of lost objects",
        _ => "",
    };
    format!("{warning}{remedy}")
}

impl Report {
    pub(super) const NOT_RESTORED: [&str; 4] = [
        "records that were not uploaded, and so parts of the last transactions; new records take their offsets",
        "changes of the last 5 minutes: deleted records and topics may return, and groups may read records again",
        "users, ACLs, quotas, and the settings of brokers and groups",
        "the state of producers: transactional ones must start anew, and a retry of a restored record is appended again. Also restart those that are older than their cluster's store, whose ids another cluster may have given out too",
    ];

    pub(super) fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        writeln!(out, "{}  snapshot {}", self.url, time(self.snapshot_ms))?;
        let mut table = Table::new(&[
            "TOPIC",
            "RESULT",
            "PARTITIONS",
            "OFFSETS",
            "OBJECTS",
            "SIZE",
        ]);
        for topic in &self.topics {
            let result = match (topic.outcome, self.dry_run) {
                (Outcome::Restored, false) => "restored",
                (Outcome::Restored, true) => "to restore",
                (Outcome::CreatedEmpty, false) => "created empty",
                (Outcome::CreatedEmpty, true) => "to create empty",
                (Outcome::RestoredBefore, _) => "restored before",
                (Outcome::Exists, _) => "exists",
            };
            let offsets = topic
                .partitions
                .iter()
                .map(|it| it.end_offset - it.start_offset);
            table.row([
                topic.name.clone(),
                result.to_owned(),
                topic.partition_count.to_string(),
                offsets.fold(0, i64::saturating_add).to_string(),
                topic.objects.to_string(),
                HumanBytes(topic.size_bytes).to_string(),
            ]);
        }
        match self.topics.is_empty() {
            true => writeln!(out, "  no topic is restored")?,
            false => table.write(out, "  ")?,
        }
        if !self.groups.is_empty() {
            let mut table = Table::new(&["GROUP", "COMMITTED", "LOWERED TO THE END", "KEPT"]);
            for it in &self.groups {
                let counts = [it.committed, it.lowered, it.kept].map(|it| it.to_string());
                table.row([it.group.clone()].into_iter().chain(counts));
            }
            table.write(out, "  ")?;
        }
        for topic in &self.topics {
            topic
                .warnings
                .iter()
                .try_for_each(|it| writeln!(out, "{}: {it}", topic.name))?;
        }
        self.unreadable
            .iter()
            .try_for_each(|it| writeln!(out, "{it}"))?;
        if !self.topics.is_empty() {
            writeln!(out, "What does not come back:")?;
            self.not_restored
                .iter()
                .try_for_each(|it| writeln!(out, "  {it}"))?;
        }
        match self.dry_run {
            true => writeln!(out, "This was a dry run: nothing was changed."),
            false => Ok(()),
        }
    }
}
