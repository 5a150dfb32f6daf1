//! Repeats the failed reads of a startup that would otherwise go on without them.
//!
//! A read error says nothing about the bytes on the disk: a network volume may be away for a moment.
//! See "Read errors" in `broker/docs/journal.md`.

use std::io;
use std::path::Path;
use std::time::Duration;

use corelog_runtime::{Part, PartRead, Storage, is_media_error, sleep};
use futures_util::future::LocalBoxFuture;

use crate::canary::{Canary, is_planted};

/// The pause before each repetition. There are few, because a disk may take many seconds to give up
/// on a bad sector.
pub const REREAD_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];

/// Like [`Storage::read_parts`], and repeats the reads that fail although their file exists.
pub(crate) fn read_with_retries(
    storage: &Storage,
    parts: Vec<Part>,
) -> LocalBoxFuture<'_, Vec<PartRead>> {
    Box::pin(async move {
        let has_failed =
            |it: &PartRead| matches!(it, Err(it) if it.kind() != io::ErrorKind::NotFound);
        let mut reads = storage.read_parts(parts.clone()).await;
        for pause in REREAD_PAUSES {
            let failed = Vec::from_iter((0..reads.len()).filter(|it| has_failed(&reads[*it])));
            if failed.is_empty() || is_planted(Canary::UnreadableTakenForCorrupt) {
                break;
            }
            sleep(pause).await;
            let again = failed.iter().map(|it| parts[*it].clone()).collect();
            for (index, read) in failed.into_iter().zip(storage.read_parts(again).await) {
                reads[index] = read;
            }
        }
        reads
    })
}

/// Reads the first `length` bytes of a file that serves only to detect another fault. Returns none if
/// it is missing or its sector stays unreadable, which must not keep the broker down.
pub async fn read_evidence(storage: &Storage, path: &Path, length: usize) -> io::Result<Vec<u8>> {
    let mut reads = read_with_retries(storage, vec![(path.to_owned(), 0, length)]).await;
    evidence_in(path, reads.remove(0))
}

/// What [`read_evidence`] returns for a result of [`read_with_retries`].
pub(crate) fn evidence_in(path: &Path, read: PartRead) -> io::Result<Vec<u8>> {
    match read {
        Ok((bytes, _)) => Ok(bytes),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) if is_media_error(&error) => {
            tracing::warn!(
                path = %path.display(),
                "startup cannot use this file to look for lost or outdated files: {error}; check the disk"
            );
            Ok(Vec::new())
        }
        Err(error) => Err(error),
    }
}
