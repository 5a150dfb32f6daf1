//! Test fixture: the metadata of a single-broker cluster with one topic.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use corelog_log::KnownTopics;
use corelog_metadata::{
    BrokerDefaults, BrokerRegistration, Incarnation, MetadataImage, MetadataRecord, PartitionImage,
    is_internal,
};
use corelog_protocol::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use corelog_types::TopicPartition;

pub const BROKER: BrokerId = BrokerId::new(1);
pub const INCARNATION: Incarnation = Incarnation::new(7);

pub struct OneTopic {
    pub id: TopicId,
    pub name: &'static str,
    pub partitions: i32,
    pub configs: &'static [(&'static str, &'static str)],
}

/// The methods are inline, so that only tests compile them.
impl OneTopic {
    #[inline]
    pub fn known(&self) -> KnownTopics {
        let partition = |index| TopicPartition {
            topic_id: self.id,
            partition: PartitionIndex::new(index),
        };
        KnownTopics {
            partitions: (0..self.partitions)
                .map(|index| (partition(index), format!("{}-{index}", self.name)))
                .collect(),
            ..KnownTopics::default()
        }
    }

    #[inline]
    pub fn image(&self) -> MetadataImage {
        let partition = PartitionImage {
            leader: Some(BROKER),
            leader_epoch: LeaderEpoch::ZERO,
            replicas: vec![BROKER].into(),
            in_sync_replicas: vec![BROKER].into(),
            partition_epoch: 0,
            ..PartitionImage::with_replicas(&[])
        };
        let configs = self.configs.iter();
        let created = MetadataRecord::TopicCreated {
            id: self.id,
            name: self.name.to_owned(),
            internal: is_internal(self.name),
            configs: configs
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect::<BTreeMap<_, _>>(),
            partitions: (0..self.partitions).map(|_| partition.clone()).collect(),
        };
        let empty = MetadataImage::empty(BrokerDefaults::default());
        let registered = MetadataRecord::BrokerRegistered(BrokerRegistration {
            incarnation: INCARNATION,
            ..BrokerRegistration::new(BROKER, "simulated", 1, 1)
        });
        empty.apply(&[registered, created]).unwrap()
    }
}
