//! Cleans up replicas that were moved off this broker while their topic still exists.
//!
//! Their topic is not marked as deleted, and `start.checkpoint` and the last run's journals still
//! mention them. This is not data loss, so recovery drops them. Unless the controller has allowed
//! their deletion, their files go to `quarantine`: an unclean election may have made them the only
//! copy.
//!
//! Before a running shard removes a departed replica's files, it writes a checkpoint that lists the
//! partition as an empty log. Its later checkpoints do the same until the partition returns, or its
//! topic is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use corelog_collections::InsertAll;
use corelog_protocol::TopicId;
use corelog_runtime::{DirEntry, Storage, unix_millis};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use super::{KnownTopics, Recovered};
use crate::partition::directory;
use crate::paths::{DATA_FOLDER, QUARANTINE_DIR, quarantine_stem};
use crate::{LogError, RecoveryError};

const NOT_PLACED: &str = "the metadata does not place the partition on this broker";

/// Why the metadata does not assign a partition to this broker.
#[derive(Debug)]
pub enum AbsenceReason {
    /// It has moved to other brokers, which have all its committed records.
    Released { folder: String },
    /// It is assigned to other brokers, with no proof that they have its records.
    Elsewhere { folder: String },
    /// The topic has fewer partitions: either cluster recovery dropped it, or the metadata was
    /// rolled back. Only a missing directory proves that the replica was removed.
    NotInTopic { folder: String },
    /// The topic is unknown: deleted long ago, or dropped by cluster recovery.
    /// [`Recovered::quarantine_unassigned`] handles its directory.
    TopicGone,
}

/// Returns those of `unknown_partitions` that have left this broker, after durably moving their
/// directories away. Otherwise a stale directory would be adopted if the partition were assigned
/// here again.
pub(super) async fn finish_departures(
    storage: &Storage,
    unknown_partitions: BTreeSet<TopicPartition>,
    absence: &dyn Fn(TopicPartition) -> Option<AbsenceReason>,
) -> Result<BTreeSet<TopicPartition>, RecoveryError> {
    let data = Path::new(DATA_FOLDER);
    let mut departed = BTreeSet::new();
    for id in unknown_partitions {
        let is_gone = match absence(id) {
            Some(AbsenceReason::Released { folder }) => {
                tracing::debug!(partition = folder, "removing a replica that was moved away");
                has_gone(
                    id,
                    directory::remove_unopened(storage, id, &data.join(folder)).await,
                )
            }
            Some(AbsenceReason::Elsewhere { folder }) => {
                has_gone(id, quarantine_partition(storage, id, &folder).await)
            }
            Some(AbsenceReason::TopicGone) => true,
            Some(AbsenceReason::NotInTopic { folder }) => {
                let path = data.join(folder);
                let exists = storage.exists(&path).await;
                !exists.map_err(RecoveryError::io("stat", &path))?
            }
            None => false,
        };
        if is_gone {
            departed.insert(id);
        }
    }
    if !departed.is_empty() {
        // The last run may have died between a removal and its sync.
        let synced = storage.sync_dir(data).await;
        synced.map_err(RecoveryError::io("sync", data))?;
    }
    Ok(departed)
}

fn has_gone(id: TopicPartition, removed: Result<(), LogError>) -> bool {
    if let Err(error) = &removed {
        tracing::error!(
            partition = %id,
            %error,
            "the files of a partition that has moved to other brokers cannot be removed, and are \
             left until the next start"
        );
    }
    removed.is_ok()
}

impl Recovered {
    /// Quarantines directories that belong to none of `topics`, since they would block their names
    /// for later topics. The metadata must be known to be current.
    #[doc(hidden)]
    pub fn quarantine_unassigned<'a>(
        &'a self,
        storage: &'a Storage,
        topics: &'a KnownTopics,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(self.quarantine_unplaced_unboxed(storage, topics))
    }

    async fn quarantine_unplaced_unboxed(
        &self,
        storage: &Storage,
        topics: &KnownTopics,
    ) -> Result<(), LogError> {
        let data = Path::new(DATA_FOLDER);
        let placed = topics.partitions.iter().map(|(id, name)| (name, *id));
        let placed: BTreeMap<_, _> = placed.insert_all();
        let entries = storage.list(data).await;
        for entry in entries.map_err(LogError::io("list", data))? {
            let placed = placed.get(&entry.name);
            // A wrong topic id in a recovered partition's directory is corruption, not a leftover.
            if !entry.is_dir || placed.is_some_and(|id| self.knows(*id)) {
                continue;
            }
            let path = data.join(&entry.name);
            let owner = directory::owner_of(storage, &path).await?;
            let owner = owner.and_then(|it| it.parse::<TopicId>().ok());
            if owner.is_none() || owner == placed.map(|id| id.topic_id) {
                continue;
            }
            let files = storage.list(&path).await;
            let files = files.map_err(LogError::io("list", &path))?;
            let is_empty = |it: &DirEntry| {
                !it.is_dir && (it.len == 0 || it.name == directory::PARTITION_METADATA)
            };
            match files.iter().all(is_empty) {
                true => directory::remove_partition_dir(storage, &path, None).await?,
                false => quarantine(storage, &entry.name, NOT_PLACED).await?,
            }
            let synced = storage.sync_dir(data).await;
            synced.map_err(LogError::io("sync", data))?;
        }
        Ok(())
    }
}

/// Moves the partition's directory to `quarantine`, if it has one. The caller fsyncs `data`.
async fn quarantine_partition(
    storage: &Storage,
    id: TopicPartition,
    name: &str,
) -> Result<(), LogError> {
    let from = Path::new(DATA_FOLDER).join(name);
    if directory::owner_of(storage, &from).await? != Some(id.topic_id.to_string()) {
        return directory::remove_unopened(storage, id, &from).await;
    }
    quarantine(storage, name, NOT_PLACED).await
}

/// Moves a directory of `data` to `quarantine`. The caller fsyncs `data`.
pub(crate) async fn quarantine(
    storage: &Storage,
    name: &str,
    reason: &str,
) -> Result<(), LogError> {
    let (from, quarantine_dir) = (Path::new(DATA_FOLDER).join(name), Path::new(QUARANTINE_DIR));
    let to = quarantine_dir.join(format!(
        "{}.{}.elsewhere",
        quarantine_stem(name),
        unix_millis()
    ));
    let created = storage.create_dir_all(quarantine_dir).await;
    created.map_err(LogError::io("create", quarantine_dir))?;
    // Otherwise a power loss could keep the rename but lose its target directory.
    let synced = storage.sync_dir(Path::new("")).await;
    synced.map_err(LogError::io("sync", Path::new(".")))?;
    let moved = storage.rename(&from, &to).await;
    moved.map_err(LogError::io("move", &from))?;
    let synced = storage.sync_dir(quarantine_dir).await;
    synced.map_err(LogError::io("sync", quarantine_dir))?;
    tracing::error!(
        partition = name,
        path = %to.display(),
        "{reason}, so its files are in quarantine: delete them, unless its topic or some of its \
         records are missing from the cluster"
    );
    Ok(())
}
