//! Copies one log into a cluster's store. The steps of a restore:
//!
//! 1. [`LogCopy::new`], from the cluster's answer to DescribeRemoteLogs.
//! 2. Unless it has a [`restored_id`](LogCopy::restored_id): [`run`](LogCopy::run), and send its request.
//! 3. [`finish`](LogCopy::finish), and commit the groups' offsets.

use std::collections::{BTreeMap, BTreeSet};

use corelog_objects::ObjectStore;
use corelog_protocol::native::{
    DescribeRemoteLogsResponse, NewTopic, RemotePartition, RestoreTopicRequest, TieredTopic,
};
use corelog_protocol::{PartitionIndex, TopicId};
use corelog_remote::{
    ClusterPrefix, LogId, LogPrefix, ObjectList, RemoteObject, RestoredOffsets, TopicFile,
    TopicPlan, copy_log_ids,
};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::cluster_store::{REQUESTS_AT_ONCE, retried};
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
        let store = match transfer {
            Transfer::WithinStore => &source.store,
            Transfer::To(store) => store,
        };
        Ok(Some(Self {
            plan,
            source,
            source_log,
            target: ClusterStore::new(store.clone(), prefix),
            file: TopicFile::new(&cluster.cluster_id, &plan.name, TopicId::ZERO, log_id),
            is_within_store: matches!(transfer, Transfer::WithinStore),
            restored: in_use.and(topic).cloned(),
        }))
    }

    /// The topic's id, if an earlier run has created it.
    pub fn restored_id(&self) -> Option<TopicId> {
        self.restored.as_ref().map(|it| it.id)
    }

    /// Asks whether the cluster would take the topic, before hours of copying.
    pub fn validation(&self) -> RestoreTopicRequest {
        let plan = self.plan;
        let partitions = plan.partitions.iter().map(|planned| {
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
        let request = self.request().await?;
        self.put_topic_file(TopicId::ZERO).await?;
        let present = &self.present().await?;
        let copies = stream::iter(self.plan.objects()).map(|(partition, object)| async move {
            if !present.contains(&(partition, *object)) {
                self.copy(partition, object).await?;
            }
            Ok::<_, BackupError>(object.size)
        });
        let mut copies = copies.buffer_unordered(match self.is_within_store {
            true => REQUESTS_AT_ONCE,
            false => DOWNLOADS_AT_ONCE,
        });
        while let Some(size) = copies.try_next().await? {
            progress(size);
        }
        self.check_copies().await?;
        Ok(request)
    }

    /// Writes the created topic's id, and returns the offsets that came from the source.
    pub async fn finish(&self, topic_id: TopicId) -> Result<RestoredOffsets<'a>, BackupError> {
        self.put_topic_file(topic_id).await?;
        let mut offsets = RestoredOffsets::as_planned(self.plan);
        let Some(topic) = &self.restored else {
            return Ok(offsets);
        };
        // Since the earlier run, both the source and the topic may have grown. The offsets that
        // they share end with the last object that both have.
        let present = self.present().await?;
        let shared = self
            .plan
            .objects()
            .filter(|&(index, it)| present.contains(&(index, *it)));
        let ends = BTreeMap::from_iter(shared.map(|(index, it)| (index, it.name.end_offset)));
        let ranges = topic.partitions.iter().map(|it| {
            let end = ends
                .get(&it.index)
                .map_or(it.start_offset, |&end| end.min(it.end_offset));
            (it.index, it.start_offset..end.max(it.start_offset))
        });
        offsets.ranges = ranges.collect();
        Ok(offsets)
    }

    async fn request(&self) -> Result<RestoreTopicRequest, BackupError> {
        let epochs = stream::iter(&self.plan.partitions).map(|partition| async move {
            let Some(object) = partition.objects.last() else {
                return Ok(None);
            };
            let key = self.source_log.object(partition.index, &object.name);
            let epoch = self.source.last_epoch(&key, object).await?;
            epoch.map_err(|cause| BackupError::Object { key, cause })
        });
        let epochs: Vec<_> = epochs.buffered(REQUESTS_AT_ONCE).try_collect().await?;
        let mut request = self.validation();
        request.validate_only = false;
        for (partition, epoch) in request.partitions.iter_mut().zip(epochs) {
            partition.last_epoch = epoch;
        }
        Ok(request)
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
    /// an earlier run, which must not void these, or the leaders' own.
    async fn check_copies(&self) -> Result<(), BackupError> {
        let mut listed = self.target.objects(&self.file.prefix()).await?;
        for partition in &self.plan.partitions {
            let list = ObjectList::new(listed.remove(&partition.index).unwrap_or_default());
            let counts = |it| list.objects().binary_search(it).is_ok();
            if !partition.objects.iter().all(counts)
                || list.highest_epoch() >= Some(self.plan.leader_epoch)
            {
                return Err(BackupError::IncompleteCopy(partition.index));
            }
        }
        Ok(())
    }

    async fn present(&self) -> Result<BTreeSet<(PartitionIndex, RemoteObject)>, BackupError> {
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
