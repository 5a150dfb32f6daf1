//! Replaces a closed segment by a copy whose corrupt ranges are replaced (patched). A crash leaves
//! the old file or the new one.
//!
//! 1. `<base>.log.tmp` is written and fsynced. Startup removes it.
//! 2. If a patch differs from what was written, a checkpoint allows its offset gaps and its first
//!    CRC, the segment becomes dirty for compaction, and the files with its positions are removed.
//! 3. The copy is renamed over the segment, and the directory is fsynced.
//!
//! Unlike after a compaction, the transaction index stays: its offsets are still right.

use std::io;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::record::BATCH_HEADER_BYTES;
use corelog_runtime::{BLOCK, File, OpenMode, SpacePriority, is_full, is_media_error, timeout};

use super::RepairError;
use super::patch::{Fit, Patch};
use super::reader::{PacedReader, failed};
use super::scan::RawHeader;
use crate::LogFailure;
use crate::partition::PartitionLog;
use crate::segments::{FirstCrc, SIDECAR_EXTENSIONS, Segment, checksums};
use crate::transactions;

/// The ending of a repaired copy that has not replaced its segment yet.
pub(crate) const TEMPORARY_SUFFIX: &str = ".log.tmp";
/// How often a wait for a checkpoint checks whether it is still useful.
const CANCEL_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn replace(
    reader: &mut PacedReader<'_>,
    patches: &[Patch],
) -> Result<(), RepairError> {
    let _files = reader.lock_files().await?;
    let (log, storage) = (reader.log, &reader.log.resources.storage);
    let copy = (reader.segment.path()).with_extension(&TEMPORARY_SUFFIX[1..]);
    let replaced = async {
        let size = write_copy(reader, patches, &copy).await?;
        reader.release_memory();
        swap(reader, patches, &copy, size).await
    };
    if let Err(error) = replaced.await {
        // If this fails too, the next repair or startup removes the file.
        let _ = storage.remove_if_there(&copy).await;
        return Err(error);
    }
    for Patch {
        bytes,
        offsets,
        fit,
        ..
    } in patches
    {
        let what = match bytes.is_empty() {
            true => "inserted the missing batches",
            false => "repaired the corrupt batches",
        };
        tracing::warn!(
            path = %reader.segment.path().display(),
            is_identical = *fit == Fit::Identical,
            "{what} of offsets {} up to, but not including, {}",
            offsets.start,
            offsets.end
        );
    }
    // The deletion of segments was blocked during the swap.
    log.retire_below_log_start();
    Ok(())
}

/// Returns the size of the copy.
async fn write_copy(
    reader: &mut PacedReader<'_>,
    patches: &[Patch],
    path: &Path,
) -> Result<u64, RepairError> {
    let (log, segment) = (reader.log, Rc::clone(&reader.segment));
    let storage = &log.resources.storage;
    let write_failed = |error| write_failed(log, &segment, error);
    let size = patches.iter().fold(reader.end, |size, it| {
        size + it.batches.len() as u64 - (it.bytes.end - it.bytes.start)
    });
    storage.remove_if_there(path).await.map_err(write_failed)?;
    let file = storage.open(path, OpenMode::CreateNew).await;
    let mut writer = CopyWriter {
        file: file.map_err(write_failed)?,
        written: 0,
        pending: Vec::new(),
    };
    log.resources.disk_space.refill_reserve().await;
    let allocate = || writer.file.allocate(0, size.next_multiple_of(BLOCK as u64));
    let allocated = storage.with_space(SpacePriority::Records, size, allocate);
    allocated.await.map_err(write_failed)?;
    let mut position = 0;
    for patch in patches {
        writer.copy(reader, position, patch.bytes.start).await?;
        for part in patch.batches.chunks(reader.step()) {
            writer.pending.extend_from_slice(part);
            writer.write_blocks(reader).await?;
        }
        position = patch.bytes.end;
    }
    writer.copy(reader, position, reader.end).await?;
    let padded = writer.pending.len().next_multiple_of(BLOCK);
    writer.pending.resize(padded, 0);
    writer.write_blocks(reader).await?;
    writer.file.truncate(size).await.map_err(write_failed)?;
    // A failed fsync is not retried: the next repair writes a new file.
    writer.file.sync_data().await.map_err(write_failed)?;
    writer.file.close().await.map_err(write_failed)?;
    // Retention counts from this time if the records have no timestamps.
    if let Some(time) = segment.last_append_ms(storage).await
        && let Err(error) = storage.set_modified(path, time).await
    {
        tracing::debug!(%error, "the repaired segment keeps its later modification time");
    }
    Ok(size)
}

struct CopyWriter {
    file: File,
    written: u64,
    /// The bytes after `written`: one step, and less than a block from before.
    pending: Vec<u8>,
}

impl CopyWriter {
    async fn copy(
        &mut self,
        reader: &mut PacedReader<'_>,
        mut position: u64,
        end: u64,
    ) -> Result<(), RepairError> {
        while position < end {
            let bytes = reader.bytes_at(position, 1).await?;
            let part = &bytes[..bytes.len().min((end - position) as usize)];
            if part.is_empty() {
                let reason = format!("byte {position} cannot be read, and no replica has it");
                return Err(failed(reader.segment.path(), io::Error::other(reason)));
            }
            self.pending.extend_from_slice(part);
            position += part.len() as u64;
            self.write_blocks(reader).await?;
        }
        Ok(())
    }

    /// Writes the whole blocks that are pending.
    async fn write_blocks(&mut self, reader: &PacedReader<'_>) -> Result<(), RepairError> {
        let resources = &reader.log.resources;
        while self.pending.len() >= BLOCK {
            let length = self.pending.len().min(reader.step().max(BLOCK)) / BLOCK * BLOCK;
            reader.admit(length).await?;
            let mut buffer = resources.memory.journal.aligned_wait(length).await;
            buffer.copy_from_slice(&self.pending[..length]);
            let (written, _) = self.file.write_at(buffer, self.written).await;
            written.map_err(|error| write_failed(reader.log, &reader.segment, error))?;
            resources.disk.count(1, length as u64);
            self.pending.drain(..length);
            self.written += length as u64;
        }
        Ok(())
    }
}

async fn swap(
    reader: &mut PacedReader<'_>,
    patches: &[Patch],
    copy: &Path,
    size: u64,
) -> Result<(), RepairError> {
    let (log, old) = (reader.log, &Rc::clone(&reader.segment));
    let storage = &log.resources.storage;
    let is_changed = patches.iter().any(|it| it.fit == Fit::Equivalent);
    let first_crc = match is_changed {
        true => allow_change(reader, patches).await?,
        false => old.first_crc.get(),
    };
    let _no_truncation = log.segments_lock.acquire(1).await;
    // Readers of the old segment must not open the new file.
    let open = old.file(storage).await;
    reader.check_current()?;
    if !log.state().still_has(std::slice::from_ref(old)) {
        return Err(RepairError::Interrupted);
    }
    log.compaction.swapping.set(true);
    let renamed = async {
        if is_changed {
            forget_positions(log, old).await?;
        }
        let renamed = storage.rename(copy, old.path()).await;
        renamed.map_err(|error| write_failed(log, old, error))
    };
    let renamed = renamed.await;
    log.compaction.swapping.set(false);
    renamed?;
    let (files, base) = (&log.shard_segments.open_files, old.base_offset());
    let interval = old.index.borrow().interval_bytes();
    let new = Segment::existing(files, log.dir(), base, interval, size, size, true);
    new.first_crc.set(first_crc);
    log.state_mut().replace_repaired(&Rc::new(new));
    drop(open);
    let synced = storage.sync_dir(log.dir()).await;
    synced.map_err(|error| fail_log(log, "sync", log.dir(), &error))?;
    if is_changed {
        // Until the manifest has the new length, each startup reads the segment.
        log.resources.checkpoints.request();
    }
    if let Some(file) = old.take_file()
        && let Err(error) = log.shard_segments.removal.empty(file).await
    {
        tracing::warn!(path = %old.path().display(), "close failed: {error}");
    }
    Ok(())
}

/// Waits for a checkpoint under which both the old file and the copy are valid. Returns the copy's
/// first CRC.
async fn allow_change(
    reader: &mut PacedReader<'_>,
    patches: &[Patch],
) -> Result<Option<FirstCrc>, RepairError> {
    let (log, old, first) = (reader.log, &Rc::clone(&reader.segment), &patches[0]);
    let mut first_crc = old.first_crc.get();
    if let Some(known) = first_crc.filter(|_| first.bytes.start == 0) {
        // An empty patch makes the batch after it the first.
        let header = match RawHeader::of(&first.batches) {
            None => RawHeader::of(reader.bytes_at(first.bytes.end, BATCH_HEADER_BYTES).await?),
            header => header,
        };
        reader.release_memory();
        let cleaned = header.ok_or(RepairError::Interrupted)?.crc();
        old.first_crc.set(Some(FirstCrc { cleaned, ..known }));
        first_crc = Some(FirstCrc::of(cleaned));
    }
    let gaps_end = match log.state().config().compaction {
        Some(_) => reader.end_offset,
        None => log.log_start_offset(),
    };
    log.state_mut().allow_gaps_below(gaps_end);
    let may_lack_tombstones =
        |it: &&Patch| it.fit == Fit::Equivalent && it.dropped_tombstones_end > it.offsets.start;
    for patch in patches.iter().filter(may_lack_tombstones) {
        log.note_dropped_tombstones(patch.dropped_tombstones_end);
    }
    checkpoint(log, old).await?;
    Ok(first_crc)
}

/// Durably discards what is known about the batches of a segment that is about to change.
async fn forget_positions(log: &PartitionLog, segment: &Segment) -> Result<(), RepairError> {
    let storage = &log.resources.storage;
    // The patch may bring back records that compaction has to remove again.
    let lowered = log.compacted_only_below(segment.base_offset()).await;
    lowered.map_err(|failure| failed(log.dir(), io::Error::other(failure)))?;
    // The corrupt segment is still read until the rename.
    if let Ok(Some(written)) = checksums::read_fitting(storage, segment).await {
        segment.checksums.replace(written);
    }
    for extension in SIDECAR_EXTENSIONS {
        if extension != transactions::EXTENSION {
            let path = segment.path().with_extension(extension);
            let removed = storage.remove_if_there(&path).await;
            removed.map_err(|error| write_failed(log, segment, error))?;
        }
    }
    let synced = storage.sync_dir(log.dir()).await;
    synced.map_err(|error| fail_log(log, "sync", log.dir(), &error))
}

/// Waits for a checkpoint. On a full disk that may wait for a deletion, which waits for this repair.
pub(super) async fn checkpoint(log: &PartitionLog, segment: &Segment) -> Result<(), RepairError> {
    let mut checkpoint = pin!(log.resources.checkpoints.force());
    while !log.is_going_away() {
        if let Ok(written) = timeout(CANCEL_POLL_INTERVAL, &mut checkpoint).await {
            return written.map_err(|_| RepairError::Interrupted);
        }
        if log.resources.disk_space.blocked_checkpoint_path().is_some() {
            return Err(RepairError::NoSpace(segment.path().to_owned()));
        }
    }
    Err(RepairError::Interrupted)
}

/// Fails only the repair, unless the error says that the disk is failing.
fn write_failed(log: &PartitionLog, segment: &Segment, error: io::Error) -> RepairError {
    let path = segment.path().to_owned();
    if is_full(&error) {
        log.resources.disk_space.expedite_deletions();
        return RepairError::NoSpace(path);
    }
    match is_media_error(&error) || error.kind() == io::ErrorKind::ReadOnlyFilesystem {
        true => fail_log(log, "repair", &path, &error),
        false => failed(&path, error),
    }
}

fn fail_log(
    log: &PartitionLog,
    operation: &'static str,
    path: &Path,
    error: &io::Error,
) -> RepairError {
    log.resources.fail(LogFailure::new(operation, path, error));
    RepairError::Interrupted
}
