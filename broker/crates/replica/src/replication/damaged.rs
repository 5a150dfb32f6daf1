//! The shard's corrupt or diverged replicas, from detection until they are quarantined.

use std::cell::RefCell;
use std::collections::BTreeMap;

use corelog_runtime::{Notified, Notify};
use corelog_types::TopicPartition;

#[derive(Default)]
pub struct Damaged {
    replicas: RefCell<BTreeMap<TopicPartition, ReplicaFault>>,
    found: Notify,
}

/// What is wrong with a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaFault {
    /// Its files are corrupt or incomplete.
    Damaged,
    /// It may hold the last copy of records, such as committed ones that its leader lacks.
    Diverged,
}

impl Damaged {
    /// Records a faulty replica. Returns false if it was already recorded.
    pub fn record(&self, id: TopicPartition, harm: ReplicaFault) -> bool {
        let is_new = !self.contains(id);
        if is_new {
            self.replicas.borrow_mut().insert(id, harm);
            self.found.notify_waiters();
        }
        is_new
    }

    pub fn contains(&self, id: TopicPartition) -> bool {
        self.replicas.borrow().contains_key(&id)
    }

    pub fn ids(&self) -> Vec<TopicPartition> {
        self.replicas.borrow().keys().copied().collect()
    }

    pub fn take(&self, id: TopicPartition) -> Option<ReplicaFault> {
        self.replicas.borrow_mut().remove(&id)
    }

    /// Resolves when another replica is recorded.
    pub fn found(&self) -> Notified<'_> {
        self.found.notified()
    }
}
