//! Copies one tiered topic's objects into a cluster's object store. The steps of a restore:
//!
//! 1. [`LogCopy::new`], from the cluster's answer to DescribeRemoteLogs.
//! 2. Unless it has a [`restored_id`](LogCopy::restored_id): [`run`](LogCopy::run), and send its request.
//! 3. [`finish`](LogCopy::finish), and commit the groups' offsets.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use corelog_collections::{DynSort, InsertAll};
use corelog_objects::{ErrorKind, ObjectStore};
use corelog_protocol::native::{
    DescribeRemoteLogsResponse, NewTopic, RemotePartition, RestoreTopicRequest, TieredTopic,
};
use corelog_protocol::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use corelog_remote::{
    ClusterPrefix, LogId, LogPrefix, ObjectList, PartitionPlan, RemoteObject, RestoredOffsets,
    TopicFile, TopicPlan, copy_log_ids,
};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::cluster_store::{REQUESTS_AT_ONCE, retried};
use crate::relisting::{Listed, PASSES_MAX};
use crate::{BackupError, ClusterStore};

/// Each holds a whole object in memory.
pub(crate) const DOWNLOADS_AT_ONCE: usize = 4;

/// How the objects reach the cluster's store.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Transfer {
    /// It is the source's store, which copies them by itself.
    WithinStore,
    /// They are downloaded, checked, and put into this one.
    To(ObjectStore),
}

impl Transfer {
    /// The new cluster's part of its store.
    pub fn target(&self, source: &ClusterStore, cluster_id: &str) -> ClusterStore {
        let store = match self {
            Self::WithinStore => &source.store,
            Self::To(store) => store,
        };
        ClusterStore::new(store.clone(), ClusterPrefix::new(cluster_id))
    }
}

type Copies = BTreeSet<(PartitionIndex, RemoteObject)>;

#[derive(Debug)]
pub struct LogCopy<'a> {
    plan: &'a TopicPlan,
    source: &'a ClusterStore,
    source_log: &'a LogPrefix,
    target: ClusterStore,
    file: TopicFile,
    is_within_store: bool,
    /// The cluster's topic, if an earlier run has created it.
    restored: Option<TieredTopic>,
    /// What [`LogCopy::run`] has copied. It differs from the plan if the source has changed.
    copied: RefCell<Vec<RemotePartition>>,
}

impl<'a> LogCopy<'a> {
    /// `None` if the plan has no log, so that CreateTopics restores it.
    pub fn new(
        plan: &'a TopicPlan,
        source: &'a ClusterStore,
        transfer: &Transfer,
        cluster: &DescribeRemoteLogsResponse,
    ) -> Result<Option<Self>, BackupError> {
        let Some(source_log) = &plan.source_log else {
            return Ok(None);
        };
        let prefix = ClusterPrefix::new(&cluster.cluster_id);
        let ids = || copy_log_ids(source_log, &prefix, &plan.name);
        let topic = cluster.topics.iter().find(|it| it.name == plan.name);
        let in_use = topic.and_then(|it| ids().find(|id| Some(id.0) == it.log_id));
        let is_free = |id: &LogId| cluster.dropped.iter().all(|it| it.log_id != id.0);
        let log_id = in_use
            .or_else(|| ids().find(is_free))
            .ok_or(BackupError::NoLogId)?;
        Ok(Some(Self {
            plan,
            source,
            source_log,
            target: transfer.target(source, &cluster.cluster_id),
            file: TopicFile::new(&cluster.cluster_id, &plan.name, TopicId::ZERO, log_id),
            is_within_store: matches!(transfer, Transfer::WithinStore),
            restored: in_use.and(topic).cloned(),
            copied: RefCell::default(),
        }))
    }

    /// The topic's id, if an earlier run has created it.
    pub fn restored_id(&self) -> Option<TopicId> {
        self.restored.as_ref().map(|it| it.id)
    }

    /// Asks whether the cluster would take the topic, before hours of copying.
    pub fn validation(&self) -> RestoreTopicRequest {
        self.validation_of(&self.plan.partitions)
    }

    fn validation_of(&self, partitions: &[PartitionPlan]) -> RestoreTopicRequest {
        let plan = self.plan;
        let partitions = partitions.iter().map(|planned| {
            let mut it = RemotePartition::default();
            it.index = planned.index;
            (it.start_offset, it.end_offset) = (planned.offsets.start, planned.offsets.end);
            it
        });
        let mut request = RestoreTopicRequest::default();
        (request.validate_only, request.topic) = (true, Self::new_topic(plan));
        (request.log_id, request.leader_epoch) = (self.file.log_id.0, plan.leader_epoch);
        request.partitions = partitions.collect();
        request
    }

    /// The topic of any plan.
    pub fn new_topic(plan: &TopicPlan) -> NewTopic {
        NewTopic {
            name: plan.name.clone(),
            partitions: Some(plan.partition_count),
            replication_factor: plan.replication_factor,
            configs: plan.settings.clone().into_iter().collect(),
        }
    }

    /// Copies the objects that an earlier run has not, and returns the request that creates the
    /// topic. `progress` gets the size of each object that is there.
    pub async fn run(
        &self,
        mut progress: impl FnMut(u64),
    ) -> Result<RestoreTopicRequest, BackupError> {
        let (mut partitions, mut present) = (self.plan.partitions.clone(), self.present().await?);
        let (mut pending, mut last_epochs) = (Vec::from_iter(&mut partitions), BTreeMap::new());
        self.put_topic_file(TopicId::ZERO).await?;
        for _ in 0..PASSES_MAX {
            // They are read first, so that a damaged last object is not copied.
            let epochs = stream::iter(&pending).map(|it| async move {
                Ok::<_, BackupError>(
                    unless_gone(self.last_epoch(it).await)?.map(|epoch| (it.index, epoch)),
                )
            });
            let epochs: Vec<_> = epochs.buffered(REQUESTS_AT_ONCE).try_collect().await?;
            last_epochs.extend(epochs.into_iter().flatten());
            let copied = self.copy_all(&pending, &present, &mut progress).await?;
            present.extend(copied);
            pending.retain(|it| {
                let is_copied = it
                    .objects
                    .iter()
                    .all(|object| present.contains(&(it.index, *object)));
                !is_copied || !last_epochs.contains_key(&it.index)
            });
            if pending.is_empty() {
                break;
            }
            for partition in &mut pending {
                last_epochs.remove(&partition.index);
                self.plan_again(partition, &present).await?;
            }
        }
        if !pending.is_empty() {
            return Err(BackupError::SourceChanges(
                self.source_log.as_str().to_owned(),
            ));
        }
        let mut request = self.validation_of(&partitions);
        (request.validate_only, request.leader_epoch) =
            (false, self.check_copies(&partitions).await?);
        for partition in &mut request.partitions {
            partition.last_epoch = last_epochs[&partition.index];
        }
        self.copied.replace(request.partitions.clone());
        Ok(request)
    }

    /// Returns the objects that are in the target now. The source has deleted the others.
    async fn copy_all(
        &self,
        partitions: &[&mut PartitionPlan],
        present: &Copies,
        mut progress: impl FnMut(u64),
    ) -> Result<Copies, BackupError> {
        let objects = partitions
            .iter()
            .flat_map(|it| it.objects.iter().map(|object| (it.index, *object)));
        // The oldest come first, because the source's retention takes them first.
        let mut objects = Vec::from_iter(objects);
        objects.dyn_sort_by_key(|(_, it)| it.name.newest_time());
        let copies = stream::iter(objects).map(|it| async move {
            match present.contains(&it) {
                true => Ok(Some(it)),
                false => unless_gone(self.copy(it.0, &it.1).await.map(|()| it)),
            }
        });
        let mut copies = copies.buffer_unordered(
            match self.is_within_store && !self.target.store.is_folder() {
                true => REQUESTS_AT_ONCE,
                false => DOWNLOADS_AT_ONCE,
            },
        );
        let mut copied = Copies::new();
        while let Some(copy) = copies.try_next().await? {
            copied.extend(copy.inspect(|(_, it)| progress(it.size)));
        }
        Ok(copied)
    }

    /// Plans from the copies and from what the source has now. The start passes only what the source
    /// has marked as deleted, and the end never falls.
    async fn plan_again(
        &self,
        partition: &mut PartitionPlan,
        present: &Copies,
    ) -> Result<(), BackupError> {
        let (index, planned) = (partition.index, partition.offsets.clone());
        let mut listed = Listed::default();
        listed.objects.extend(
            partition
                .objects
                .iter()
                .filter(|it| present.contains(&(index, **it))),
        );
        self.source
            .relist(self.source_log, index, &mut listed)
            .await?;
        self.source
            .confirm_gaps(self.source_log, index, Some(&planned), &mut listed)
            .await?;
        self.source
            .prefer_sources(self.source_log, index, Some(&planned), &mut listed.objects)
            .await?;
        let list = listed.list(Some(&planned));
        let start = list.start_after_sweep(planned.start..Offset::MAX, listed.marked_start);
        let end = list.contiguous_end(start);
        if end < planned.end {
            return Err(BackupError::LostMeanwhile(index, end));
        }
        partition.objects = list.covering(start..end).copied().collect();
        partition.offsets = start..end;
        partition.trim(self.plan.retention_bytes());
        Ok(())
    }

    /// Writes the created topic's id, and returns the offsets that came from the source.
    pub async fn finish(&self, topic_id: TopicId) -> Result<RestoredOffsets<'a>, BackupError> {
        self.put_topic_file(topic_id).await?;
        self.restored_offsets().await
    }

    /// For a topic of an earlier run, the ends may be too low: its receipt has the exact ones.
    pub async fn restored_offsets(&self) -> Result<RestoredOffsets<'a>, BackupError> {
        let mut offsets = RestoredOffsets::as_planned(self.plan);
        let Some(topic) = &self.restored else {
            let copied = self.copied.borrow();
            offsets.ranges.extend(
                copied
                    .iter()
                    .map(|it| (it.index, it.start_offset..it.end_offset)),
            );
            return Ok(offsets);
        };
        // Since the earlier run, both the source and the topic may have grown. The offsets that
        // they share end with the last object that both have.
        let present = self.present().await?;
        let shared = self
            .plan
            .objects()
            .filter(|&(index, it)| present.contains(&(index, *it)));
        let ends = shared
            .map(|(index, it)| (index, it.name.end_offset))
            .insert_all::<BTreeMap<_, _>>();
        let ranges = topic.partitions.iter().map(|it| {
            let end = ends
                .get(&it.index)
                .map_or(it.start_offset, |&end| end.min(it.end_offset));
            (it.index, it.start_offset..end.max(it.start_offset))
        });
        offsets.ranges = ranges.insert_all();
        Ok(offsets)
    }

    async fn last_epoch(
        &self,
        partition: &PartitionPlan,
    ) -> Result<Option<LeaderEpoch>, BackupError> {
        let Some(object) = partition.objects.last() else {
            return Ok(None);
        };
        let mut key = self.source_log.object(partition.index, &object.name);
        let mut epoch = self.source.last_epoch(&key, object).await;
        if epoch
            .as_ref()
            .is_err_and(|it| it.kind() == ErrorKind::NotFound)
        {
            key = self.file.prefix().object(partition.index, &object.name);
            epoch = self.target.last_epoch(&key, object).await;
        }
        epoch?.map_err(|cause| BackupError::Object { key, cause })
    }

    async fn copy(
        &self,
        partition: PartitionIndex,
        object: &RemoteObject,
    ) -> Result<(), BackupError> {
        let key = self.source_log.object(partition, &object.name);
        let (to, store) = (
            self.file.prefix().object(partition, &object.name),
            &self.target.store,
        );
        if self.is_within_store {
            return Ok(retried(|| store.copy(&key, &to)).await?);
        }
        let bytes = self.source.object(&key, object).await?;
        let bytes = bytes.map_err(|cause| BackupError::Object { key, cause })?;
        Ok(retried(|| store.put(&to, vec![bytes.clone()])).await?)
    }

    /// The leaders will see a listing, not the answers to the copies. It may also show objects of
    /// an earlier run, which must not void these. Returns a leader epoch above those of all.
    async fn check_copies(&self, partitions: &[PartitionPlan]) -> Result<LeaderEpoch, BackupError> {
        let mut listed = self.target.objects(&self.file.prefix()).await?;
        let epochs = listed
            .values()
            .flatten()
            .map(|it| it.name.leader_epoch.get().saturating_add(1));
        let leader_epoch = LeaderEpoch::new(epochs.fold(self.plan.leader_epoch.get(), i32::max));
        for partition in partitions {
            let mut objects = listed.remove(&partition.index).unwrap_or_default();
            objects.dyn_sort();
            let is_listed = partition
                .objects
                .iter()
                .all(|it| objects.binary_search(it).is_ok());
            let list = ObjectList::recorded(objects, partition.offsets.clone());
            if !is_listed || !list.gaps(partition.offsets.clone()).is_empty() {
                return Err(BackupError::IncompleteCopy(partition.index));
            }
        }
        Ok(leader_epoch)
    }

    async fn present(&self) -> Result<Copies, BackupError> {
        let listed = self.target.objects(&self.file.prefix()).await?.into_iter();
        let objects =
            listed.flat_map(|(index, objects)| objects.into_iter().map(move |it| (index, it)));
        Ok(objects.collect())
    }

    async fn put_topic_file(&self, topic_id: TopicId) -> Result<(), BackupError> {
        let mut file = self.file.clone();
        file.topic_id = topic_id;
        let key = file.prefix().topic_file();
        Ok(retried(|| self.target.store.put(&key, vec![file.encode()])).await?)
    }
}

fn unless_gone<T>(result: Result<T, BackupError>) -> Result<Option<T>, BackupError> {
    match result {
        Err(BackupError::Store(error)) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
