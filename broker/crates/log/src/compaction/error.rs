//! Why a compaction was aborted.

use std::io;
use std::path::{Path, PathBuf};

use crate::segments::Segment;
use crate::{LogFailure, ReadError};

#[derive(Debug)]
pub(super) enum CleanerError {
    /// The shard is shutting down, the log directory has failed, or the log was deleted or
    /// truncated.
    Ended,
    /// The log cannot be read. It is not retried until the broker restarts.
    Uncleanable {
        path: PathBuf,
        position: u64,
        reason: String,
    },
    /// The log is corrupt. It is retried after its repair.
    Damaged(ReadError),
    /// The disk has no space for the cleaned segment. Retried later.
    DiskFull(PathBuf),
    /// A write, sync or rename failed.
    Failed(LogFailure),
}

impl CleanerError {
    pub(super) fn uncleanable(path: &Path, position: u64, reason: impl ToString) -> CleanerError {
        CleanerError::Uncleanable {
            path: path.to_owned(),
            position,
            reason: reason.to_string(),
        }
    }

    pub(super) fn damaged(path: &Path, position: u64, reason: impl ToString) -> CleanerError {
        CleanerError::Damaged(ReadError::Corrupt {
            path: path.to_owned(),
            position,
            reason: reason.to_string(),
        })
    }

    /// Classifies a failure to open a segment. It is harmless if the segment was retired
    /// concurrently.
    pub(super) fn not_opened(segment: &Segment, error: &io::Error) -> CleanerError {
        match segment.is_retired() {
            true => CleanerError::Ended,
            false => CleanerError::uncleanable(segment.path(), 0, error),
        }
    }

    /// Classifies a failure to rebuild a transaction index. Without the index, aborted records
    /// would be treated as committed.
    pub(super) fn from_txn_index_error(error: ReadError) -> CleanerError {
        let needed = "cannot rebuild the transaction index";
        match error {
            // The log start offset advanced concurrently.
            ReadError::OutOfRange { .. } => CleanerError::Ended,
            ReadError::Corrupt {
                path,
                position,
                reason,
            } => CleanerError::damaged(&path, position, format!("{needed}: {reason}")),
            ReadError::Io { path, source } => {
                CleanerError::uncleanable(&path, 0, format!("{needed}: {source}"))
            }
        }
    }

    /// Classifies the error of an operation that modifies the disk.
    pub(super) fn failed(operation: &'static str, path: &Path, error: &io::Error) -> CleanerError {
        if error.kind() == io::ErrorKind::StorageFull {
            return CleanerError::DiskFull(path.to_owned());
        }
        CleanerError::Failed(LogFailure::new(operation, path, error))
    }
}

impl From<LogFailure> for CleanerError {
    /// The log directory has already failed and logged the reason.
    fn from(_: LogFailure) -> CleanerError {
        CleanerError::Ended
    }
}
