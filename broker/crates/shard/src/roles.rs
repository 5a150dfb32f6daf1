//! Leading and following: the roles of a shard's partitions, and the coordinators that come and go with them.
//!
//! A shard does not see every image, so no role is derived from the image before. Each partition compares the
//! epoch that it has with the one that it is given. A coordinator belongs to one epoch of its partition: it
//! ends with it, and the next is loaded from the log only when it has ended (KAFKA-10614).

use std::rc::Rc;

use corelog_log::PartitionLog;
use corelog_metadata::MetadataImage;
use corelog_replica::partition::Partition;
use corelog_types::TopicPartition;
use futures_util::future::join_all;

use super::ownership::OwnedPartition;
use super::partitions::Slot;
use super::state::ShardState;
use crate::witness::{Sight, show};

impl ShardState {
    /// The slot of a partition whose log was just opened, in the role that `image` gives it.
    pub(super) fn take_first_role(
        &self,
        image: &MetadataImage,
        owned: &OwnedPartition,
        log: Rc<PartitionLog>,
    ) -> Slot {
        let partition = Partition::open(
            &self.owner().assignment(image, owned),
            &owned.topic.config,
            log,
            self.log.clone(),
            Rc::clone(&self.metrics),
            self.mailbox_commands,
        );
        self.give_terms(owned, &partition, None);
        show(|| Sight::Role(owned.id, partition.leads_in()));
        self.foreign_epochs.note(owned.id, &partition);
        let partition = Rc::new(partition);
        self.give_duty(image, owned, &partition);
        Slot::Open(partition)
    }

    /// Gives open partitions the roles that they have in `image`, all before anything else runs. Returns when the
    /// coordinators of the epochs that are over have ended.
    pub(super) async fn change_roles(&self, image: &MetadataImage, updated: Vec<OwnedPartition>) {
        let mut ended = Vec::new();
        for owned in updated {
            let Some(Slot::Open(partition)) = self.partitions.get(owned.id) else {
                continue;
            };
            let led_in = partition.leads_in();
            partition.assign(&self.owner().assignment(image, &owned), &owned.topic.config);
            self.give_duty(image, &owned, &partition);
            self.give_terms(&owned, &partition, led_in);
            if partition.leads_in() == led_in {
                continue;
            }
            show(|| Sight::Role(owned.id, partition.leads_in()));
            self.foreign_epochs.note(owned.id, &partition);
            if led_in.is_some() && self.is_ledger(owned.id) {
                ended.push(self.end_coordinator(owned.id));
            }
        }
        join_all(ended).await;
    }

    /// Starts the coordinators of the ledgers that are led here and have none.
    pub(super) fn start_all_coordinators(self: &Rc<Self>) {
        self.start_coordinators();
        self.start_transaction_coordinators();
    }

    /// Ends the coordinator of a partition, if it has one. Who waits for it is sent to look for the next.
    pub(super) async fn end_coordinator(&self, id: TopicPartition) {
        self.transactions.end(id).await;
        self.groups.end(id).await;
    }

    fn give_duty(&self, image: &MetadataImage, owned: &OwnedPartition, partition: &Rc<Partition>) {
        let duty = self.owner().duty(image, owned);
        self.replication.assign(owned.id, partition, duty);
    }

    fn is_ledger(&self, id: TopicPartition) -> bool {
        self.groups.is_offsets_topic(id.topic_id) || self.transactions.is_their_topic(id.topic_id)
    }
}
