//! Why work on the object store has failed, and the pause before it is tried again.

use std::time::Duration;

use corelog_backup::BackupError;
use corelog_log::ReadError;
use corelog_objects::{DeleteError, StoreError};
use corelog_protocol::{ErrorCode, LeaderEpoch, Offset};
use corelog_remote::{BuildError, FileError, TopicFileError};
use corelog_types::ApiError;

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("this node has no object store: set `remote.log.storage.url` as on the other nodes")]
    NoStore,
    #[error("{0}")]
    Settings(String),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Delete(#[from] DeleteError),
    #[error(
        "{0}; check that `remote.log.storage.url` names the same object store on all nodes, and \
         that it is mounted"
    )]
    NoTopicFile(StoreError),
    #[error(transparent)]
    TopicFile(#[from] TopicFileError),
    #[error(
        "another cluster has renewed the object store's lease (the right to write there), so this \
         one only reads there: one is a copy of the other, or this one has returned to a backup. \
         To take over, stop the other, save its later records with `corelog remote restore URL \
         --topic TOPIC --as TOPIC-later`, and run `corelog config set --cluster \
         remote.log.lease.takeover={code}` with the code that is shown here by then. To fork, \
         copy the bucket (if the other runs, twice and without deleting, or merged objects may be \
         missed), restart all nodes of this cluster with the copy as `remote.log.storage.url`, and \
         only then set the code"
    )]
    LeaseLost { code: String },
    #[error(
        "another cluster has the object store's lease (the right to write there), so this one \
         only reads there: this cluster was started from a backup from before feature level 7. \
         After `corelog cluster upgrade --finalize`, `/health` says how to take over or to fork"
    )]
    LeaseAboveLevel,
    #[error(
        "the store lacks this cluster's lease, which permits it to write to the object store; \
         check that `remote.log.storage.url` names the same store on all nodes, and that it is \
         mounted"
    )]
    NoLease,
    #[error(
        "no controller has confirmed this cluster's lease (its right to write) in this node's \
         object store; check the controller's `/health`, and that `remote.log.storage.url` names \
         the same store on all nodes"
    )]
    LeaseUnconfirmed,
    #[error(
        "the metadata could not record the object store's lease (which cluster may write there): \
         {0}"
    )]
    LeaseUnrecorded(String),
    #[error(
        "this node cannot check the object store's lease (which cluster may write there) until it \
         has caught up with the controller: {0}"
    )]
    LeaseUnchecked(String),
    #[error(
        "deletions in the object store are delayed, in case this cluster is a copy of one that \
         still needs the objects"
    )]
    DeletionsHeld,
    /// What the node's `LeaseKeeper` reports.
    #[error("{0}")]
    Lease(String),
    #[error("the object store has not answered for {} s", .0.as_secs())]
    Silent(Duration),
    /// Recorded offsets up to `end` cannot be read.
    #[error(
        "{cause}. Put an intact copy back. {}", way_past(*.end)
    )]
    Lost { cause: String, end: Offset },
    #[error(
        "{cause}. The objects that it was to replace are kept. \
         Delete nothing, and find out why the store has damaged it"
    )]
    DamagedReplacement { cause: String, end: Offset },
    #[error(
        "{0}. No consumer reads this object, but it may hold records that this log lacks. Put an \
         intact copy back, or move it out of the store and keep it"
    )]
    DamagedUnrecorded(String),
    #[error(
        "each download of {0} is damaged in a different way: check the network to the object \
         store"
    )]
    DamagedInTransit(String),
    #[error("offset {0} has just been deleted: try again")]
    Deleted(Offset),
    /// A reader looks its offset up again.
    #[error(
        "the object that holds these tiered records has just been replaced by another: try again"
    )]
    Replaced,
    #[error("{key} cannot be read: {error}")]
    ProducerSnapshot { key: String, error: FileError },
    /// A leader that is deposed, and does not know it yet, meets this too.
    #[error(
        "the object store has records of leader epoch {epoch} that this log lacks, as after a \
         broker was restored from a backup. If this lasts, save them with `corelog remote restore \
         URL --topic TOPIC --as TOPIC-later`, and then switch the topic's tiering off and on"
    )]
    LaterHistory { epoch: LeaderEpoch },
    #[error(
        "the object store has records up to offset {0}, which are not committed on this replica"
    )]
    AheadOfLog(Offset),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Build(#[from] BuildError),
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error("cannot start a thread: {0}")]
    NoThread(#[from] std::io::Error),
    /// The leadership or the log has ended, or has not begun.
    #[error("this replica does not lead the partition")]
    NotLeader,
}

/// How consumers get past unreadable offsets, which end at `end`.
pub(crate) fn way_past(end: Offset) -> String {
    format!(
        "A group that cannot wait skips these offsets with `corelog group reset-offsets GROUP \
         --topic TOPIC:PARTITION --to-offset {end} --execute`. Deleting the records before offset \
         {end} with DeleteRecords would also remove those that are intact"
    )
}

impl From<&Failure> for ApiError {
    /// Never OFFSET_OUT_OF_RANGE, on which a consumer skips, and never CORRUPT_MESSAGE, which
    /// blames the local replica.
    fn from(failure: &Failure) -> Self {
        let code = match failure {
            Failure::NotLeader => ErrorCode::NotLeaderOrFollower,
            _ => ErrorCode::KafkaStorageError,
        };
        ApiError::new(code, format!("tiered storage: {failure}"))
    }
}

/// Doubles with each failure in a row.
#[derive(Debug, Default)]
pub(crate) struct Backoff(Duration);

impl Backoff {
    pub(crate) fn after_failure(&mut self) -> Duration {
        self.0 = (2 * self.0).clamp(BACKOFF_MIN, BACKOFF_MAX);
        self.0
    }
}
