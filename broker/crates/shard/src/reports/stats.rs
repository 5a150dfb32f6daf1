//! Visits the shard's partitions and groups, for `/metrics` and `corelog top`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use corelog_replica::partition::{CountWaits, WaitCause};
use corelog_runtime::{now, timeout, yield_now};
use corelog_telemetry::clients::Clients;
use corelog_telemetry::metrics::{CommittedOffset, GroupLags, ShardStats};
use corelog_types::TopicPartition;
use futures_util::StreamExt;
use futures_util::future::{LocalBoxFuture, join};
use futures_util::stream::FuturesUnordered;

use crate::Router;
use crate::replicas::PartitionSlot;
use crate::state::ShardState;

/// Partitions visited before yielding to the shard's other tasks.
const PARTITIONS_PER_YIELD: usize = 256;
/// How long a scrape waits for the coordinators, and again for the leaders.
pub(crate) const SCRAPE_TIMEOUT: Duration = Duration::from_millis(750);

impl Router {
    pub fn clients(&self) -> &Clients {
        &self.shard.clients
    }

    /// The offsets, sizes and traffic of this shard's partitions.
    pub fn partition_stats(&self) -> LocalBoxFuture<'_, ShardStats> {
        Box::pin(self.shard.stats())
    }

    /// Counts the produces that wait on this shard now. Returns the time that counting took.
    pub fn count_produce_waits<'a>(
        &'a self,
        count: &'a mut CountWaits<'_>,
    ) -> LocalBoxFuture<'a, Duration> {
        Box::pin(async move {
            let (mut began, mut took) = (now(), Duration::ZERO);
            let (metrics, replicas) = (self.metrics().added(), &self.shard.replicas);
            let receiving = metrics.requests_waiting_for_memory.get();
            count(WaitCause::Memory, receiving as f64);
            count(WaitCause::Quota, metrics.produces_throttled.get() as f64);
            for (visited, id) in replicas.open_ids().into_iter().enumerate() {
                if visited % PARTITIONS_PER_YIELD == PARTITIONS_PER_YIELD - 1 {
                    took += began.elapsed();
                    yield_now().await;
                    began = now();
                }
                if let Some(partition) = replicas.get_open(id) {
                    partition.count_waits(count);
                }
            }
            took + began.elapsed()
        })
    }

    /// The lag of the groups that this shard coordinates, in at most `max` partitions of each kind.
    pub(crate) async fn group_lags(&self, max: usize) -> GroupLags {
        let (mut lags, share) = join(self.consumer_lags(max), self.share_lags(max)).await;
        lags.add(share);
        lags
    }

    /// Asks the leaders, because this broker may have no replica, or one that is behind.
    async fn consumer_lags(&self, max: usize) -> GroupLags {
        let mut lags = GroupLags::default();
        let committed = self.shard.committed_offsets(max, &mut lags).await;
        let image = self.image();
        let id_of = |at: &CommittedOffset| {
            let topic = image.topic(&at.topic)?;
            topic.partition(at.partition).map(|_| TopicPartition {
                topic_id: topic.id,
                partition: at.partition,
            })
        };
        let mut ids = BTreeSet::new();
        ids.extend(committed.iter().filter_map(id_of));
        let queries = ids.iter().map(|id| (*id, None)).collect();
        let logs = self.log_offsets_within(queries, SCRAPE_TIMEOUT).await;
        let mut ends = BTreeMap::new();
        ends.extend(ids.into_iter().zip(logs));
        let is_in_sync = |id: TopicPartition| {
            let partition = image
                .topic_by_id(id.topic_id)
                .and_then(|it| it.partition(id.partition));
            partition.is_some_and(|it| it.in_sync_replicas.contains(&self.broker_id()))
        };
        for at in committed {
            match id_of(&at).map(|id| (id, &ends[&id])) {
                Some((_, Ok(log))) => lags.add_committed(&at, log.end),
                // The leader may be slow, or run a version without that call.
                Some((id, Err(_))) if is_in_sync(id) => lags.of_local_replicas.push(at),
                Some(_) => lags.unknown += 1,
                // The topic has been deleted.
                None => {}
            }
        }
        lags
    }
}

impl ShardState {
    pub(crate) async fn stats(&self) -> ShardStats {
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
        stats
    }

    /// At most `max` committed offsets of the first groups by name. `lags` counts the others.
    pub(crate) async fn committed_offsets(
        &self,
        max: usize,
        lags: &mut GroupLags,
    ) -> Vec<CommittedOffset> {
        let coordinators = self.coordinators.groups().all().into_iter();
        let coordinators = coordinators.filter(|it| max > 0 && it.stats().groups.get() > 0);
        let mut responses: FuturesUnordered<_> = coordinators
            .map(async |coordinator| timeout(SCRAPE_TIMEOUT, coordinator.committed(max)).await)
            .collect();
        let mut groups = BTreeMap::new();
        let mut count = 0;
        while let Some(response) = responses.next().await {
            let Ok(Ok(response)) = response else {
                // It is loading or moving.
                lags.unknown += 1;
                continue;
            };
            lags.left_out += response.left_out;
            for (group, offsets) in response.groups {
                count += offsets.len();
                groups.insert(group, offsets);
            }
            while count > max
                && let Some((_, offsets)) = groups.pop_last()
            {
                count -= offsets.len();
                lags.left_out += offsets.len();
            }
        }
        let mut committed = Vec::new();
        for (group, offsets) in groups {
            let offsets = offsets.into_iter();
            committed.extend(offsets.map(|(topic, partition, offset)| CommittedOffset {
                group: group.to_string(),
                topic,
                partition,
                offset,
            }));
        }
        committed
    }
}
