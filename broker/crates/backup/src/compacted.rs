//! Lists, reads and verifies the backups of compacted topics.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use corelog_collections::InsertAll;
use corelog_objects::ErrorKind;
use corelog_protocol::record::{BatchView, split_batches};
use corelog_protocol::{Offset, PartitionIndex};
use corelog_remote::{
    BackupKey, BackupManifest, BackupObject, BackupPrefix, Catalog, SnapshotTopic, Trailer,
};
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::cluster_store::{ATTEMPTS, NAMES_MAX, REQUESTS_AT_ONCE, retried};
use crate::{BackupError, ClusterStore, Finding, Unreadable, Verified};

/// The newest intact manifests of one topic.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct TopicBackup {
    pub prefix: BackupPrefix,
    /// As the latest manifest describes it.
    pub topic: SnapshotTopic,
    pub metadata_offset: u64,
    pub partitions: BTreeMap<PartitionIndex, BackupManifest>,
}

impl TopicBackup {
    pub fn is_of_deleted_topic(&self, catalog: &Catalog) -> bool {
        catalog.snapshot.as_ref().is_some_and(|snapshot| {
            let topic = snapshot.topic(&self.topic.name);
            snapshot.metadata_offset >= self.metadata_offset
                && topic.is_none_or(|it| it.id != self.topic.id)
        })
    }
}

/// What the store has of one partition.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct PartitionBackup {
    pub keys: BTreeSet<BackupKey>,
    /// The newest one that is intact.
    pub manifest: Option<BackupManifest>,
    /// The manifests that are newer than that.
    pub unreadable: Vec<Unreadable>,
}

impl ClusterStore {
    /// The backups of `topics`, or all if it is empty.
    pub async fn backups(
        &self,
        topics: &[String],
    ) -> Result<(Vec<TopicBackup>, Vec<Unreadable>), BackupError> {
        let (mut backups, mut unreadable) = (Vec::new(), Vec::new());
        for prefix in self.backup_prefixes().await? {
            let is_named =
                |it: &String| BackupPrefix::with_id(&self.cluster, it, prefix.id()) == prefix;
            if !topics.is_empty() && !topics.iter().any(is_named) {
                continue;
            }
            let names = retried(|| self.store.list_prefixes(prefix.as_str(), NAMES_MAX)).await?;
            let indexes = names
                .iter()
                .filter_map(|it| PartitionIndex::from_sentinel(it.parse().ok()?));
            let reads = stream::iter(indexes).map(|index| self.partition_backup(&prefix, index));
            let read: Vec<_> = reads.buffered(REQUESTS_AT_ONCE).try_collect().await?;
            let mut partitions = BTreeMap::new();
            for partition in read {
                unreadable.extend(partition.unreadable);
                partitions.extend(partition.manifest.map(|it| (it.partition, it)));
            }
            if let Some(latest) = partitions.values().max_by_key(|it| it.metadata_offset) {
                let (topic, metadata_offset) = (latest.topic.clone(), latest.metadata_offset);
                backups.push(TopicBackup {
                    prefix,
                    topic,
                    metadata_offset,
                    partitions,
                });
            }
        }
        Ok((backups, unreadable))
    }

    pub async fn backup_prefixes(&self) -> Result<Vec<BackupPrefix>, BackupError> {
        let parent = BackupPrefix::parent(&self.cluster);
        let names = retried(|| self.store.list_prefixes(&parent, NAMES_MAX)).await?;
        Ok(names
            .iter()
            .filter_map(|it| BackupPrefix::parse(&self.cluster, it))
            .collect())
    }

    pub async fn partition_backup(
        &self,
        prefix: &BackupPrefix,
        partition: PartitionIndex,
    ) -> Result<PartitionBackup, BackupError> {
        let below = prefix.partition(partition);
        'listing: for _ in 0..ATTEMPTS {
            let entries = retried(|| self.store.list_all(&below, NAMES_MAX)).await?;
            let keys = entries
                .iter()
                .filter_map(|it| prefix.parse_key(&it.key))
                .insert_all::<BTreeSet<_>>();
            let (mut manifest, mut unreadable) = (None, Vec::new());
            for key in keys.iter().rev().filter(|it| it.object.is_none()) {
                let (key, damaged) = (prefix.key(key), unreadable.len());
                let (limit, parse) = (BackupManifest::BYTES_MAX, BackupManifest::parse);
                manifest = self
                    .checked_file(&key, limit, parse, &mut unreadable)
                    .await?;
                if manifest.is_some() {
                    break;
                } else if unreadable.len() == damaged {
                    // The leader has replaced it since the listing.
                    continue 'listing;
                }
            }
            return Ok(PartitionBackup {
                keys,
                manifest,
                unreadable,
            });
        }
        Err(BackupError::SourceChanges(below))
    }

    /// The manifest that has replaced `manifest`, if any.
    pub async fn later_manifest(
        &self,
        manifest: &BackupManifest,
    ) -> Result<Option<BackupManifest>, BackupError> {
        let now = self
            .partition_backup(&manifest.prefix(), manifest.partition)
            .await?;
        Ok(now
            .manifest
            .filter(|it| it.generation > manifest.generation))
    }

    /// The batches of an object that a `read_committed` consumer gets. `None` if it is gone.
    pub fn committed_batches<'a>(
        &'a self,
        manifest: &'a BackupManifest,
        object: &'a BackupObject,
    ) -> LocalBoxFuture<'a, Result<Option<Vec<Bytes>>, BackupError>> {
        Box::pin(async move {
            let key = manifest.prefix().key(&object.key(manifest.partition));
            let read = match self.object(&key, &object.listed()).await {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
                read => {
                    read?.and_then(|bytes| Ok((Trailer::parse(&bytes, &object.listed())?, bytes)))
                }
            };
            let (trailer, bytes) =
                read.map_err(|cause| BackupError::BackupObject { key, cause })?;
            let aborted = trailer.aborted_within(object.name.offsets());
            let aborted = aborted
                .map(|it| ((it.producer_id, it.first_offset), it.last_offset))
                .insert_all::<BTreeMap<_, _>>();
            let is_aborted = |batch: &BatchView<'_>| {
                let producer = batch.producer_id().filter(|_| batch.is_transactional());
                let begun = |id| {
                    aborted
                        .range((id, Offset::ZERO)..=(id, batch.last_offset()))
                        .next_back()
                };
                producer
                    .and_then(begun)
                    .is_some_and(|(_, marker)| batch.base_offset() < *marker)
            };
            let length = trailer
                .pieces()
                .last()
                .map_or(0, |it| it.bytes.end as usize);
            // Each batch was checked before its upload, and its piece just now.
            let batches = split_batches(&bytes[..length]).map_while(Result::ok);
            let committed = batches.filter(|it| !it.is_control() && !is_aborted(it));
            Ok(Some(
                committed.map(|it| bytes.slice_ref(it.bytes())).collect(),
            ))
        })
    }

    /// Only with `downloads` are objects read.
    pub async fn verify_backup(
        &self,
        backup: &TopicBackup,
        downloads: bool,
    ) -> Result<Verified, BackupError> {
        let mut verified = Verified::default();
        for mut manifest in backup.partitions.values().cloned() {
            let mut findings = self.verify_manifest(&manifest, downloads).await?;
            for _ in 0..ATTEMPTS {
                if findings.iter().any(|it| it.damage.is_none())
                    && let Some(later) = self.later_manifest(&manifest).await?
                {
                    manifest = later;
                    findings = self.verify_manifest(&manifest, downloads).await?;
                }
            }
            verified.objects += manifest.objects.len();
            verified.bytes = verified.bytes.saturating_add(manifest.size());
            verified.findings.extend(findings);
        }
        Ok(verified)
    }

    async fn verify_manifest(
        &self,
        manifest: &BackupManifest,
        downloads: bool,
    ) -> Result<Vec<Finding>, BackupError> {
        let (partition, mut findings) = (manifest.partition, Vec::new());
        let listed = self
            .partition_backup(&manifest.prefix(), partition)
            .await?
            .keys;
        for object in &manifest.objects {
            let is_there = match downloads {
                true => self
                    .committed_batches(manifest, object)
                    .await
                    .map(|it| it.is_some()),
                false => Ok(listed.contains(&object.key(partition))),
            };
            let damage = match is_there {
                Ok(true) => continue,
                Ok(false) => None,
                Err(BackupError::BackupObject { key, cause }) => Some((key, cause.to_string())),
                Err(error) => return Err(error),
            };
            findings.push(Finding {
                partition,
                offsets: object.name.offsets(),
                damage,
            });
        }
        Ok(findings)
    }
}
