//! `corelog log verify`: checks log files and data directories for corruption.

mod aborted;
mod epochs;
pub(crate) mod finding;
pub(crate) mod index;
pub(crate) mod journal;
mod left_out;
mod metadata;
mod partition;
mod progress;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use corelog_collections::{DynSort, InsertAll};
use corelog_datadir::folder_check::Assignment;
use corelog_log::inspect::startup::{EPOCH_CHECKPOINT, FIRST_DIRTY, SIDECAR_EXTENSIONS};
use corelog_log::inspect::{Checkpoint, DATA_FOLDER, JOURNAL_FOLDER, START_CHECKPOINT};
use corelog_log::{LOST_OFFSETS, PARTITION_METADATA, ShardFile};
use corelog_protocol::PartitionIndex;
use corelog_types::TopicPartition;
use serde::Serialize;

use self::finding::{Finding, Findings, Severity};
use self::index::IndexCheck;
use self::journal::{DurableState, JournalState};
use self::partition::{PartitionCheck, Totals};
use self::progress::Progress;
use super::arguments::VerifyArguments;
use super::place::{
    DataDirectory, LogPath, NotALog, PartitionDirectory, is_corelogs, segment_of, swap_of,
};
use super::small_file::{LARGEST_CHECKPOINT, LARGEST_TEXT, leader_epochs, read_bounded, topic_id};
use super::txn_index::Transactions;
use crate::args::Format;
use crate::output::{self, TextWriter};

#[derive(Serialize)]
struct Report {
    path: PathBuf,
    #[serde(flatten)]
    totals: Totals,
    seconds: f64,
    damages: u64,
    notes: u64,
    findings: Vec<Finding>,
    /// Findings beyond those listed.
    left_out: u64,
}

pub(super) fn run(arguments: &VerifyArguments, format: Format) -> anyhow::Result<ExitCode> {
    let place = LogPath::find(&arguments.path)?;
    let begun = Instant::now();
    let progress = Progress::new(bytes_of(&place));
    let mut verify = Verify {
        read_records: arguments.records,
        findings: Findings::default(),
        totals: Totals::default(),
        progress: &progress,
    };
    match &place {
        LogPath::Data(dir) => verify.data(dir),
        LogPath::Partition(dir) => {
            verify.partition(dir, DurableState::default(), &repair_command(&dir.path));
        }
        LogPath::File(path) => verify.file(path)?,
    }
    progress.finish();
    let mut findings = verify.findings;
    findings.list.dyn_sort_by(|a, b| {
        let key = |it: &Finding| (it.severity, it.file.clone(), it.position);
        key(a).cmp(&key(b))
    });
    let report = Report {
        path: arguments.path.clone(),
        totals: verify.totals,
        seconds: begun.elapsed().as_secs_f64(),
        damages: findings.damages,
        notes: findings.notes,
        left_out: findings.left_out(),
        findings: findings.list,
    };
    output::print(format, &report, |out| print(out, &report))?;
    Ok(ExitCode::from(u8::from(report.damages > 0)))
}

fn print(out: &mut TextWriter, report: &Report) -> std::io::Result<()> {
    for finding in &report.findings {
        let kind = match finding.severity {
            Severity::Damage => "DAMAGE",
            Severity::Note => "note",
        };
        let mut place = finding.file.display().to_string();
        if let Some(position) = finding.position {
            place += &format!(", byte {position}");
        }
        if let Some(offset) = finding.offset {
            place += &format!(", offset {offset}");
        }
        writeln!(out, "{kind:6} {place}: {}", finding.what)?;
        if let Some(remedy) = &finding.mend {
            writeln!(out, "{:6} -> {remedy}", "")?;
        }
    }
    if report.left_out > 0 {
        writeln!(out, "{} more findings are not listed.", report.left_out)?;
    }
    let Totals {
        partitions,
        segments,
        bytes,
        batches,
        records,
        gaps,
    } = report.totals;
    let megabytes = bytes as f64 / 1e6;
    writeln!(
        out,
        "{partitions} partitions, {segments} segments, {batches} batches, {records} records, {megabytes:.1} MB in {:.2} s \
         ({:.0} MB/s); {gaps} gaps between offsets.",
        report.seconds,
        megabytes / report.seconds.max(1e-9),
    )?;
    match (report.damages, report.notes) {
        (0, 0) => writeln!(out, "All is well."),
        (0, notes) => writeln!(out, "Nothing is damaged; {notes} notes."),
        (damages, notes) => writeln!(out, "{damages} damages, {notes} notes."),
    }
}

fn bytes_of(place: &LogPath) -> u64 {
    let length = |path: &PathBuf| path.metadata().map_or(0, |metadata| metadata.len());
    match place {
        LogPath::Data(dir) => {
            let partitions = dir.partitions.iter().map(PartitionDirectory::bytes);
            let journals = dir
                .journal
                .iter()
                .filter(|path| path.extension().is_some_and(|it| it == "journal"));
            partitions.sum::<u64>() + journals.map(length).sum::<u64>()
        }
        LogPath::Partition(dir) => dir.bytes(),
        LogPath::File(path) => length(path),
    }
}

fn repair_command(path: &Path) -> String {
    format!("corelog log repair {} --apply", path.display())
}

/// A broker replaces corrupt batches from other replicas in more cases than it can insert the ones
/// that a repair has removed.
fn partition_remedy(
    data: &DataDirectory,
    dir: &PartitionDirectory,
    id: Option<TopicPartition>,
    assignment: Option<&Assignment>,
) -> String {
    let first = match assignment
        .zip(id)
        .is_some_and(|(it, id)| it.replicated.contains(&id))
    {
        true => {
            "start the broker, which repairs this from the other replicas once it reads it. Only if \
             its log says that they cannot help: "
        }
        false => "",
    };
    let (root, name) = (data.root.display(), dir.name());
    format!("{first}corelog log repair {root} --partition {name} --apply")
}

struct Verify<'a> {
    read_records: bool,
    findings: Findings,
    totals: Totals,
    progress: &'a Progress,
}

impl Verify<'_> {
    fn data(&mut self, dir: &DataDirectory) {
        for path in &dir.unknown_files {
            let what = "no broker puts this here";
            self.findings.add(Finding::note(path, what));
        }
        let is_ours = is_corelogs(&dir.root);
        // A directory has no checkpoint until its first startup writes one.
        let is_journal = |path: &PathBuf| ShardFile::of(path).is_some();
        let has_log = !dir.partitions.is_empty() || dir.journal.iter().any(is_journal);
        let has_start = dir
            .root
            .join(JOURNAL_FOLDER)
            .join(START_CHECKPOINT)
            .exists();
        let journal = if is_ours && (has_log || has_start) {
            let path = dir.root.join(JOURNAL_FOLDER);
            journal::check(&path, &dir.journal, &mut self.findings, self.progress)
        } else {
            JournalState::default()
        };
        // Read after the journals, so that even with a running broker the metadata has every
        // journaled partition.
        let assignment = is_ours.then(|| metadata::check(&dir.root, &mut self.findings));
        let assignment = assignment.flatten();
        let mut owners: BTreeMap<TopicPartition, &PartitionDirectory> = BTreeMap::new();
        for partition in &dir.partitions {
            let paths = partition.segments.iter().map(|it| &it.path);
            for link in paths.filter(|it| is_ours && it.is_symlink()) {
                let what = "a broker does not follow this link: put a copy of its file here";
                self.findings.add(Finding::damage(link, what));
            }
            let owner = self.owner(partition, is_ours);
            if let Some(owner) = owner
                && let Some(other) = owners.insert(owner, partition)
            {
                let what = format!("it is the same partition as {}", other.path.display());
                self.findings.add(Finding::damage(&partition.path, what));
            }
            let remedy = partition_remedy(dir, partition, owner, assignment.as_ref());
            let known = owner.map(|owner| journal.known(owner)).unwrap_or_default();
            self.partition(partition, known, &remedy);
            let is_here = |id: &TopicPartition| {
                assignment
                    .as_ref()
                    .is_some_and(|it| it.here.contains_key(id))
            };
            if owner
                .filter(is_here)
                .is_some_and(|id| journal.may_leave_out(id))
                && let Some(finding) = left_out::finding(&dir.root, partition, known.place)
            {
                let remedy = remedy.replace(" --apply", " --accept --apply");
                self.findings.add(finding.with_remedy(&remedy));
            }
        }
        self.suspects(dir, &journal, &owners, assignment.as_ref());
        let (root, findings) = (&dir.root, &mut self.findings);
        metadata::check_directories(root, assignment.as_ref(), &journal, &owners, findings);
    }

    fn suspects(
        &mut self,
        dir: &DataDirectory,
        journal: &JournalState,
        owners: &BTreeMap<TopicPartition, &PartitionDirectory>,
        assignment: Option<&Assignment>,
    ) {
        let suspects = journal.start.iter().flat_map(|start| &start.suspects);
        for suspect in suspects {
            let owner = owners.get(&suspect.topic_partition);
            let (path, remedy) = match owner {
                Some(owner) => {
                    let remedy =
                        partition_remedy(dir, owner, Some(suspect.topic_partition), assignment);
                    let remedy = remedy.replace(" --apply", " --accept --apply");
                    (owner.path.clone(), Some(remedy))
                }
                None => (dir.root.join(DATA_FOLDER), None),
            };
            let what = format!(
                "partition {} is suspect and not served: {}",
                suspect.topic_partition, suspect.reason
            );
            let finding = Finding::damage(&path, what);
            self.findings.add(match remedy {
                Some(remedy) => finding.with_remedy(&remedy),
                None => finding,
            });
        }
    }

    /// Identifies a directory's partition from its name and `partition.metadata`.
    fn owner(&mut self, dir: &PartitionDirectory, is_ours: bool) -> Option<TopicPartition> {
        let name = dir.name();
        let partition = name.rsplit_once('-').and_then(|(_, number)| {
            let number: i32 = number.parse().ok()?;
            PartitionIndex::try_from(number).ok()
        });
        let Some(partition) = partition else {
            let what = "its name is no topic and partition";
            self.findings.add(Finding::note(&dir.path, what));
            return None;
        };
        let path = dir.path.join(PARTITION_METADATA);
        match read_bounded(&path, LARGEST_TEXT) {
            Ok(bytes) => match topic_id(&bytes) {
                Some(topic_id) => Some(TopicPartition {
                    topic_id,
                    partition,
                }),
                None => {
                    let what = "it names no topic id: the directory is refused";
                    self.findings.add(Finding::damage(&path, what));
                    None
                }
            },
            Err(_) if is_ours => {
                let what = "it is missing: a broker takes the directory for one of another broker";
                self.findings.add(Finding::note(&path, what));
                None
            }
            Err(_) => None,
        }
    }

    fn partition(&mut self, dir: &PartitionDirectory, known: DurableState<'_>, remedy: &str) {
        self.others(dir);
        self.check(known, remedy, true).run(dir);
    }

    fn check<'b>(
        &'b mut self,
        known: DurableState<'b>,
        mend: &str,
        is_whole_log: bool,
    ) -> PartitionCheck<'b> {
        PartitionCheck {
            known,
            mend: mend.to_owned(),
            is_whole_log,
            read_records: self.read_records,
            findings: &mut self.findings,
            totals: &mut self.totals,
            progress: self.progress,
            next_offset: None,
            epoch: None,
            epochs: Vec::new(),
            end_is_lost: false,
            told: 0,
            previous: None,
            was_repaired: false,
            torn_from: None,
            has_damaged_batches: false,
            is_compacted: false,
            is_compacted_by_us: false,
            transactions: Transactions::default(),
        }
    }

    /// Checks a partition's non-segment files.
    fn others(&mut self, dir: &PartitionDirectory) {
        /// Names of Kafka's and our files.
        const KNOWN: [&str; 5] = [
            LOST_OFFSETS,
            PARTITION_METADATA,
            EPOCH_CHECKPOINT,
            FIRST_DIRTY,
            ".kafka_cleanshutdown",
        ];
        /// Left by an operation that was interrupted; startup removes or finishes it.
        const TRANSIENT: [&str; 4] = ["deleted", "cleaned", "swap", "tmp"];
        let bases: BTreeSet<String> = dir
            .segments
            .iter()
            .map(|segment| format!("{:020}", segment.base_offset.get()))
            .insert_all();
        for path in &dir.others {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let (stem, extension) = name.split_once('.').unwrap_or((&name, ""));
            let last = extension.rsplit('.').next().unwrap_or_default();
            let what = if KNOWN.contains(&&*name) || extension == "snapshot" {
                continue;
            } else if TRANSIENT.contains(&last) {
                "an operation that was cut short left it; the next start takes care of it"
            } else if SIDECAR_EXTENSIONS.contains(&extension) {
                if bases.contains(stem) {
                    continue;
                }
                "there is no segment that it belongs to"
            } else {
                "no broker puts this file here"
            };
            self.findings.add(Finding::note(path, what));
        }
    }

    fn file(&mut self, path: &Path) -> anyhow::Result<()> {
        let remedy = repair_command(path.parent().unwrap_or(path));
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let extension = path.extension().unwrap_or_default().to_string_lossy();
        let segment = match &*extension {
            "index" | "timeindex" | "txnindex" => segment_of(&path.with_extension("log"))?,
            _ => segment_of(path)?.or(swap_of(path)?),
        };
        if let Some(segment) = segment {
            self.check(DurableState::default(), &remedy, false)
                .segment(&segment, true);
            return Ok(());
        }
        match &*extension {
            "index" | "timeindex" => self.lone_index(path, &remedy),
            "txnindex" => {
                return Err(NotALog::new(path, "cannot be checked without its segment").into());
            }
            "checkpoint" => self.lone_checkpoint(path)?,
            _ if name == EPOCH_CHECKPOINT => {
                let bytes = read_bounded(path, LARGEST_TEXT)?;
                if let Err(problem) = leader_epochs(&bytes) {
                    self.findings.add(Finding::damage(path, problem));
                }
            }
            _ if name == PARTITION_METADATA => {
                if topic_id(&read_bounded(path, LARGEST_TEXT)?).is_none() {
                    let what = "it names no topic id";
                    self.findings.add(Finding::damage(path, what));
                }
            }
            _ => {
                return Err(NotALog::new(path, "is no file that can be checked alone").into());
            }
        }
        Ok(())
    }

    fn lone_index(&mut self, path: &Path, remedy: &str) {
        let log = path.with_extension("log");
        let check = IndexCheck::load(
            &log,
            corelog_protocol::Offset::ZERO,
            remedy,
            Severity::Damage,
            &mut self.findings,
        );
        drop(check);
        let what = "its segment is not there to compare it with";
        self.findings.add(Finding::note(path, what));
    }

    fn lone_checkpoint(&mut self, path: &Path) -> anyhow::Result<()> {
        let bytes = read_bounded(path, LARGEST_CHECKPOINT)?;
        if let Err(problem) = Checkpoint::decode(&bytes) {
            let what = format!("the checkpoint is {problem}");
            self.findings.add(Finding::damage(path, what));
        }
        Ok(())
    }
}
