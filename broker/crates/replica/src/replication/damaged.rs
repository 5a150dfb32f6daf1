//! The shard's corrupt or diverged replicas, from detection until they are quarantined.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::log::TopicPartition;
use crate::runtime::{Notified, Notify};

#[derive(Default)]
pub(crate) struct Damaged {
    replicas: RefCell<BTreeMap<TopicPartition, Harm>>,
    found: Notify,
}

/// What is wrong with a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Harm {
    /// Its files are corrupt or incomplete.
    Damaged,
    /// It may hold the last copy of records, such as committed ones that its leader lacks.
    Diverged,
}

impl Damaged {
    /// Records a faulty replica. Returns false if it was already recorded.
    pub(crate) fn note(&self, id: TopicPartition, harm: Harm) -> bool {
        let is_news = !self.contains(id);
        if is_news {
            self.replicas.borrow_mut().insert(id, harm);
            self.found.notify_waiters();
        }
        is_news
    }

    pub(crate) fn contains(&self, id: TopicPartition) -> bool {
        self.replicas.borrow().contains_key(&id)
    }

    pub(crate) fn ids(&self) -> Vec<TopicPartition> {
        self.replicas.borrow().keys().copied().collect()
    }

    pub(crate) fn take(&self, id: TopicPartition) -> Option<Harm> {
        self.replicas.borrow_mut().remove(&id)
    }

    /// Resolves when another replica is recorded.
    pub(crate) fn found(&self) -> Notified<'_> {
        self.found.notified()
    }
}
