//! The layout of a data directory.

use std::path::{Path, PathBuf};

use corelog_protocol::ShardId;
use siphasher::sip::SipHasher24;

/// The directory of all journals and checkpoints, inside the data directory.
pub(crate) const JOURNAL_FOLDER: &str = "journal";
/// The parent of the partition directories, inside the data directory.
pub const DATA_FOLDER: &str = "data";
/// The directory of quarantined replicas, inside the data directory.
pub const QUARANTINE_DIR: &str = "quarantine";
/// The most that is read of the small files beside a partition's segments.
pub(crate) const MAX_SMALL_FILE_BYTES: usize = 1 << 20;

/// What the longest suffix in `quarantine` leaves of a file name's 255 bytes.
const QUARANTINE_STEM_BYTES_MAX: usize = 255 - ".1700000000000.elsewhere".len();

/// What the names of a partition's directories in `quarantine` begin with: `<topic>-<index>`. If
/// that leaves no room for a suffix, the topic's name ends early, in `~` and a hash.
pub fn quarantine_stem(directory: &str) -> String {
    if directory.len() <= QUARANTINE_STEM_BYTES_MAX {
        return directory.to_owned();
    }
    let index = directory
        .rsplit('-')
        .next()
        .and_then(|it| it.parse::<u32>().ok());
    let hash = SipHasher24::new().hash(directory.as_bytes());
    let end = format!("~{hash:016x}-{}", index.unwrap_or_default());
    let mut lengths = (0..=QUARANTINE_STEM_BYTES_MAX - end.len()).rev();
    let start = lengths.find_map(|length| directory.get(..length));
    format!("{}{end}", start.unwrap_or_default())
}

/// A shard's file in the journal directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShardFile {
    /// One file of its commit journal, by its index: `shard-3-0.journal`.
    Journal(usize),
    /// Its checkpoint: `shard-3.checkpoint`.
    Checkpoint,
    /// Blocks that a checkpoint saved: `shard-3.blocks`.
    SavedBlocks,
}

impl ShardFile {
    /// Its page cache ring. Index 64 is that of older builds' copies of groups, which are read like
    /// any journal file.
    #[doc(hidden)]
    pub const CACHE_RING: Self = Self::Journal(65);

    /// The name of this file of `shard`.
    pub fn name(self, shard: ShardId) -> String {
        let shard = shard.get();
        match self {
            Self::Journal(index) => format!("shard-{shard}-{index}.journal"),
            Self::Checkpoint => format!("shard-{shard}.checkpoint"),
            Self::SavedBlocks => format!("shard-{shard}.blocks"),
        }
    }

    /// Its path in the data directory.
    #[doc(hidden)]
    pub fn path(self, shard: ShardId) -> PathBuf {
        Path::new(JOURNAL_FOLDER).join(self.name(shard))
    }

    /// The record of how far its journal was written: `shard-3.progress`.
    pub(crate) fn progress_path(shard: ShardId) -> PathBuf {
        Self::Checkpoint.path(shard).with_extension("progress")
    }

    /// The shard whose progress file `path` is.
    #[doc(hidden)]
    pub fn progress_owner(path: &Path) -> Option<ShardId> {
        let (shard, _) = Self::of(&path.with_extension("checkpoint"))?;
        (Self::progress_path(shard).file_name() == path.file_name()).then_some(shard)
    }

    /// Parses the file name of `path`. Returns `None` if it is not a shard's file.
    pub fn of(path: &Path) -> Option<(ShardId, Self)> {
        let name = path.file_name()?.to_str()?;
        let (shard, extension) = name.strip_prefix("shard-")?.rsplit_once('.')?;
        let (shard, file) = match extension {
            "journal" => {
                let (shard, index) = shard.split_once('-')?;
                (shard, Self::Journal(index.parse().ok()?))
            }
            "checkpoint" => (shard, Self::Checkpoint),
            "blocks" => (shard, Self::SavedBlocks),
            _ => return None,
        };
        let shard = ShardId::new(shard.parse().ok()?);
        (file.name(shard) == name).then_some((shard, file))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_in_quarantine_fits_a_directory_and_stays_distinct() {
        assert_eq!(quarantine_stem("orders-0"), "orders-0");
        for length in 220..249 {
            let stem = |last| quarantine_stem(&format!("{}{last}-99999", "a".repeat(length)));
            assert!(format!("{}.1700000000000.elsewhere", stem('a')).len() <= 255);
            assert!(stem('a').ends_with("-99999"));
            assert_ne!(stem('a'), stem('b'));
            assert_eq!(quarantine_stem(&stem('a')), stem('a'));
        }
    }

    #[test]
    fn names_are_read_as_they_are_written_and_no_other() {
        let shard = ShardId::new(12);
        for file in [
            ShardFile::Journal(3),
            ShardFile::Checkpoint,
            ShardFile::SavedBlocks,
        ] {
            assert_eq!(ShardFile::of(&file.path(shard)), Some((shard, file)));
        }
        let others = [
            "start.checkpoint",
            "start.blocks",
            "shard-12.journal",
            "shard-x.journal",
            "shard-012.checkpoint",
            "shard-70000.blocks",
            "shard-1.checkpoint.tmp",
        ];
        for name in others {
            assert_eq!(ShardFile::of(Path::new(name)), None, "{name}");
        }
    }
}
