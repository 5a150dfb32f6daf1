//! Drives leader transfers. While the metadata image names a successor for a partition, its leader
//! keeps trying to transfer the leadership; see `TransferGuard`.
//!
//! Each such partition has a task. Offers that become ready together go to the controller in one
//! command.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, Outcome, PartitionEpochs};
use corelog_protocol::BrokerId;
use corelog_replica::partition::{Partition, TransferGuard, TransferOffer};
use corelog_runtime::{Event, Notify, now, sleep, spawn, timeout};
use corelog_telemetry::metrics::Histogram;
use corelog_types::{LEASE_DURATION, TopicPartition};

use super::state::ShardState;

/// Backoff after an attempt that did not pause produces. Doubles up to `BACKOFF`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
/// How long produces run between two attempts that pause them.
const BACKOFF: Duration = Duration::from_millis(250);
/// How long produces stay paused for the controller's response. After that, acks=all produces
/// resume and the others fail with NOT_LEADER_OR_FOLLOWER.
const CONTROLLER_TIMEOUT: Duration = Duration::from_millis(500);
/// Batches the offers of partitions whose followers report in the same frame.
const OFFER_LINGER: Duration = Duration::from_millis(1);

/// Each collection holds at most one entry per partition.
#[derive(Default)]
pub(super) struct LeaderTransfers {
    requested: RefCell<Vec<TopicPartition>>,
    /// Partitions whose transfer is requested or running.
    in_flight: RefCell<BTreeSet<TopicPartition>>,
    ready: RefCell<Vec<Rc<Attempt>>>,
    wakeup: Notify,
    /// How long successful transfers paused produces.
    pub(super) times: Histogram,
}

struct Attempt {
    id: TopicPartition,
    partition: Rc<Partition>,
    hold: RefCell<Option<TransferGuard>>,
    is_taken: Cell<bool>,
    answered: Event,
}

impl LeaderTransfers {
    /// Starts a transfer for a partition that this shard leads, unless one is running.
    pub(super) fn request(&self, id: TopicPartition) {
        if self.in_flight.borrow_mut().insert(id) {
            self.requested.borrow_mut().push(id);
            self.wakeup.notify_waiters();
        }
    }
}

/// Runs forever. Sets no timer while there are no transfers.
pub(super) async fn run_leader_transfers(shard: Rc<ShardState>) {
    let leader_transfers = shard.replicas.leader_transfers();
    loop {
        for id in leader_transfers.requested.take() {
            spawn(leader_transfer(Rc::clone(&shard), id)).detach();
        }
        if leader_transfers.ready.borrow().is_empty() {
            leader_transfers.wakeup.notified().await;
            continue;
        }
        sleep(OFFER_LINGER).await;
        spawn(offer(Rc::clone(&shard), leader_transfers.ready.take())).detach();
    }
}

async fn leader_transfer(shard: Rc<ShardState>, id: TopicPartition) {
    let mut pause = INITIAL_BACKOFF;
    while let Some((partition, successor)) = shard.requested_transfer(id) {
        // Without contact to the quorum, an offer would get no response and leave the lease
        // suspended.
        let as_of = shard.replicas.read_index().borrow().as_of();
        let hold = match as_of.is_some_and(|at| at.elapsed() < LEASE_DURATION) {
            true => partition.begin_transfer(successor).await,
            false => None,
        };
        let Some(hold) = hold else {
            sleep(pause).await;
            pause = BACKOFF.min(pause * 2);
            continue;
        };
        if !attempt(&shard, id, partition, hold).await {
            sleep(BACKOFF).await;
        }
    }
    let leader_transfers = shard.replicas.leader_transfers();
    leader_transfers.in_flight.borrow_mut().remove(&id);
}

/// Returns true if the controller accepted the transfer.
async fn attempt(
    shard: &ShardState,
    id: TopicPartition,
    partition: Rc<Partition>,
    hold: TransferGuard,
) -> bool {
    let since = hold.since();
    let attempt = Rc::new(Attempt {
        id,
        partition,
        hold: RefCell::new(Some(hold)),
        is_taken: Cell::new(false),
        answered: Event::new(),
    });
    let leader_transfers = shard.replicas.leader_transfers();
    leader_transfers
        .ready
        .borrow_mut()
        .push(Rc::clone(&attempt));
    leader_transfers.wakeup.notify_waiters();
    let _ = timeout(CONTROLLER_TIMEOUT, attempt.answered.wait()).await;
    attempt.hold.take();
    let held = now() - since;
    attempt.answered.wait().await;
    if attempt.is_taken.get() {
        leader_transfers.times.observe(held);
    }
    attempt.is_taken.get()
}

async fn offer(shard: Rc<ShardState>, attempts: Vec<Rc<Attempt>>) {
    let mut offered = Vec::new();
    for attempt in attempts {
        let requested = shard.requested_transfer(attempt.id).map(|(_, it)| it);
        let offer = (attempt.hold.borrow().as_ref()).and_then(|hold| hold.offer(requested?));
        match offer {
            Some(offer) => offered.push((attempt, offer)),
            None => attempt.answered.set(),
        }
    }
    if offered.is_empty() {
        return;
    }
    let seen = |(attempt, offer): &(Rc<Attempt>, TransferOffer)| PartitionEpochs {
        topic_id: attempt.id.topic_id,
        partition: attempt.id.partition,
        leader_epoch: offer.leader_epoch,
        partition_epoch: offer.partition_epoch,
    };
    let partitions = offered.iter().map(seen).collect();
    let response = shard.control(Command::HandedOver { partitions }).await;
    for (position, (attempt, offer)) in offered.iter().enumerate() {
        let is_taken = match &response {
            Ok(Outcome::HandedOver(results)) => results.get(position).map(Result::is_ok),
            Err(ControllerError::NoController) => Some(false),
            // Unknown: the offer may still be accepted.
            Ok(_) | Err(_) => None,
        };
        match is_taken {
            Some(true) => attempt.is_taken.set(true),
            Some(false) => attempt.partition.offer_rejected(*offer),
            None => {}
        }
        attempt.answered.set();
    }
}

impl ShardState {
    fn requested_transfer(&self, id: TopicPartition) -> Option<(Rc<Partition>, BrokerId)> {
        let (partition, _) = self.replicas.led(id).filter(|_| !self.storage.log().is_closing())?;
        let image = self.roles_image();
        let (_, state) = image.partition(id.topic_id, id.partition)?;
        Some((partition, state.successor?))
    }
}
