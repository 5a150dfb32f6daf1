//! The source's topics, partitions and leaders.

use std::sync::Arc;

use corelog_client::{BrokerId, ErrorCode, LeaderEpoch, TopicId};
use corelog_collections::DynSort;
use corelog_protocol::kafka::messages::MetadataResponse;
use corelog_protocol::kafka::messages::metadata::MetadataResponseTopic;
use futures_util::future::LocalBoxFuture;

use super::error::error_of;
use super::{Request, Source, SourceError};

pub struct SourceMetadata {
    pub cluster_id: String,
    pub topics: Vec<SourceTopic>,
    /// Whether one of these topics has a replica on a broker or a disk that is down.
    pub has_offline_replicas: bool,
}

#[derive(Clone)]
pub struct SourceTopic {
    pub name: Arc<str>,
    /// Absent if the source has no topic ids.
    pub id: Option<TopicId>,
    pub is_internal: bool,
    pub error: Option<ErrorCode>,
    /// In the order of their indexes, without a gap.
    pub partitions: Vec<SourcePartition>,
}

#[derive(Clone, Copy)]
pub struct SourcePartition {
    pub leader: Option<BrokerId>,
    pub leader_epoch: Option<LeaderEpoch>,
}

impl SourceTopic {
    /// Whether the topic may be the one with `id`, which is zero if that topic had none.
    pub fn has_id(&self, id: TopicId) -> bool {
        self.id == Some(id) || id.is_zero() && self.error.is_none()
    }

    pub fn highest_epoch(&self) -> LeaderEpoch {
        let epochs = self.partitions.iter().filter_map(|it| it.leader_epoch);
        epochs.max().unwrap_or_default()
    }
}

impl Source {
    /// Describes the named topics, or all that the user may see. Only a request by name tells a
    /// deleted topic from a forbidden one.
    pub fn metadata<'a>(
        &'a self,
        names: Option<&'a [&'a str]>,
    ) -> LocalBoxFuture<'a, Result<SourceMetadata, SourceError>> {
        Box::pin(async move {
            let response = self.call_any(&Request::Metadata(names)).await?;
            let response: MetadataResponse<'_> = response.decode()?;
            // A broker that has just started knows no topics either, which must not look like a deletion.
            if response.brokers.is_empty() {
                return Err(SourceError::Invalid("no brokers"));
            }
            let brokers = response.brokers.iter().filter_map(|it| {
                let address = match it.host.contains(':') && !it.host.starts_with('[') {
                    true => format!("[{}]:{}", it.host, it.port),
                    false => format!("{}:{}", it.host, it.port),
                };
                Some((BrokerId::from_sentinel(it.node_id)?, address))
            });
            let brokers: Vec<_> = brokers.collect();
            self.idle.borrow_mut().retain(|idle| {
                idle.address() == *self.preferred.borrow()
                    || brokers.iter().any(|it| it.1 == idle.address())
            });
            self.brokers.replace(brokers);
            let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
            Ok(SourceMetadata {
                has_offline_replicas: partitions.any(|it| !it.offline_replicas.is_empty()),
                cluster_id: response.cluster_id.unwrap_or_default().to_owned(),
                topics: response.topics.into_iter().map(topic_of).collect(),
            })
        })
    }
}

fn topic_of(mut topic: MetadataResponseTopic<'_>) -> SourceTopic {
    topic.partitions.dyn_sort_by_key(|it| it.partition_index);
    let mut error = error_of(topic.error_code);
    let mut partitions = Vec::with_capacity(topic.partitions.len());
    for (index, partition) in (0..).zip(&topic.partitions) {
        // With ZooKeeper, a broker may learn a new topic's partitions in any order.
        if partition.partition_index != index {
            error = Some(ErrorCode::LeaderNotAvailable);
            break;
        }
        partitions.push(SourcePartition {
            leader: BrokerId::from_sentinel(partition.leader_id),
            leader_epoch: LeaderEpoch::from_sentinel(partition.leader_epoch),
        });
    }
    SourceTopic {
        name: topic.name.unwrap_or_default().into(),
        id: Some(topic.topic_id).filter(|it| !it.is_zero()),
        is_internal: topic.is_internal,
        error,
        partitions,
    }
}
