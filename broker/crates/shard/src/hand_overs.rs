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
use corelog_metadata::command::{Command, Outcome, SeenPartition};
use corelog_protocol::BrokerId;
use corelog_replica::partition::{Hold, Offer, Partition};
use corelog_runtime::{Event, Notify, now, sleep, spawn, timeout};
use corelog_telemetry::metrics::Histogram;
use corelog_types::{LEASE, TopicPartition};

use super::state::ShardState;

/// Backoff after an attempt that did not pause produces. Doubles up to `BACKOFF`.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// How long produces run between two attempts that pause them.
const PAUSE: Duration = Duration::from_millis(250);
/// How long produces stay paused for the controller's response. After that, acks=all produces
/// resume and the others fail with NOT_LEADER_OR_FOLLOWER.
const ANSWER_PATIENCE: Duration = Duration::from_millis(500);
/// Batches the offers of partitions whose followers report in the same frame.
const GATHER: Duration = Duration::from_millis(1);

/// Each collection holds at most one entry per partition.
#[derive(Default)]
pub(super) struct HandOvers {
    wished: RefCell<Vec<TopicPartition>>,
    /// Partitions whose transfer is requested or running.
    under_way: RefCell<BTreeSet<TopicPartition>>,
    ready: RefCell<Vec<Rc<Attempt>>>,
    stirred: Notify,
    /// How long successful transfers paused produces.
    pub(super) times: Histogram,
}

struct Attempt {
    id: TopicPartition,
    partition: Rc<Partition>,
    hold: RefCell<Option<Hold>>,
    is_taken: Cell<bool>,
    answered: Event,
}

impl HandOvers {
    /// Starts a transfer for a partition that this shard leads, unless one is running.
    pub(super) fn wish(&self, id: TopicPartition) {
        if self.under_way.borrow_mut().insert(id) {
            self.wished.borrow_mut().push(id);
            self.stirred.notify_waiters();
        }
    }
}

/// Runs forever. Sets no timer while there are no transfers.
pub(super) async fn make_hand_overs(shard: Rc<ShardState>) {
    let hand_overs = &shard.leadership.hand_overs;
    loop {
        for id in hand_overs.wished.take() {
            spawn(hand_over(Rc::clone(&shard), id)).detach();
        }
        if hand_overs.ready.borrow().is_empty() {
            hand_overs.stirred.notified().await;
            continue;
        }
        sleep(GATHER).await;
        spawn(offer(Rc::clone(&shard), hand_overs.ready.take())).detach();
    }
}

async fn hand_over(shard: Rc<ShardState>, id: TopicPartition) {
    let mut pause = FIRST_PAUSE;
    while let Some((partition, successor)) = shard.wished_hand_over(id) {
        // Without contact to the quorum, an offer would get no response and leave the lease
        // suspended.
        let as_of = shard.leadership.freshness.borrow().as_of();
        let hold = match as_of.is_some_and(|at| at.elapsed() < LEASE) {
            true => partition.hold_for(successor).await,
            false => None,
        };
        let Some(hold) = hold else {
            sleep(pause).await;
            pause = PAUSE.min(pause * 2);
            continue;
        };
        if !attempt(&shard, id, partition, hold).await {
            sleep(PAUSE).await;
        }
    }
    let hand_overs = &shard.leadership.hand_overs;
    hand_overs.under_way.borrow_mut().remove(&id);
}

/// Returns true if the controller accepted the transfer.
async fn attempt(
    shard: &ShardState,
    id: TopicPartition,
    partition: Rc<Partition>,
    hold: Hold,
) -> bool {
    let since = hold.since();
    let attempt = Rc::new(Attempt {
        id,
        partition,
        hold: RefCell::new(Some(hold)),
        is_taken: Cell::new(false),
        answered: Event::new(),
    });
    let hand_overs = &shard.leadership.hand_overs;
    hand_overs.ready.borrow_mut().push(Rc::clone(&attempt));
    hand_overs.stirred.notify_waiters();
    let _ = timeout(ANSWER_PATIENCE, attempt.answered.wait()).await;
    attempt.hold.take();
    let held = now() - since;
    attempt.answered.wait().await;
    if attempt.is_taken.get() {
        hand_overs.times.observe(held);
    }
    attempt.is_taken.get()
}

async fn offer(shard: Rc<ShardState>, attempts: Vec<Rc<Attempt>>) {
    let mut offered = Vec::new();
    for attempt in attempts {
        let wished = shard.wished_hand_over(attempt.id).map(|(_, it)| it);
        let offer = (attempt.hold.borrow().as_ref()).and_then(|hold| hold.offer(wished?));
        match offer {
            Some(offer) => offered.push((attempt, offer)),
            None => attempt.answered.set(),
        }
    }
    if offered.is_empty() {
        return;
    }
    let seen = |(attempt, offer): &(Rc<Attempt>, Offer)| SeenPartition {
        topic_id: attempt.id.topic_id,
        partition: attempt.id.partition,
        leader_epoch: offer.leader_epoch,
        partition_epoch: offer.partition_epoch,
    };
    let partitions = offered.iter().map(seen).collect();
    let answer = shard.control(Command::HandedOver { partitions }).await;
    for (position, (attempt, offer)) in offered.iter().enumerate() {
        let is_taken = match &answer {
            Ok(Outcome::HandedOver(results)) => results.get(position).map(Result::is_ok),
            Err(ControllerError::NoController) => Some(false),
            // Unknown: the offer may still be accepted.
            Ok(_) | Err(_) => None,
        };
        match is_taken {
            Some(true) => attempt.is_taken.set(true),
            Some(false) => attempt.partition.offer_refused(*offer),
            None => {}
        }
        attempt.answered.set();
    }
}

impl ShardState {
    fn wished_hand_over(&self, id: TopicPartition) -> Option<(Rc<Partition>, BrokerId)> {
        let (partition, _) = self.partitions.led(id).filter(|_| !self.log.is_closing())?;
        let image = self.image_of_roles();
        let (_, state) = image.partition(id.topic_id, id.partition)?;
        Some((partition, state.successor?))
    }
}
