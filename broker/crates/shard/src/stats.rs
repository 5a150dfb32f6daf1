//! Collects the shard's per-partition stats and committed group offsets for `/metrics`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use corelog_runtime::{timeout, yield_now};
use corelog_telemetry::metrics::{CommittedOffset, ShardStats};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::replicas::PartitionSlot;
use super::state::ShardState;

/// Partitions visited before yielding to the shard's other tasks.
const PARTITIONS_PER_YIELD: usize = 256;
/// Keeps an unresponsive coordinator from blocking the scrape.
const TIMEOUT: Duration = Duration::from_secs(1);

impl ShardState {
    pub(super) async fn stats(&self, offsets_max: usize) -> ShardStats {
        let image = self.image();
        let mut stats = ShardStats::default();
        for (visited, id) in self.replicas.ids().into_iter().enumerate() {
            if visited % PARTITIONS_PER_YIELD == PARTITIONS_PER_YIELD - 1 {
                yield_now().await;
            }
            let (Some(PartitionSlot::Open(partition)), Some(topic)) =
                (self.replicas.get(id), image.topic_by_id(id.topic_id))
            else {
                continue;
            };
            let topic = stats.topics.entry(Arc::clone(&topic.name));
            let mut partition_stats = partition.stats(id.partition);
            if let Some(range) = image.remote.range(id.topic_id, id.partition) {
                partition_stats.log_start_offset = range.start;
            }
            topic.or_default().push(partition_stats);
        }
        stats.sent_elsewhere = self.mesh.forwarded_fetches().stats(&image);
        if offsets_max > 0 {
            self.add_committed(offsets_max, &mut stats).await;
        }
        stats
    }

    /// Adds the committed offsets of the first groups by name, up to `max` offsets in total.
    async fn add_committed(&self, max: usize, stats: &mut ShardStats) {
        let coordinators = self.coordinators.groups().all().into_iter();
        let coordinators = coordinators.filter(|it| it.stats().groups.get() > 0);
        let mut responses: FuturesUnordered<_> = coordinators
            // A coordinator that is loading or moving is skipped.
            .map(async |coordinator| timeout(TIMEOUT, coordinator.committed(max)).await)
            .collect();
        let mut groups = BTreeMap::new();
        let mut count = 0;
        while let Some(response) = responses.next().await {
            let Ok(Ok(response)) = response else { continue };
            stats.committed_left_out += response.left_out;
            for (group, offsets) in response.groups {
                count += offsets.len();
                groups.insert(group, offsets);
            }
            while count > max
                && let Some((_, offsets)) = groups.pop_last()
            {
                count -= offsets.len();
                stats.committed_left_out += offsets.len();
            }
        }
        for (group, offsets) in groups {
            let offsets = offsets.into_iter();
            let offsets = offsets.map(|(topic, partition, offset)| CommittedOffset {
                group: group.to_string(),
                topic,
                partition,
                offset,
            });
            stats.committed.extend(offsets);
        }
    }
}
