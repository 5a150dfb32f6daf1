//! Checks the files that accompany a segment, such as its indexes. They can be repaired without
//! another replica.

use std::io;

use corelog_runtime::is_full;

use super::RepairError;
use super::reader::{PacedReader, failed};
use crate::segments::SegmentIndex;
use crate::segments::checksums::{self, CoveredPiece};

/// The pieces of a closed segment's `.checksums` file. A corrupt file is removed: it is optional.
pub(super) async fn read_checksums(
    reader: &PacedReader<'_>,
) -> Result<Vec<CoveredPiece>, RepairError> {
    if !reader.is_closed {
        return Ok(Vec::new());
    }
    let (storage, segment) = (&reader.log.resources.storage, &reader.segment);
    let path = segment.path().with_extension(checksums::EXTENSION);
    let problem = match checksums::read_pieces(storage, segment).await {
        Ok(pieces) => return Ok(pieces),
        Err(problem) => problem,
    };
    let _files = reader.lock_files().await?;
    let _no_truncation = reader.log.segments_lock.acquire(1).await;
    reader.check_current()?;
    tracing::warn!(path = %path.display(), "removing a corrupt file of checksums: {problem}");
    let removed = storage.remove_if_there(&path).await;
    removed.map_err(|error| failed(&path, error))?;
    segment.are_checksums_examined.set(false);
    Ok(Vec::new())
}

/// Rebuilds the indexes of an intact segment where they are wrong. `index` is that of its batches.
pub(super) async fn check_indexes(
    reader: &PacedReader<'_>,
    index: SegmentIndex,
) -> Result<(), RepairError> {
    let (log, base) = (reader.log, reader.segment.base_offset());
    let txn_index = log.state().transactions().lists().get(&base).cloned();
    if let Some(txn_index) = txn_index {
        // Loading the index again compares its file with the checkpoint, and rebuilds a wrong one.
        txn_index.forget();
        match log.aborted_within(base, reader.end_offset).await {
            // Corruption in an earlier segment is reported there, and gets its own repair.
            Err(error) if !error.is_corruption() => {
                return Err(failed(txn_index.path(), io::Error::other(error)));
            }
            _ => {}
        }
    }
    match reader.is_closed && reader.end > 0 {
        true => replace_if_different(reader, index).await,
        false => Ok(()),
    }
}

/// The offset and time indexes have no checksum. Their entries also shift with each restart while
/// the segment is active, so a difference is no sign of corruption.
async fn replace_if_different(
    reader: &PacedReader<'_>,
    mut index: SegmentIndex,
) -> Result<(), RepairError> {
    let (log, segment) = (reader.log, &reader.segment);
    let storage = &log.resources.storage;
    index.close();
    let mut different = Vec::new();
    for (path, bytes) in segment.files_of(&index) {
        let found = storage.read_file(&path, bytes.len() as u64).await;
        if !found.is_ok_and(|it| it == bytes) {
            different.push((path, bytes));
        }
    }
    if different.is_empty() {
        return Ok(());
    }
    let _files = reader.lock_files().await?;
    let _no_truncation = log.segments_lock.acquire(1).await;
    reader.check_current()?;
    tracing::debug!(path = %segment.path().display(), "rewriting the indexes");
    let written = storage.write_caches(different).await;
    segment.set_index(index);
    log.shard_segments.indexes.mark_used(segment);
    match written {
        // Lookups verify the entries that they use, so wrong files cost only time.
        Err(error) if !is_full(&error) => Err(failed(segment.path(), error)),
        _ => Ok(()),
    }
}
