//! `corelog log repair`: plans a repair, and runs it with `--apply`.
//!
//! Nothing is deleted: data is quarantined before it is removed. Checkpointed data is given up only
//! with `--accept`. Data after the checkpoint is left to journal replay at the next startup, except
//! for a suspect partition, whose journals were set aside.

mod checkpoints;
mod decisions;
mod disk;
mod journal_replay;
mod lost_offsets;
mod lost_segments;
mod partition;
#[cfg(test)]
mod power_cuts;
mod producers;
mod quarantine;
mod segment_plan;
mod set_aside;
mod transactions;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use corelog_datadir::data_dir::FolderLock;
use corelog_log::inspect::startup::QUARANTINE_DIR;
use corelog_log::inspect::{DATA_FOLDER, JOURNAL_FOLDER};
use serde::Serialize;

use self::checkpoints::Checkpoints;
use self::disk::Disk;
use self::partition::Repair;
pub(super) use self::partition::owner_of;
use self::quarantine::Quarantine;
pub(super) use self::set_aside::SetAside;
use super::arguments::RepairArguments;
use super::place::{LogPath, NotALog, PartitionDirectory};
use crate::args::Format;
use crate::output;
use crate::ownership::OwnerGuard;

/// A repair gives up nothing that it cannot read, since the error may pass.
const UNREADABLE_REMEDY: &str = "check the disk and the file's permissions, and repair again. For a \
    bad sector, see \"Unreadable files\" in the manual's faults.md";

/// What a repair does, or would do.
#[derive(Debug, Serialize)]
struct Report {
    path: PathBuf,
    applied: bool,
    steps: Vec<Step>,
    /// Problems that remain.
    left: Vec<Unrepaired>,
}

#[derive(Debug, Serialize)]
pub(super) struct Step {
    pub(super) file: PathBuf,
    pub(super) what: String,
}

#[derive(Debug, Serialize)]
pub(super) struct Unrepaired {
    pub(super) file: PathBuf,
    pub(super) why: String,
}

pub(super) fn run(arguments: &RepairArguments, format: Format) -> anyhow::Result<ExitCode> {
    let (root, report) = repair(arguments, Disk::UNOBSERVED)?;
    output::print(format, &report, |out| {
        for step in &report.steps {
            let verb = if report.applied { "done" } else { "would" };
            writeln!(out, "{verb:5} {}: {}", step.file.display(), step.what)?;
        }
        for left in &report.left {
            writeln!(out, "left  {}: {}", left.file.display(), left.why)?;
        }
        match (report.steps.len(), report.left.len()) {
            (0, 0) => writeln!(out, "Nothing is to be mended."),
            (0, _) => writeln!(out, "Nothing was changed."),
            (_, _) if report.applied => writeln!(
                out,
                "What was taken out is in {}.",
                root.join(QUARANTINE_DIR).display()
            ),
            (_, _) => writeln!(out, "Nothing was changed: --apply does it."),
        }
    })?;
    let is_repaired = report.left.is_empty() && (report.applied || report.steps.is_empty());
    Ok(ExitCode::from(u8::from(!is_repaired)))
}

/// `log repair --accept --apply` without its output, for the simulated cluster.
#[doc(hidden)]
pub fn accept_loss(data_dir: &Path, partition: &str) -> anyhow::Result<()> {
    let arguments = RepairArguments {
        path: data_dir.to_owned(),
        partition: vec![partition.to_owned()],
        accept: true,
        apply: true,
    };
    let (_, report) = repair(&arguments, Disk::UNOBSERVED)?;
    anyhow::ensure!(report.left.is_empty(), "{:?}", report.left);
    Ok(())
}

/// A directory's name says which partition it holds, and `.` or a link may hide that name.
fn named(path: &Path) -> PathBuf {
    let Ok(real) = path.canonicalize() else {
        return path.to_owned();
    };
    let is_link_to_ours = root_above(path).is_none() && root_above(&real).is_some();
    match path.file_name() {
        Some(name) if !is_link_to_ours || real.ends_with(name) => path.to_owned(),
        _ => real,
    }
}

/// Also returns the data directory.
fn repair(arguments: &RepairArguments, disk: Disk<'_>) -> anyhow::Result<(PathBuf, Report)> {
    let (root, journal, mut directories) = match LogPath::find(&named(&arguments.path))? {
        LogPath::Data(data) => {
            // They would be repaired as Kafka's: without the broker's lock, journals and checkpoints.
            if !data.root.join(JOURNAL_FOLDER).is_dir()
                && data.partitions.iter().any(|it| root_of(&it.path).is_some())
            {
                let problem = "holds a broker's partitions: give their data directory";
                return Err(NotALog::new(&arguments.path, problem).into());
            }
            (data.root, data.journal, data.partitions)
        }
        LogPath::Partition(folder) => match root_of(&folder.path) {
            Some(root) => match LogPath::find(&root)? {
                LogPath::Data(data) => (data.root, data.journal, vec![folder]),
                _ => return Err(NotALog::new(&root, "is no data directory").into()),
            },
            None => {
                let parent = folder.path.parent().unwrap_or(Path::new("."));
                (parent.to_owned(), Vec::new(), vec![folder])
            }
        },
        LogPath::File(path) => {
            let problem = "is a file: give the directory of its partition";
            return Err(NotALog::new(&path, problem).into());
        }
    };
    if !arguments.partition.is_empty() {
        for name in &arguments.partition {
            if !directories.iter().any(|folder| folder.name() == *name) {
                let path = root.join(DATA_FOLDER).join(name);
                return Err(NotALog::new(&path, "is no partition's directory").into());
            }
        }
        directories.retain(|folder| arguments.partition.contains(&folder.name()));
    }
    if arguments.accept && directories.len() != 1 {
        let problem = "has several partitions: --accept wants one, named with --partition";
        return Err(NotALog::new(&arguments.path, problem).into());
    }
    let is_ours = root.join(JOURNAL_FOLDER).is_dir();
    let _owner = OwnerGuard::new(&root);
    // The lock keeps a broker from changing the files or starting on a partial repair.
    let _lock = is_ours.then(|| FolderLock::take(&root)).transpose()?;
    let checkpoints = is_ours
        .then(|| Checkpoints::load(&root, &journal))
        .transpose()?;
    let state = match arguments.accept && is_ours {
        true => transaction_state(&root)?,
        false => Vec::new(),
    };
    let mut report = Report {
        path: arguments.path.clone(),
        applied: arguments.apply,
        steps: Vec::new(),
        left: Vec::new(),
    };
    for folder in &directories {
        let mut repair = Repair {
            root: &root,
            folder,
            quarantine: &Quarantine::new(disk, &root, is_ours, folder),
            checkpoints: checkpoints.as_ref(),
            transaction_state: &state,
            accept: arguments.accept,
            apply: arguments.apply,
            steps: &mut report.steps,
            left: &mut report.left,
        };
        repair.run()?;
    }
    Ok((root, report))
}

/// The partitions of `__transaction_state` in a data directory.
fn transaction_state(root: &Path) -> anyhow::Result<Vec<PartitionDirectory>> {
    let LogPath::Data(mut data) = LogPath::find(root)? else {
        return Ok(Vec::new());
    };
    data.partitions
        .retain(|it| it.name().starts_with(decisions::STATE_DIRECTORY_PREFIX));
    Ok(data.partitions)
}

/// The Corelog data directory that contains a partition directory. Links may lead into it, or out
/// of it to another disk.
fn root_of(partition: &Path) -> Option<PathBuf> {
    root_above(partition).or_else(|| root_above(&partition.canonicalize().ok()?))
}

/// As [`root_of`], by the names in the path alone.
fn root_above(partition: &Path) -> Option<PathBuf> {
    let partition = std::path::absolute(partition).ok()?;
    partition.file_name()?;
    let data = partition.parent()?;
    let root = data.parent()?;
    let is_ours = data.ends_with(DATA_FOLDER) && root.join(JOURNAL_FOLDER).is_dir();
    root.canonicalize().ok().filter(|_| is_ours)
}

pub(super) fn segments_of(dir: &PartitionDirectory) -> String {
    match dir.segments.len() {
        1 => "1 segment".to_owned(),
        count => format!("{count} segments"),
    }
}
