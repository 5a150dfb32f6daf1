//! Errors of the metadata store.

use std::io;

use corelog_metadata::{ApplyError, RecordError};
use corelog_protocol::BrokerId;
use corelog_runtime::{is_full, is_media_error};

use super::ENTRY_BYTES_MAX;
use super::snapshot::VERSION;

/// Why metadata could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum MetadataError {
    #[error("{}{}", .0, remedy(.0))]
    Io(#[from] io::Error),
    #[error("the metadata snapshot cannot be used: {error}")]
    Snapshot {
        #[from]
        error: SnapshotError,
    },
    #[error(
        "metadata/snapshot is missing although the data directory was used before (there is `{found}`): \
         restore `metadata` and run `corelog cluster recover`, if this is the only node; \
         or, if this node belongs to a cluster, list the others in `cluster.nodes`, and it \
         copies theirs; or start with an empty data directory, and lose the partitions of this one"
    )]
    SnapshotMissing { found: String },
    #[error("the metadata snapshot names the log file `{name}`, which is missing")]
    LogMissing { name: String },
    #[error(
        "{path} is damaged at byte {position}: {reason}; a good entry follows at byte \
         {good_position}, so this is not a torn write"
    )]
    Damaged {
        path: String,
        position: u64,
        reason: String,
        good_position: u64,
    },
    #[error(
        "{path} cannot be read at byte {position}: {reason}. If a newer broker wrote it, start that one"
    )]
    Unreadable {
        path: String,
        position: u64,
        reason: String,
    },
    #[error("entry {index} of the metadata log {reason}")]
    Entry { index: u64, reason: String },
    #[error("a record of the metadata log is inconsistent with those before it: {0}")]
    Apply(#[from] ApplyError),
    #[error(
        "the data folder belongs to cluster `{expected}`, but its metadata to cluster `{found}`"
    )]
    OtherCluster { expected: String, found: String },
    #[error(
        "`metadata` was copied from another data folder (of broker {broker}), and two nodes must \
         not vote as one: put this folder's own `metadata` back, or run `corelog cluster recover \
         --join` on it"
    )]
    OtherDirectory { broker: BrokerId },
    #[error(
        "this data directory waits to join cluster `{cluster_id}` again: list a running node of \
         that cluster in `cluster.nodes`"
    )]
    MustJoin { cluster_id: String },
    #[error(
        "{bytes} bytes of metadata are more than the {ENTRY_BYTES_MAX} allowed in one change: ask \
         for fewer topics or partitions at once"
    )]
    TooLarge { bytes: usize },
    /// An earlier write or fsync failed, so the state on disk is unknown.
    #[error("metadata is no longer written since an error: {cause}; restart this node")]
    Stopped { cause: String },
}

impl MetadataError {
    /// The disk is full. Nothing was changed, and the store stays usable.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Io(error) if is_full(error))
    }

    /// Describes the error if files are corrupt or missing. Files of a newer broker or of another
    /// data directory do not count.
    pub(crate) fn damage(&self) -> Option<String> {
        use SnapshotError::{Contents, Header, Length};
        match self {
            Self::SnapshotMissing { .. } => Some("metadata/snapshot is missing".to_owned()),
            Self::Snapshot {
                error: Length { .. } | Header | Contents,
            }
            | Self::LogMissing { .. }
            | Self::Damaged { .. }
            | Self::Entry { .. } => Some(self.to_string()),
            _ => None,
        }
    }
}

/// Why a metadata snapshot cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error("the snapshot is {found} bytes long, but its header says {expected}")]
    Length { found: u64, expected: u64 },
    #[error("the snapshot's header is damaged")]
    Header,
    #[error("the snapshot's contents are damaged")]
    Contents,
    #[error(
        "the snapshot has version {found}, this broker reads up to {VERSION}: a newer broker \
         wrote it"
    )]
    Version { found: u16 },
    #[error("record {position}: {error}")]
    Record {
        position: u32,
        #[source]
        error: RecordError,
    },
    #[error("{count} bytes are left over after the snapshot's last record")]
    LeftOver { count: usize },
    #[error(transparent)]
    Apply(#[from] ApplyError),
}

fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "; the data directory and its files must belong to the broker's user"
        }
        _ if is_media_error(error) => "; check the disk, and start again",
        _ => "",
    }
}
