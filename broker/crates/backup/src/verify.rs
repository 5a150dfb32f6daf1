//! Finds missing offsets and damaged objects in a topic's data in the object store.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use corelog_collections::{DynSort, InsertAll};
use corelog_objects::ErrorKind;
use corelog_protocol::{Offset, PartitionIndex};
use corelog_remote::{LogPrefix, RemoteObject, StoredLog};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::copy::DOWNLOADS_AT_ONCE;
use crate::relisting::{Listed, PASSES_MAX};
use crate::{BackupError, ClusterStore, Unreadable};

/// The objects that a reader or a restore would use, and what is wrong with them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verified {
    pub objects: usize,
    pub bytes: u64,
    /// By partition and offset.
    pub findings: Vec<Finding>,
    /// Damaged objects that no reader needs, because others have their offsets.
    pub passed_over: Vec<Unreadable>,
}

/// Offsets that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    pub partition: PartitionIndex,
    pub offsets: Range<Offset>,
    /// The key of their object and its damage. `None` if no object holds them.
    pub damage: Option<(String, String)>,
}

/// The objects that were downloaded, and the damage of each.
type Downloaded = BTreeMap<RemoteObject, Option<String>>;

impl ClusterStore {
    /// Checks `log` against offsets that were `recorded` before it was listed. A partition that has
    /// none is checked for gaps between its objects. Only with `downloads` are objects read.
    pub async fn verify(
        &self,
        log: &StoredLog,
        recorded: &BTreeMap<PartitionIndex, Range<Offset>>,
        downloads: bool,
    ) -> Result<Verified, BackupError> {
        self.verify_log(log, recorded, downloads, false).await
    }

    /// As [`ClusterStore::verify`], with the offsets of a running cluster. Its readers need them all,
    /// whatever a start marker says.
    pub async fn verify_running(
        &self,
        log: &StoredLog,
        recorded: &BTreeMap<PartitionIndex, Range<Offset>>,
        downloads: bool,
    ) -> Result<Verified, BackupError> {
        self.verify_log(log, recorded, downloads, true).await
    }

    async fn verify_log(
        &self,
        log: &StoredLog,
        recorded: &BTreeMap<PartitionIndex, Range<Offset>>,
        downloads: bool,
        is_running: bool,
    ) -> Result<Verified, BackupError> {
        let partitions = log
            .objects
            .keys()
            .chain(recorded.keys())
            .insert_all::<BTreeSet<_>>();
        let at_once = partitions.len().clamp(1, DOWNLOADS_AT_ONCE);
        let downloads = downloads.then_some(DOWNLOADS_AT_ONCE / at_once);
        let checks = stream::iter(partitions)
            .map(|it| self.verify_partition(log, *it, recorded.get(it), downloads, is_running));
        let (mut checks, mut all) = (checks.buffer_unordered(at_once), Verified::default());
        while let Some(verified) = checks.try_next().await? {
            all.objects += verified.objects;
            all.bytes = all.bytes.saturating_add(verified.bytes);
            all.findings.extend(verified.findings);
            all.passed_over.extend(verified.passed_over);
        }
        all.findings
            .dyn_sort_by_key(|it| (it.partition, it.offsets.start));
        Ok(all)
    }

    /// `downloads` is how many run at once.
    async fn verify_partition(
        &self,
        log: &StoredLog,
        partition: PartitionIndex,
        recorded: Option<&Range<Offset>>,
        downloads: Option<usize>,
        is_running: bool,
    ) -> Result<Verified, BackupError> {
        let prefix = &log.prefix;
        let mut listed = Listed {
            objects: log.objects.get(&partition).cloned().unwrap_or_default(),
            marked_start: log
                .marked_starts
                .get(&partition)
                .copied()
                .unwrap_or_default(),
        };
        let (mut downloaded, mut passes) = (Downloaded::new(), 0);
        let mut passed_over = Vec::new();
        let (objects, gaps) = loop {
            self.confirm_gaps(prefix, partition, recorded, &mut listed)
                .await?;
            if is_running && recorded.is_some() {
                listed.marked_start = Offset::ZERO;
            }
            let Some(at_once) = downloads else {
                break serving(&listed, recorded);
            };
            passed_over = self
                .prefer_sources(prefix, partition, recorded, &mut listed.objects)
                .await?;
            let (objects, gaps) = serving(&listed, recorded);
            if self
                .download(prefix, partition, &objects, at_once, &mut downloaded)
                .await?
            {
                break (objects, gaps);
            }
            passes += 1;
            if passes == PASSES_MAX {
                return Err(BackupError::SourceChanges(prefix.partition(partition)));
            }
            listed.objects = downloaded.keys().copied().collect();
            self.relist(prefix, partition, &mut listed).await?;
        };
        let damaged = objects.iter().filter_map(|it| {
            let damage = downloaded.remove(it)??;
            Some((
                it.name.offsets(),
                Some((prefix.object(partition, &it.name), damage)),
            ))
        });
        let found = gaps.into_iter().map(|gap| (gap, None)).chain(damaged);
        Ok(Verified {
            objects: objects.len(),
            bytes: objects
                .iter()
                .map(|it| it.size)
                .fold(0, u64::saturating_add),
            findings: found
                .map(|(offsets, damage)| Finding {
                    partition,
                    offsets,
                    damage,
                })
                .collect(),
            passed_over,
        })
    }

    /// Adds `objects` to `downloaded`, and returns whether all were there.
    async fn download(
        &self,
        log: &LogPrefix,
        partition: PartitionIndex,
        objects: &[RemoteObject],
        at_once: usize,
        downloaded: &mut Downloaded,
    ) -> Result<bool, BackupError> {
        let new = objects.iter().filter(|it| !downloaded.contains_key(it));
        let checks = stream::iter(new).map(|object| async move {
            match self
                .object(&log.object(partition, &object.name), object)
                .await
            {
                Ok(checked) => Ok(Some((*object, checked.err().map(|it| it.to_string())))),
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                Err(error) => Err(error),
            }
        });
        let checked: Vec<_> = checks.buffer_unordered(at_once).try_collect().await?;
        downloaded.extend(checked.into_iter().flatten());
        Ok(objects.iter().all(|it| downloaded.contains_key(it)))
    }
}

/// The objects that a reader would use, and the gaps between them.
fn serving(
    listed: &Listed,
    recorded: Option<&Range<Offset>>,
) -> (Vec<RemoteObject>, Vec<Range<Offset>>) {
    let list = listed.list(recorded);
    let reached =
        || Some(list.objects().first()?.name.base_offset..list.objects().last()?.name.end_offset);
    let range = recorded.cloned().or_else(reached).unwrap_or_default();
    let start = list.start_after_sweep(range.start..Offset::MAX, listed.marked_start);
    let gaps = list.gaps(start..list.certain_end(range.end.max(start)));
    (list.serving(start..Offset::MAX).copied().collect(), gaps)
}
