//! Classifies a path argument and lists the log files under it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;
use corelog_collections::DynSort;
use corelog_log::inspect::{DATA_FOLDER, JOURNAL_FOLDER, base_offset_of};
use corelog_protocol::Offset;

use super::small_file::{LARGEST_TEXT, read_bounded};

/// A usage error: the path contains no log.
#[derive(Debug, thiserror::Error)]
#[error("{} {problem}", .path.display())]
pub(crate) struct NotALog {
    path: PathBuf,
    problem: &'static str,
}

impl NotALog {
    pub(crate) fn new(path: &Path, problem: &'static str) -> NotALog {
        NotALog {
            path: path.to_owned(),
            problem,
        }
    }
}

/// What the path is.
#[derive(Debug)]
pub(crate) enum LogPath {
    /// A Corelog or Kafka data directory.
    Data(DataDirectory),
    /// The directory of one partition.
    Partition(PartitionDirectory),
    /// One file.
    File(PathBuf),
}

/// A broker's directory.
#[derive(Debug)]
pub(crate) struct DataDirectory {
    pub(crate) root: PathBuf,
    pub(crate) partitions: Vec<PartitionDirectory>,
    /// The files in the journal directory. Empty for Kafka.
    pub(crate) journal: Vec<PathBuf>,
    /// Unrecognized files.
    pub(crate) unknown_files: Vec<PathBuf>,
}

/// The directory of one partition.
#[derive(Debug)]
pub(crate) struct PartitionDirectory {
    pub(crate) path: PathBuf,
    /// By base offset.
    pub(crate) segments: Vec<SegmentFile>,
    /// Swap files left by an interrupted compaction, sorted by base offset.
    pub(crate) swaps: Vec<SegmentFile>,
    /// The other files.
    pub(crate) others: Vec<PathBuf>,
}

/// A `.log` or `.log.swap` file.
#[derive(Debug, Clone)]
pub(crate) struct SegmentFile {
    pub(crate) path: PathBuf,
    pub(crate) base_offset: Offset,
    pub(crate) bytes: u64,
}

impl SegmentFile {
    /// Whether this is a compaction's `.swap` file.
    pub(crate) fn is_swap(&self) -> bool {
        self.path.extension().is_some_and(|it| it == "swap")
    }
}

impl PartitionDirectory {
    pub(crate) fn name(&self) -> String {
        let name = self.path.file_name().unwrap_or(self.path.as_os_str());
        name.to_string_lossy().into_owned()
    }

    pub(crate) fn bytes(&self) -> u64 {
        let files = self.segments.iter().chain(&self.swaps);
        files.map(|segment| segment.bytes).sum()
    }

    pub(crate) fn read(path: &Path) -> anyhow::Result<PartitionDirectory> {
        let mut dir = PartitionDirectory {
            path: path.to_owned(),
            segments: Vec::new(),
            swaps: Vec::new(),
            others: Vec::new(),
        };
        // Kafka also uses swap files to split a segment, and may have renamed only some of the
        // parts. Swaps at or after the first `.cleaned` file are incomplete, and startup removes
        // them.
        let files = list(path)?;
        let cleaned = files.iter().filter_map(|file| base_in(file, ".cleaned"));
        let swaps_end = cleaned.min();
        for file in files {
            let counts = |swap: &SegmentFile| swaps_end.is_none_or(|end| swap.base_offset < end);
            if let Some(segment) = segment_of(&file)? {
                dir.segments.push(segment);
            } else if let Some(swap) = swap_of(&file)?.filter(counts) {
                dir.swaps.push(swap);
            } else {
                dir.others.push(file);
            }
        }
        dir.segments.dyn_sort_by_key(|segment| segment.base_offset);
        dir.swaps.dyn_sort_by_key(|segment| segment.base_offset);
        Ok(dir)
    }
}

/// Parses the base offset from a segment file name followed by `suffix`.
fn base_in(path: &Path, suffix: &str) -> Option<Offset> {
    let name = path.file_name().and_then(|name| name.to_str());
    base_offset_of(name?.strip_suffix(suffix)?)
}

/// Returns the segment if `path` is named like one.
pub(crate) fn segment_of(path: &Path) -> anyhow::Result<Option<SegmentFile>> {
    match base_in(path, "") {
        Some(base_offset) => regular(path, base_offset),
        None => Ok(None),
    }
}

/// Returns the swap file if `path` is named like one.
pub(crate) fn swap_of(path: &Path) -> anyhow::Result<Option<SegmentFile>> {
    match base_in(path, ".swap") {
        Some(base_offset) => regular(path, base_offset),
        None => Ok(None),
    }
}

fn regular(path: &Path, base_offset: Offset) -> anyhow::Result<Option<SegmentFile>> {
    let metadata = fs::metadata(path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(metadata.is_file().then(|| SegmentFile {
        path: path.to_owned(),
        base_offset,
        bytes: metadata.len(),
    }))
}

impl LogPath {
    pub(crate) fn find(path: &Path) -> anyhow::Result<LogPath> {
        let not_a_log = |problem| NotALog::new(path, problem);
        let metadata = match fs::metadata(path) {
            Ok(metadata) => metadata,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(not_a_log("does not exist").into());
            }
            Err(error) => {
                return Err(error).with_context(|| format!("cannot read {}", path.display()));
            }
        };
        if metadata.is_file() {
            return Ok(LogPath::File(path.to_owned()));
        }
        if !metadata.is_dir() {
            return Err(not_a_log("is neither a file nor a directory").into());
        }
        let entries = list(path)?;
        if path.join(DATA_FOLDER).is_dir() || is_corelogs(path) {
            return Ok(LogPath::Data(DataDirectory::ours(path, &entries)?));
        }
        if is_partition(path) {
            return Ok(LogPath::Partition(PartitionDirectory::read(path)?));
        }
        let partitions: Vec<_> = entries.iter().filter(|entry| is_partition(entry)).collect();
        if partitions.is_empty() {
            return Err(not_a_log("holds no log: neither segments nor directories of them").into());
        }
        let partitions = partitions
            .into_iter()
            .map(|path| PartitionDirectory::read(path))
            .collect::<anyhow::Result<_>>()?;
        Ok(LogPath::Data(DataDirectory {
            root: path.to_owned(),
            partitions,
            journal: Vec::new(),
            unknown_files: Vec::new(),
        }))
    }
}

impl DataDirectory {
    fn ours(root: &Path, entries: &[PathBuf]) -> anyhow::Result<DataDirectory> {
        let strange = |path: &&PathBuf| !belongs_in_data_directory(path);
        let mut dir = DataDirectory {
            root: root.to_owned(),
            partitions: Vec::new(),
            journal: list_if_there(&root.join(JOURNAL_FOLDER))?,
            unknown_files: entries.iter().filter(strange).cloned().collect(),
        };
        for path in list_if_there(&root.join(DATA_FOLDER))? {
            if path.is_dir() {
                dir.partitions.push(PartitionDirectory::read(&path)?);
            } else {
                dir.unknown_files.push(path);
            }
        }
        Ok(dir)
    }
}

/// Whether a broker or the file system puts this entry at the top of a data directory.
fn belongs_in_data_directory(path: &Path) -> bool {
    const NAMES: &[&str] = &[
        ".lock",
        ".polling-probe",
        "disk_limits",
        "disk_probe",
        "quorum_probe",
        "meta.properties",
        "ports.json",
        "local.password",
        "last_runs",
        "generation",
        "imported_security",
        "metadata",
        "quarantine",
        "deleted",
        "import",
        "remote",
        "lost+found",
        DATA_FOLDER,
        JOURNAL_FOLDER,
    ];
    const PREFIXES: [&str; 2] = [".reserve-", ".direct-io-probe-"];
    let name = path.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| {
        NAMES.contains(&name.strip_suffix(".tmp").unwrap_or(name))
            || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    })
}

/// Whether a Corelog broker has run in this directory, whichever of its files are lost.
pub(crate) fn is_corelogs(root: &Path) -> bool {
    let traces = [
        JOURNAL_FOLDER,
        "metadata/snapshot",
        "ports.json",
        "ports.json.tmp",
    ];
    let properties = read_bounded(&root.join("meta.properties"), LARGEST_TEXT);
    traces.iter().any(|name| root.join(name).exists())
        || properties.is_ok_and(|text| String::from_utf8_lossy(&text).contains("corelog."))
}

/// Whether the directory holds segments or a `partition.metadata`.
fn is_partition(path: &Path) -> bool {
    path.join("partition.metadata").is_file()
        || list_if_there(path).is_ok_and(|entries| {
            entries.iter().any(|entry| {
                let name = entry.file_name().and_then(|name| name.to_str());
                name.and_then(base_offset_of).is_some()
            })
        })
}

pub(crate) fn list_if_there(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if path.is_dir() {
        list(path)
    } else {
        Ok(Vec::new())
    }
}

/// The entries of a directory, by name.
pub(crate) fn list(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let failed = || format!("cannot list {}", path.display());
    let mut entries = Vec::new();
    for entry in fs::read_dir(path).with_context(failed)? {
        entries.push(entry.with_context(failed)?.path());
    }
    entries.dyn_sort();
    Ok(entries)
}
