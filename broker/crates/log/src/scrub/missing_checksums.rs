//! Computes the checksums that a segment with offset gaps lacks, so that reads notice if a base
//! offset is corrupted later.
//!
//! An import, a restart, a truncation, a crash and a repair all leave batches without them. They are
//! computed only from batches that pass every other check: a checksum of a corrupt header would
//! reject the intact batch of a repair.

use std::rc::Rc;

use corelog_log_scheduler::IoClass;
use corelog_runtime::SpacePriority;

use super::reader::{PacedReader, failed};
use super::{RepairError, Scrub, finish_segment, scan};
use crate::partition::PartitionLog;
use crate::segments::checksums::{self, FileError};
use crate::segments::{Checksums, Segment};

pub(super) async fn complete_checksums(log: &PartitionLog) -> Result<(), RepairError> {
    let pending: Vec<Rc<Segment>> = {
        let state = log.state();
        let among_gaps = state.segments().range(..state.gaps().end).map(|it| it.1);
        among_gaps
            .filter(|it| it.may_lack_checksums())
            .cloned()
            .collect()
    };
    let mut result = Ok(());
    for segment in pending {
        if !log.corrupt_segments().contains_key(&segment.base_offset()) {
            result = result.and(complete(log, &segment).await);
        }
    }
    result
}

async fn complete(log: &PartitionLog, segment: &Segment) -> Result<(), RepairError> {
    let base = segment.base_offset();
    while let Some(mut reader) = PacedReader::open(log, base, IoClass::Scrub).await {
        let stored = match reader.is_closed {
            true => checksums::read_fitting(&log.resources.storage, &reader.segment).await,
            // The next checkpoint closes it.
            false if reader.segment.is_sealed() => break,
            false => Ok(None),
        };
        let stored = match stored {
            Ok(stored) if stored.as_ref().is_none_or(|it| it.covered_from() > 0) => stored,
            Err(FileError::Unreadable(error)) => return Err(failed(segment.path(), error)),
            // The scrub decides about a corrupt file.
            _ => return mark_examined(&reader),
        };
        let headers = scan::intact_headers(&mut reader, stored.as_ref()).await?;
        reader.release_memory();
        reader.check_current()?;
        let Some(headers) = headers else {
            return log.scrub_segment(base).await.map(drop);
        };
        if !reader.is_closed && !headers.gaps.is_empty() {
            // Only a closed segment has a file, which outlasts the next restart.
            finish_segment(log, base).await?;
            reader.check_current()?;
            continue;
        }
        // Without a manifest, startup takes such a file as proof that the segment has lost its end.
        let would_mislead =
            headers.end_offset < reader.end_offset && log.state().config().compaction.is_none();
        if reader.is_closed && !would_mislead {
            store(&reader, headers.checksums).await?;
        }
        return mark_examined(&reader);
    }
    Ok(())
}

fn mark_examined(reader: &PacedReader<'_>) -> Result<(), RepairError> {
    reader.check_current()?;
    let was_closed_meanwhile = reader.segment.is_sealed() && !reader.is_closed;
    reader
        .segment
        .are_checksums_examined
        .set(!was_closed_meanwhile);
    Ok(())
}

/// If the file cannot be written, the checksums stay in memory.
async fn store(reader: &PacedReader<'_>, computed: Checksums) -> Result<(), RepairError> {
    let (log, segment) = (reader.log, &reader.segment);
    let _files = reader.lock_files().await?;
    let _no_truncation = log.segments_lock.acquire(1).await;
    reader.check_current()?;
    segment.checksums.replace(computed);
    let Some((path, bytes)) = segment.checksums_file() else {
        return Ok(());
    };
    let storage = &log.resources.storage;
    let written = storage
        .replace_with_space(SpacePriority::Records, &path, &bytes)
        .await;
    segment.base_offsets.clear();
    written.map_err(|error| failed(&path, error))?;
    segment.release_checksums();
    Ok(())
}
