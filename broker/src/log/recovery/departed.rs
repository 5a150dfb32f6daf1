//! Partitions that have left this broker while their topic lives on.
//!
//! No id of a deleted topic tells of them, and `start.checkpoint` and the journals of the run in which they
//! left still name them. They are not lost records, so the start forgets them. It has not heard the controller
//! yet, and its metadata may be an older copy: so it deletes none of their files.

use std::collections::BTreeSet;
use std::path::Path;

use crate::log::partition::folder;
use crate::log::paths::{ASIDE_FOLDER, DATA_FOLDER};
use crate::log::{LogError, RecoveryError, TopicPartition};
use crate::runtime::{Storage, unix_millis};

/// What the metadata says of a partition that this broker does not hold, and whose topic it knows.
#[derive(Debug)]
pub(crate) enum Absence {
    /// It is on other brokers.
    Elsewhere { folder: String },
    /// The topic has fewer partitions. Either a recovery of the cluster has dropped it, or the metadata has gone
    /// back in time: only a folder that was removed tells that a shard has given it up.
    NotInTopic { folder: String },
}

/// Those of `strangers` that have left. Their folders are durably out of the way when this returns: once no checkpoint
/// names a partition, what its folder holds would be taken over if it came back.
pub(super) async fn finish_departures(
    storage: &Storage,
    strangers: BTreeSet<TopicPartition>,
    absence: &dyn Fn(TopicPartition) -> Option<Absence>,
) -> Result<BTreeSet<TopicPartition>, RecoveryError> {
    let data = Path::new(DATA_FOLDER);
    let mut departed = BTreeSet::new();
    for id in strangers {
        let is_gone = match absence(id) {
            Some(Absence::Elsewhere { folder }) => {
                let removed = set_aside(storage, id, &folder).await;
                if let Err(error) = &removed {
                    tracing::error!(
                        partition = %id,
                        %error,
                        "the files of a partition that is on other brokers are left until the next start"
                    );
                }
                removed.is_ok()
            }
            Some(Absence::NotInTopic { folder }) => {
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

/// Moves the partition's folder to `quarantine`, if it has one. The caller syncs the folder that it was in.
async fn set_aside(storage: &Storage, id: TopicPartition, name: &str) -> Result<(), LogError> {
    let from = Path::new(DATA_FOLDER).join(name);
    if folder::owner_of(storage, &from).await? != Some(id.topic_id.to_string()) {
        return folder::remove_unopened(storage, id, &from).await;
    }
    let aside = Path::new(ASIDE_FOLDER);
    let to = aside.join(format!("{name}.{}.elsewhere", unix_millis()));
    let created = storage.create_dir_all(aside).await;
    created.map_err(LogError::io("create", aside))?;
    // Else a power cut could keep the move and lose the folder that it leads to.
    let synced = storage.sync_dir(Path::new("")).await;
    synced.map_err(LogError::io("sync", Path::new(".")))?;
    let moved = storage.rename(&from, &to).await;
    moved.map_err(LogError::io("move", &from))?;
    let synced = storage.sync_dir(aside).await;
    synced.map_err(LogError::io("sync", aside))?;
    tracing::warn!(
        partition = name,
        path = %to.display(),
        "the metadata places the partition on other brokers, so its files here are set aside: delete them, unless \
         this start had an older copy of the metadata"
    );
    Ok(())
}
