//! Partitions that have left this broker while their topic lives on.
//!
//! No id of a deleted topic tells of them, and `start.checkpoint` and the journals of the run in which they
//! left still name them. They are not lost records, so the start forgets them.

use std::collections::BTreeSet;
use std::path::Path;

use crate::log::partition::folder;
use crate::log::paths::DATA_FOLDER;
use crate::log::{RecoveryError, TopicPartition};
use crate::runtime::Storage;

/// What the metadata says of a partition that this broker does not hold, and whose topic it knows.
#[derive(Debug)]
pub(crate) enum Absence {
    /// It is on other brokers.
    Elsewhere { folder: String },
    /// The topic has fewer partitions. Either a recovery of the cluster has dropped it, or the metadata has gone
    /// back in time: only a folder that was removed tells that a shard has given it up.
    NotInTopic { folder: String },
}

/// Those of `strangers` that have left. Their folders are durably gone when this returns: once no checkpoint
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
                let removed = folder::remove_unopened(storage, id, &data.join(folder)).await;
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
