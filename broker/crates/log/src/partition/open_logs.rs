//! The logs of a shard that are open, and those that it has given up.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_types::TopicPartition;

use super::{PartitionLog, PartitionStart};

#[derive(Default)]
pub(crate) struct OpenLogs {
    open: RefCell<BTreeMap<TopicPartition, Rc<PartitionLog>>>,
    /// Partitions that have left in this run, each with what checkpoints say of it.
    given_up: RefCell<BTreeMap<TopicPartition, PartitionStart>>,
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
        let empty = PartitionStart {
            applied_sequence: last_group,
            ..PartitionStart::empty()
        };
        self.given_up.borrow_mut().insert(id, empty);
        self.remove(id)
    }

    /// Removes a log whose files are to be kept. Until it is [given up](Self::give_up), checkpoints say of it what
    /// the last one did.
    pub(crate) fn put_to_rest(&self, id: TopicPartition) -> Option<Rc<PartitionLog>> {
        let log = self.remove(id)?;
        let mut start = log.state().checkpointed().clone();
        start.high_watermark = log.high_watermark().min(start.next_offset);
        self.given_up.borrow_mut().insert(id, start);
        Some(log)
    }

    /// What a checkpoint says of those that are not open any more. Without that a start would go by what
    /// `start.checkpoint` says of their old logs.
    pub(crate) fn given_up(&self) -> Vec<(TopicPartition, PartitionStart)> {
        self.given_up.borrow().clone().into_iter().collect()
    }

    /// Leaves none.
    pub(crate) fn take(&self) -> Vec<Rc<PartitionLog>> {
        self.open.take().into_values().collect()
    }
}
