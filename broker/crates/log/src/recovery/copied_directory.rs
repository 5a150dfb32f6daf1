//! Prepares for a data directory that was restored or moved. See "Copies of the data directory" in
//! `broker/docs/journal.md`.
//!
//! A copy differs from the files of a crashed process in two ways. Its bytes may be in the page
//! cache only, although checkpoints say that they were fsynced. And if it comes from a volume's
//! snapshot, it lacks writes that were not fsynced, although the machine has not rebooted.
//!
//! Every startup fsyncs the directory, its parents, and all in `metadata`, `journal`, `data` and
//! `import`, also behind symbolic links. For a copy it adds `quarantine` and `remote`, unless they
//! are links or mount points. Otherwise it skips files that last changed over 10 minutes before
//! `shard-0.progress` did.
//!
//! These are the signs of a copy:
//!
//! - `start.checkpoint` has another inode number or ctime than `start.identity` records, or the
//!   sector of `start.identity` is unreadable. A missing, corrupt or older `start.identity` is
//!   ignored.
//! - A journal file, ring or progress file has changed since the last startup, and its mtime is
//!   over a second before its ctime. `rsync -a` leaves this sign.
//! - A segment with unsynced extents has such times, or its directory has if the segment is gone.
//!   The controller is then told of a process crash instead of a power cut.

use std::fs;
use std::io::{self, Read};
use std::path::Path;

use corelog_protocol::ShardId;
use corelog_runtime::wall_clock::system_millis;
use corelog_runtime::{FileStamp, SpacePriority, Storage, is_full, is_media_error, sync_tree};
use futures_util::future::LocalBoxFuture;

use super::KnownTopics;
use super::scan::ShardJournal;
use crate::canary::{Canary, is_planted};
use crate::checkpoint::format::{HEADER_BYTES, header, start_checkpoint_path};
use crate::paths::{DATA_FOLDER, JOURNAL_FOLDER, QUARANTINE_DIR};
use crate::reread::read_with_retries;
use crate::resources::failure_marker;
use crate::segments::log_file_name;
use crate::{Generation, RecoveryError, ShardFile};

/// Records which file `start.checkpoint` was when the broker wrote it.
const IDENTITY: &str = "journal/start.identity";
const IDENTITY_BYTES_MAX: usize = 128;
/// Any part of these may have been restored by itself, so every startup fsyncs them.
const STATE_DIRS: &[&str] = &["metadata", JOURNAL_FOLDER, DATA_FOLDER, "import"];
/// The default object store and the quarantine may be large, and are fsynced only in a copy.
const ARCHIVE_DIRS: &[&str] = &["remote", QUARANTINE_DIR];
/// A file system may set the two times of one write separately.
const TIMES_APART_NS_MAX: i64 = 1_000_000_000;
/// Linux writes dirty pages back after 30 seconds by default.
const WRITEBACK_NS_MAX: i64 = 600 * 1_000_000_000;

/// Whether the journal's files are those that the last run wrote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Origin {
    Original,
    Copy,
    /// The last run has recorded no identity, and nothing else points to a copy.
    Unknown,
}

/// Makes everything durable that a startup builds on. Call it before anything is acknowledged,
/// including a vote.
pub fn sync_data_directory(storage: &Storage) -> LocalBoxFuture<'_, io::Result<()>> {
    Box::pin(async move {
        if is_planted(Canary::StartNotSynced) || is_planted(Canary::ClaimNotSynced) {
            return Ok(());
        }
        let (archives, since_ns) = match find_origin(storage).await {
            Ok(Origin::Original) => (&[][..], durable_before(storage).await.unwrap_or(i64::MIN)),
            _ => (ARCHIVE_DIRS, i64::MIN),
        };
        let synced = storage.sync_tree(STATE_DIRS, archives, since_ns).await;
        if synced.as_ref().is_err_and(is_media_error) {
            failure_marker::leave(storage).await;
        }
        synced.map_err(|error| with_remedy(&error))
    })
}

/// Like [`sync_data_directory`], for offline work on the files.
pub fn sync_data_directory_blocking(root: &Path) -> io::Result<()> {
    let synced = sync_tree(root, STATE_DIRS, &[QUARANTINE_DIR], i64::MIN);
    if synced.as_ref().is_err_and(is_media_error) {
        // The kernel reports the error only once. If this fails too, the disk needs a remount.
        let _ = fs::write(root.join(failure_marker::PATH), []);
    }
    synced.map_err(|error| with_remedy(&error))
}

/// The ctime before which the files of an original need no fsync, so that a startup does not take
/// longer with more segments. The last run has fsynced what it found, and recovery sees to what it
/// wrote. The margin is for files that were copied while it still ran.
async fn durable_before(storage: &Storage) -> io::Result<i64> {
    let progress = ShardFile::progress_path(ShardId::new(0));
    let running_ns = storage.file_stamp(&progress).await?.modified_ns;
    // The clock may have been set back since.
    let now_ns = system_millis().saturating_mul(1_000_000);
    Ok(running_ns.min(now_ns).saturating_sub(WRITEBACK_NS_MAX))
}

fn with_remedy(error: &io::Error) -> io::Error {
    let remedy = "check the disk, and if the files were copied just now, copy them again";
    io::Error::new(error.kind(), format!("{error}; {remedy}"))
}

/// Whether the journal is a copy, and so may lack the last run's unsynced writes. Call it before
/// recovery, which makes it an original.
pub fn is_journal_copied(storage: &Storage) -> LocalBoxFuture<'_, Result<bool, RecoveryError>> {
    Box::pin(async move {
        let origin = find_origin(storage).await;
        let origin = origin.map_err(RecoveryError::io("read", Path::new(JOURNAL_FOLDER)))?;
        Ok(origin == Origin::Copy && !is_planted(Canary::CopyIgnored))
    })
}

/// Whether the file at `path` is known to be unchanged since the last run began. The times of a copy
/// say nothing about that: its ctimes are new, and the broker itself sets segments' mtimes back.
pub(super) async fn predates_last_run(storage: &Storage, path: &Path) -> io::Result<bool> {
    if find_origin(storage).await? != Origin::Original {
        return Ok(false);
    }
    let start = storage.file_stamp(&start_checkpoint_path()).await?;
    Ok(storage.file_stamp(path).await?.changed_ns < start.changed_ns)
}

/// Like `predates_last_run`, for offline work on the data directory at `root`.
pub fn predates_last_run_blocking(root: &Path, path: &Path) -> io::Result<bool> {
    let stamp = |path: &Path| fs::metadata(path).map(|it| FileStamp::of(&it));
    let read_head = |path: &Path, len: usize| -> io::Result<Vec<u8>> {
        let (file, mut head) = (fs::File::open(root.join(path))?, Vec::new());
        file.take(len as u64).read_to_end(&mut head)?;
        Ok(head)
    };
    let start = stamp(&root.join(start_checkpoint_path()))?;
    for entry in fs::read_dir(root.join(JOURNAL_FOLDER))? {
        let path = Path::new(JOURNAL_FOLDER).join(entry?.file_name());
        if is_written_in_place(&path) && is_restored(stamp(&root.join(path))?, start) {
            return Ok(false);
        }
    }
    let head = read_head(&start_checkpoint_path(), HEADER_BYTES)?;
    let recorded = if_found(read_head(Path::new(IDENTITY), IDENTITY_BYTES_MAX))?;
    let origin = origin_by_identity(start, &head, &recorded.unwrap_or_default());
    Ok(origin == Origin::Original && stamp(path)?.changed_ns < start.changed_ns)
}

async fn find_origin(storage: &Storage) -> io::Result<Origin> {
    let Some(start) = if_found(storage.file_stamp(&start_checkpoint_path()).await)? else {
        return Ok(Origin::Unknown);
    };
    if has_restored_file(storage, start).await? {
        return Ok(Origin::Copy);
    }
    let head = read_head(storage, &start_checkpoint_path(), HEADER_BYTES).await?;
    let recorded = match read_head(storage, Path::new(IDENTITY), IDENTITY_BYTES_MAX).await {
        // A bad sector must not keep the broker down. Recovery keeps all records that a copy has.
        Err(error) if is_media_error(&error) => {
            tracing::warn!(
                "{error}: the journal is treated as if it had been restored from a copy; check \
                 the disk"
            );
            return Ok(Origin::Copy);
        }
        read => read?,
    };
    Ok(origin_by_identity(start, &head, &recorded))
}

/// Compares the stamp and the header of `start.checkpoint` with the bytes of `start.identity`.
fn origin_by_identity(start: FileStamp, head: &[u8], recorded: &[u8]) -> Origin {
    let (Some((_, generation)), Some(recorded)) = (header(head), Identity::decode(recorded)) else {
        return Origin::Unknown;
    };
    if recorded == Identity::of(generation, start) {
        Origin::Original
    } else if recorded.generation < generation.number {
        Origin::Unknown
    } else {
        Origin::Copy
    }
}

/// The journal's other files are renamed into place, which changes only their ctime, as a restore does.
fn is_written_in_place(path: &Path) -> bool {
    matches!(ShardFile::of(path), Some((_, ShardFile::Journal(_))))
        || ShardFile::progress_owner(path).is_some()
}

/// Finds `rsync -a`, which skips `start.checkpoint` if the snapshot is of the last run.
async fn has_restored_file(storage: &Storage, start: FileStamp) -> io::Result<bool> {
    let dir = Path::new(JOURNAL_FOLDER);
    for entry in storage.list(dir).await? {
        let path = dir.join(entry.name);
        if is_written_in_place(&path)
            && let Some(file) = if_found(storage.file_stamp(&path).await)?
            && is_restored(file, start)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a segment with extents after the `kept` groups was restored. A snapshot may differ from
/// the last run's files in nothing else, and `rsync -a` then leaves the journal alone.
pub(super) async fn has_restored_extents(
    storage: &Storage,
    topics: &KnownTopics,
    journals: &[ShardJournal],
) -> Result<bool, RecoveryError> {
    let mut segments = Vec::new();
    for ShardJournal { journal, kept, .. } in journals {
        let unsynced = journal.last_extents.iter().filter(|(_, last)| *last > kept);
        segments.extend(
            unsynced.filter_map(|((id, base), _)| Some((topics.partitions.get(id)?, *base))),
        );
    }
    if segments.is_empty() || is_planted(Canary::CopyIgnored) {
        return Ok(false);
    }
    let start = stamp_of_start(storage).await?;
    for (dir, base) in segments {
        let dir = Path::new(DATA_FOLDER).join(dir);
        let mut found = if_found(storage.file_stamp(&dir.join(log_file_name(base))).await);
        if matches!(found, Ok(None)) {
            // The directory tells whether a restore has removed the segment, or it was lost.
            found = if_found(storage.file_stamp(&dir).await);
        }
        let found = found.map_err(RecoveryError::io("stat", &dir))?;
        if found.is_some_and(|it| is_restored(it, start)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the file's mtime was set back after `start.checkpoint` was written.
fn is_restored(file: FileStamp, start: FileStamp) -> bool {
    file.changed_ns > start.changed_ns
        && file.changed_ns.saturating_sub(file.modified_ns) > TIMES_APART_NS_MAX
}

async fn stamp_of_start(storage: &Storage) -> Result<FileStamp, RecoveryError> {
    let path = start_checkpoint_path();
    let found = storage.file_stamp(&path).await;
    found.map_err(RecoveryError::io("stat", &path))
}

/// Records the identity of the `start.checkpoint` just written.
pub(super) async fn record_identity(
    storage: &Storage,
    generation: Generation,
) -> Result<(), RecoveryError> {
    let start = stamp_of_start(storage).await?;
    Identity::of(generation, start).write(storage).await
}

/// Records an identity that no file has. Replay changes the segments' times, and may be interrupted.
pub(super) async fn record_copy(
    storage: &Storage,
    generation: Generation,
) -> Result<(), RecoveryError> {
    let identity = Identity {
        generation: generation.number,
        inode: 0,
        changed_ns: 0,
    };
    identity.write(storage).await
}

/// A missing file reads as an empty one.
async fn read_head(storage: &Storage, path: &Path, len: usize) -> io::Result<Vec<u8>> {
    let mut read = read_with_retries(storage, vec![(path.to_owned(), 0, len)]).await;
    let read = if_found(read.pop().expect("one result for each part"))?;
    Ok(read.unwrap_or_default().0)
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Identity {
    generation: u64,
    inode: u64,
    changed_ns: i64,
}

impl Identity {
    fn of(generation: Generation, start: FileStamp) -> Self {
        Self {
            generation: generation.number,
            inode: start.inode,
            changed_ns: start.changed_ns,
        }
    }

    async fn write(self, storage: &Storage) -> Result<(), RecoveryError> {
        let (path, line) = (Path::new(IDENTITY), self.encode());
        let written = storage.replace_with_space(SpacePriority::Metadata, path, line.as_bytes());
        match written.await {
            // A broker must start on a full disk.
            Err(error) if is_full(&error) => tracing::warn!(
                "{error}: if you copy a snapshot of this run back, mount the file system again \
                 before the broker starts"
            ),
            written => written.map_err(RecoveryError::io("write", path))?,
        }
        Ok(())
    }

    fn encode(self) -> String {
        let fields = format!("{} {} {}", self.generation, self.inode, self.changed_ns);
        format!("{fields} {:08x}\n", crc32c::crc32c(fields.as_bytes()))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = std::str::from_utf8(bytes).ok()?.split(' ');
        let identity = Self {
            generation: fields.next()?.parse().ok()?,
            inode: fields.next()?.parse().ok()?,
            changed_ns: fields.next()?.parse().ok()?,
        };
        (identity.encode().as_bytes() == bytes).then_some(identity)
    }
}

#[cfg(test)]
mod tests;
