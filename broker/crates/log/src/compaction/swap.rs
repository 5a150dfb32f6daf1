//! Crash-safe replacement of source segments by their cleaned segment.
//!
//! 1. `<base>.log.cleaned` is written, trimmed and fsynced.
//! 2. It is renamed to `<base>.log.swap` and the directory is fsynced. This is the commit point.
//! 3. The sidecar files of all sources, and the logs of all but the first, are removed. The
//!    directory is fsynced so that none reappears: a transaction index entry whose marker is gone
//!    would hide its producer's next transaction.
//! 4. `.log.swap` is renamed over the first source's log, and the directory is fsynced.
//! 5. The new indexes and checksums are written. The log is correct without them.
//!
//! Startup removes `.cleaned` files and resumes `.swap` files at the fsync of step 2. A cleaned
//! segment ends at the same offset as its last source, which identifies the segments that it
//! replaces. Names and order are Kafka's (`LogSegments`, `UnifiedLog.replaceSegments`).
//!
//! Reads continue during the swap: the source files stay open until the in-memory segment list is
//! updated, immediately after the last rename. Only reads that need a transaction index file wait.

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{BLOCK, DirEntry, OpenMode, SpacePriority, Storage};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use super::Compaction;
use super::cleaned::{self, Cleaned, base_of};
use super::error::CleanerError;
use crate::canary::{Canary, is_planted};
use crate::partition::PartitionLog;
use crate::segments::{
    FirstCrc, SIDECAR_EXTENSIONS, ScanStart, Segment, Source, base_offset_of, log_file_name, walk,
};
use crate::{LogConfig, LogError, LogFailure, transactions};

/// Suffix of a file that may be incomplete after a crash.
const CLEANED: &str = ".cleaned";
/// Suffix of a complete segment that replaces others.
const SWAP: &str = ".swap";

/// Sets the log's `swapping` flag and clears it on drop.
struct SwapGuard<'a>(&'a Cell<bool>);

impl<'a> SwapGuard<'a> {
    fn begin(flag: &'a Cell<bool>) -> SwapGuard<'a> {
        flag.set(true);
        SwapGuard(flag)
    }
}

impl Drop for SwapGuard<'_> {
    fn drop(&mut self) {
        self.0.set(false);
    }
}

/// Replaces adjacent segments by their cleaned segment.
pub(super) async fn swap(
    compaction: &Compaction,
    log: &PartitionLog,
    sources: &[Rc<Segment>],
    cleaned: Cleaned,
) -> Result<(), CleanerError> {
    let (storage, dir) = (&compaction.resources.storage, log.dir());
    let failed = |operation: &'static str, error: io::Error| {
        CleanerError::Failed(LogFailure::new(operation, dir, &error))
    };
    let mut open = Vec::with_capacity(sources.len());
    for source in sources {
        match source.file(storage).await {
            Ok(file) => open.push(file),
            Err(error) => {
                let stop = CleanerError::not_opened(source, &error);
                return Err(cleaned::remove(storage, &cleaned.path, stop).await);
            }
        }
    }
    let _only_one = log.segments_lock.acquire(1).await;
    // Block reads and writes of the sources' transaction indexes until they are replaced.
    let _lists = log.lock_txn_indexes().await;
    let _swapping = SwapGuard::begin(&log.compaction.swapping);
    if !log.state().still_has(sources) {
        return Err(cleaned::remove(storage, &cleaned.path, CleanerError::Ended).await);
    }
    let first = &sources[0];
    let swap = swap_path(first.path());
    if let Err(error) = storage.rename(&cleaned.path, &swap).await {
        // Nothing was replaced yet, so a full disk only aborts this compaction.
        let stop = CleanerError::failed("rename", dir, &error);
        return Err(cleaned::remove(storage, &cleaned.path, stop).await);
    }
    if !is_planted(Canary::SourcesRemovedBeforeSwap) {
        let synced = storage.sync_dir(dir).await;
        synced.map_err(|error| failed("sync", error))?;
    }
    let bases = sources.iter().map(|source| source.base_offset());
    remove_sources(storage, dir, bases)
        .await
        .map_err(|error| failed("remove", error))?;
    let renamed = storage.rename(&swap, first.path()).await;
    renamed.map_err(|error| failed("rename", error))?;
    let segment = replace_segments(compaction, log, sources, &cleaned);
    drop(open);
    let synced = storage.sync_dir(dir).await;
    synced.map_err(|error| failed("sync", error))?;
    for source in sources {
        // If a reader still has the file open, its space is freed when the reader finishes.
        let Some(file) = source.take_file() else {
            continue;
        };
        if let Err(error) = compaction.shard_segments.removal.empty(file).await {
            tracing::warn!(path = %source.path().display(), "close failed: {error}");
        }
    }
    match segment.write_indexes(storage).await {
        Ok(()) => segment.evict_index(),
        Err(error) => {
            tracing::warn!(path = %segment.path().display(), "index not written: {error}");
        }
    }
    if let Some((path, bytes)) = segment.checksums_file()
        && let Err(error) = storage
            .replace_with_space(SpacePriority::Compaction, &path, &bytes)
            .await
    {
        tracing::warn!(path = %segment.path().display(), "checksums not written: {error}");
    }
    segment.release_checksums();
    Ok(())
}

fn replace_segments(
    compaction: &Compaction,
    log: &PartitionLog,
    sources: &[Rc<Segment>],
    cleaned: &Cleaned,
) -> Rc<Segment> {
    let mut state = log.state_mut();
    let segment = Rc::new(Segment::existing(
        &compaction.shard_segments.open_files,
        log.dir(),
        sources[0].base_offset(),
        state.config().index_interval_bytes,
        cleaned.size,
        cleaned.size,
        true,
    ));
    segment.first_crc.set(cleaned.first_crc.map(FirstCrc::of));
    segment.set_index(cleaned.index.clone());
    segment.checksums.replace(cleaned.checksums.clone());
    state.replace_segments(sources, &segment);
    segment
}

/// Durably removes the sidecar files of all sources, and the logs of all but the first.
async fn remove_sources(
    storage: &Storage,
    dir: &Path,
    bases: impl Iterator<Item = Offset>,
) -> io::Result<()> {
    for (n, base) in bases.enumerate() {
        let log = dir.join(log_file_name(base));
        if n > 0 {
            storage.remove_if_there(&log).await?;
        }
        for extension in SIDECAR_EXTENSIONS {
            if is_planted(Canary::StaleTxnIndexKept) && extension == transactions::EXTENSION {
                continue;
            }
            storage
                .remove_if_there(&log.with_extension(extension))
                .await?;
        }
    }
    storage.sync_dir(dir).await
}

/// `00000000000000000042.log.swap`
fn swap_path(log: &Path) -> PathBuf {
    let mut name = log.as_os_str().to_owned();
    name.push(SWAP);
    PathBuf::from(name)
}

/// Rolls back or completes a compaction that a crash interrupted. Returns `false` if there was
/// none. The log's closed segments end at `closed_end`.
pub(crate) fn finish_interrupted<'a>(
    storage: &'a Storage,
    id: TopicPartition,
    dir: &'a Path,
    config: &'a LogConfig,
    entries: &'a [DirEntry],
    closed_end: Offset,
) -> LocalBoxFuture<'a, Result<bool, LogError>> {
    Box::pin(async move {
        let is_left =
            |entry: &&DirEntry| entry.name.ends_with(CLEANED) || entry.name.ends_with(SWAP);
        if !entries.iter().any(|entry| is_left(&entry)) {
            return Ok(false);
        }
        // Kafka also splits segments this way, and may have renamed only some of the parts. So `.swap`
        // files at or after the first `.cleaned` file are incomplete.
        let first_cleaned = entries
            .iter()
            .filter_map(|entry| base_of(&entry.name, CLEANED))
            .min();
        let mut swaps = Vec::new();
        for entry in entries.iter().filter(is_left) {
            let swap = base_of(&entry.name, SWAP);
            match swap.filter(|base| first_cleaned.is_none_or(|cleaned| *base < cleaned)) {
                Some(base) => swaps.push((base, entry.len)),
                // Incomplete logs, and indexes, which can be rebuilt.
                None => {
                    let path = dir.join(&entry.name);
                    let removed = storage.remove_if_there(&path).await;
                    removed.map_err(LogError::io("remove", &path))?;
                }
            }
        }
        for (base, size) in swaps {
            complete(storage, id, dir, config, entries, closed_end, (base, size)).await?;
        }
        Ok(true)
    })
}

/// Completes an interrupted swap.
async fn complete(
    storage: &Storage,
    id: TopicPartition,
    dir: &Path,
    config: &LogConfig,
    entries: &[DirEntry],
    closed_end: Offset,
    (base, size): (Offset, u64),
) -> Result<(), LogError> {
    let log = dir.join(log_file_name(base));
    let swap = swap_path(&log);
    let suspect = |reason: String| LogError::Suspect {
        topic_partition: id,
        reason: format!("{} {reason}", swap.display()),
    };
    let opened = storage.open(&swap, OpenMode::Read).await;
    let file = opened.map_err(LogError::io("open", &swap))?;
    let source = Source {
        file: Some(&file),
        rest: &[],
        rest_at: size.next_multiple_of(BLOCK as u64),
        known: &[],
    };
    let from = ScanStart {
        position: 0,
        next_offset: base,
        epoch: None,
        dense: false,
    };
    let walked = walk(&source, base, config.index_interval_bytes, from, size).await;
    let walked = walked.map_err(LogError::io("read", &swap))?;
    file.close().await.map_err(LogError::io("close", &swap))?;
    if let Some(reason) = walked.stopped {
        return Err(suspect(format!(
            "replaces other segments and is damaged: {reason}"
        )));
    }
    if size == 0 || walked.next_offset > closed_end {
        let end = walked.next_offset;
        return Err(suspect(format!(
            "ends at offset {end} but the closed segments end at {closed_end}"
        )));
    }
    let replaced = entries
        .iter()
        .filter_map(|entry| base_offset_of(&entry.name))
        .filter(|other| *other > base && *other < walked.next_offset);
    let sources = std::iter::once(base).chain(replaced);
    // The process may have died before the fsync of step 2. A power loss could then undo the rename
    // but keep the removals.
    let synced = storage.sync_dir(dir).await;
    synced.map_err(LogError::io("sync", dir))?;
    let removed = remove_sources(storage, dir, sources).await;
    removed.map_err(LogError::io("remove from", dir))?;
    let renamed = storage.rename(&swap, &log).await;
    renamed.map_err(LogError::io("rename", &swap))?;
    let synced = storage.sync_dir(dir).await;
    synced.map_err(LogError::io("sync", dir))?;
    let mut index = walked.index;
    index.close();
    for (extension, bytes) in [
        ("index", index.encode_offsets()),
        ("timeindex", index.encode_times()),
    ] {
        let path = log.with_extension(extension);
        if let Err(error) = storage.replace_if_room(&path, &bytes).await {
            tracing::warn!(path = %path.display(), "index not written: {error}");
        }
    }
    tracing::info!(path = %log.display(), "completed a compaction that a crash interrupted");
    Ok(())
}
