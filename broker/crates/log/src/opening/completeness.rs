//! Finds out whether a log that is being opened may lack committed records.

use std::io;
use std::path::Path;

use corelog_runtime::Storage;

use crate::LogError;
use crate::partition::{LOST_OFFSETS, OffsetRanges, PartitionLog, Provenance};
use crate::paths::{QUARANTINE_DIR, quarantine_stem};

const LARGEST_FILE: u64 = 16 << 20;

/// The directories `quarantine/<partition>-<time>`, where a repair keeps what it removed.
pub struct Repairs {
    partitions: Vec<String>,
}

impl Repairs {
    pub(super) async fn list(storage: &Storage) -> Result<Self, LogError> {
        let dir = Path::new(QUARANTINE_DIR);
        let entries = match storage.list(dir).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => listed.map_err(LogError::io("list", dir))?,
        };
        let names = Vec::from_iter(entries.into_iter().map(|it| it.name));
        Ok(Self::among(&names))
    }

    /// Picks them from the names in the quarantine.
    pub fn among(names: &[String]) -> Self {
        let names = names.iter().filter_map(|it| it.rsplit_once('-'));
        let names = names.filter(|(_, time)| time.parse::<u64>().is_ok());
        let partitions = names.map(|(partition, _)| partition.to_owned()).collect();
        Self { partitions }
    }

    /// Whether the partition in `dir` was repaired.
    pub fn include(&self, dir: &Path) -> bool {
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        // Older versions of the tool shorten no name.
        (self.partitions.iter()).any(|it| *it == name || *it == quarantine_stem(&name))
    }
}

/// Reads the lost offsets of a log that has the file.
pub(super) async fn load_lost_offsets(log: &PartitionLog) -> Provenance {
    let path = log.dir().join(LOST_OFFSETS);
    let bytes = log.resources.storage.read_file(&path, LARGEST_FILE).await;
    let Some(lost) = bytes.ok().and_then(|it| OffsetRanges::decode(&it)) else {
        tracing::warn!(path = %path.display(), "the file is corrupt or cannot be read, so the log is searched for gaps");
        return Provenance::RepairedWithoutMark;
    };
    log.completeness.lost.replace(lost);
    Provenance::Marked
}
