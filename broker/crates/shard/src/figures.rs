//! Collects the shard's per-partition stats and committed group offsets for `/metrics`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use corelog_runtime::{timeout, yield_now};
use corelog_telemetry::metrics::{CommittedOffset, ShardFigures};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::partitions::Slot;
use super::state::ShardState;

/// Partitions visited before yielding to the shard's other tasks.
const PARTITIONS_PER_TURN: usize = 256;
/// Keeps an unresponsive coordinator from blocking the scrape.
const PATIENCE: Duration = Duration::from_secs(1);

impl ShardState {
    pub(super) async fn figures(&self, offsets_max: usize) -> ShardFigures {
        let image = self.image();
        let mut figures = ShardFigures::default();
        for (looked_at, id) in self.partitions.ids().into_iter().enumerate() {
            if looked_at % PARTITIONS_PER_TURN == PARTITIONS_PER_TURN - 1 {
                yield_now().await;
            }
            let (Some(Slot::Open(partition)), Some(topic)) =
                (self.partitions.get(id), image.topic_by_id(id.topic_id))
            else {
                continue;
            };
            let topic = figures.topics.entry(Arc::clone(&topic.name));
            topic.or_default().push(partition.figures(id.partition));
        }
        figures.sent_elsewhere = self.sent_elsewhere.figures(&image);
        if offsets_max > 0 {
            self.add_committed(offsets_max, &mut figures).await;
        }
        figures
    }

    /// Adds the committed offsets of the first groups by name, up to `max` offsets in total.
    async fn add_committed(&self, max: usize, figures: &mut ShardFigures) {
        let coordinators = self.groups.all().into_iter();
        let coordinators = coordinators.filter(|it| it.present().groups.get() > 0);
        let mut answers: FuturesUnordered<_> = coordinators
            // A coordinator that is loading or moving is skipped.
            .map(async |coordinator| timeout(PATIENCE, coordinator.committed(max)).await)
            .collect();
        let mut groups = BTreeMap::new();
        let mut count = 0;
        while let Some(answer) = answers.next().await {
            let Ok(Ok(answer)) = answer else { continue };
            figures.committed_left_out += answer.left_out;
            for (group, offsets) in answer.groups {
                count += offsets.len();
                groups.insert(group, offsets);
            }
            while count > max
                && let Some((_, offsets)) = groups.pop_last()
            {
                count -= offsets.len();
                figures.committed_left_out += offsets.len();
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
            figures.committed.extend(offsets);
        }
    }
}
