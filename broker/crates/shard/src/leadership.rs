//! Shard-wide leadership state: the read index and electable replicas that leader leases depend on,
//! and pending leader transfers.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use corelog_metadata::{MetadataImage, PartitionImage};
use corelog_protocol::LeaderEpoch;
use corelog_replica::partition::{LeadershipOrigin, LeaseInputs, Partition};
use corelog_runtime::{Instant, now};
use corelog_types::{ReadIndex, TopicPartition};

use super::leader_transfers::LeaderTransfers;
use super::ownership::OwnedPartition;
use super::partitions::PartitionSlot;
use super::router::Router;
use super::state::ShardState;

#[derive(Default)]
pub(super) struct LeadershipState {
    pub(super) read_index: Rc<RefCell<ReadIndex>>,
    /// The image that the open partitions have their roles from. The shard's own image catches up
    /// once partitions have been opened and deleted.
    image: RefCell<Option<Arc<MetadataImage>>>,
    pub(super) leader_transfers: LeaderTransfers,
}

impl LeadershipState {
    /// Records that no metadata beyond `offset` was committed at time `at`.
    pub(super) fn add_confirmation(&self, at: Instant, offset: i64) {
        self.read_index.borrow_mut().add_confirmation(at, offset);
    }

    /// Records that, up to `until`, this broker may lose its leaderships without learning of it.
    pub(super) fn note_fault(&self, until: Instant, asks_to_be_fenced: bool) {
        self.read_index.borrow_mut().outdated_until = Some(until);
        if asks_to_be_fenced {
            self.read_index.borrow_mut().note_fault(until);
        }
    }

    /// Must be called when the open partitions take their roles from `image`, without yielding in
    /// between.
    pub(super) fn set_roles_image(&self, image: &Arc<MetadataImage>) {
        self.read_index.borrow_mut().reach(image.offset);
        self.image.replace(Some(Arc::clone(image)));
    }
}

impl ShardState {
    /// Must be called after a partition is opened or given an assignment. `led_in` is the epoch in
    /// which it led before, if any.
    pub(super) fn update_lease_inputs(
        &self,
        owned: &OwnedPartition,
        partition: &Partition,
        led_in: Option<LeaderEpoch>,
    ) {
        let (state, leads_in) = (owned.state(), partition.leads_in());
        partition.set_unproven_before(state.recovering_since.max(state.compared_since));
        if state.replicas.len() == 1 {
            return partition.update_lease(None);
        }
        let could_lead = |broker: &_| {
            state.in_sync_replicas.contains(broker)
                || state.eligible.contains(broker)
                || owned.topic.config.unclean_leader_election_enable
        };
        let others = state.replicas.iter().filter(|it| **it != self.broker_id);
        partition.update_lease(Some(LeaseInputs {
            read_index: &self.leadership.read_index,
            partition_epoch: state.partition_epoch,
            electable_replicas: others.copied().filter(could_lead).collect(),
            beginning: match leads_in {
                // No other broker has led in between.
                Some(epoch) if led_in.is_some_and(|it| epoch.get() - it.get() <= 1) => {
                    LeadershipOrigin::Continued
                }
                Some(epoch) if epoch > LeaderEpoch::ZERO && !state.is_leader_transferred => {
                    LeadershipOrigin::Elected
                }
                _ => LeadershipOrigin::Uncontested,
            },
        }));
        if leads_in.is_some() && state.successor.is_some() {
            self.leadership.leader_transfers.request(owned.id);
        }
    }

    /// Fails the requests of the partitions that `image` removes from this shard. Their files are
    /// deleted later, and until then that image must not renew their leases.
    pub(super) fn reject_removed(&self, image: &MetadataImage, deleted: &[TopicPartition]) {
        for &id in deleted {
            let Some(PartitionSlot::Open(partition)) = self.partitions.get(id) else {
                continue;
            };
            match image.topic_by_id(id.topic_id) {
                Some(_) => partition.forget_moved(self.leader_of(image, id)),
                None => partition.forget_deleted(),
            }
        }
    }

    pub(super) fn roles_image(&self) -> Arc<MetadataImage> {
        let image = self.leadership.image.borrow().clone();
        image.unwrap_or_else(|| self.image())
    }
}

impl Router {
    /// Whether the image names this broker as leader although it has most likely been replaced.
    /// Metadata responses then report no leader, or clients would keep coming back.
    pub fn is_replaced_as_leader(&self, partition: &PartitionImage) -> bool {
        partition.leader == Some(self.shard.broker_id)
            && partition.complete_replicas().nth(1).is_some()
            && self.shard.leadership.read_index.borrow().is_outdated(now)
    }

    /// Like [`Router::image`], but includes an image that is still being applied. It names the new
    /// leader of a partition that has just rejected a request.
    pub fn roles_image(&self) -> Arc<MetadataImage> {
        self.shard.roles_image()
    }
}
