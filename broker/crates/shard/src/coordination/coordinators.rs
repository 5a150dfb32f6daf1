//! A shard's coordinators: one for each partition of an internal topic that it leads.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_protocol::TopicId;
use corelog_replica::partition::{Origin, TransactionContext, VerificationQueue};
use corelog_types::{TopicPartition, TransactionalProducer};

use crate::coordination::groups::GroupCoordinators;
use crate::coordination::producer_ids::ProducerIds;
use crate::coordination::transactions::TransactionCoordinators;

pub(crate) struct ShardCoordinators {
    groups: GroupCoordinators,
    transactions: TransactionCoordinators,
    producer_ids: ProducerIds,
    verification_queue: Rc<VerificationQueue>,
}

impl ShardCoordinators {
    pub(crate) fn new(groups: GroupCoordinators, transactions: TransactionCoordinators) -> Self {
        Self {
            groups,
            transactions,
            producer_ids: ProducerIds::default(),
            verification_queue: Rc::default(),
        }
    }

    pub(crate) fn groups(&self) -> &GroupCoordinators {
        &self.groups
    }

    pub(crate) fn transactions(&self) -> &TransactionCoordinators {
        &self.transactions
    }

    pub(crate) fn producer_ids(&self) -> &ProducerIds {
        &self.producer_ids
    }

    /// Transaction verifications requested by this shard's partitions.
    pub(crate) fn verification_queue(&self) -> &Rc<VerificationQueue> {
        &self.verification_queue
    }

    /// Whether this is an internal topic that only coordinators may write to.
    #[inline]
    pub(crate) fn owns_topic(&self, topic: TopicId) -> bool {
        self.groups.is_offsets_topic(topic) || self.transactions.is_transaction_state_topic(topic)
    }

    /// The origin of a produce, which is transactional if it has a `txn_producer`.
    pub(crate) fn origin(&self, txn_producer: Option<TransactionalProducer>) -> Origin {
        txn_producer.map_or(Origin::Client, |txn_producer| {
            Origin::Transaction(Box::new(self.transaction_context(txn_producer)))
        })
    }

    pub(crate) fn transaction_context(
        &self,
        txn_producer: TransactionalProducer,
    ) -> TransactionContext {
        TransactionContext {
            txn_producer,
            verification_queue: Rc::clone(&self.verification_queue),
        }
    }

    /// Stops the partition's coordinator, if any. Queued requests fail with NOT_COORDINATOR.
    pub(crate) async fn unload(&self, id: TopicPartition) {
        self.transactions.unload(id).await;
        self.groups.unload(id).await;
    }

    /// Stops all coordinators, before their partitions close.
    pub(crate) async fn close(&self) {
        self.transactions.close().await;
        self.groups.close().await;
    }
}

/// The running coordinators of one internal topic. `M` is the handle to one coordinator's task.
pub(crate) struct Coordinators<M> {
    topic_id: Cell<Option<TopicId>>,
    running: RefCell<BTreeMap<TopicPartition, Rc<M>>>,
}

impl<M> Coordinators<M> {
    pub(crate) fn new() -> Self {
        Self {
            topic_id: Cell::new(None),
            running: RefCell::default(),
        }
    }

    /// The id of the internal topic, once it exists.
    pub(crate) fn topic_id(&self) -> Option<TopicId> {
        self.topic_id.get()
    }

    pub(crate) fn set_topic_id(&self, id: Option<TopicId>) {
        self.topic_id.set(id);
    }

    pub(crate) fn get(&self, id: TopicPartition) -> Option<Rc<M>> {
        self.running.borrow().get(&id).cloned()
    }

    /// In partition order, so that a seed replays exactly.
    pub(crate) fn all(&self) -> Vec<Rc<M>> {
        self.running.borrow().values().cloned().collect()
    }

    pub(crate) fn fold<T>(&self, initial: T, add: impl FnMut(T, &Rc<M>) -> T) -> T {
        self.running.borrow().values().fold(initial, add)
    }

    /// `start` must not look up coordinators, because the map is borrowed while it runs.
    pub(crate) fn start_if_absent(&self, id: TopicPartition, start: impl FnOnce() -> M) {
        let mut running = self.running.borrow_mut();
        running.entry(id).or_insert_with(|| Rc::new(start()));
    }

    /// Stops routing requests to a coordinator. The caller closes it.
    pub(crate) fn remove(&self, id: TopicPartition) -> Option<Rc<M>> {
        self.running.borrow_mut().remove(&id)
    }
}
