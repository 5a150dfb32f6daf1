//! The registry of a shard's open logs, and of the logs removed during this run.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_protocol::TopicId;
use corelog_runtime::Notify;
use corelog_types::TopicPartition;

use super::{PartitionLog, PartitionStart};

#[derive(Default)]
pub(crate) struct OpenLogs {
    open: RefCell<BTreeMap<TopicPartition, Rc<PartitionLog>>>,
    /// Partitions removed during this run, with the state that checkpoints record for them.
    removed_logs: RefCell<BTreeMap<TopicPartition, PartitionStart>>,
    /// Notified when an open log may need a repair task.
    pub(crate) corruption_found: Notify,
}

impl OpenLogs {
    pub(crate) fn get(&self, id: TopicPartition) -> Option<Rc<PartitionLog>> {
        self.open.borrow().get(&id).cloned()
    }

    /// All open logs, ordered by id.
    pub(crate) fn all(&self) -> Vec<Rc<PartitionLog>> {
        self.open.borrow().values().cloned().collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.open.borrow().len()
    }

    pub(crate) fn insert(&self, log: &Rc<PartitionLog>) {
        if let Some(removed) = self.removed_logs.borrow_mut().remove(&log.id()) {
            log.state_mut().follow_group(removed.applied_sequence);
        }
        self.remove(log.id());
        log.is_open.set(true);
        self.open.borrow_mut().insert(log.id(), Rc::clone(log));
        if log.is_corrupt() {
            self.corruption_found.notify_waiters();
        }
    }

    pub(crate) fn remove(&self, id: TopicPartition) -> Option<Rc<PartitionLog>> {
        let log = self.open.borrow_mut().remove(&id)?;
        log.is_open.set(false);
        log.leave_cache();
        log.state_mut().unpin_copies();
        log.resources.copies.wake();
        Some(log)
    }

    /// Removes the log of a partition that may be assigned here again; checkpoints record it as
    /// empty. No group after `last_group` may have entries for it, or be named by its copies in the
    /// ring.
    pub(crate) fn give_up(&self, id: TopicPartition, last_group: u64) -> Option<Rc<PartitionLog>> {
        let empty = PartitionStart {
            applied_sequence: last_group,
            ..PartitionStart::empty()
        };
        self.removed_logs.borrow_mut().insert(id, empty);
        self.remove(id)
    }

    /// Removes a log whose files must be kept. Checkpoints repeat its last state until
    /// [`Self::give_up`] is called.
    pub(crate) fn detach(&self, id: TopicPartition) -> Option<Rc<PartitionLog>> {
        let log = self.remove(id)?;
        let mut start = log.state().checkpointed().clone();
        start.high_watermark = log.high_watermark().min(start.next_offset);
        self.removed_logs.borrow_mut().insert(id, start);
        Some(log)
    }

    /// What checkpoints record for a partition whose log is not open, if anything.
    pub(crate) fn removed(&self, id: TopicPartition) -> Option<PartitionStart> {
        self.removed_logs.borrow().get(&id).cloned()
    }

    /// Sets what checkpoints record for a partition that moves between shards. They omit one
    /// without a state.
    pub(crate) fn set_removed(&self, id: TopicPartition, start: Option<PartitionStart>) {
        assert!(self.get(id).is_none(), "a log is closed while it moves");
        let mut removed = self.removed_logs.borrow_mut();
        match start {
            Some(start) => removed.insert(id, start),
            None => removed.remove(&id),
        };
    }

    /// Makes checkpoints omit the removed logs of deleted topics, which never return.
    pub(crate) fn forget_removed(&self, is_deleted: &dyn Fn(TopicId) -> bool) {
        let mut removed = self.removed_logs.borrow_mut();
        removed.retain(|id, _| !is_deleted(id.topic_id));
    }

    /// The checkpoint entries of removed logs. They override the stale entries in
    /// `start.checkpoint`.
    pub(crate) fn removed_logs(&self) -> Vec<(TopicPartition, PartitionStart)> {
        self.removed_logs.borrow().clone().into_iter().collect()
    }

    /// Removes and returns all open logs.
    pub(crate) fn take(&self) -> Vec<Rc<PartitionLog>> {
        let logs = self.open.take().into_values();
        logs.inspect(|log| log.is_open.set(false)).collect()
    }
}
