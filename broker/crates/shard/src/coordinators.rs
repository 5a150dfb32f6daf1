//! The coordinators that a shard runs for one internal topic: one for each partition that it leads.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_protocol::TopicId;
use corelog_types::TopicPartition;

/// `M` is the handle to one coordinator's task.
pub(super) struct Coordinators<M> {
    topic_id: Cell<Option<TopicId>>,
    running: RefCell<BTreeMap<TopicPartition, Rc<M>>>,
}

impl<M> Coordinators<M> {
    pub(super) fn new() -> Self {
        Self {
            topic_id: Cell::new(None),
            running: RefCell::default(),
        }
    }

    /// The id of the internal topic, once it exists.
    pub(super) fn topic_id(&self) -> Option<TopicId> {
        self.topic_id.get()
    }

    pub(super) fn set_topic_id(&self, id: Option<TopicId>) {
        self.topic_id.set(id);
    }

    pub(super) fn get(&self, id: TopicPartition) -> Option<Rc<M>> {
        self.running.borrow().get(&id).cloned()
    }

    /// In partition order, so that a seed replays exactly.
    pub(super) fn all(&self) -> Vec<Rc<M>> {
        self.running.borrow().values().cloned().collect()
    }

    pub(super) fn fold<T>(&self, initial: T, add: impl FnMut(T, &Rc<M>) -> T) -> T {
        self.running.borrow().values().fold(initial, add)
    }

    /// `start` must not look up coordinators, because the map is borrowed while it runs.
    pub(super) fn start_if_absent(&self, id: TopicPartition, start: impl FnOnce() -> M) {
        let mut running = self.running.borrow_mut();
        running.entry(id).or_insert_with(|| Rc::new(start()));
    }

    /// Stops routing requests to a coordinator. The caller closes it.
    pub(super) fn remove(&self, id: TopicPartition) -> Option<Rc<M>> {
        self.running.borrow_mut().remove(&id)
    }
}
