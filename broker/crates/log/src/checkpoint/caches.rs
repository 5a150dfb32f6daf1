//! The sidecar files that checkpoints write: indexes, leader epochs and checksums.
//!
//! Indexes and leader epochs can be rebuilt and there may be thousands, so they are not fsynced,
//! and empty indexes are not written.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelog_runtime::Storage;

use crate::LogFailure;
use crate::partition::PartitionLog;
use crate::paths::DATA_FOLDER;
use crate::segments::{IndexCache, Segment};

/// Writes the indexes of these segments, and the leader epochs of their log.
pub(super) async fn write(
    storage: &Storage,
    indexes: &IndexCache,
    log: &PartitionLog,
    segments: &[Rc<Segment>],
) {
    if segments.is_empty() {
        return;
    }
    let (mut files, mut indexed) = (Vec::new(), Vec::new());
    for segment in segments {
        if let Some(index) = index_files(storage, segment).await {
            files.extend(index);
            indexed.push(segment);
        }
    }
    files.push(log.epochs_file());
    if is_written(log.dir(), storage.write_caches(files).await) {
        for segment in indexed.into_iter().filter(|segment| segment.is_sealed()) {
            indexes.mark_used(segment);
        }
    }
}

/// Writes the checksums of segments just closed, in one batch: two fsyncs for each would take longer
/// than filling a small segment.
pub(super) async fn write_checksums(
    storage: &Storage,
    closed: impl Iterator<Item = &Rc<Segment>>,
) -> Result<(), LogFailure> {
    let closed: Vec<_> = closed.collect();
    let files = closed.iter().filter_map(|it| it.checksums_file()).collect();
    let written = write_checksum_files(storage, files).await;
    closed.iter().for_each(|it| it.release_checksums());
    written
}

async fn write_checksum_files(
    storage: &Storage,
    files: Vec<(PathBuf, Vec<u8>)>,
) -> Result<(), LogFailure> {
    use io::ErrorKind::{NotFound, PermissionDenied, StorageFull};

    if files.is_empty() {
        return Ok(());
    }
    let Err(error) = storage.replace_files(files.clone()).await else {
        return Ok(());
    };
    // The files are optional, but the error of a syncfs may be a segment's.
    if !matches!(error.kind(), NotFound | PermissionDenied | StorageFull) {
        return Err(LogFailure::new("write", Path::new(DATA_FOLDER), &error));
    }
    // One file that cannot be written must not cost the others.
    for (path, bytes) in files {
        is_written(&path, storage.replace_if_room(&path, &bytes).await);
    }
    Ok(())
}

/// A segment's index files, or `None` if it was truncated or retired concurrently.
async fn index_files(storage: &Storage, segment: &Segment) -> Option<Vec<(PathBuf, Vec<u8>)>> {
    let interval = segment.index.borrow().interval_bytes();
    if !segment.is_sealed() && segment.size() <= interval {
        return Some(Vec::new());
    }
    // Include entries from earlier runs and entries that were evicted.
    segment.load_index(storage).await;
    segment.has_whole_index().then(|| segment.index_files())
}

/// Logs a failed write, except for a full disk, which the checkpoint itself reports.
pub(super) fn is_written(beside: &Path, written: io::Result<()>) -> bool {
    if let Err(error) = &written
        && error.kind() != io::ErrorKind::StorageFull
    {
        let beside = beside.display();
        tracing::warn!(%beside, "cannot write an index, leader epochs or checksums: {error}");
    }
    written.is_ok()
}
