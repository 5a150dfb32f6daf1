//! The partitions that one shard owns.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use corelog_protocol::LeaderEpoch;
use corelog_replica::partition::Partition;
use corelog_types::{ApiError, TopicPartition};

#[derive(Clone)]
pub(super) enum PartitionSlot {
    Open(Rc<Partition>),
    /// The partition belongs to this shard, but its files are suspect or cannot be opened. All
    /// requests fail with this error.
    Unusable(ApiError),
}

#[derive(Default)]
pub(super) struct Partitions {
    slots: RefCell<HashMap<TopicPartition, PartitionSlot>>,
    unusable: RefCell<BTreeSet<TopicPartition>>,
}

impl Partitions {
    pub(super) fn get(&self, id: TopicPartition) -> Option<PartitionSlot> {
        self.slots.borrow().get(&id).cloned()
    }

    /// The partition and its leader epoch, if it is open and is the leader.
    pub(super) fn led(&self, id: TopicPartition) -> Option<(Rc<Partition>, LeaderEpoch)> {
        match self.get(id)? {
            PartitionSlot::Open(partition) => partition.leads_in().map(|epoch| (partition, epoch)),
            PartitionSlot::Unusable(_) => None,
        }
    }

    pub(super) fn insert(&self, id: TopicPartition, slot: PartitionSlot) {
        match slot {
            PartitionSlot::Open(_) => self.unusable.borrow_mut().remove(&id),
            PartitionSlot::Unusable(_) => self.unusable.borrow_mut().insert(id),
        };
        self.slots.borrow_mut().insert(id, slot);
    }

    pub(super) fn remove(&self, id: TopicPartition) -> Option<PartitionSlot> {
        self.unusable.borrow_mut().remove(&id);
        self.slots.borrow_mut().remove(&id)
    }

    pub(super) fn len(&self) -> usize {
        self.slots.borrow().len()
    }

    /// The number of unusable partitions.
    pub(super) fn unusable(&self) -> usize {
        self.unusable.borrow().len()
    }

    pub(super) fn find_unusable<T>(&self, find: impl Fn(TopicPartition) -> Option<T>) -> Option<T> {
        self.unusable.borrow().iter().copied().find_map(find)
    }

    /// In order, so that a seed replays exactly.
    pub(super) fn ids(&self) -> Vec<TopicPartition> {
        let mut ids: Vec<TopicPartition> = self.slots.borrow().keys().copied().collect();
        ids.sort_unstable();
        ids
    }

    /// In the order of their ids, so that a seed replays exactly.
    pub(super) fn open(&self) -> Vec<Rc<Partition>> {
        let slots = self.slots.borrow();
        let mut open: Vec<_> = slots
            .iter()
            .filter_map(|(id, slot)| match slot {
                PartitionSlot::Open(partition) => Some((*id, Rc::clone(partition))),
                PartitionSlot::Unusable(_) => None,
            })
            .collect();
        open.sort_unstable_by_key(|(id, _)| *id);
        open.into_iter().map(|(_, partition)| partition).collect()
    }
}
