//! Shard-wide leadership state: the read index and electable replicas that leader leases depend on,
//! and pending leader transfers.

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
    /// The image that the open partitions have their roles from. The shard's own image catches up
    /// once partitions have been opened and deleted.
    image: RefCell<Option<Arc<MetadataImage>>>,
    pub(super) hand_overs: HandOvers,
}

impl Leadership {
    /// Records that no metadata beyond `offset` was committed at time `at`.
    pub(super) fn vouch(&self, at: Instant, offset: i64) {
        self.freshness.borrow_mut().vouch(at, offset);
    }

    /// Records that, up to `until`, this broker may lose its leaderships without learning of it.
    pub(super) fn note_trouble(&self, until: Instant, asks_to_be_fenced: bool) {
        self.freshness.borrow_mut().outdated_until = Some(until);
        if asks_to_be_fenced {
            self.freshness.borrow_mut().note_trouble(until);
        }
    }

    /// Must be called when the open partitions take their roles from `image`, without yielding in
    /// between.
    pub(super) fn go_by(&self, image: &Arc<MetadataImage>) {
        self.freshness.borrow_mut().reach(image.offset);
        self.image.replace(Some(Arc::clone(image)));
    }
}

impl ShardState {
    /// Must be called after a partition is opened or given an assignment. `led_in` is the epoch in
    /// which it led before, if any.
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
                // No other broker has led in between.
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

    /// Fails the requests of the partitions that `image` removes from this shard. Their files are
    /// deleted later, and until then that image must not renew their leases.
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
    /// Whether the image names this broker as leader although it has most likely been replaced.
    /// Metadata responses then report no leader, or clients would keep coming back.
    pub fn is_replaced_as_leader(&self, partition: &PartitionImage) -> bool {
        partition.leader == Some(self.shard.broker_id)
            && partition.holders().nth(1).is_some()
            && self.shard.leadership.freshness.borrow().is_outdated(now)
    }

    /// Like [`Router::image`], but includes an image that is still being applied. It names the new
    /// leader of a partition that has just rejected a request.
    pub fn image_of_roles(&self) -> Arc<MetadataImage> {
        self.shard.image_of_roles()
    }
}
