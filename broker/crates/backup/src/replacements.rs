//! Passes over a damaged object whose records other objects hold. A leader deletes the sources of a
//! merge only once it has read the merged object back, so they outlast one that the store damaged.

use std::ops::Range;

use corelog_objects::ErrorKind;
use corelog_protocol::{Offset, PartitionIndex};
use corelog_remote::{LogPrefix, ObjectList, RemoteObject, StoredLog};

use crate::{BackupError, ClusterStore, Unreadable};

impl ClusterStore {
    /// Takes such objects out of `log` before a restore is planned, and returns them.
    pub async fn pass_over_damaged(
        &self,
        log: &mut StoredLog,
    ) -> Result<Vec<Unreadable>, BackupError> {
        let mut all = Vec::new();
        for (&index, listed) in &mut log.objects {
            let recorded = log.described.as_ref().and_then(|it| it.ranges.get(&index));
            all.extend(
                self.prefer_sources(&log.prefix, index, recorded, listed)
                    .await?,
            );
        }
        Ok(all)
    }

    /// The same for one partition. It downloads only the objects whose sources are listed too.
    pub(crate) async fn prefer_sources(
        &self,
        log: &LogPrefix,
        partition: PartitionIndex,
        recorded: Option<&Range<Offset>>,
        listed: &mut Vec<RemoteObject>,
    ) -> Result<Vec<Unreadable>, BackupError> {
        let mut passed_over = Vec::new();
        // A source may itself be a merged object.
        loop {
            let before = passed_over.len();
            for object in replaceable(listed, recorded) {
                let key = log.object(partition, &object.name);
                match self.object(&key, &object).await {
                    Ok(Err(damage)) => {
                        listed.retain(|it| *it != object);
                        let cause = format!(
                            "{damage}. Other objects have its offsets, and are used instead"
                        );
                        passed_over.push(Unreadable { key, cause });
                    }
                    Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
                    Ok(Ok(_)) | Err(_) => {}
                }
            }
            if passed_over.len() == before {
                return Ok(passed_over);
            }
        }
    }
}

/// The objects that a reader would use, although smaller ones within them have all their offsets.
fn replaceable(listed: &[RemoteObject], recorded: Option<&Range<Offset>>) -> Vec<RemoteObject> {
    let list = ObjectList::for_restore(listed, recorded);
    let is_used = |it: &RemoteObject| list.containing(it.name.base_offset) == Some(it);
    let unused = Vec::from_iter(listed.iter().filter(|it| !is_used(it)));
    let kept = recorded.map_or(Offset::ZERO, |it| it.start)..Offset::MAX;
    let has_sources = |RemoteObject { name, .. }: &RemoteObject| {
        let within = unused.iter().filter(|it| {
            it.name != *name && it.name.offsets_within(&name.offsets()) == it.name.offsets()
        });
        let sources = ObjectList::new(within.map(|it| **it).collect());
        // A merged object has the highest epoch of its sources. Without that epoch, these may be the
        // uploads of a deposed leader, with other records.
        sources.highest_epoch() == Some(name.leader_epoch)
            && sources.gaps(name.offsets_within(&kept)).is_empty()
    };
    list.serving(kept.clone())
        .copied()
        .filter(has_sources)
        .collect()
}
