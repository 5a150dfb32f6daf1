//! Errors from opening the data directory.

use std::io;

use corelog_config::ByteSize;
use corelog_protocol::BrokerId;
use corelog_runtime::is_media_error;

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DataDirError {
    #[error("cannot {what} `{path}`: {source}{}", remedy(source))]
    Io {
        what: &'static str,
        path: String,
        source: io::Error,
    },
    #[error(
        "data directory `{path}` is in use by process {}: stop that broker, or choose another directory \
         with --data-dir",
        pid.as_deref().unwrap_or("unknown")
    )]
    InUse { path: String, pid: Option<String> },
    #[error(
        "`{path}` is missing although the directory was used before (there is `{found}`): restore the \
         file, or choose another directory with --data-dir"
    )]
    MetaMissing { path: String, found: String },
    #[error(
        "`{path}` holds partitions of Corelog's, and `journal`, `metadata` and `meta.properties` \
         are missing beside it: those hold records and topics too, so restore them, or choose \
         another directory with --data-dir. Copy the directory first: a backup's `journal` discards \
         all newer records, which `corelog log dump --records COPY` then still shows"
    )]
    OnlyData { path: String },
    #[error("`{path}` cannot be used: {reason}")]
    Meta { path: String, reason: String },
    #[error(
        "`{path}` is a data directory of Apache Kafka's and stays as it is: choose another one with \
         --data-dir, stop Kafka, copy the directories of its partitions (such as orders-0) into `import` \
         there, and start again"
    )]
    Kafkas { path: String },
    #[error("Kafka is at work in `{path}`: stop Kafka, then start this broker again")]
    KafkaAtWork { path: String },
    #[error(
        "data directory `{path}` was written in format {found}, this broker knows formats up to \
         {newest}: start a newer broker"
    )]
    NewerFormat {
        path: String,
        found: u32,
        newest: u32,
    },
    #[error(
        "no space left for the commit journals in `{path}`: they take {needed} at least \
         (journal.files={files}, cores={shards}), and {free} are free: make room, or lower one of \
         the two settings"
    )]
    NoRoomForJournals {
        path: String,
        shards: u16,
        files: usize,
        needed: ByteSize,
        free: ByteSize,
    },
    #[error(
        "data directory `{path}` belongs to broker {found}, but `broker.id` is {configured}: set it to \
         {found}, or choose another directory with --data-dir"
    )]
    OtherBroker {
        path: String,
        found: BrokerId,
        configured: BrokerId,
    },
    #[error(
        "data directory `{path}` belongs to cluster `{found}`, but `cluster.id` is `{configured}`: \
         unset it, or choose another directory with --data-dir"
    )]
    OtherCluster {
        path: String,
        found: String,
        configured: String,
    },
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
