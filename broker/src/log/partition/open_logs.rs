//! The logs of a shard that are open, and those that it has given up.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::{PartitionLog, PartitionStart};
use crate::log::TopicPartition;

#[derive(Default)]
pub(crate) struct OpenLogs {
    open: RefCell<BTreeMap<TopicPartition, Rc<PartitionLog>>>,
    /// Partitions that have left in this run, each with the last group that may speak of it.
    given_up: RefCell<BTreeMap<TopicPartition, u64>>,
}

impl OpenLogs {
    pub(crate) fn get(&self, id: TopicPartition) -> Option<Rc<PartitionLog>> {
        self.open.borrow().get(&id).cloned()
    }

    /// All of them, in the order of their ids.
    pub(crate) fn all(&self) -> Vec<Rc<PartitionLog>> {
        self.open.borrow().values().cloned().collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.open.borrow().len()
    }

    pub(crate) fn insert(&self, log: &Rc<PartitionLog>) {
        self.given_up.borrow_mut().remove(&log.id());
        self.open.borrow_mut().insert(log.id(), Rc::clone(log));
    }

    pub(crate) fn remove(&self, id: TopicPartition) -> Option<Rc<PartitionLog>> {
        self.open.borrow_mut().remove(&id)
    }

    /// Removes the log of a partition that may come back. No group behind `last_group` speaks of it.
    pub(crate) fn give_up(&self, id: TopicPartition, last_group: u64) -> Option<Rc<PartitionLog>> {
        self.given_up.borrow_mut().insert(id, last_group);
        self.remove(id)
    }

    /// What a checkpoint says of those that were given up: they are empty. Without that a start would go by
    /// what `start.checkpoint` says of their old logs.
    pub(crate) fn given_up(&self) -> Vec<(TopicPartition, PartitionStart)> {
        let empty = |applied_sequence| PartitionStart {
            applied_sequence,
            ..PartitionStart::empty()
        };
        let given_up = self.given_up.borrow();
        given_up
            .iter()
            .map(|(id, last)| (*id, empty(*last)))
            .collect()
    }

    /// Leaves none.
    pub(crate) fn take(&self) -> Vec<Rc<PartitionLog>> {
        self.open.take().into_values().collect()
    }
}
