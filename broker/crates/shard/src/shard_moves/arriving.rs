//! The new shard's part of a move. The metadata may have changed since the replicas were closed.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_log::{MovedLog, Redundancy};
use corelog_metadata::MetadataImage;
use corelog_protocol::LeaderEpoch;
use corelog_types::TopicPartition;

use crate::Router;
use crate::coordination::transactions::SeenTokens;

/// What the old shard knows of partitions whose logs only the new shard's checkpoint lists.
#[derive(Debug)]
pub(super) struct Arrival {
    pub(super) ids: Vec<TopicPartition>,
    pub(super) logs: Vec<MovedLog>,
    /// The epochs of those that it led.
    pub(super) led: BTreeMap<TopicPartition, LeaderEpoch>,
    /// The image in which it closed them.
    pub(super) image: Arc<MetadataImage>,
    pub(super) marker_tokens: SeenTokens,
    pub(super) next_session_number: u64,
}

impl Router {
    pub(super) async fn open_arrived(&self, arrival: Arrival) {
        let shard = &self.shard;
        while shard.image().offset < arrival.image.offset {
            shard.metadata.changed().await;
        }
        let guard = shard.replicas.lock().await;
        if shard.storage.log().is_closing() {
            return;
        }
        let (image, ownership) = (shard.image(), shard.ownership());
        shard.add_marker_tokens(arrival.marker_tokens);
        (shard.peers.replication()).raise_session_number(arrival.next_session_number);
        shard.moves.led_before.borrow_mut().extend(&arrival.led);
        let starts = arrival.logs.into_iter();
        let mut starts =
            BTreeMap::from_iter(starts.filter_map(|it| Some((it.id, it.into_start()?))));
        let (mut reopened, mut assigned) = (Vec::new(), Vec::new());
        for &id in &arrival.ids {
            ownership.set_owner(id, shard.id());
            let topic = image.topic_by_id(id.topic_id);
            let owned = topic.and_then(|it| ownership.owned(it, id.partition));
            match (owned, starts.remove(&id)) {
                (Some(owned), Some(mut start)) => {
                    if owned.state().replicas.len() > 1 {
                        start.redundancy = Redundancy::Replicated;
                    }
                    reopened.push((Some(start), owned));
                }
                (Some(owned), None) if shard.replicas.removals().defer_open(&owned) => {}
                (Some(owned), None) => assigned.push(owned),
                (None, Some(_)) => shard.remove_replica([&arrival.image, &image], id, None),
                (None, None) => {}
            }
        }
        shard.open(&image, reopened).await;
        shard.open_assigned(&image, assigned, None).await;
        for (id, epoch) in arrival.led {
            let topic = image.topic_by_id(id.topic_id);
            if topic.is_some_and(|it| it.config.remote_storage_enable) {
                let next = LeaderEpoch::new(epoch.get().saturating_add(1));
                shard.replicas.imported_epochs().require(id, next);
            } else {
                shard.moves.led_before.borrow_mut().remove(&id);
            }
        }
        drop(guard);
        self.release_everywhere(&arrival.ids);
        shard.raise_leader_epochs();
        shard.schedule_deferred_opens();
    }
}
