//! Producer id allocation for InitProducerId.
//!
//! The controller durably allocates blocks of ids. A shard assigns the ids of its block in order
//! and requests another when it runs out. Ids unused at shutdown are discarded.
//!
//! In a multi-broker cluster the controller may be unavailable when needed, so the next block is
//! prefetched.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, Outcome, ProducerIdBlock};
use corelog_protocol::{ErrorCode, ProducerEpoch, ProducerId};
use corelog_runtime::{Notify, Semaphore, Task, sleep, spawn};
use corelog_types::ApiError;
use futures_util::future::LocalBoxFuture;

use crate::Router;
use crate::state::ShardState;

/// The highest epoch given to a producer. The next one is reserved for fencing it, as in Kafka's
/// `TransactionMetadata.isEpochExhausted`.
const LAST_EPOCH: ProducerEpoch = ProducerEpoch::new(i16::MAX - 1);

/// The next block is prefetched when fewer ids remain.
const PREFETCH_THRESHOLD: u16 = ProducerIdBlock::IDS / 2;
/// Consecutive prefetch attempts and their backoff. After that, only a new image or a new producer
/// triggers another.
const ATTEMPTS: usize = 5;
const BACKOFF: Duration = Duration::from_secs(1);

pub(crate) struct ProducerIds {
    block: Cell<ProducerIdBlock>,
    /// The block to use when `block` is exhausted.
    next: Cell<ProducerIdBlock>,
    /// Held during a request to the controller, so that concurrent callers share one block.
    request_lock: Semaphore,
    /// The number of failed requests, and the latest error.
    failures: RefCell<(u64, Option<ApiError>)>,
    /// Not started on a single broker.
    prefetch_task: RefCell<Option<Task<()>>>,
    /// Wakes the prefetch task.
    changed: Notify,
    is_closed: Cell<bool>,
}

impl Default for ProducerIds {
    fn default() -> Self {
        Self {
            block: Cell::default(),
            next: Cell::default(),
            request_lock: Semaphore::new(1),
            failures: RefCell::default(),
            prefetch_task: RefCell::default(),
            changed: Notify::new(),
            is_closed: Cell::new(false),
        }
    }
}

impl ProducerIds {
    /// Takes an id from the allocated blocks, if any is left.
    fn take(&self) -> Option<ProducerId> {
        let mut block = self.block.get();
        if block.left == 0 {
            block = self.next.take();
        }
        let id = block.take();
        self.block.set(block);
        if self.is_low() {
            self.changed.notify_waiters();
        }
        id
    }

    fn is_low(&self) -> bool {
        self.block.get().left < PREFETCH_THRESHOLD && self.next.get().left == 0
    }

    /// Stops prefetching.
    pub(crate) fn close(&self) {
        self.is_closed.set(true);
        drop(self.prefetch_task.take());
    }

    /// For a shard without a controller.
    #[cfg(test)]
    pub(crate) fn set_block(&self, block: ProducerIdBlock) {
        self.block.set(block);
    }
}

impl ShardState {
    /// Takes an id from the allocated blocks. Those from before the cluster had a store or a
    /// mirror are discarded: see [`ProducerIdBlock::RANDOM_STARTS`].
    pub(crate) fn take_producer_id(&self) -> Option<ProducerId> {
        let is_random = |id: ProducerId| id.get() >= ProducerIdBlock::RANDOM_STARTS.start;
        let image = self.image();
        let needs_random = is_random(image.next_producer_id) || image.remote.logs().len() > 0;
        let is_usable = |id: &ProducerId| is_random(*id) || !needs_random;
        std::iter::from_fn(|| self.coordinators.producer_ids().take()).find(is_usable)
    }

    pub(crate) async fn next_producer_id(&self) -> Result<ProducerId, ApiError> {
        let ids = self.coordinators.producer_ids();
        if let Some(id) = self.take_producer_id() {
            return Ok(id);
        }
        let failures = ids.failures.borrow().0;
        let _guard = ids.request_lock.acquire(1).await;
        loop {
            // The previous holder of the lock may have fetched a block.
            if let Some(id) = self.take_producer_id() {
                return Ok(id);
            }
            // Share its failure too, or the last waiter would sit through all the earlier waiters'
            // timeouts.
            if let (since, Some(rejection)) = &*ids.failures.borrow()
                && *since > failures
            {
                return Err(rejection.clone());
            }
            self.fetch_producer_ids().await?;
        }
    }

    /// Fetches the next block. The caller must hold `request_lock`, and `next` must be empty.
    async fn fetch_producer_ids(&self) -> Result<(), ApiError> {
        let ids = self.coordinators.producer_ids();
        let block = match self.send_to_controller(Command::AllocateProducerIds).await {
            Ok(Outcome::AllocateProducerIds(block)) => block,
            Ok(other) => {
                unreachable!("the controller's response does not match the command: {other:?}")
            }
            Err(error) => {
                let rejection = no_block(&error);
                ids.failures
                    .replace_with(|(count, _)| (*count + 1, Some(rejection.clone())));
                return Err(rejection);
            }
        };
        let none_left = "the cluster has given out all producer ids there are";
        let block = block.ok_or_else(|| ApiError::new(ErrorCode::UnknownServerError, none_left))?;
        debug_assert!(ids.next.get().left == 0, "no unused block is overwritten");
        ids.next.set(block);
        Ok(())
    }

    /// Called after each image. A broker's shards see it together, so the controller usually
    /// allocates all their blocks in one write.
    pub(crate) fn prefetch_producer_ids(self: &Rc<Self>) {
        let ids = self.coordinators.producer_ids();
        if self.wants_producer_ids() && !ids.is_closed.get() {
            let start = || spawn(Rc::clone(self).run_producer_id_prefetch());
            ids.prefetch_task.borrow_mut().get_or_insert_with(start);
            ids.changed.notify_waiters();
        }
    }

    /// Whether ids are low and this incarnation is live in a multi-broker cluster.
    fn wants_producer_ids(&self) -> bool {
        let (image, me) = (self.image(), self.ownership());
        self.coordinators.producer_ids().is_low()
            && image.brokers.len() > 1
            && image
                .live_brokers()
                .any(|it| it.id == me.broker && it.incarnation == me.incarnation)
    }

    async fn run_producer_id_prefetch(self: Rc<Self>) {
        let ids = self.coordinators.producer_ids();
        loop {
            for _ in 0..ATTEMPTS {
                let guard = ids.request_lock.acquire(1).await;
                if !self.wants_producer_ids() || self.fetch_producer_ids().await.is_ok() {
                    break;
                }
                drop(guard);
                sleep(BACKOFF).await;
            }
            ids.changed.notified().await;
        }
    }
}

impl Router {
    /// Returns a new producer id with epoch 0. Given a `current` id, bumps its epoch instead, which
    /// fences the old one, unless the epochs are exhausted.
    pub fn init_producer_id(
        &self,
        current: Option<(ProducerId, ProducerEpoch)>,
    ) -> LocalBoxFuture<'_, Result<(ProducerId, ProducerEpoch), ApiError>> {
        Box::pin(self.init_producer_id_unboxed(current))
    }

    async fn init_producer_id_unboxed(
        &self,
        current: Option<(ProducerId, ProducerEpoch)>,
    ) -> Result<(ProducerId, ProducerEpoch), ApiError> {
        if let Some((id, epoch)) = current {
            let image = self.image();
            match next_epoch(epoch) {
                Some(next) if id < image.next_producer_id => return Ok((id, next)),
                // Another broker may have assigned it from a block that this image lacks. That is
                // indistinguishable from an invented id, and a new id works in both cases.
                _ if id < image.next_producer_id || image.brokers.len() > 1 => {}
                _ => {
                    return Err(ApiError::new(
                        ErrorCode::UnknownProducerId,
                        format!(
                            "this cluster has not given out producer id {id}: ask for a new one"
                        ),
                    ));
                }
            }
        }
        let id = self.shard.next_producer_id().await?;
        Ok((id, ProducerEpoch::ZERO))
    }
}

/// Maps an unavailable controller to COORDINATOR_LOAD_IN_PROGRESS, as Kafka does while it waits for
/// a block.
fn no_block(error: &ControllerError) -> ApiError {
    let code = match error {
        ControllerError::NoController | ControllerError::Unanswered => {
            ErrorCode::CoordinatorLoadInProgress
        }
        _ => error.code(),
    };
    ApiError::new(code, error.to_string())
}

fn next_epoch(epoch: ProducerEpoch) -> Option<ProducerEpoch> {
    (epoch < LAST_EPOCH).then(|| ProducerEpoch::new(epoch.get() + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_block_is_prefetched_halfway_and_used_when_the_current_one_is_exhausted() {
        let block = |first| ProducerIdBlock {
            first: ProducerId::new(first),
            left: ProducerIdBlock::IDS,
        };
        let ids = ProducerIds::default();
        let take = |count: usize| -> Vec<i64> {
            let taken = std::iter::from_fn(|| ids.take()).take(count);
            taken.map(ProducerId::get).collect()
        };
        assert!(ids.is_low());
        ids.next.set(block(0));
        assert_eq!(take(500), Vec::from_iter(0..500));
        assert!(!ids.is_low());
        assert_eq!(take(1), [500]);
        assert!(ids.is_low());
        ids.next.set(block(7000));
        assert!(!ids.is_low());
        assert_eq!(take(2000), Vec::from_iter((501..1000).chain(7000..8000)));
    }

    #[test]
    fn the_last_epoch_is_reserved_for_fencing() {
        let next = |epoch| next_epoch(ProducerEpoch::new(epoch)).map(ProducerEpoch::get);
        assert_eq!(next(0), Some(1));
        assert_eq!(next(i16::MAX - 2), Some(i16::MAX - 1));
        assert_eq!(next(i16::MAX - 1), None);
        assert_eq!(next(i16::MAX), None);
    }
}
