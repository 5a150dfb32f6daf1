//! Applies leader and follower roles to a shard's partitions, and starts and stops their
//! coordinators.
//!
//! A shard may skip images, so role changes are not derived from the previous image: each partition
//! compares its own epoch with the new one. A coordinator belongs to one leader epoch, and its
//! successor loads only after it has stopped (KAFKA-10614).

use std::rc::Rc;

use corelog_log::PartitionLog;
use corelog_metadata::MetadataImage;
use corelog_replica::partition::{Assignment, Leader, Partition};
use corelog_replica::replication::ReplicationRole;
use corelog_types::TopicPartition;
use futures_util::future::join_all;

use crate::images::ownership::OwnedPartition;
use crate::observer::{ObservedEvent, emit};
use crate::replicas::PartitionSlot;
use crate::state::ShardState;

impl ShardState {
    /// The slot of a partition whose log was just opened, in the role that `image` gives it.
    pub(crate) fn open_partition(
        &self,
        image: &MetadataImage,
        owned: &OwnedPartition,
        log: Rc<PartitionLog>,
    ) -> PartitionSlot {
        let assignment = self.ownership().assignment(image, owned);
        self.backfills.opened(&log, assignment.replicas.len() > 1);
        // A tiered partition leads only once it knows where its records in the store end.
        let is_tiered = owned.topic.config.remote_storage_enable;
        let leader = if is_tiered {
            Leader::Nobody
        } else {
            assignment.leader
        };
        let partition = Partition::open(
            &Assignment {
                leader,
                ..assignment
            },
            &owned.topic.config,
            log,
            self.storage.log().clone(),
            Rc::clone(&self.metrics),
            self.replicas.mailbox_capacity(),
        );
        let partition = Rc::new(partition);
        if is_tiered {
            self.update_tier(image, owned, &partition);
            partition.assign(&assignment, &owned.topic.config);
        }
        self.update_lease_inputs(owned, &partition, self.moves.led_before(owned.id));
        emit(|| ObservedEvent::Role(owned.id, partition.epoch_if_leader()));
        self.replicas.imported_epochs().record(owned.id, &partition);
        self.assign_replication_role(image, owned, &partition);
        PartitionSlot::Open(partition)
    }

    /// Applies the roles in `image` to open partitions without yielding, then waits for the
    /// coordinators of ended epochs to stop.
    pub(crate) async fn change_roles(
        self: &Rc<Self>,
        image: &MetadataImage,
        updated: Vec<OwnedPartition>,
    ) {
        let mut ended = Vec::new();
        for owned in updated {
            let Some(PartitionSlot::Open(partition)) = self.replicas.get(owned.id) else {
                continue;
            };
            let previous_epoch = partition.epoch_if_leader();
            if previous_epoch.is_some_and(|it| it != owned.state().leader_epoch) {
                self.forward_waiting_produces(&partition);
            }
            self.update_tier(image, &owned, &partition);
            partition.assign(
                &self.ownership().assignment(image, &owned),
                &owned.topic.config,
            );
            self.assign_replication_role(image, &owned, &partition);
            self.update_lease_inputs(&owned, &partition, previous_epoch);
            if partition.epoch_if_leader() == previous_epoch {
                continue;
            }
            emit(|| ObservedEvent::Role(owned.id, partition.epoch_if_leader()));
            self.replicas.imported_epochs().record(owned.id, &partition);
            if previous_epoch.is_some() && self.coordinators.owns_topic(owned.id.topic_id) {
                ended.push(self.coordinators.unload(owned.id));
            }
        }
        join_all(ended).await;
    }

    /// Starts any missing coordinators for the internal partitions that this shard leads.
    pub(crate) fn start_all_coordinators(self: &Rc<Self>) {
        self.start_coordinators();
        self.start_transaction_coordinators();
    }

    /// Starts or stops following, after `backfill` has resumed or paused a replica.
    pub(crate) fn reassign_replication_role(&self, id: TopicPartition) {
        if let Some(image) = self.replicas.latest_image()
            && let Some(topic) = image.topic_by_id(id.topic_id)
            && let Some(owned) = self.ownership().owned(topic, id.partition)
            && let Some(partition) = self.replicas.get_open(id)
            && partition.epoch_if_leader().is_none()
        {
            self.assign_replication_role(&image, &owned, &partition);
        }
    }

    fn assign_replication_role(
        &self,
        image: &MetadataImage,
        owned: &OwnedPartition,
        partition: &Rc<Partition>,
    ) {
        let (this, state) = (
            self.broker_id(),
            image.partition(owned.id.topic_id, owned.id.partition),
        );
        partition.set_being_added(state.is_some_and(|(_, it)| {
            it.adding.contains(&this) && !it.in_sync_replicas.contains(&this)
        }));
        let replication_role = self.ownership().replication_role(image, owned);
        let replication_role = replication_role.filter(|role| {
            matches!(role, ReplicationRole::Lead(_)) || !self.backfills.is_paused(owned.id)
        });
        self.peers
            .replication()
            .assign(owned.id, partition, replication_role);
    }
}
