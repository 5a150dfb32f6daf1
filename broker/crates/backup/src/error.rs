//! Why a step failed.

use corelog_objects::{DeleteError, StoreError};
use corelog_protocol::PartitionIndex;
use corelog_remote::{FileError, TrailerError};

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Delete(#[from] DeleteError),
    #[error("cannot read {key}: {cause}")]
    File { key: String, cause: FileError },
    #[error(
        "cannot read {key}: {cause}. Replace it with an intact copy, or move it away to restore without it"
    )]
    Object { key: String, cause: TrailerError },
    #[error("{0} holds too many objects")]
    TooManyObjects(String),
    #[error(
        "the store has a snapshot of a later metadata offset, {0}: another controller has taken \
         over, or an earlier cluster had this `cluster.id`, and this one needs its own"
    )]
    LaterSnapshot(String),
    #[error("too many deleted copies of this log await their removal: choose another name")]
    NoLogId,
    #[error("the store does not list all copies of partition {0}: repeat the restore")]
    IncompleteCopy(PartitionIndex),
}
