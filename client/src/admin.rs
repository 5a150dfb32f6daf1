//! The admin client: manages topics, configs, groups and transactions, and describes the cluster.

mod by_topic;
mod calls;
mod cluster;
mod configs;
mod group_offsets;
mod groups;
mod mirror_append;
mod mirrors;
mod moves;
mod nodes;
mod partitions;
mod records;
mod remote;
mod replicas;
mod security;
mod shards;
mod share_groups;
mod transactions;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use corelog_collections::DynSort;
use corelog_protocol::native::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest,
};
use corelog_protocol::{ErrorCode, IsolationLevel, Offset};

pub use cluster::{ClusterDescription, ClusterStatus};
pub use corelog_protocol::native::{
    AutomationPlan, AutomationStatus, BalanceMove, BrokerInfo, BrokerStanding, ClientTraffic,
    ClusterSpace, ConfigChange, ConfigDescription, ConfigEntry, ConfigResource, ConfigResourceKind,
    ConfigSource, ConfigType, ControllerAction, CreatedTopic, DeleteUntil,
    DescribeBalanceResponse as BalanceStatus, DescribeNodeResponse as NodeDescription,
    DescribeShardResponse as ShardDescription, DescribeTrafficResponse as ShardTraffic,
    DiskForecast, Election, GroupKind, GroupState, GrowingPartition, GrowingTopic, HistogramBucket,
    ListedGroup, ListedTransaction, Metric, MetricHistogram, MorePartitions, NewTopic, NodeSetting,
    NodeTrouble, OffsetQuery, PartitionDamage, PartitionDescription, PartitionReplicas, PinChange,
    PinnedPartitions, ProduceWait, ProducerDescription, Quarantine, QuorumMember, Reassignment,
    RegisteredBroker, ReplicaLog, ReplicaShard, ShardMove, TopicDescription, TopicOnDisk,
    TopicReplicas, TopicSelector, TopicTraffic, UnmetRule,
};
pub use corelog_protocol::native::{
    DescribeRemoteLogsResponse as RemoteLogs, DroppedRemoteLog, Mirror, MirrorAppended,
    MirrorReversal, NewMirror, RemotePartition, RestoreTopicRequest as RestoreTopic, TieredTopic,
};
pub use groups::{GroupDescription, GroupMember, GroupStandbys};
pub use mirror_append::MirrorAppend;
pub use moves::{Drain, ElectionKind, MoveResult};
pub use records::FetchedBatches;
pub use replicas::{Disk, Replicas};
pub use share_groups::{ListedShareGroup, ShareGroupDescription, SharePartitionOffset};
pub use transactions::{TransactionDescription, TransactionFilter};

use crate::cluster::Cluster;
use crate::config::{AdminSettings, ClientConfig};
use crate::delete_records;
use crate::error::{AdminError, ConnectError, ConsumeError, message_or_default};
use crate::offsets::ListedOffset;
use crate::record::TopicPartition;
use by_topic::ByTopic;
use calls::RetrySafety;

/// Manages topics, configs, groups and transactions. Clones share their connections.
///
/// Calls that take several topics return one result per topic, in request order. The outer error
/// applies to the whole call.
#[derive(Clone)]
pub struct Admin {
    cluster: Arc<Cluster>,
    settings: Arc<AdminSettings>,
}

impl fmt::Debug for Admin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admin")
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

/// A summary of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicListing {
    /// The topic's name.
    pub name: String,
    /// Its id.
    pub id: corelog_protocol::TopicId,
    /// Whether this is an internal topic.
    pub internal: bool,
    /// The durability that an acknowledgement guarantees.
    pub durability: corelog_protocol::Durability,
    /// How many partitions it has.
    pub partitions: usize,
}

impl Admin {
    /// Validates the config and connects to the cluster, retrying for up to
    /// `default.api.timeout.ms`.
    ///
    /// # Errors
    /// A setting is unknown or out of range, or no bootstrap server responds.
    pub async fn new(config: &ClientConfig) -> Result<Self, ConnectError> {
        let settings = AdminSettings::read(config)?;
        let cluster = Cluster::connect(settings.connection.clone(), settings.api_timeout).await?;
        Ok(Self {
            cluster,
            settings: Arc::new(settings),
        })
    }

    /// Returns a client that shares these connections but has different timeouts. `call` replaces
    /// `default.api.timeout.ms`. `change` limits the wait for a response to CreateTopics,
    /// DeleteTopics and CreatePartitions, which the broker sends once the change is complete. A
    /// configured `request.timeout.ms` takes precedence over `change`.
    #[must_use]
    pub fn with_timeouts(&self, call: Duration, change: Duration) -> Self {
        let settings = AdminSettings {
            api_timeout: call.min(crate::TIMEOUT_MAX),
            change_timeout: Some(change.min(crate::TIMEOUT_MAX)),
            ..AdminSettings::clone(&self.settings)
        };
        Self {
            cluster: Arc::clone(&self.cluster),
            settings: Arc::new(settings),
        }
    }

    /// Creates topics. On success, every shard of the broker that handled the request serves the
    /// topic. So do the other live brokers, unless their metadata lags by several seconds.
    ///
    /// # Errors
    /// The whole request is rejected, or `default.api.timeout.ms` expires.
    /// [`AdminError::OutcomeUnknown`] if the request was sent but its response was lost.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
    ) -> Result<Vec<Result<CreatedTopic, AdminError>>, AdminError> {
        let request = CreateTopicsRequest {
            timeout_ms: in_ms(self.settings.change_timeout()),
            validate_only: false,
            topics: topics.to_vec(),
        };
        let created = self
            .call("creating topics", &request, RetrySafety::NonIdempotent)
            .await?
            .topics;
        let mut created = ByTopic::new(created, |it| Some(it.name.clone()));
        topics
            .iter()
            .map(|topic| {
                let response = created
                    .take(&topic.name)
                    .ok_or_else(|| missing("creating topics", &topic.name))?;
                Ok(
                    check_error(response.error, &response.error_message, &topic.name)
                        .map(|()| response),
                )
            })
            .collect()
    }

    /// Deletes topics by name.
    ///
    /// # Errors
    /// The whole request is rejected, or `default.api.timeout.ms` expires.
    /// [`AdminError::OutcomeUnknown`] if the request was sent but its response was lost.
    pub async fn delete_topics(
        &self,
        topics: &[&str],
    ) -> Result<Vec<Result<(), AdminError>>, AdminError> {
        let request = DeleteTopicsRequest {
            timeout_ms: in_ms(self.settings.change_timeout()),
            topics: selectors(topics),
        };
        let deleted = self
            .call("deleting topics", &request, RetrySafety::NonIdempotent)
            .await?
            .topics;
        let mut deleted = ByTopic::new(deleted, |it| it.name.clone());
        topics
            .iter()
            .map(|topic| {
                let response = deleted
                    .take(topic)
                    .ok_or_else(|| missing("deleting topics", topic))?;
                Ok(check_error(response.error, &response.error_message, topic))
            })
            .collect()
    }

    /// Lists all topics, sorted by name.
    ///
    /// # Errors
    /// The request is rejected, or `default.api.timeout.ms` expires.
    pub async fn list_topics(&self) -> Result<Vec<TopicListing>, AdminError> {
        let request = MetadataRequest { topics: None };
        let response = self
            .call("listing topics", &request, RetrySafety::AlwaysSafe)
            .await?;
        let mut topics: Vec<TopicListing> = response
            .topics
            .into_iter()
            .filter(|topic| topic.error == ErrorCode::None)
            .map(|topic| TopicListing {
                name: topic.name,
                id: topic.id,
                internal: topic.internal,
                durability: topic.durability,
                partitions: topic.partitions.len(),
            })
            .collect();
        topics.dyn_sort_by(|one, other| one.name.cmp(&other.name));
        Ok(topics)
    }

    /// Adds partitions to topics, keeping their records. Success gives the same guarantee as for
    /// [`create_topics`](Self::create_topics).
    ///
    /// Running clients discover the partitions at their next metadata refresh, within
    /// `metadata.max.age.ms`. Keys may map to different partitions afterwards, so per-key order
    /// holds before and after the change, but not across it.
    ///
    /// # Errors
    /// The whole request is rejected, or `default.api.timeout.ms` expires.
    /// [`AdminError::OutcomeUnknown`] if the request was sent but its response was lost.
    pub async fn create_partitions(
        &self,
        topics: &[MorePartitions],
    ) -> Result<Vec<Result<(), AdminError>>, AdminError> {
        self.more_partitions(topics, false, RetrySafety::NonIdempotent)
            .await
    }

    /// A dry run of [`create_partitions`](Self::create_partitions).
    ///
    /// # Errors
    /// The whole request is rejected, or `default.api.timeout.ms` expires.
    pub async fn validate_create_partitions(
        &self,
        topics: &[MorePartitions],
    ) -> Result<Vec<Result<(), AdminError>>, AdminError> {
        self.more_partitions(topics, true, RetrySafety::AlwaysSafe)
            .await
    }

    async fn more_partitions(
        &self,
        topics: &[MorePartitions],
        validate_only: bool,
        repeat: RetrySafety,
    ) -> Result<Vec<Result<(), AdminError>>, AdminError> {
        let action = "adding partitions";
        let request = CreatePartitionsRequest {
            timeout_ms: in_ms(self.settings.change_timeout()),
            validate_only,
            topics: topics.to_vec(),
        };
        let grown = self.call(action, &request, repeat).await?.topics;
        let mut grown = ByTopic::new(grown, |it| Some(it.name.clone()));
        topics
            .iter()
            .map(|topic| {
                let response = grown
                    .take(&topic.name)
                    .ok_or_else(|| missing(action, &topic.name))?;
                Ok(check_error(
                    response.error,
                    &response.error_message,
                    &topic.name,
                ))
            })
            .collect()
    }

    /// Looks up offsets by log position or timestamp. `None` means that there is no record at or
    /// after the timestamp.
    ///
    /// # Errors
    /// A partition does not exist, or `default.api.timeout.ms` expires.
    pub async fn list_offsets(
        &self,
        queries: &[(TopicPartition, OffsetQuery)],
    ) -> Result<HashMap<TopicPartition, Option<ListedOffset>>, ConsumeError> {
        let listed = self.list_offsets_each(queries).await;
        listed
            .into_iter()
            .map(|(partition, found)| Ok((partition, found?)))
            .collect()
    }

    /// Like [`list_offsets`](Self::list_offsets), with a result per partition.
    pub async fn list_offsets_each(
        &self,
        queries: &[(TopicPartition, OffsetQuery)],
    ) -> HashMap<TopicPartition, Result<Option<ListedOffset>, ConsumeError>> {
        self.list_offsets_with_isolation(queries, IsolationLevel::ReadUncommitted)
            .await
    }

    /// Deletes the oldest records of partitions. Each result is the new log start offset, returned
    /// once it is durable: deleted records never reappear after a restart. The log start offset
    /// never moves backwards.
    ///
    /// The request is retried if its response is lost. With [`DeleteUntil::HighWatermark`], the
    /// retry also deletes records written in the meantime.
    ///
    /// # Errors
    /// Per partition: the offset is above the high watermark, `cleanup.policy` does not include
    /// `delete`, the partition does not exist, or `default.api.timeout.ms` expires.
    pub async fn delete_records(
        &self,
        deletions: &[(TopicPartition, DeleteUntil)],
    ) -> HashMap<TopicPartition, Result<Offset, ConsumeError>> {
        let timeout_ms = in_ms(self.settings.connection.request_timeout);
        let within = self.settings.api_timeout;
        delete_records::delete_records(&self.cluster, deletions, timeout_ms, within).await
    }
}

fn in_ms(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

fn selectors(topics: &[&str]) -> Vec<TopicSelector> {
    topics
        .iter()
        .map(|topic| TopicSelector::Name((*topic).to_owned()))
        .collect()
}

fn missing(action: &'static str, topic: &str) -> AdminError {
    AdminError::IncompleteAnswer {
        action,
        what: format!("topic {topic}"),
    }
}

fn check_error(code: ErrorCode, message: &Option<String>, topic: &str) -> Result<(), AdminError> {
    if code == ErrorCode::None {
        return Ok(());
    }
    Err(AdminError::Topic {
        topic: topic.to_owned(),
        code,
        message: message_or_default(code, message.as_ref()),
    })
}
