//! Why a compaction was aborted.

use std::io;
use std::path::{Path, PathBuf};

use crate::segments::Segment;
use crate::{LogFailure, ReadError};

#[derive(Debug)]
pub(super) enum Stop {
    /// The shard is shutting down, the log directory has failed, or the log was deleted or
    /// truncated.
    Ended,
    /// The log cannot be read. It is not retried until the broker restarts.
    Uncleanable {
        path: PathBuf,
        position: u64,
        reason: String,
    },
    /// Like `Uncleanable`, but caused by corruption, which is reported to the replica.
    Damaged(ReadError),
    /// The disk has no space for the cleaned segment. Retried later.
    DiskFull(PathBuf),
    /// A write, sync or rename failed.
    Failed(LogFailure),
}

impl Stop {
    pub(super) fn uncleanable(path: &Path, position: u64, reason: impl ToString) -> Stop {
        Stop::Uncleanable {
            path: path.to_owned(),
            position,
            reason: reason.to_string(),
        }
    }

    pub(super) fn damaged(path: &Path, position: u64, reason: impl ToString) -> Stop {
        Stop::Damaged(ReadError::Corrupt {
            path: path.to_owned(),
            position,
            reason: reason.to_string(),
        })
    }

    /// Classifies a failure to open a segment. It is harmless if the segment was retired
    /// concurrently.
    pub(super) fn not_opened(segment: &Segment, error: &io::Error) -> Stop {
        match segment.is_retired() {
            true => Stop::Ended,
            false => Stop::uncleanable(segment.path(), 0, error),
        }
    }

    /// Classifies a failure to rebuild a transaction index. Without the index, aborted records
    /// would be treated as committed.
    pub(super) fn no_list(error: ReadError) -> Stop {
        let needed = "cannot rebuild the transaction index";
        match error {
            // The log start offset advanced concurrently.
            ReadError::OutOfRange { .. } => Stop::Ended,
            ReadError::Corrupt {
                path,
                position,
                reason,
            } => Stop::damaged(&path, position, format!("{needed}: {reason}")),
            ReadError::Io { path, source } => {
                Stop::uncleanable(&path, 0, format!("{needed}: {source}"))
            }
        }
    }

    /// Classifies the error of an operation that modifies the disk.
    pub(super) fn failed(operation: &'static str, path: &Path, error: &io::Error) -> Stop {
        if error.kind() == io::ErrorKind::StorageFull {
            return Stop::DiskFull(path.to_owned());
        }
        Stop::Failed(LogFailure::new(operation, path, error))
    }
}

impl From<LogFailure> for Stop {
    /// The log directory has already failed and logged the reason.
    fn from(_: LogFailure) -> Stop {
        Stop::Ended
    }
}
