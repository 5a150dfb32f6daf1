//! The shard's part of the load report that the controller asks for.

use std::collections::BTreeMap;

use corelog_metadata::{DiskSpace, LoadReport, ReplicaLoad};
use corelog_protocol::Offset;
use corelog_runtime::yield_now;

use crate::replicas::PartitionSlot;
use crate::state::ShardState;

/// Partitions visited before yielding to the shard's other tasks.
const PARTITIONS_PER_YIELD: usize = 256;

impl ShardState {
    pub(crate) async fn load_report(&self) -> LoadReport {
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for ids in self.replicas.ids().chunks(PARTITIONS_PER_YIELD) {
            for &id in ids {
                let Some(PartitionSlot::Open(partition)) = self.replicas.get(id) else {
                    continue;
                };
                let stats = partition.stats(id.partition);
                topics.entry(id.topic_id).or_default().push(ReplicaLoad {
                    partition: id.partition,
                    size_bytes: stats.size_bytes,
                    log_end_offset: stats.log_end_offset,
                    traffic_bytes: stats.produce_bytes + stats.fetch_bytes,
                });
            }
            yield_now().await;
        }
        for (id, traffic_bytes) in self.mesh.forwarded_fetches().bytes(&self.image()) {
            topics.entry(id.topic_id).or_default().push(ReplicaLoad {
                partition: id.partition,
                size_bytes: 0,
                log_end_offset: Offset::ZERO,
                traffic_bytes,
            });
        }
        LoadReport {
            // All shards share one file system.
            disk: (self.id().get() == 0).then(|| self.disk_space()).flatten(),
            topics: topics.into_iter().collect(),
        }
    }

    fn disk_space(&self) -> Option<DiskSpace> {
        let log = self.storage.log();
        let free = log.free_space().filter(|it| it.total_bytes != u64::MAX)?;
        let used = log.disk_used_bytes();
        let used = used.or(free.total_bytes.checked_sub(free.bytes))?;
        // Deleted topics give way to any other use, so they must not cause or prevent a move.
        let deleted = log.deleted_topics_bytes().min(used);
        Some(DiskSpace {
            used_bytes: used - deleted,
            free_bytes: free.bytes + deleted,
        })
    }
}
