//! The producer ids that this shard gives out.
//!
//! The controller hands out blocks of ids, each once and durably; a shard gives out the ids of its
//! block one by one and asks for the next block when none is left. What is left of a block at a stop is
//! never given out: there are enough.
//!
//! Among several brokers the controller may be away when it is needed, so there a shard asks ahead.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, Outcome, ProducerIdBlock};
use corelog_protocol::{ErrorCode, ProducerEpoch, ProducerId};
use corelog_runtime::{Notify, Semaphore, Task, sleep, spawn};
use corelog_types::Refusal;
use futures_util::future::LocalBoxFuture;

use super::Router;
use super::state::ShardState;

/// The last epoch that a producer is given; the one behind it is left for who fences it (Kafka's
/// `TransactionMetadata.isEpochExhausted`).
const LAST_EPOCH: ProducerEpoch = ProducerEpoch::new(i16::MAX - 1);

/// With fewer ids left, the next block is asked for ahead.
const LOW: u16 = ProducerIdBlock::IDS / 2;
/// So often in a row, with this pause. Then it takes a new image or a new producer to ask again.
const ATTEMPTS: usize = 5;
const PAUSE: Duration = Duration::from_secs(1);

pub(super) struct ProducerIds {
    block: Cell<ProducerIdBlock>,
    /// The block to go on with.
    next: Cell<ProducerIdBlock>,
    /// Held by who asks the controller: the others want ids of the same block.
    asking: Semaphore,
    /// How often that has failed, and why the last time.
    failures: RefCell<(u64, Option<Refusal>)>,
    /// Asks ahead. A single broker has none.
    stocking: RefCell<Option<Task<()>>>,
    /// There may be a reason to ask ahead.
    changed: Notify,
    is_closed: Cell<bool>,
}

impl Default for ProducerIds {
    fn default() -> Self {
        Self {
            block: Cell::default(),
            next: Cell::default(),
            asking: Semaphore::new(1),
            failures: RefCell::default(),
            stocking: RefCell::default(),
            changed: Notify::new(),
            is_closed: Cell::new(false),
        }
    }
}

impl ProducerIds {
    /// An id of those in stock, if one is left.
    pub(super) fn take(&self) -> Option<ProducerId> {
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
        self.block.get().left < LOW && self.next.get().left == 0
    }

    /// Nothing is asked for ahead any more.
    pub(super) fn close(&self) {
        self.is_closed.set(true);
        drop(self.stocking.take());
    }

    /// For a shard without a controller.
    #[cfg(test)]
    pub(super) fn set_block(&self, block: ProducerIdBlock) {
        self.block.set(block);
    }
}

impl ShardState {
    pub(super) async fn next_producer_id(&self) -> Result<ProducerId, Refusal> {
        let ids = &self.producer_ids;
        if let Some(id) = ids.take() {
            return Ok(id);
        }
        let failures = ids.failures.borrow().0;
        let _asking = ids.asking.acquire(1).await;
        loop {
            // Who asked before may have brought a block for all who waited.
            if let Some(id) = ids.take() {
                return Ok(id);
            }
            // Or a failure: else the last in line would wait for the time-outs of all before it.
            if let (since, Some(refusal)) = &*ids.failures.borrow()
                && *since > failures
            {
                return Err(refusal.clone());
            }
            self.fetch_producer_ids().await?;
        }
    }

    /// For who holds `asking`, while there is no next block.
    async fn fetch_producer_ids(&self) -> Result<(), Refusal> {
        let ids = &self.producer_ids;
        let block = match self.control(Command::AllocateProducerIds).await {
            Ok(Outcome::AllocateProducerIds(block)) => block,
            Ok(other) => unreachable!("the controller answers a command with its kind: {other:?}"),
            Err(error) => {
                let refusal = no_block(&error);
                ids.failures
                    .replace_with(|(count, _)| (*count + 1, Some(refusal.clone())));
                return Err(refusal);
            }
        };
        let none_left = "the cluster has given out all producer ids there are";
        let block = block.ok_or_else(|| Refusal::new(ErrorCode::UnknownServerError, none_left))?;
        ids.next.set(block);
        Ok(())
    }

    /// After each image. The shards of a broker see it at the same time, so the controller mostly grants all their
    /// blocks in one write.
    pub(super) fn stock_producer_ids(self: &Rc<Self>) {
        let ids = &self.producer_ids;
        if self.wants_producer_ids() && !ids.is_closed.get() {
            let start = || spawn(Rc::clone(self).keep_producer_ids());
            ids.stocking.borrow_mut().get_or_insert_with(start);
            ids.changed.notify_waiters();
        }
    }

    /// Few are left, and this start of the broker serves among others.
    fn wants_producer_ids(&self) -> bool {
        let (image, me) = (self.image(), self.owner());
        self.producer_ids.is_low()
            && image.brokers.len() > 1
            && image
                .live_brokers()
                .any(|it| it.id == me.broker && it.incarnation == me.incarnation)
    }

    async fn keep_producer_ids(self: Rc<Self>) {
        let ids = &self.producer_ids;
        loop {
            for _ in 0..ATTEMPTS {
                let asking = ids.asking.acquire(1).await;
                if !self.wants_producer_ids() || self.fetch_producer_ids().await.is_ok() {
                    break;
                }
                drop(asking);
                sleep(PAUSE).await;
            }
            ids.changed.notified().await;
        }
    }
}

impl Router {
    /// A new producer id with epoch 0; for a producer that has an id, the same with the next epoch, which
    /// fences the one it has, or a new id when there is no further epoch.
    pub fn init_producer_id(
        &self,
        current: Option<(ProducerId, ProducerEpoch)>,
    ) -> LocalBoxFuture<'_, Result<(ProducerId, ProducerEpoch), Refusal>> {
        Box::pin(self.init_producer_id_unboxed(current))
    }

    async fn init_producer_id_unboxed(
        &self,
        current: Option<(ProducerId, ProducerEpoch)>,
    ) -> Result<(ProducerId, ProducerEpoch), Refusal> {
        if let Some((id, epoch)) = current {
            let image = self.image();
            match next_epoch(epoch) {
                Some(next) if id < image.next_producer_id => return Ok((id, next)),
                // Another broker may have given it out of a block that this one has not heard of yet. Nobody can
                // tell that from an id that was made up, and a new id serves either.
                _ if id < image.next_producer_id || image.brokers.len() > 1 => {}
                _ => {
                    return Err(Refusal::new(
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

/// Producers know nothing of controllers. Kafka tells them the same while it waits for a block.
fn no_block(error: &ControllerError) -> Refusal {
    let code = match error {
        ControllerError::NoController | ControllerError::Unanswered => {
            ErrorCode::CoordinatorLoadInProgress
        }
        _ => error.code(),
    };
    Refusal::new(code, error.to_string())
}

fn next_epoch(epoch: ProducerEpoch) -> Option<ProducerEpoch> {
    (epoch < LAST_EPOCH).then(|| ProducerEpoch::new(epoch.get() + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_block_is_wanted_halfway_and_begun_when_the_present_one_is_used_up() {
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
    fn the_last_epoch_is_kept_for_who_fences_it() {
        let next = |epoch| next_epoch(ProducerEpoch::new(epoch)).map(ProducerEpoch::get);
        assert_eq!(next(0), Some(1));
        assert_eq!(next(i16::MAX - 2), Some(i16::MAX - 1));
        assert_eq!(next(i16::MAX - 1), None);
        assert_eq!(next(i16::MAX), None);
    }
}
