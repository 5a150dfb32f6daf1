//! The replicas of partitions: where they are, which any broker knows, and how far each reaches, which its own broker does.

use std::collections::{BTreeMap, HashMap};

use corelog_protocol::native::{
    DescribeReplicasRequest, DescribeReplicasResponse, ReplicasWithDamage,
};
use corelog_protocol::{BrokerId, ErrorCode, PartitionIndex, TopicId};
use futures_util::future::join_all;
use tracing::debug;

use super::calls::{Destination, OneBroker, Repeat};
use super::{Admin, BrokerStanding, PartitionDamage, Quarantine, TopicReplicas, accept, selectors};
use crate::error::{AdminError, RequestError};

const ACTION: &str = "describing replicas";

/// Who holds and leads partitions, and what is on the move.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replicas {
    /// What all brokers may write and send. Level 2 has replication.
    pub feature_level: u16,
    /// The registered brokers, by id.
    pub brokers: Vec<BrokerStanding>,
    /// The disks of the brokers that were asked, and have answered.
    pub disks: BTreeMap<BrokerId, Disk>,
    /// What the brokers that were asked keep for an operator to look at. Those that keep nothing are left out.
    pub quarantines: BTreeMap<BrokerId, Quarantine>,
    /// Only the partitions that await replicas, or have damaged ones. A broker too old to tell of them adds none.
    pub damage: BTreeMap<(TopicId, PartitionIndex), PartitionDamage>,
    /// The topics: in the order of the question, or all by name.
    pub topics: Vec<TopicReplicas>,
}

/// The file system that holds a broker's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Disk {
    /// Its size.
    pub bytes: u64,
    /// What is free of it.
    pub free_bytes: u64,
}

impl Replicas {
    /// The highest feature level that all registered brokers know.
    pub fn highest_feature_level(&self) -> u16 {
        let known = self.brokers.iter().map(|it| it.highest_feature_level);
        known.min().unwrap_or(self.feature_level)
    }

    /// Who is awaited stays as the first answer has it, like the leaders.
    fn note_damaged(&mut self, damage: Vec<PartitionDamage>) {
        for told in damage.into_iter().filter(|it| !it.damaged.is_empty()) {
            let known = self.damage.entry((told.topic_id, told.index));
            let known = known.or_insert_with(|| PartitionDamage::new(told.topic_id, told.index));
            known.damaged.extend(told.damaged);
        }
    }

    fn note_disk(&mut self, response: &DescribeReplicasResponse) {
        if let Some((bytes, free_bytes)) = response.disk_bytes.zip(response.disk_free_bytes) {
            self.disks
                .insert(response.broker, Disk { bytes, free_bytes });
        }
    }
}

impl Admin {
    /// The replicas of these topics, or of all, as one broker's metadata has them. Their `logs` are empty.
    ///
    /// # Errors
    /// A topic that does not exist, brokers that are all too old for the question, or no answer within `default.api.timeout.ms`.
    pub async fn describe_replicas(&self, topics: Option<&[&str]>) -> Result<Replicas, AdminError> {
        let request = DescribeReplicasRequest {
            topics: topics.map(selectors),
            with_logs: false,
        };
        let answer = match self.call(ACTION, &request, Repeat::Harmless).await {
            Err(
                error @ AdminError::Request(RequestError::Broker {
                    code: ErrorCode::UnsupportedVersion,
                    ..
                }),
            ) => self.ask_a_newer_broker(&request).await.ok_or(error)?,
            response => response?,
        };
        let (mut response, damage) = (answer.replicas, answer.damage.into_iter());
        for topic in &response.topics {
            accept(topic.error, &None, &topic.name)?;
        }
        if topics.is_none() {
            response
                .topics
                .sort_by(|one, other| one.name.cmp(&other.name));
        }
        Ok(Replicas {
            feature_level: response.feature_level,
            brokers: response.brokers,
            disks: BTreeMap::new(),
            quarantines: BTreeMap::new(),
            damage: damage.map(|it| ((it.topic_id, it.index), it)).collect(),
            topics: response.topics,
        })
    }

    /// As [`describe_replicas`](Self::describe_replicas), and asks every live broker how far its replicas reach. Those of a
    /// broker that does not answer are missing from the `logs`.
    ///
    /// # Errors
    /// As of [`describe_replicas`](Self::describe_replicas).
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
        let live: Vec<BrokerId> = live.map(|it| it.id).collect();
        self.cluster.keep_up_with(live.clone()).await;
        let answers = join_all(live.iter().map(|id| self.ask_for_replicas(*id, &request))).await;
        let places = replicas.topics.iter().enumerate();
        let places: HashMap<_, _> = places.map(|(place, topic)| (topic.id, place)).collect();
        for answer in answers.into_iter().flatten() {
            replicas.note_disk(&answer.replicas);
            replicas.note_damaged(answer.damage);
            let broker = answer.replicas.broker;
            let quarantine = answer.quarantine.map(|it| (broker, it));
            replicas.quarantines.extend(quarantine);
            for told in answer.replicas.topics {
                let Some(place) = places.get(&told.id) else {
                    continue;
                };
                let partitions = replicas.topics[*place].partitions.iter_mut();
                for (partition, told) in partitions.zip(told.partitions) {
                    partition.logs.extend(told.logs);
                }
            }
        }
        Ok(replicas)
    }

    /// During an upgrade only some brokers know the question.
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
        if !self.cluster.answers(broker).await {
            return None;
        }
        let answer = OneBroker(broker)
            .ask(&self.cluster, request, &mut false)
            .await;
        answer
            .inspect_err(|error| debug!(%broker, %error, "a broker does not describe its replicas"))
            .ok()
    }
}
