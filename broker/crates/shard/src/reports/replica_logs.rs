//! Offsets, sizes and shards of this broker's leader and follower replicas, for admin requests such as
//! DescribeLogDirs.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_protocol::native::messages::ReplicaLog;
use corelog_protocol::{ShardId, TopicId};
use corelog_runtime::yield_now;
use corelog_types::TopicPartition;
use futures_util::future::{LocalBoxFuture, join_all};

use crate::Router;
use crate::replicas::PartitionSlot;
use crate::state::ShardState;
use crate::threads::message::ShardMessage;

/// Partitions visited before yielding to the shard's other tasks.
const PARTITIONS_PER_YIELD: usize = 256;

pub type ReplicaLogs = BTreeMap<TopicPartition, LocalReplica>;

/// The status of one local replica.
#[derive(Clone, Debug)]
pub struct LocalReplica {
    /// Absent if it cannot be opened.
    pub log: Option<ReplicaLog>,
    /// Corruption was detected, and the replica is neither being repaired nor recopied yet.
    pub is_damaged: bool,
    pub shard: ShardId,
    /// Why it is offline, or has not moved to the shard of its slot.
    pub obstacle: Option<Cow<'static, str>>,
}

impl ShardState {
    pub(crate) async fn replica_logs(&self, topics: &BTreeSet<TopicId>) -> ReplicaLogs {
        let mut logs = ReplicaLogs::new();
        let ids = self.replicas.ids().into_iter();
        for (visited, id) in ids.filter(|id| topics.contains(&id.topic_id)).enumerate() {
            if visited % PARTITIONS_PER_YIELD == PARTITIONS_PER_YIELD - 1 {
                yield_now().await;
            }
            let is_damaged = self.replicas.damaged().contains(id);
            let partition = match self.replicas.get(id) {
                Some(PartitionSlot::Open(partition)) => partition,
                Some(PartitionSlot::Offline(error)) => {
                    logs.insert(
                        id,
                        LocalReplica {
                            log: None,
                            is_damaged,
                            shard: self.id(),
                            obstacle: Some(error.message),
                        },
                    );
                    continue;
                }
                None => continue,
            };
            let stats = partition.stats(id.partition);
            let log = ReplicaLog {
                broker: self.broker_id(),
                log_start_offset: stats.log_start_offset,
                high_watermark: stats.high_watermark,
                log_end_offset: stats.log_end_offset,
                last_epoch: partition.last_written_epoch(),
                size_bytes: stats.size_bytes,
            };
            logs.insert(
                id,
                LocalReplica {
                    log: Some(log),
                    // A replica is in `damaged` only once it is to be recopied.
                    is_damaged: is_damaged
                        || partition.has_read_corruption() && !self.expects_repair(id),
                    shard: self.id(),
                    obstacle: self.obstacle_to_move(id).map(Cow::Borrowed),
                },
            );
        }
        logs
    }
}

impl Router {
    /// The replicas of these topics on all shards. One that is being opened, or is between two
    /// shards, is left out.
    pub fn replica_logs(&self, topics: BTreeSet<TopicId>) -> LocalBoxFuture<'_, ReplicaLogs> {
        Box::pin(async move {
            let (shard, topics) = (&self.shard, Arc::new(topics));
            let asking = (0..shard.shards()).map(ShardId::new).map(async |owner| {
                if owner == shard.id() {
                    return shard.replica_logs(&topics).await;
                }
                let forwarder = shard.mesh.forwarders().query(owner);
                forwarder.wait_for_capacity().await;
                let topics = Arc::clone(&topics);
                let response = forwarder.send(|reply| ShardMessage::ReplicaLogs { topics, reply });
                response.await.unwrap_or_default()
            });
            join_all(asking).await.into_iter().flatten().insert_all()
        })
    }
}
