//! The produces that wait on their connection's shard while their partition moves.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_replica::partition::{ProduceCommand, ProduceProtocol, ProduceTicket};
use corelog_runtime::{Notified, Notify, now};
use corelog_types::{ApiError, TopicPartition, TransactionalProducer};

use crate::Router;

/// With this much held on the shard, a connection that adds more stops reading.
const FULL_BYTES: usize = 4 << 20;
/// How long other requests wait for a move. An error would make the client back off for longer than
/// a move takes.
pub(crate) const MOVE_WAIT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct HeldProduces {
    /// A partition has an entry while it moves.
    queues: RefCell<BTreeMap<TopicPartition, Vec<HeldProduce>>>,
    bytes: Cell<usize>,
    released: Notify,
}

pub(crate) struct HeldProduce {
    pub(crate) command: ProduceCommand,
    pub(crate) protocol: ProduceProtocol,
    pub(crate) txn_producer: Option<TransactionalProducer>,
    pub(crate) ticket: ProduceTicket,
}

impl HeldProduce {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.command.batches.len()
    }

    fn reject(self) {
        let reason = "the partition's move to another shard takes too long: try again";
        let rejection = ApiError::new(ErrorCode::NotLeaderOrFollower, reason);
        self.ticket.reject(rejection);
    }
}

impl HeldProduces {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.queues.borrow().is_empty()
    }

    #[inline]
    pub(crate) fn contains(&self, id: TopicPartition) -> bool {
        !self.is_empty() && self.queues.borrow().contains_key(&id)
    }

    pub(super) fn begin(&self, ids: &[TopicPartition]) {
        let mut queues = self.queues.borrow_mut();
        for id in ids {
            queues.entry(*id).or_default();
        }
    }

    /// Rejects the produce beyond `max_bytes`, since backpressure does not stop new connections.
    pub(crate) fn push(&self, produce: HeldProduce, max_bytes: usize) {
        if self.is_full() && self.bytes.get() >= max_bytes {
            return produce.reject();
        }
        self.bytes.update(|it| it + produce.bytes());
        let mut queues = self.queues.borrow_mut();
        let queue = queues.get_mut(&produce.command.topic_partition);
        queue.expect("the partition is held").push(produce);
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes.get() >= FULL_BYTES
    }

    pub(crate) async fn wait_for_capacity(&self) {
        while self.is_full() {
            self.released().await;
        }
    }

    /// Waits until no partition is held that `matters`.
    pub(crate) async fn wait_for_moves(&self, matters: impl Fn(TopicPartition) -> bool) {
        while self.queues.borrow().keys().any(|id| matters(*id)) {
            self.released().await;
        }
    }

    /// Resolves when any partition or produce is released after this call.
    pub(crate) fn released(&self) -> Notified<'_> {
        self.released.notified()
    }

    /// Routes the partition's produces in order.
    pub(super) fn release(&self, router: &Router, id: TopicPartition) {
        let queue = self.queues.borrow_mut().remove(&id);
        for produce in queue.into_iter().flatten() {
            self.bytes.update(|it| it - produce.bytes());
            router.route_produce(produce.protocol, produce.txn_producer, drop, |it| {
                it.submit(produce.command.map(Into::into), produce.ticket);
            });
        }
        self.released.notify_waiters();
    }

    pub(super) fn reject_expired(&self) {
        let (now, mut expired) = (now(), Vec::new());
        for queue in self.queues.borrow_mut().values_mut() {
            expired.extend(queue.extract_if(.., |it| it.command.deadline <= now));
        }
        for produce in expired {
            self.bytes.update(|it| it - produce.bytes());
            produce.reject();
            self.released.notify_waiters();
        }
    }
}
