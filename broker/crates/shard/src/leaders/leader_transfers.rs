//! Drives leader transfers. While the metadata image names a successor for a partition, its leader
//! keeps trying to transfer the leadership; see `TransferGuard`.
//!
//! Each such partition has a task. Once the successor has the whole log, the task makes an *offer*:
//! it asks the controller to complete the transfer. Concurrent offers share one command.
//!
//! The controller may force the transfers of a demoted broker, after it has asked for a
//! [`ProduceHold`].
//!
//! A transfer begins only if the leader reaches the successor and most voters. If the controller
//! does not answer an offer within 500 ms, only produces at acks=all resume.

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
use corelog_types::{HoldReport, LEASE_DURATION, LaggingFollowers, ProduceHold, TopicPartition};

use crate::state::ShardState;

/// Backoff after an attempt that did not pause produces. Doubles up to `BACKOFF`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
/// How long produces run between two attempts that pause them.
const BACKOFF: Duration = Duration::from_millis(250);
/// How long produces stay paused for the controller's response. After that, acks=all produces
/// resume, acks=0 ones wait on, and acks=1 ones fail with NOT_LEADER_OR_FOLLOWER.
const CONTROLLER_TIMEOUT: Duration = Duration::from_millis(500);
/// Batches the offers of partitions whose followers report in the same frame.
const OFFER_LINGER: Duration = Duration::from_millis(1);

/// Each collection holds at most one entry per partition.
#[derive(Default)]
pub(crate) struct LeaderTransfers {
    requested: RefCell<Vec<TopicPartition>>,
    /// Partitions whose transfer is requested or running.
    in_flight: RefCell<BTreeSet<TopicPartition>>,
    ready: RefCell<Vec<Rc<Attempt>>>,
    wakeup: Notify,
    hold: Cell<ProduceHold>,
    /// How long successful transfers paused produces.
    pub(crate) pause_durations: Histogram,
}

struct Attempt {
    id: TopicPartition,
    partition: Rc<Partition>,
    guard: RefCell<Option<TransferGuard>>,
    is_accepted: Cell<bool>,
    completed: Event,
}

impl LeaderTransfers {
    /// Starts a transfer for a partition that this shard leads, unless one is running.
    pub(crate) fn request(&self, id: TopicPartition) {
        if self.in_flight.borrow_mut().insert(id) {
            self.requested.borrow_mut().push(id);
            self.wakeup.notify_waiters();
        }
    }
}

/// Runs forever. Sets no timer while there are no transfers.
pub(crate) async fn run_leader_transfers(shard: Rc<ShardState>) {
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
    let mut backoff = INITIAL_BACKOFF;
    while let Some((partition, successor)) = shard.requested_transfer(id) {
        // Without contact to the quorum, an offer would get no response and leave the lease
        // suspended.
        let confirmed_at = shard
            .replicas
            .quorum_confirmations()
            .borrow()
            .confirmed_at();
        let guard = match confirmed_at.is_some_and(|at| at.elapsed() < LEASE_DURATION) {
            true => partition.begin_transfer(successor).await,
            false => None,
        };
        let Some(guard) = guard else {
            sleep(backoff).await;
            backoff = BACKOFF.min(backoff * 2);
            continue;
        };
        if !attempt(&shard, id, partition, guard).await {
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
    guard: TransferGuard,
) -> bool {
    let since = guard.since();
    let attempt = Rc::new(Attempt {
        id,
        partition,
        guard: RefCell::new(Some(guard)),
        is_accepted: Cell::new(false),
        completed: Event::new(),
    });
    let leader_transfers = shard.replicas.leader_transfers();
    leader_transfers
        .ready
        .borrow_mut()
        .push(Rc::clone(&attempt));
    leader_transfers.wakeup.notify_waiters();
    let _ = timeout(CONTROLLER_TIMEOUT, attempt.completed.wait()).await;
    attempt.guard.take();
    let paused_for = now() - since;
    attempt.completed.wait().await;
    if attempt.is_accepted.get() {
        leader_transfers.pause_durations.observe(paused_for);
    }
    attempt.is_accepted.get()
}

async fn offer(shard: Rc<ShardState>, attempts: Vec<Rc<Attempt>>) {
    let mut offered = Vec::new();
    for attempt in attempts {
        let requested = shard.requested_transfer(attempt.id).map(|(_, it)| it);
        let offer = (attempt.guard.borrow().as_ref()).and_then(|guard| guard.offer(requested?));
        match offer {
            Some(offer) => offered.push((attempt, offer)),
            None => attempt.completed.set(),
        }
    }
    if offered.is_empty() {
        return;
    }
    let to_epochs = |(attempt, offer): &(Rc<Attempt>, TransferOffer)| PartitionEpochs {
        topic_id: attempt.id.topic_id,
        partition: attempt.id.partition,
        leader_epoch: offer.leader_epoch,
        partition_epoch: offer.partition_epoch,
    };
    let partitions = offered.iter().map(to_epochs).collect();
    let response = shard
        .send_to_controller(Command::HandedOver { partitions })
        .await;
    for (position, (attempt, offer)) in offered.iter().enumerate() {
        let is_accepted = match &response {
            Ok(Outcome::HandedOver(results)) => results.get(position).map(Result::is_ok),
            Err(ControllerError::NoController) => Some(false),
            // Unknown: the offer may still be accepted.
            Ok(_) | Err(_) => None,
        };
        match is_accepted {
            Some(true) => attempt.is_accepted.set(true),
            Some(false) => attempt.partition.offer_rejected(*offer),
            None => {}
        }
        attempt.completed.set();
    }
}

impl ShardState {
    /// Called at each health probe. Visits no partition while the hold stays off.
    pub(crate) fn apply_produce_hold(&self, state: ProduceHold) -> HoldReport {
        let before = self.replicas.leader_transfers().hold.replace(state);
        if (before, state) == (ProduceHold::Off, ProduceHold::Off) {
            return HoldReport::default();
        }
        let (image, mut lagging) = (self.latest_image(), LaggingFollowers::default());
        for id in self.replicas.ids() {
            let Some(partition) = self.replicas.get_open(id) else {
                continue;
            };
            let found = image.partition(id.topic_id, id.partition);
            let eligible = found.map(|(_, it)| &it.eligible[..]).unwrap_or_default();
            match state {
                ProduceHold::On(_) => partition.hold_produces(eligible),
                ProduceHold::Off | ProduceHold::NoController => partition.release_produces(),
            }
            if state != ProduceHold::Off {
                partition.add_lagging_followers(eligible, &mut lagging);
            }
        }
        HoldReport { state, lagging }
    }

    fn requested_transfer(&self, id: TopicPartition) -> Option<(Rc<Partition>, BrokerId)> {
        let (partition, _) = self
            .replicas
            .led(id)
            .filter(|_| !self.storage.log().is_closing())?;
        let image = self.latest_image();
        let (_, state) = image.partition(id.topic_id, id.partition)?;
        Some((partition, state.successor?))
    }
}
