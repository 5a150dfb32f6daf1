//! Tiered storage: the names, formats and rules of a partition's old records in an object store.
//! No I/O, so the broker and the tools share it. `broker/docs/on_disk_format.md` shows the bytes.
//!
//! Invariants:
//! - The names in the bucket are the only list of objects.
//! - An object *counts* unless one of a higher leader epoch begins before its end. Otherwise it is
//!   *void*: a deposed leader put it, and never recorded it.
//! - The metadata records each partition's remote start and end, called `recorded` here. Only the
//!   offsets between them are served.

mod builder;
pub mod canary;
mod checked_json;
mod group_offsets;
mod layout;
mod object_list;
mod object_name;
mod restore;
mod retention;
mod snapshot;
mod topic_file;
mod trailer;

pub use builder::{BuildError, BuiltObject, OBJECT_BYTES, ObjectBuilder, PIECE_BYTES};
pub use checked_json::FileError;
pub use group_offsets::{GroupsFile, StoredGroup, StoredOffset};
pub use layout::{ClusterPrefix, InvalidLogId, LogId, LogPrefix};
pub use object_list::{ObjectList, deletable};
pub use object_name::{ObjectName, RemoteObject};
pub use restore::{
    Catalog, ChoiceError, GroupCommit, LogState, PartitionPlan, RestoreOptions, RestoredOffsets,
    Source, StoredLog, TopicPlan, Warning, copy_log_ids, group_commits,
};
pub use retention::RemoteRetention;
pub use snapshot::{
    ClusterSnapshot, SNAPSHOT_INTERVAL, SNAPSHOTS_KEPT, SnapshotTopic, expired_snapshots,
};
pub use topic_file::{TopicFile, TopicFileError};
pub use trailer::{AbortedTransaction, Damage, Piece, Trailer, TrailerError};

#[cfg(test)]
mod tests;
