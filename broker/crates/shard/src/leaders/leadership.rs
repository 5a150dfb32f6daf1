//! Keeps the leader leases of a shard's partitions in step with the metadata image.

use std::rc::Rc;

use corelog_metadata::MetadataImage;
use corelog_protocol::LeaderEpoch;
use corelog_replica::partition::{LeadershipOrigin, LeaseInputs, Partition};
use corelog_types::TopicPartition;

use crate::images::metadata_cache::LocalImage;
use crate::images::ownership::OwnedPartition;
use crate::replicas::PartitionSlot;
use crate::routing::router::Router;
use crate::state::ShardState;

impl ShardState {
    /// Must be called after a partition is opened or given an assignment. `previous_epoch` is the epoch in
    /// which it led before, if any.
    pub(crate) fn update_lease_inputs(
        &self,
        owned: &OwnedPartition,
        partition: &Partition,
        previous_epoch: Option<LeaderEpoch>,
    ) {
        let (state, epoch_if_leader) = (owned.state(), partition.epoch_if_leader());
        partition.set_unproven_before(state.unproven_since());
        if state.replicas.len() == 1 {
            return partition.update_lease(None);
        }
        let could_lead = |broker: &_| {
            state.in_sync_replicas.contains(broker)
                || state.eligible.contains(broker)
                || owned.topic.config.unclean_leader_election_enable
        };
        let others = state.replicas.iter().filter(|it| **it != self.broker_id());
        partition.update_lease(Some(LeaseInputs {
            quorum_confirmations: self.replicas.quorum_confirmations(),
            partition_epoch: state.partition_epoch,
            electable_replicas: others.copied().filter(could_lead).collect(),
            origin: match epoch_if_leader {
                // No other broker has led in between.
                Some(epoch) if previous_epoch.is_some_and(|it| epoch.get() - it.get() <= 1) => {
                    LeadershipOrigin::Continued
                }
                Some(epoch) if epoch > LeaderEpoch::ZERO && !state.is_leader_transferred => {
                    LeadershipOrigin::Elected
                }
                _ => LeadershipOrigin::Uncontested,
            },
        }));
        if epoch_if_leader.is_some() && state.successor.is_some() {
            self.replicas.leader_transfers().request(owned.id);
        }
    }

    /// Fails the requests of the partitions that `image` removes from this shard. Their files are
    /// deleted later, and until then that image must not renew their leases.
    pub(crate) fn reject_removed(
        self: &Rc<Self>,
        image: &MetadataImage,
        deleted: &[TopicPartition],
    ) {
        for &id in deleted {
            let Some(PartitionSlot::Open(partition)) = self.replicas.get(id) else {
                continue;
            };
            match image.topic_by_id(id.topic_id) {
                Some(_) => {
                    self.forward_waiting_produces(&partition);
                    partition.forget_moved(self.leader_of(image, id));
                }
                None => partition.forget_deleted(),
            }
        }
    }

    pub(crate) fn latest_image(&self) -> LocalImage {
        let image = self.replicas.latest_image();
        image.unwrap_or_else(|| self.image())
    }
}

impl Router {
    /// Like [`Router::image`], but includes an image that is still being applied. It names the new
    /// leader of a partition that has just rejected a request.
    pub fn latest_image(&self) -> LocalImage {
        self.shard.latest_image()
    }
}
