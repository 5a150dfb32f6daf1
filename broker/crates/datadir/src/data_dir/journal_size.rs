//! Sizes the commit journal's files to fit the disk, and removes those that no shard uses.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use corelog_config::{BrokerConfig, ByteSize};
use corelog_log::ShardFile;
use corelog_protocol::ShardId;
use corelog_runtime::MIN_RESERVE_BYTES;

use super::{DataDir, DataDirError, failed};

const JOURNAL_DIR: &str = "journal";
/// The unit of `st_blocks`, regardless of the file system's block size (stat(2)).
const STAT_BLOCK_BYTES: u64 = 512;
/// The smallest file that a journal works with.
const FILE_BYTES_MIN: ByteSize = ByteSize::mib(1);
/// The smallest share of `journal.bytes`, as for `journal.file.bytes`.
const SHARE_BYTES_MIN: ByteSize = ByteSize::mib(4);
/// A journal file is at least this many times the largest append that does not bypass it.
const BYPASS_SHARE: u64 = 4;
/// The type of a tmpfs (statfs(2)).
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;
/// A tmpfs takes its space from the broker's memory, of which the journals get this fraction.
const MEMORY_DIVISOR: u64 = 16;
/// The default of `journal.bytes` grows to these fractions of the disk's size and of its free space.
const DISK_DIVISOR: u64 = 8;
const FREE_DIVISOR: u64 = 4;

impl DataDir {
    /// Returns the journal file size: `journal.file.bytes` or a share of `journal.bytes`, or less if
    /// the journals would grow by more than half of the free space. Existing journal files count as
    /// allocated, so a restart on a full disk keeps their size.
    ///
    /// # Errors
    /// If even the smallest journals do not fit.
    pub fn fit_journals(
        &self,
        config: &BrokerConfig,
        shards: u16,
    ) -> Result<ByteSize, DataDirError> {
        self.fit_journals_to_memory(config, shards, u64::MAX)
    }

    /// As [`DataDir::fit_journals`]. On a tmpfs, the default size also depends on `memory_limit`.
    #[doc(hidden)]
    pub fn fit_journals_to_memory(
        &self,
        config: &BrokerConfig,
        shards: u16,
        memory_limit: u64,
    ) -> Result<ByteSize, DataDirError> {
        let files = u64::from(shards) * config.journal_files as u64;
        let (mut found, mut largest, mut journals) = (0, 0, 0);
        for entry in list(&self.path().join(JOURNAL_DIR))? {
            if let Some((shard, ShardFile::Journal(index))) = ShardFile::of(&entry.path())
                && index < config.journal_files
                && shard.get() < shards
            {
                let metadata = entry.metadata().map_err(failed("look at", self.path()))?;
                let bytes = metadata.blocks() * STAT_BLOCK_BYTES;
                found += bytes;
                largest = bytes.max(largest);
                // A journal works with its first two files.
                journals += u16::from(index == 1 && bytes > 0);
            }
        }
        let stat = rustix::fs::statvfs(self.path());
        let stat = stat.map_err(|error| failed("look at", self.path())(error.into()))?;
        let free = stat.f_bavail.saturating_mul(stat.f_frsize);
        let free = free.saturating_sub(MIN_RESERVE_BYTES);
        let size = stat.f_blocks.saturating_mul(stat.f_frsize);
        let is_in_memory = rustix::fs::statfs(self.path()).is_ok_and(|it| it.f_type == TMPFS_MAGIC);
        let total = if is_in_memory && !config.is_chosen("journal.bytes") {
            let least =
                (config.journal_bypass_bytes.get() * BYPASS_SHARE).next_multiple_of(1 << 20);
            (config.journal_bytes.get()).min((memory_limit / MEMORY_DIVISOR).max(least * files))
        } else {
            total_on_disk(config, size, free.saturating_add(found))
        };
        let wanted = wanted_file_bytes(config, total, files);
        if size == 0 {
            return Ok(wanted); // it does not say
        }
        let smallest = FILE_BYTES_MIN
            .get()
            .max(config.journal_bypass_bytes.get() * BYPASS_SHARE);
        let fitting = largest_fitting(wanted.get(), smallest, |file_bytes| {
            // The journals of idle shards have not grown, which is no reason to shrink the others.
            (journals == shards && file_bytes <= largest)
                || (file_bytes * files).saturating_sub(found) <= free / 2
        });
        let Some(fitting) = fitting.map(ByteSize::bytes) else {
            return Err(DataDirError::NoRoomForJournals {
                path: self.path().display().to_string(),
                shards,
                files: config.journal_files,
                needed: ByteSize::bytes(smallest * files),
                free: ByteSize::mib(free >> 20),
            });
        };
        if fitting < wanted {
            tracing::warn!(
                "the commit journals would take {} (journal.file.bytes={wanted}, journal.files={}, \
                 cores={shards}), and the disk has {} free: their files have {fitting} instead, which \
                 makes produces to many partitions slower",
                ByteSize::bytes(wanted.get() * files),
                config.journal_files,
                ByteSize::mib(free >> 20),
            );
        }
        Ok(fitting)
    }

    /// Removes the journal files beyond `files` per shard, and all files of shards beyond `shards`.
    /// Call once every shard serves: their contents are then in the segments.
    pub fn remove_unused(&self, shards: usize, files: usize) -> Result<(), DataDirError> {
        let is_unused = |(shard, file): (ShardId, ShardFile)| {
            usize::from(shard.get()) >= shards
                || (file != ShardFile::CACHE_RING
                    && matches!(file, ShardFile::Journal(index) if index >= files))
        };
        let journals = list(&self.path().join(JOURNAL_DIR))?.into_iter();
        let journals = journals.filter(|entry| {
            let mut path = entry.path();
            if path.extension().is_some_and(|it| it == "tmp") {
                path.set_extension("");
            }
            match ShardFile::progress_owner(&path) {
                Some(shard) => usize::from(shard.get()) >= shards,
                None => ShardFile::of(&path).is_some_and(is_unused),
            }
        });
        for unused in journals {
            let path = unused.path();
            fs::remove_file(&path).map_err(failed("remove", &path))?;
        }
        Ok(())
    }
}

/// What all journals may take of a disk of `size`, which would have `free` bytes without them.
fn total_on_disk(config: &BrokerConfig, size: u64, free: u64) -> u64 {
    let total = config.journal_bytes.get();
    // Larger journals take longer to replay.
    match config.is_chosen("journal.bytes") || config.journal_recovery.is_some() {
        true => total,
        false => total.max((size / DISK_DIVISOR).min(free / FREE_DIVISOR)),
    }
}

/// The size of each of the broker's `files`, which share `total` bytes, on a disk with enough space.
fn wanted_file_bytes(config: &BrokerConfig, total: u64, files: u64) -> ByteSize {
    if config.is_chosen("journal.file.bytes") {
        return config.journal_file_bytes;
    }
    let share = ByteSize::mib((total / files.max(1)) >> 20);
    share.clamp(SHARE_BYTES_MIN, config.journal_file_bytes)
}

/// Halves `wanted` until it fits, rounding down to whole blocks. `None` below `smallest`.
fn largest_fitting(wanted: u64, smallest: u64, fits: impl Fn(u64) -> bool) -> Option<u64> {
    const BLOCK: u64 = corelog_runtime::BLOCK as u64;
    let halves = std::iter::successors(Some(wanted), |bytes| Some(bytes / 2));
    halves
        .map(|bytes| bytes - bytes % BLOCK)
        .take_while(|bytes| *bytes >= smallest)
        .find(|bytes| fits(*bytes))
}

fn list(dir: &Path) -> Result<Vec<fs::DirEntry>, DataDirError> {
    match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries
            .and_then(Iterator::collect)
            .map_err(failed("list", dir)),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn what_fewer_cores_and_files_do_not_use_goes() {
        let dir = tempfile::tempdir().unwrap();
        let config = BrokerConfig {
            data_dir: dir.path().to_owned(),
            ..BrokerConfig::default()
        };
        let data_dir = DataDir::open(&config).unwrap();
        fs::create_dir(data_dir.path().join(JOURNAL_DIR)).unwrap();
        let used = [
            ".reserve-0.0",
            "journal/shard-0-0.journal",
            "journal/shard-0.checkpoint",
            "journal/shard-0.blocks",
            "journal/shard-x.journal",
            "journal/start.checkpoint",
        ];
        let unused = [
            "journal/shard-0-3.journal",
            "journal/shard-1-0.journal",
            "journal/shard-1.progress",
            "journal/shard-1.checkpoint",
            "journal/shard-1.blocks",
            "journal/shard-1.checkpoint.tmp",
        ];
        for name in used.iter().chain(&unused) {
            fs::write(data_dir.path().join(name), "").unwrap();
        }
        data_dir.remove_unused(1, 3).unwrap();
        let is_there = |name: &&&str| data_dir.path().join(name).exists();
        assert_eq!(used.iter().filter(is_there).count(), used.len());
        assert_eq!(unused.iter().filter(is_there).count(), 0);
    }

    #[test]
    fn many_shards_divide_the_journal_unless_the_file_size_is_set() {
        let mut config = BrokerConfig::default();
        let mib = |config: &BrokerConfig, shards: u64| {
            wanted_file_bytes(config, config.journal_bytes.get(), 4 * shards).get() as f64
                / f64::from(1 << 20)
        };
        let sizes = [1, 8, 24, 64, 256].map(|shards| mib(&config, shards));
        assert_eq!(sizes, [64.0, 64.0, 21.0, 8.0, 4.0]);
        config.journal_file_bytes = ByteSize::mib(32);
        assert_eq!(mib(&config, 64), 32.0);
    }

    #[test]
    fn a_busy_shard_among_many_checkpoints_as_seldom_as_the_disk_allows() {
        // For 1 GiB of small batches. A checkpoint begins when two of four files are full.
        let checkpoints = |config: &BrokerConfig, size_gib: u64, free_gib: u64| {
            let total = total_on_disk(config, size_gib << 30, free_gib << 30);
            [2, 64, 192]
                .map(|shards| (1 << 29) / wanted_file_bytes(config, total, 4 * shards).get())
        };
        let mut config = BrokerConfig::default();
        assert_eq!(checkpoints(&config, 1000, 500), [8, 8, 8]);
        assert_eq!(checkpoints(&config, 192, 192), [8, 8, 16]);
        assert_eq!(checkpoints(&config, 1000, 32), [8, 16, 51]);
        assert_eq!(checkpoints(&config, 10, 10), [8, 64, 128]);
        config.journal_recovery = Some(std::time::Duration::from_secs(10));
        assert_eq!(checkpoints(&config, 1000, 500), [8, 64, 128]);
        (config.journal_recovery, config.journal_bytes) = (None, ByteSize::gib(4));
        assert_eq!(checkpoints(&config, 1000, 500), [8, 32, 102]);
    }

    #[test]
    fn a_journal_is_halved_until_it_fits() {
        let fitting = |space: u64| largest_fitting(64 << 20, 1 << 20, |bytes| 4 * bytes <= space);
        assert_eq!(fitting(1 << 30), Some(64 << 20));
        assert_eq!(fitting(150 << 20), Some(32 << 20));
        assert_eq!(fitting(4 << 20), Some(1 << 20));
        assert_eq!(fitting(3 << 20), None);
    }
}
