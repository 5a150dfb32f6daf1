//! A broker that lives but does not append gives up each leadership that a sound replica in the ISR can take.
//!
//! It is not fenced: it stays the leader of its other partitions, for reads and for the deletions that make room.

use corelog_metadata::{MetadataImage, MetadataRecord, PartitionImage};
use corelog_protocol::BrokerId;

use super::availability::Brokers;
use super::revision::revise_all;

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Demotion {
    pub broker: BrokerId,
    /// These get no leadership.
    pub avoided: Vec<BrokerId>,
    /// The broker has not handed over in time. As at a failover, what only it has acknowledged (acks=1) is lost.
    pub is_forced: bool,
}

pub(crate) fn demote(image: &MetadataImage, demotion: &Demotion) -> Vec<MetadataRecord> {
    let (brokers, demoted) = (Brokers::of(image), demotion.broker);
    let successor_of = |partition: &PartitionImage| {
        // One that is drained or being removed would hand the leadership back.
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
    revise_all(image, can_move, |revision| {
        revision.successor = successor_of(revision);
        if demotion.is_forced {
            let successor = revision.successor.take();
            revision.lead(successor);
            // Else the new leader would wait for it for `replica.lag.time.max.ms`.
            revision.leave(|it| it == demoted);
            revision.settle(&brokers);
        }
    })
}
