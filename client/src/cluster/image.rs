//! An immutable snapshot of the cluster metadata.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use corelog_collections::DynSort;
use corelog_protocol::native::{BrokerInfo, MetadataResponse, PartitionMetadata, TopicMetadata};
use corelog_protocol::{BrokerId, ErrorCode, LeaderEpoch, PartitionIndex, ShardId, TopicId};
use tokio::time::Instant;

use crate::error::RequestError;
use crate::record::TopicPartition;

/// One shard of a broker. The client keeps one connection per node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Node {
    pub(crate) broker: BrokerId,
    pub(crate) shard: ShardId,
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broker {} shard {}", self.broker, self.shard)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterImage {
    /// Counts the refreshes of this client; 0 before the first.
    pub(crate) version: u64,
    /// When the last refresh completed.
    pub(super) received: Option<Instant>,
    pub(crate) cluster_id: String,
    pub(crate) brokers: HashMap<BrokerId, BrokerInfo>,
    pub(crate) topics: HashMap<Arc<str>, Arc<Topic>>,
    /// The error code of each requested topic that is unavailable.
    pub(crate) missing: HashMap<Arc<str>, ErrorCode>,
    /// The epoch and offset of this snapshot in the metadata log.
    pub(super) metadata_position: (i32, i64),
}

#[derive(Clone, Debug)]
pub(crate) struct Topic {
    pub(crate) name: Arc<str>,
    pub(crate) id: TopicId,
    /// Ordered by index, without gaps.
    pub(crate) partitions: Vec<Partition>,
}

#[derive(Clone, Debug)]
pub(crate) struct Partition {
    pub(crate) leader: Option<Node>,
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    pub(crate) replicas: Vec<BrokerId>,
    pub(crate) in_sync_replicas: Vec<BrokerId>,
}

impl ClusterImage {
    /// Fails if the broker has refused to describe the topic.
    pub(crate) fn check_authorized(&self, topic: &str) -> Result<(), RequestError> {
        match self.missing.get(topic) {
            Some(&code @ ErrorCode::TopicAuthorizationFailed) => Err(RequestError::Broker {
                request: "Metadata",
                code,
                message: format!("no right to describe topic {topic}; `corelog acl add` grants it"),
            }),
            _ => Ok(()),
        }
    }

    /// The cluster id, known after the first refresh.
    pub(crate) fn known_cluster_id(&self) -> Option<String> {
        (self.version > 0).then(|| self.cluster_id.clone())
    }

    /// True if the cluster is known to have this partition.
    pub(crate) fn has(&self, partition: &TopicPartition) -> bool {
        self.topics
            .get(&partition.topic)
            .is_some_and(|topic| topic.partition(partition.partition).is_some())
    }

    /// Whether the partition exists and has no leader.
    pub(crate) fn is_leaderless(&self, partition: &TopicPartition) -> bool {
        let topic = self.topics.get(&partition.topic);
        let known = topic.and_then(|topic| topic.partition(partition.partition));
        known.is_some_and(|known| known.leader.is_none())
    }

    /// True if some partition of the topics that were asked for has no leader.
    pub(crate) fn has_leaderless(&self) -> bool {
        let mut partitions = self.topics.values().flat_map(|topic| &topic.partitions);
        partitions.any(|partition| partition.leader.is_none())
    }

    /// True if the cluster has another live broker than this one.
    pub(crate) fn has_other_brokers(&self, broker: BrokerId) -> bool {
        self.brokers.keys().any(|other| *other != broker)
    }

    /// Applies a Metadata response. A response older than this image only bumps the version: a
    /// lagging broker must not send the client back to a former leader.
    pub(crate) fn updated(&self, response: MetadataResponse) -> Self {
        let metadata_position = (response.metadata_epoch, response.metadata_offset);
        let (version, received) = (self.version + 1, Some(Instant::now()));
        if self.version > 0
            && response.cluster_id == self.cluster_id
            && metadata_position < self.metadata_position
        {
            return Self {
                version,
                received,
                ..self.clone()
            };
        }
        let mut topics = HashMap::with_capacity(response.topics.len());
        let mut missing = HashMap::new();
        for topic in response.topics {
            let name: Arc<str> = topic.name.as_str().into();
            if topic.error == ErrorCode::None {
                let known = self.topics.get(&name);
                topics.insert(Arc::clone(&name), Arc::new(Topic::read(name, topic, known)));
            } else {
                missing.insert(name, topic.error);
            }
        }
        Self {
            version,
            received,
            cluster_id: response.cluster_id,
            brokers: response
                .brokers
                .into_iter()
                .map(|broker| (broker.id, broker))
                .collect(),
            topics,
            missing,
            metadata_position,
        }
    }
}

impl Topic {
    pub(crate) fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        self.partitions.get(usize::try_from(index.get()).ok()?)
    }

    pub(crate) fn read(name: Arc<str>, topic: TopicMetadata, known: Option<&Arc<Self>>) -> Self {
        let known = known.filter(|known| known.id == topic.id);
        let mut partitions = topic.partitions;
        partitions.dyn_sort_by_key(|partition| partition.index);
        let partitions = partitions
            .into_iter()
            .enumerate()
            // Stop at the first gap, which would shift the indexes of all later partitions.
            .take_while(|(position, partition)| {
                i32::try_from(*position).is_ok_and(|index| index == partition.index.get())
            })
            .map(|(position, partition)| {
                let newer = known
                    .and_then(|known| known.partitions.get(position))
                    .filter(|known| known.leader_epoch > Some(partition.leader_epoch));
                newer.cloned().unwrap_or_else(|| Partition::read(partition))
            })
            .collect();
        Self {
            name,
            id: topic.id,
            partitions,
        }
    }
}

impl Partition {
    fn read(partition: PartitionMetadata) -> Self {
        Self {
            leader: partition.leader.map(|broker| Node {
                broker,
                shard: partition.leader_shard,
            }),
            leader_epoch: Some(partition.leader_epoch),
            replicas: partition.replicas,
            in_sync_replicas: partition.in_sync_replicas,
        }
    }
}
