//! Demotion: a broker that is alive but cannot append gives up each leadership that a healthy ISR
//! member can take.
//!
//! It is not fenced. It keeps leading its other partitions, to serve reads and the deletions that
//! free disk space.

use corelog_metadata::{MetadataImage, MetadataRecord, PartitionImage};
use corelog_protocol::BrokerId;

use super::availability::BrokerAvailability;
use super::builder::update_partitions;

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Demotion {
    pub broker: BrokerId,
    /// Brokers that must not become the new leader.
    pub avoided: Vec<BrokerId>,
    /// The leader transfer timed out. As in a failover, acks=1 records that only this broker has
    /// are lost.
    pub is_forced: bool,
}

pub(crate) fn demote(image: &MetadataImage, demotion: &Demotion) -> Vec<MetadataRecord> {
    let (brokers, demoted) = (BrokerAvailability::of(image), demotion.broker);
    let successor_of = |partition: &PartitionImage| {
        // A replica that is draining or being removed would transfer the leadership back.
        let can_lead = |it: &BrokerId| {
            *it != demoted
                && partition.in_sync_replicas.contains(it)
                && !partition.removing.contains(it)
                && !demotion.avoided.contains(it)
                && brokers.get(*it) <= brokers.get(demoted)
        };
        brokers.best(partition.replicas.iter().copied().filter(can_lead))
    };
    let can_move = |it: &PartitionImage| it.leader == Some(demoted) && successor_of(it).is_some();
    update_partitions(image, can_move, |builder| {
        builder.successor = successor_of(builder);
        if demotion.is_forced {
            let successor = builder.successor.take();
            builder.set_leader(successor);
            // Otherwise the new leader would wait `replica.lag.time.max.ms` for the demoted broker.
            builder.remove_from_isr(|it| it == demoted);
            builder.reconcile(&brokers);
        }
    })
}
