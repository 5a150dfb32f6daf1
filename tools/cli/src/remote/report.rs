//! What a restore prints.

use std::io;

use corelog_backup::TopicBackup;
use corelog_remote::{LogId, TopicPlan, Warning};
use indicatif::HumanBytes;
use serde::Serialize;

use super::groups::Group;
use super::list::time;
use super::settings::Added;
use super::topic::Restored;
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
    pub(super) added: Added,
    /// As `NAME=VALUE`.
    pub(super) added_settings: Vec<String>,
    pub(super) not_restored: Vec<String>,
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
    /// Whether the source has gained records or partitions since the run that restored the topic.
    outdated: bool,
    /// Whether the records come from a compacted topic's backup, and so have new offsets.
    compacted: bool,
    /// The earliest time at which one of its partitions was last backed up.
    backup_ms: Option<i64>,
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
    pub(super) fn new(restored: &Restored<'_>, backup: Option<&TopicBackup>) -> Self {
        let (outcome, offsets, plan) = (restored.outcome, &restored.offsets, restored.offsets.plan);
        let partitions = offsets.ranges.iter().map(|(&index, old)| Partition {
            partition: index.get(),
            start_offset: offsets.new_offset(index, old.start).get(),
            end_offset: offsets.new_offset(index, old.end).get(),
        });
        let manifests = || backup.into_iter().flat_map(|it| it.partitions.values());
        let warnings = plan.warnings.iter().filter(|_| outcome != Outcome::Exists);
        Self {
            name: plan.name.clone(),
            outcome,
            outdated: restored.lacks.is_some(),
            compacted: backup.is_some(),
            backup_ms: manifests().map(|it| it.written_at_ms).min(),
            source_log_id: plan
                .source_log
                .as_ref()
                .map(|it| it.id())
                .or(backup.map(|it| it.prefix.id())),
            partition_count: plan.partition_count,
            objects: plan.objects().count() + manifests().flat_map(|it| &it.objects).count(),
            size_bytes: manifests()
                .map(|it| it.size())
                .fold(size_of_plan(plan), u64::saturating_add),
            partitions: partitions.collect(),
            warnings: warnings
                .map(with_remedy)
                .chain(restored.warnings.clone())
                .collect(),
        }
    }
}

fn with_remedy(warning: &Warning) -> String {
    let remedy = match warning {
        Warning::Expired => "; `--config retention.ms=-1` keeps them",
        Warning::Oversized => "; `--config retention.bytes=-1` keeps them",
        Warning::RetentionLifted => ", as with `--config retention.ms=7d`",
        Warning::LeftOut(..) => {
            "; --after-gaps chooses the later side of lost objects, but not the last three objects after what may be an unfinished upload: for those, copy the store, remove the objects before them from the copy, and restore from it with --topic and --as"
        }
        _ => "",
    };
    format!("{warning}{remedy}")
}

impl Report {
    const NOT_RESTORED: [&str; 4] = [
        "records that were not uploaded or backed up, and so parts of the last transactions; new records take their offsets",
        "changes of the last 5 minutes: deleted records and topics may return, and groups may read records again",
        "the brokers' configuration files, with their secrets and certificates, and the placement of replicas",
        "the state of producers: transactional ones must start anew, and a retry of a restored record is appended again. If this cluster gave out producer ids before it had a store, restart the producers of that time: they may share an id with one of the old cluster, and lose records as duplicates",
    ];

    /// What the restore of `topics` does not bring.
    pub(super) fn limits(topics: &[Topic], skips_groups: bool) -> Vec<String> {
        let mut limits = Vec::from(Self::NOT_RESTORED.map(String::from));
        let mut add = |what: &str, applies: fn(&Topic) -> bool| {
            let names = Vec::from_iter(topics.iter().filter(|it| applies(it)).map(|it| &*it.name));
            limits.extend((!names.is_empty()).then(|| format!("{what}: {}", names.join(", "))));
        };
        add(
            "the records of topics that were neither tiered nor backed up",
            |it| it.source_log_id.is_none(),
        );
        add(
            "the old offsets of compacted topics, so delete the local state of the stream processors that use them",
            |it| it.compacted,
        );
        add(
            "later changes of the settings, and deletions of records, in topics that were here already",
            |it| matches!(it.outcome, Outcome::RestoredBefore | Outcome::Exists),
        );
        limits
            .extend(skips_groups.then(|| "the groups' offsets, because of --no-groups".to_owned()));
        limits
    }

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
                _ if topic.outdated => "outdated",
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
        if self.added != Added::default() {
            let Added {
                settings,
                users,
                quotas,
                acls,
            } = self.added;
            let verb = if self.dry_run { "to add" } else { "added" };
            writeln!(
                out,
                "  {verb}: settings {settings}, users {users}, quotas {quotas}, ACLs {acls}"
            )?;
        }
        for setting in &self.added_settings {
            writeln!(out, "    {setting}")?;
        }
        for topic in &self.topics {
            if topic.compacted {
                writeln!(
                    out,
                    "{}: records written after {} may be missing from its backup",
                    topic.name,
                    time(topic.backup_ms)
                )?;
            }
            topic
                .warnings
                .iter()
                .try_for_each(|it| writeln!(out, "{}: {it}", topic.name))?;
        }
        self.unreadable
            .iter()
            .try_for_each(|it| writeln!(out, "{it}"))?;
        if !self.topics.is_empty() || self.errors.is_empty() {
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
