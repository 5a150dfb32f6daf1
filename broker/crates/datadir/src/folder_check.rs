//! Runs the startup checks on a data directory's `meta.properties` and `metadata/`, for
//! `corelog log verify`.
//!
//! Read-only and lock-free, so it also works on a backup and beside a running broker.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use corelog_collections::InsertAll;
use corelog_controller::{Member, MetadataError, OfflineStore};
use corelog_log::inspect::{DATA_FOLDER, JOURNAL_FOLDER};
use corelog_metadata::{MetadataImage, cluster_id};
use corelog_protocol::{BrokerId, TopicId};
use corelog_runtime::{ExecutorOptions, Storage, launch_shard};
use corelog_types::TopicPartition;

use crate::data_dir::{DataDirError, read_properties};

const PROPERTIES: &str = "meta.properties";
const METADATA_DIR: &str = "metadata";
const SNAPSHOT: &str = "metadata/snapshot";

/// The replica assignment in a data directory's committed metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Assignment {
    /// The partitions with a replica on this broker, each with its directory name.
    pub here: BTreeMap<TopicPartition, String>,
    /// Those of `here` that have replicas on other brokers too.
    #[doc(hidden)]
    pub replicated: BTreeSet<TopicPartition>,
    /// The partitions that are on other brokers only.
    pub elsewhere: BTreeSet<TopicPartition>,
    /// Deleted topics that a journal may still reference.
    pub deleted: BTreeSet<TopicId>,
}

/// Why [`check_metadata`] found no [`Assignment`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CheckError {
    /// A broker cannot use this file or directory.
    #[error("{problem}")]
    Damaged { path: PathBuf, problem: String },
    /// This machine cannot read the metadata, for example without direct I/O. It may be intact.
    #[error("the metadata was not checked: {cause}")]
    NotChecked { path: PathBuf, cause: String },
}

/// Reads a data directory's identity and metadata. `None` if it has never been a cluster member.
pub fn check_metadata(dir: &Path) -> Result<Option<Assignment>, CheckError> {
    let damaged = |name: &str, problem: String| CheckError::Damaged {
        path: dir.join(name),
        problem,
    };
    let used = [JOURNAL_FOLDER, DATA_FOLDER].map(|name| has_entries(&dir.join(name)));
    let has_records = used.contains(&true);
    let properties = match read_properties(dir) {
        Ok(Some(properties)) => properties,
        Ok(None) if !has_records && !has_entries(&dir.join(METADATA_DIR)) => return Ok(None),
        Ok(None) => return Err(damaged(PROPERTIES, "it is missing".to_owned())),
        Err(DataDirError::Meta { reason, .. }) => return Err(damaged(PROPERTIES, reason)),
        Err(error) => return Err(damaged(PROPERTIES, error.to_string())),
    };
    let this = Member {
        broker: properties.node_id,
        directory: properties.directory(),
        wants_vote: true,
    };
    let options = ExecutorOptions {
        name: "metadata".to_owned(),
        ..ExecutorOptions::default()
    };
    let root = dir.to_owned();
    let thread = launch_shard(options, move || async move {
        let storage = Storage::real(root).await?;
        Ok(read(&storage, this, has_records).await)
    });
    let ended = thread.and_then(|thread| thread.join()).flatten();
    let not_checked = |cause: std::io::Error| CheckError::NotChecked {
        path: dir.join(METADATA_DIR),
        cause: cause.to_string(),
    };
    match ended.map_err(not_checked)? {
        Ok(assignment) => Ok(assignment),
        // The file system has no direct I/O.
        Err(MetadataError::Io(error)) if error.kind() == ErrorKind::InvalidInput => {
            Err(not_checked(error))
        }
        Err(error @ (MetadataError::Snapshot { .. } | MetadataError::SnapshotMissing { .. })) => {
            Err(damaged(SNAPSHOT, error.to_string()))
        }
        Err(error) => Err(damaged(METADATA_DIR, error.to_string())),
    }
}

async fn read(
    storage: &Storage,
    this: Member,
    has_records: bool,
) -> Result<Option<Assignment>, MetadataError> {
    let named = cluster_id::read(storage).await?;
    if !storage.exists(Path::new(SNAPSHOT)).await? {
        let found = match (has_records, named.was_adopted) {
            (true, _) => "journal or data",
            (false, true) => "a cluster's id in meta.properties",
            (false, false) => return Ok(None),
        };
        let found = found.to_owned();
        return Err(MetadataError::SnapshotMissing { found });
    }
    let stored = OfflineStore::read(storage, this).await?;
    if let Some(expected) = named.id.filter(|id| id != stored.cluster_id()) {
        let found = stored.cluster_id().to_owned();
        return Err(MetadataError::OtherCluster { expected, found });
    }
    if let Some(broker) = stored.copied_from() {
        return Err(MetadataError::OtherDirectory { broker });
    }
    let committed = stored.committed();
    // A new node that has received nothing yet knows no topics.
    let assignment = || Assignment::of(&committed.image, this.broker);
    Ok(committed.id.is_some().then(assignment))
}

impl Assignment {
    fn of(image: &MetadataImage, broker: BrokerId) -> Self {
        let mut assignment = Self {
            deleted: image.deleted_topic_ids().insert_all(),
            ..Self::default()
        };
        for topic in image.topics() {
            for (index, partition) in topic.indexed_partitions() {
                let id = TopicPartition {
                    topic_id: topic.id,
                    partition: index,
                };
                if partition.replicas.contains(&broker) {
                    assignment.here.insert(id, topic.partition_dir_name(index));
                    if partition.replicas.len() > 1 {
                        assignment.replicated.insert(id);
                    }
                } else {
                    assignment.elsewhere.insert(id);
                }
            }
        }
        assignment
    }

    /// Whether the partition has left this broker, or its topic was deleted.
    pub fn has_given_up(&self, id: TopicPartition) -> bool {
        self.elsewhere.contains(&id) || self.deleted.contains(&id.topic_id)
    }
}

fn has_entries(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some())
}
