//! What a shard's leaders go by beside their assignments: how fresh the image is that gave them their roles, who could
//! take their place, and to whom they are to hand over.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use corelog_metadata::{MetadataImage, PartitionImage};
use corelog_protocol::LeaderEpoch;
use corelog_replica::partition::{Beginning, Partition, Terms};
use corelog_runtime::{Instant, now};
use corelog_types::{Freshness, TopicPartition};

use super::hand_overs::HandOvers;
use super::ownership::OwnedPartition;
use super::partitions::Slot;
use super::router::Router;
use super::state::ShardState;

#[derive(Default)]
pub(super) struct Leadership {
    pub(super) freshness: Rc<RefCell<Freshness>>,
    /// By which the open partitions have their roles. The shard's own follows when others are opened and deleted.
    image: RefCell<Option<Arc<MetadataImage>>>,
    pub(super) hand_overs: HandOvers,
}

impl Leadership {
    /// At that time no image beyond `offset` was committed.
    pub(super) fn vouch(&self, at: Instant, offset: i64) {
        self.freshness.borrow_mut().vouch(at, offset);
    }

    /// Until then others may lead in this broker's place without its knowing.
    pub(super) fn note_trouble(&self, until: Instant, asks_to_be_fenced: bool) {
        self.freshness.borrow_mut().outdated_until = Some(until);
        if asks_to_be_fenced {
            self.freshness.borrow_mut().note_trouble(until);
        }
    }

    /// To be called in the turn in which the open partitions take their roles from it.
    pub(super) fn go_by(&self, image: &Arc<MetadataImage>) {
        self.freshness.borrow_mut().reach(image.offset);
        self.image.replace(Some(Arc::clone(image)));
    }
}

impl ShardState {
    /// To be called when a partition was opened or has taken an assignment. It had `led_in` that epoch before.
    pub(super) fn give_terms(
        &self,
        owned: &OwnedPartition,
        partition: &Partition,
        led_in: Option<LeaderEpoch>,
    ) {
        let (state, leads_in) = (owned.state(), partition.leads_in());
        partition.set_unproven_before(state.recovering_since.max(state.compared_since));
        if state.replicas.len() == 1 {
            return partition.take_terms(None);
        }
        let could_lead = |broker: &_| {
            state.in_sync_replicas.contains(broker)
                || state.eligible.contains(broker)
                || owned.topic.config.unclean_leader_election_enable
        };
        let others = state.replicas.iter().filter(|it| **it != self.broker_id);
        partition.take_terms(Some(Terms {
            freshness: &self.leadership.freshness,
            partition_epoch: state.partition_epoch,
            rivals: others.copied().filter(could_lead).collect(),
            beginning: match leads_in {
                // Nobody else has led in between.
                Some(epoch) if led_in.is_some_and(|it| epoch.get() - it.get() <= 1) => {
                    Beginning::Earlier
                }
                Some(epoch) if epoch > LeaderEpoch::ZERO && !state.is_handed_over => {
                    Beginning::Elected
                }
                _ => Beginning::Undisputed,
            },
        }));
        if leads_in.is_some() && state.successor.is_some() {
            self.leadership.hand_overs.wish(owned.id);
        }
    }

    /// Tells all who wait at partitions that `image` takes from this shard. Their files go later, one after the other,
    /// and until then they must not be certain by that image.
    pub(super) fn send_away(&self, image: &MetadataImage, deleted: &[TopicPartition]) {
        for &id in deleted {
            let Some(Slot::Open(partition)) = self.partitions.get(id) else {
                continue;
            };
            match image.topic_by_id(id.topic_id) {
                Some(_) => partition.forget_moved(self.leader_of(image, id)),
                None => partition.forget_deleted(),
            }
        }
    }

    pub(super) fn image_of_roles(&self) -> Arc<MetadataImage> {
        let image = self.leadership.image.borrow().clone();
        image.unwrap_or_else(|| self.image())
    }
}

impl Router {
    /// This shard's image names its own broker as the leader, which has most likely been replaced. Clients are then
    /// told of no leader, or they would keep coming here.
    pub fn is_replaced_as_leader(&self, partition: &PartitionImage) -> bool {
        partition.leader == Some(self.shard.broker_id)
            && partition.holders().nth(1).is_some()
            && self.shard.leadership.freshness.borrow().is_outdated(now)
    }

    /// As [`Router::image`], or newer while that is applied: it names the leader for whom a partition has just refused.
    pub fn image_of_roles(&self) -> Arc<MetadataImage> {
        self.shard.image_of_roles()
    }
}
