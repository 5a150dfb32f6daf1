//! The log's error types, one enum per operation.

use std::io;
use std::path::{Path, PathBuf};

use corelog_protocol::Offset;
use corelog_runtime::{is_full, is_media_error, is_out_of_descriptors};
use corelog_types::TopicPartition;

use super::canary::{Canary, is_planted};
use super::paths::JOURNAL_FOLDER;

const MISSING_FILE: &str = "No such file or directory (os error 2)";
const OWNER_REMEDY: &str = "; the data directory and its files must belong to the broker's user";

/// Why a log directory stopped accepting writes. The failure lasts until the broker restarts: after
/// a failed write or fsync the disk's contents are unknown, and a successful retry proves nothing
/// about the pages that were lost.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{operation} of {} failed: {reason}; the log directory accepts no writes until the broker is restarted", .path.display())]
pub struct LogFailure {
    /// The operation, such as "write" or "sync".
    pub operation: &'static str,
    /// The file or directory.
    pub path: PathBuf,
    /// The error of the operating system.
    pub reason: String,
}

impl LogFailure {
    pub(crate) fn new(operation: &'static str, path: &Path, error: &io::Error) -> LogFailure {
        LogFailure {
            operation,
            path: path.to_owned(),
            reason: match error.kind() {
                io::ErrorKind::NotFound => MISSING_FILE.to_owned(),
                io::ErrorKind::PermissionDenied => format!("{error}{OWNER_REMEDY}"),
                _ => error.to_string(),
            },
        }
    }

    /// A file or a directory has disappeared. The disk itself has reported no error.
    #[doc(hidden)]
    pub fn is_missing_file(&self) -> bool {
        self.reason == MISSING_FILE
    }

    /// The error for callers that were still waiting when the logs were closed.
    pub(crate) fn closed() -> LogFailure {
        LogFailure {
            operation: "flush",
            path: PathBuf::from(JOURNAL_FOLDER),
            reason: "the log was closed".to_owned(),
        }
    }
}

/// Opening, deleting or closing a log failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// The log directory has stopped.
    #[error(transparent)]
    Stopped(#[from] LogFailure),
    /// A file or directory could not be used.
    #[error("cannot {operation} {}: {source}", .path.display())]
    Io {
        /// The operation.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The options contradict each other.
    #[error("{0}")]
    Options(String),
    /// The disk has no space for the commit journal.
    #[error("no space left for the commit journal: a shard needs {files} files, {} bytes in all, and {free_bytes} are free; free some space, or set less than journal.file.bytes={file_bytes}", .file_bytes * *.files as u64)]
    NoRoomForJournal {
        /// Bytes of one file.
        file_bytes: u64,
        /// The fewest files that a shard can work with.
        files: usize,
        /// The file system's free space.
        free_bytes: u64,
    },
    /// Never returned: an idle log takes nothing of `shard.memory.bytes`.
    #[error(
        "there is no memory for another partition with records beside the {open} that are open on \
         this core: raise shard.memory.bytes and restart the broker"
    )]
    TooManyLogs {
        /// Logs that are open.
        open: usize,
    },
    /// The directory belongs to another topic.
    #[error("{} belongs to topic id {found}, not {expected}: move it away from `data`, and restart the broker. To keep its records, produce again what `corelog log dump --records` prints of it", .path.display())]
    ForeignFolder {
        /// The partition's directory.
        path: PathBuf,
        /// The id that `partition.metadata` names.
        found: String,
        /// The id that the metadata names.
        expected: String,
    },
    /// The segments are missing or corrupt. No file was changed.
    #[error("the log of {topic_partition} is suspect: {reason}")]
    Suspect {
        /// The partition.
        topic_partition: TopicPartition,
        /// A description of the problem.
        reason: String,
    },
}

impl LogError {
    /// Whether the disk was full or the process was out of file descriptors, so that a retry may
    /// succeed.
    #[doc(hidden)]
    pub fn is_retriable(&self) -> bool {
        let passes = |source: &io::Error| is_full(source) || is_out_of_descriptors(source);
        matches!(self, LogError::Io { source, .. } if passes(source))
    }

    /// The disk cannot read a file of the partition.
    #[doc(hidden)]
    pub fn is_unreadable(&self) -> bool {
        matches!(self, LogError::Io { operation: "read" | "list", source, .. } if is_media_error(source))
    }

    /// Whether a file or directory was removed concurrently.
    #[doc(hidden)]
    pub fn is_removal(&self) -> bool {
        use io::ErrorKind::{Interrupted, NotFound};
        matches!(self, LogError::Io { source, .. } if matches!(source.kind(), NotFound | Interrupted))
    }

    pub(crate) fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> LogError {
        let path = path.to_owned();
        move |source| LogError::Io {
            operation,
            path,
            source,
        }
    }
}

/// An append was rejected; nothing was stored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AppendError {
    /// The log directory has stopped.
    #[error(transparent)]
    Stopped(#[from] LogFailure),
    /// The disk is full. Reads continue, and appends resume once there is free space.
    #[error("no space left on the broker's disk for {} ({bytes} more bytes): delete topics or records, or make room; reads go on", .path.display())]
    DiskFull {
        /// The segment.
        path: PathBuf,
        /// How much was asked for.
        bytes: u64,
    },
    /// The caller took the batches back while the append waited.
    #[error("the append was abandoned while it waited for the disk or for memory")]
    Revoked,
    /// A batch does not fit a segment.
    #[error("a batch of {bytes} bytes does not fit segment.bytes={limit}")]
    TooLarge {
        /// The batch's size.
        bytes: usize,
        /// The topic's `segment.bytes`.
        limit: u64,
    },
    /// The bytes are not whole batches, or offsets do not follow the log end.
    #[error("the data is not whole record batches: {0}")]
    Malformed(String),
    /// The partition was deleted meanwhile.
    #[error("the partition was deleted")]
    Deleted,
}

/// Advancing the log start offset or truncating the log failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RearrangeError {
    /// The log directory has stopped.
    #[error(transparent)]
    Stopped(#[from] LogFailure),
    /// The offset is not in the log.
    #[error(
        "offset {asked} is outside the log, which holds {log_start} up to, but not including, {log_end}"
    )]
    OutOfRange {
        /// The offset asked for.
        asked: Offset,
        /// The log start offset.
        log_start: Offset,
        /// The log end offset.
        log_end: Offset,
    },
    /// The truncation point could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The partition was deleted meanwhile.
    #[error("the partition was deleted")]
    Deleted,
}

/// A read failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The offset is not in the log.
    #[error(
        "offset {asked} is outside the log, which holds {log_start} up to, but not including, {log_end}"
    )]
    OutOfRange {
        /// The offset asked for.
        asked: Offset,
        /// The log start offset.
        log_start: Offset,
        /// The log end offset.
        log_end: Offset,
    },
    /// The bytes on disk are not what was written.
    #[error("{} is corrupt at byte {position}: {reason}", .path.display())]
    Corrupt {
        /// The segment.
        path: PathBuf,
        /// The byte position in the file.
        position: u64,
        /// A description of the problem.
        reason: String,
    },
    /// The file could not be read.
    #[error("cannot read {}: {source}", .path.display())]
    Io {
        /// The segment.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

impl ReadError {
    /// Whether the data is lost on this disk: it returned wrong bytes or a media error.
    #[doc(hidden)]
    pub fn is_corruption(&self) -> bool {
        match self {
            ReadError::OutOfRange { .. } => false,
            ReadError::Corrupt { .. } => true,
            ReadError::Io { source, .. } => {
                is_media_error(source) && !is_planted(Canary::MediaErrorIgnored)
            }
        }
    }
}

/// Recovery could not determine the state of the logs.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// A file could not be used.
    #[error("cannot {operation} {}: {source}{}", .path.display(), remedy(operation, source))]
    Io {
        /// The operation.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A checkpoint that must exist is missing or damaged. Treating it as empty would throw
    /// acknowledged records away.
    #[error("the checkpoint {} is {problem}; restore it from a backup of the data directory, or move the directory away to start empty. Copy the directory first: a backup's checkpoint discards all newer records, which `corelog log dump --records COPY` then still shows", .path.display())]
    Checkpoint {
        /// The file.
        path: PathBuf,
        /// "missing", or what is wrong with it.
        problem: String,
    },
    /// Another version of the broker wrote the checkpoint. Nothing is wrong with the directory.
    #[error("the checkpoint {} has format {found}, which this version of Corelog does not read; start the version that wrote it, or a newer one: nothing was lost", .path.display())]
    OtherFormat {
        /// The file.
        path: PathBuf,
        /// The format that it names.
        found: u16,
    },
}

fn remedy(operation: &str, error: &io::Error) -> &'static str {
    if is_full(error) {
        "; make room on the disk and start again: nothing was lost"
    } else if writes_nothing(operation) {
        "; check the disk and the file's permissions, and start again: nothing was given up. For a \
         bad sector, see \"Unreadable files\" in the manual's faults.md"
    } else if error.kind() == io::ErrorKind::PermissionDenied {
        OWNER_REMEDY
    } else {
        ""
    }
}

fn writes_nothing(operation: &str) -> bool {
    matches!(operation, "read" | "list" | "stat" | "open")
}

impl RecoveryError {
    /// Whether the disk may have lost writes that it had completed.
    pub(crate) fn is_write_failure(&self) -> bool {
        matches!(self, RecoveryError::Io { operation, .. } if !writes_nothing(operation))
    }

    pub(crate) fn io(
        operation: &'static str,
        path: &Path,
    ) -> impl FnOnce(io::Error) -> RecoveryError {
        let path = path.to_owned();
        move |source| RecoveryError::Io {
            operation,
            path,
            source,
        }
    }
}
