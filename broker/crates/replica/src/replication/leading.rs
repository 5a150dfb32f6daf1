//! The replicated partitions that this shard leads, and their periodic ISR check.
//!
//! A check visits only partitions that changed since the previous one, or whose ISR is not stable.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_protocol::{BrokerId, LeaderEpoch};
use corelog_runtime::{Alarm, Instant, Notify, Task, now, spawn, yield_now};
use corelog_telemetry::metrics::Lags;
use corelog_types::TopicPartition;

use super::Home;
use super::far::FarReads;
use super::messages::Lane;
use crate::partition::{Changed, InSyncChange, Partition, Watch};

/// Shortened to a quarter of `replica.lag.time.max.ms` if that is less.
const REVIEW_EVERY: Duration = Duration::from_millis(250);
/// Partitions checked before yielding to the shard's other tasks.
const REVIEWS_PER_TURN: usize = 512;

pub(super) struct Leading {
    pub(super) home: Rc<Home>,
    pub(super) far_reads: FarReads,
    pub(super) last_echo: Cell<Option<Instant>>,
    led: RefCell<BTreeMap<TopicPartition, Rc<Led>>>,
    /// The same partitions, by subscription number.
    numbered: RefCell<BTreeMap<u64, Rc<Led>>>,
    /// Also serves as the `generation`.
    next_number: Cell<u64>,
    /// Partitions for the next periodic check. No task waits on this queue.
    changed: Rc<Changed>,
    /// Partitions to check immediately, and the wake-up for that.
    urgent: RefCell<BTreeSet<u64>>,
    bell: Changed,
    is_review_due: Cell<bool>,
    reviewer: RefCell<Option<Task<()>>>,
    /// The streams' change queues. Their sessions may be waiting for this shard to become leader.
    feeders: RefCell<Vec<Weak<Changed>>>,
    proposals: RefCell<BTreeMap<TopicPartition, InSyncChange>>,
    has_proposals: Notify,
}

/// A partition that this shard leads, for one leader epoch.
pub(super) struct Led {
    pub(super) id: TopicPartition,
    pub(super) partition: Rc<Partition>,
    pub(super) epoch: LeaderEpoch,
    number: u64,
    is_over: Cell<bool>,
    /// Each follower's latest session.
    attempts: RefCell<Vec<Attempt>>,
    watch: Watch,
}

/// Identifies and orders a follower's sessions, across connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) follower: BrokerId,
    pub(super) broker_epoch: i64,
    pub(super) number: u64,
    pub(super) lane: Lane,
}

impl Leading {
    pub(super) fn new(home: Rc<Home>) -> Rc<Self> {
        Rc::new(Self {
            home,
            far_reads: FarReads::default(),
            last_echo: Cell::default(),
            led: RefCell::default(),
            numbered: RefCell::default(),
            next_number: Cell::new(0),
            changed: Rc::default(),
            urgent: RefCell::default(),
            bell: Changed::default(),
            is_review_due: Cell::new(false),
            reviewer: RefCell::default(),
            feeders: RefCell::default(),
            proposals: RefCell::default(),
            has_proposals: Notify::new(),
        })
    }

    pub(super) fn lead(
        self: &Rc<Self>,
        id: TopicPartition,
        partition: &Rc<Partition>,
        epoch: LeaderEpoch,
    ) {
        let is_same = |led: Rc<Led>| led.epoch == epoch && Rc::ptr_eq(&led.partition, partition);
        if self.get(id).is_some_and(is_same) {
            return;
        }
        self.remove(id);
        let number = self.next_number.replace(self.next_number.get() + 1);
        let led = Rc::new(Led {
            id,
            partition: Rc::clone(partition),
            epoch,
            number,
            is_over: Cell::new(false),
            attempts: RefCell::default(),
            watch: partition.watch(&self.changed, number),
        });
        led.watch.look_again();
        self.numbered.borrow_mut().insert(number, Rc::clone(&led));
        self.led.borrow_mut().insert(id, led);
        for feeder in self.feeders.borrow().iter().filter_map(Weak::upgrade) {
            feeder.ring();
        }
        let mut reviewer = self.reviewer.borrow_mut();
        reviewer.get_or_insert_with(|| spawn(Rc::clone(self).review_for_ever()));
        self.bell.ring();
    }

    pub(super) fn remove(&self, id: TopicPartition) {
        if let Some(led) = self.led.borrow_mut().remove(&id) {
            led.is_over.set(true);
            self.numbered.borrow_mut().remove(&led.number);
            self.proposals.borrow_mut().remove(&id);
        }
    }

    pub(super) fn get(&self, id: TopicPartition) -> Option<Rc<Led>> {
        self.led.borrow().get(&id).cloned()
    }

    /// Changes whenever this shard starts leading a partition or a new epoch.
    pub(super) fn generation(&self) -> u64 {
        self.next_number.get()
    }

    /// Notifies `list` of each new [generation](Self::generation), until it is dropped.
    pub(super) fn add_feeder(&self, list: &Rc<Changed>) {
        let mut feeders = self.feeders.borrow_mut();
        feeders.retain(|it| it.strong_count() > 0);
        feeders.push(Rc::downgrade(list));
    }

    /// Checks one ISR immediately, because a follower may be about to join or leave.
    pub(super) fn review_now(&self, led: &Led) {
        self.urgent.borrow_mut().insert(led.number);
        self.bell.ring();
    }

    /// Brings the periodic check forward after a new image, which may have fenced or unfenced
    /// brokers or committed ISR changes.
    pub(super) fn review_soon(&self) {
        self.is_review_due.set(true);
        self.bell.ring();
    }

    pub(super) async fn proposals(&self, most: usize) -> Vec<(TopicPartition, InSyncChange)> {
        while self.proposals.borrow().is_empty() {
            self.has_proposals.notified().await;
        }
        let mut proposals = self.proposals.borrow_mut();
        std::iter::from_fn(|| proposals.pop_first())
            .take(most)
            .collect()
    }

    pub(super) fn lags(&self) -> Lags {
        let mut lags = Lags::default();
        for led in self.led.borrow().values() {
            led.partition.add_lags(&mut lags);
        }
        lags
    }

    pub(super) fn close(&self) {
        self.reviewer.take();
        self.numbered.take();
        self.led.take();
    }

    async fn review_for_ever(self: Rc<Self>) {
        let every = REVIEW_EVERY.min(self.home.parts.lag_max / 4);
        let (mut alarm, mut next) = (Alarm::default(), now() + every);
        loop {
            let deadline = (!self.led.borrow().is_empty()).then_some(next);
            self.bell.wait(&mut alarm, deadline).await;
            let mut numbers = self.urgent.take();
            if self.is_review_due.take() || now() >= next {
                numbers.extend(std::iter::from_fn(|| self.changed.pop()));
                next = now() + every;
            }
            for (count, number) in (1..).zip(numbers) {
                let led = self.numbered.borrow().get(&number).cloned();
                if let Some(led) = led {
                    self.review(&led);
                }
                if count % REVIEWS_PER_TURN == 0 {
                    yield_now().await;
                }
            }
        }
    }

    fn review(&self, led: &Led) {
        if let Some(reason) = led.partition.take_damage() {
            self.home.note_damaged(led.id, &reason);
        }
        led.partition.refuse_waiting_if_replaced();
        let image = self.home.image();
        let may_join = |broker, broker_epoch| {
            image.may_join(broker, broker_epoch)
                // A follower on a catch-up stream would stall the high watermark until it has
                // caught up.
                && led.latest(broker).is_some_and(|it| it.lane == Lane::Near)
        };
        match led
            .partition
            .review_in_sync(self.home.parts.lag_max, may_join)
        {
            Some(change) => {
                self.proposals.borrow_mut().insert(led.id, change);
                self.has_proposals.notify_waiters();
            }
            None => drop(self.proposals.borrow_mut().remove(&led.id)),
        }
        if !led.partition.in_sync_is_settled() {
            led.watch.look_again();
        }
    }
}

impl Led {
    pub(super) fn is_over(&self) -> bool {
        self.is_over.get()
    }

    pub(super) fn latest(&self, follower: BrokerId) -> Option<Attempt> {
        let attempts = self.attempts.borrow();
        attempts.iter().find(|it| it.follower == follower).copied()
    }

    /// Makes a session its follower's latest. Returns false if it arrived late and a newer one
    /// exists.
    pub(super) fn admit(&self, attempt: Attempt) -> bool {
        let order = |it: Attempt| (it.broker_epoch, it.number);
        if self.latest(attempt.follower).map(order) > Some(order(attempt)) {
            return false;
        }
        let mut attempts = self.attempts.borrow_mut();
        attempts.retain(|it| it.follower != attempt.follower);
        attempts.push(attempt);
        true
    }
}
