//! Describes replicas. Placement comes from any broker's metadata; log offsets come from each
//! replica's broker.

use std::collections::{BTreeMap, HashMap};

use corelog_collections::{DynSort, InsertAll};
use corelog_protocol::native::{DescribeReplicasRequest, ReplicasWithDamage};
use corelog_protocol::{BrokerId, ErrorCode, PartitionIndex, TopicId};
use futures_util::future::join_all;
use tracing::debug;

use super::calls::{Destination, OneBroker, RetrySafety};
use super::{
    Admin, BrokerStanding, PartitionDamage, Quarantine, ReplicaShard, TopicReplicas, check_error,
    selectors,
};
use crate::error::{AdminError, RequestError};

const ACTION: &str = "describing replicas";

/// Replica placement, leadership, and reassignments in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replicas {
    /// The cluster's feature level, which selects disk and wire formats. Level 2 adds replication.
    pub feature_level: u16,
    /// The registered brokers, by id.
    pub brokers: Vec<BrokerStanding>,
    /// Disk usage of the brokers that responded.
    pub disks: BTreeMap<BrokerId, Disk>,
    /// Quarantined data on the queried brokers. Brokers with none are omitted.
    pub quarantines: BTreeMap<BrokerId, Quarantine>,
    /// Partitions that are waiting for replicas or have corrupt ones. Older brokers do not report
    /// these.
    pub damage: BTreeMap<(TopicId, PartitionIndex), PartitionDamage>,
    /// The shard of each replica on the brokers that responded. Older brokers do not report these,
    /// and none does without Describe on the cluster.
    pub shards: BTreeMap<(TopicId, PartitionIndex, BrokerId), ReplicaShard>,
    /// The topics in request order, or all topics sorted by name.
    pub topics: Vec<TopicReplicas>,
}

/// The file system that holds a broker's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Disk {
    /// Its size.
    pub bytes: u64,
    /// Its free space.
    pub free_bytes: u64,
    /// Its used space, as in `df`. From an older broker, it includes the reserved blocks.
    pub used_bytes: u64,
}

impl Replicas {
    /// The highest feature level that all registered brokers know.
    pub fn highest_feature_level(&self) -> u16 {
        let known = self.brokers.iter().map(|it| it.highest_feature_level);
        known.min().unwrap_or(self.feature_level)
    }

    /// Merges corrupt replicas. Awaited replicas, like leaders, come from the first response only.
    fn record_damaged(&mut self, damage: Vec<PartitionDamage>) {
        for reported in damage.into_iter().filter(|it| !it.damaged.is_empty()) {
            let known = self.damage.entry((reported.topic_id, reported.index));
            let known =
                known.or_insert_with(|| PartitionDamage::new(reported.topic_id, reported.index));
            known.damaged.extend(reported.damaged);
        }
    }

    fn record_disk(&mut self, response: &ReplicasWithDamage) {
        let replicas = &response.replicas;
        if let Some((bytes, free_bytes)) = replicas.disk_bytes.zip(replicas.disk_free_bytes) {
            let not_free = bytes.saturating_sub(free_bytes);
            let used_bytes = response.disk_used_bytes.unwrap_or(not_free);
            self.disks.insert(
                replicas.broker,
                Disk {
                    bytes,
                    free_bytes,
                    used_bytes,
                },
            );
        }
    }
}

impl Admin {
    /// Describes the replicas of these topics, or of all, from one broker's metadata. Their `logs`
    /// are empty.
    ///
    /// # Errors
    /// A topic does not exist, no broker supports DescribeReplicas, or `default.api.timeout.ms`
    /// expires.
    pub async fn describe_replicas(&self, topics: Option<&[&str]>) -> Result<Replicas, AdminError> {
        let request = DescribeReplicasRequest {
            topics: topics.map(selectors),
            with_logs: false,
        };
        let reply = match self.call(ACTION, &request, RetrySafety::AlwaysSafe).await {
            Err(
                error @ AdminError::Request(RequestError::Broker {
                    code: ErrorCode::UnsupportedVersion,
                    ..
                }),
            ) => self.ask_a_newer_broker(&request).await.ok_or(error)?,
            response => response?,
        };
        let (mut response, damage) = (reply.replicas, reply.damage.into_iter());
        for topic in &response.topics {
            check_error(topic.error, &None, &topic.name)?;
        }
        if topics.is_none() {
            response
                .topics
                .dyn_sort_by(|one, other| one.name.cmp(&other.name));
        }
        Ok(Replicas {
            feature_level: response.feature_level,
            brokers: response.brokers,
            disks: BTreeMap::new(),
            quarantines: BTreeMap::new(),
            damage: damage.map(|it| ((it.topic_id, it.index), it)).insert_all(),
            shards: BTreeMap::new(),
            topics: response.topics,
        })
    }

    /// Like [`describe_replicas`](Self::describe_replicas), but also queries every live broker for
    /// its replicas' log offsets and shards. Brokers that do not respond are missing from `logs`.
    ///
    /// # Errors
    /// See [`describe_replicas`](Self::describe_replicas).
    pub async fn describe_replica_logs(
        &self,
        topics: Option<&[&str]>,
    ) -> Result<Replicas, AdminError> {
        let mut replicas = self.describe_replicas(topics).await?;
        let request = DescribeReplicasRequest {
            topics: topics.map(selectors),
            with_logs: true,
        };
        let live = replicas.brokers.iter().filter(|it| !it.fenced);
        let mut live: Vec<BrokerId> = live.map(|it| it.id).collect();
        // The response omits the brokers without Describe on the cluster.
        if replicas.brokers.is_empty() {
            live.extend(
                self.describe_cluster()
                    .await?
                    .brokers
                    .iter()
                    .map(|it| it.id),
            );
        }
        self.cluster.discover_brokers(live.clone()).await;
        let responses = join_all(live.iter().map(|id| self.ask_for_replicas(*id, &request))).await;
        let places = replicas.topics.iter().enumerate();
        let places: HashMap<_, _> = places.map(|(place, topic)| (topic.id, place)).collect();
        for response in responses.into_iter().flatten() {
            replicas.record_disk(&response);
            replicas.record_damaged(response.damage);
            let broker = response.replicas.broker;
            let quarantine = response.quarantine.map(|it| (broker, it));
            replicas.quarantines.extend(quarantine);
            for it in response.shards {
                replicas.shards.insert((it.topic_id, it.index, broker), it);
            }
            for reported in response.replicas.topics {
                let Some(place) = places.get(&reported.id) else {
                    continue;
                };
                let partitions = replicas.topics[*place].partitions.iter_mut();
                for (partition, reported) in partitions.zip(reported.partitions) {
                    partition.logs.extend(reported.logs);
                }
            }
        }
        Ok(replicas)
    }

    /// During a rolling upgrade, only some brokers support DescribeReplicas.
    async fn ask_a_newer_broker(
        &self,
        request: &DescribeReplicasRequest,
    ) -> Option<ReplicasWithDamage> {
        for broker in self.describe_cluster().await.ok()?.brokers {
            if let Some(response) = self.ask_for_replicas(broker.id, request).await {
                return Some(response);
            }
        }
        None
    }

    async fn ask_for_replicas(
        &self,
        broker: BrokerId,
        request: &DescribeReplicasRequest,
    ) -> Option<ReplicasWithDamage> {
        if !self.is_responsive(broker).await {
            return None;
        }
        let asking = async {
            OneBroker(broker)
                .ask(&self.cluster, request, &mut false)
                .await
        };
        tokio::time::timeout(self.settings.api_timeout, asking)
            .await
            .ok()?
            .inspect_err(|error| debug!(%broker, %error, "a broker does not describe its replicas"))
            .ok()
    }
}
