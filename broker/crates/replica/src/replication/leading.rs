//! The replicated partitions that this shard leads, and their periodic ISR check.
//!
//! A check visits only partitions that changed since the previous one, or whose ISR is not stable.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_protocol::{BrokerId, LeaderEpoch, Offset};
use corelog_runtime::{Alarm, Notify, Task, now, spawn, yield_now};
use corelog_telemetry::metrics::FollowerLags;
use corelog_types::TopicPartition;

use super::ReplicationContext;
use super::catch_up::CatchUpReads;
use super::messages::Priority;
use crate::partition::{ChangeQueue, ChangeSubscription, IsrChange, Partition};

/// Shortened to a quarter of `replica.lag.time.max.ms` if that is less.
const ISR_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Partitions visited before yielding to the shard's other tasks.
const PARTITIONS_PER_YIELD: usize = 128;

pub(super) struct LeaderPartitions {
    pub(super) context: Rc<ReplicationContext>,
    pub(super) catch_up_reads: CatchUpReads,
    led: RefCell<BTreeMap<TopicPartition, Rc<LeaderPartition>>>,
    /// The same partitions, by subscription number.
    numbered: RefCell<BTreeMap<u64, Rc<LeaderPartition>>>,
    /// Also serves as the `generation`.
    next_number: Cell<u64>,
    /// Partitions for the next periodic check. No task waits on this queue.
    changed: Rc<ChangeQueue>,
    /// Partitions to check immediately, and the wake-up for that.
    urgent: RefCell<BTreeSet<u64>>,
    wakeup: ChangeQueue,
    is_isr_check_due: Cell<bool>,
    isr_checker: RefCell<Option<Task<()>>>,
    /// The streams' change queues. Their sessions may be waiting for this shard to become leader.
    connections: RefCell<Vec<Weak<ChangeQueue>>>,
    proposals: RefCell<BTreeMap<TopicPartition, IsrChange>>,
    has_proposals: Notify,
}

/// A partition that this shard leads, for one leader epoch.
pub(super) struct LeaderPartition {
    pub(super) id: TopicPartition,
    pub(super) partition: Rc<Partition>,
    pub(super) epoch: LeaderEpoch,
    number: u64,
    is_over: Cell<bool>,
    /// Each follower's latest session.
    sessions: RefCell<Vec<SessionId>>,
    /// The followers that were sent back to the in-sync stream, and at which offset.
    pub(super) caught_up_at: RefCell<BTreeMap<BrokerId, Offset>>,
    watch: ChangeSubscription,
}

/// Identifies and orders a follower's sessions, across connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SessionId {
    pub(super) follower: BrokerId,
    pub(super) broker_epoch: i64,
    pub(super) number: u64,
    pub(super) priority: Priority,
}

impl LeaderPartitions {
    pub(super) fn new(context: Rc<ReplicationContext>) -> Rc<Self> {
        Rc::new(Self {
            context,
            catch_up_reads: CatchUpReads::default(),
            led: RefCell::default(),
            numbered: RefCell::default(),
            next_number: Cell::new(0),
            changed: Rc::default(),
            urgent: RefCell::default(),
            wakeup: ChangeQueue::default(),
            is_isr_check_due: Cell::new(false),
            isr_checker: RefCell::default(),
            connections: RefCell::default(),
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
        let is_same =
            |led: Rc<LeaderPartition>| led.epoch == epoch && Rc::ptr_eq(&led.partition, partition);
        if self.get(id).is_some_and(is_same) {
            return;
        }
        self.remove(id);
        let number = self.begin_generation();
        let led = Rc::new(LeaderPartition {
            id,
            partition: Rc::clone(partition),
            epoch,
            number,
            is_over: Cell::new(false),
            sessions: RefCell::default(),
            caught_up_at: RefCell::default(),
            watch: partition.watch(&self.changed, number),
        });
        led.watch.mark_changed();
        self.numbered.borrow_mut().insert(number, Rc::clone(&led));
        self.led.borrow_mut().insert(id, led);
        let mut isr_checker = self.isr_checker.borrow_mut();
        isr_checker.get_or_insert_with(|| spawn(Rc::clone(self).run_isr_checks()));
        self.wakeup.notify();
    }

    pub(super) fn remove(&self, id: TopicPartition) {
        if let Some(led) = self.led.borrow_mut().remove(&id) {
            led.is_over.set(true);
            self.numbered.borrow_mut().remove(&led.number);
            self.proposals.borrow_mut().remove(&id);
        }
    }

    pub(super) fn get(&self, id: TopicPartition) -> Option<Rc<LeaderPartition>> {
        self.led.borrow().get(&id).cloned()
    }

    /// Makes the sessions that wait for a leader check again. Returns a new number.
    pub(super) fn begin_generation(&self) -> u64 {
        for follower_connection in self.connections.borrow().iter().filter_map(Weak::upgrade) {
            follower_connection.notify();
        }
        self.next_number.replace(self.next_number.get() + 1)
    }

    /// Changes whenever this shard starts leading a partition or a new epoch, or owners change.
    pub(super) fn generation(&self) -> u64 {
        self.next_number.get()
    }

    /// Notifies `list` of each new [generation](Self::generation), until it is dropped.
    pub(super) fn add_connection(&self, list: &Rc<ChangeQueue>) {
        let mut connections = self.connections.borrow_mut();
        connections.retain(|it| it.strong_count() > 0);
        connections.push(Rc::downgrade(list));
    }

    /// Checks one ISR immediately, because a follower may be about to join or leave.
    pub(super) fn check_isr_now(&self, led: &LeaderPartition) {
        self.urgent.borrow_mut().insert(led.number);
        self.wakeup.notify();
    }

    /// Brings the periodic check forward after a new image, which may have fenced or unfenced
    /// brokers or committed ISR changes.
    pub(super) fn check_changed_isrs(&self) {
        self.is_isr_check_due.set(true);
        self.wakeup.notify();
    }

    pub(super) async fn proposals(&self, most: usize) -> Vec<(TopicPartition, IsrChange)> {
        while self.proposals.borrow().is_empty() {
            self.has_proposals.notified().await;
        }
        let mut proposals = self.proposals.borrow_mut();
        std::iter::from_fn(|| proposals.pop_first())
            .take(most)
            .collect()
    }

    pub(super) async fn lags(&self) -> FollowerLags {
        let mut lags = FollowerLags::default();
        let numbers: Vec<u64> = self.numbered.borrow().keys().copied().collect();
        self.visit(numbers, |led| led.partition.add_lags(&mut lags))
            .await;
        lags
    }

    pub(super) fn close(&self) {
        self.isr_checker.take();
        self.numbered.take();
        self.led.take();
    }

    async fn run_isr_checks(self: Rc<Self>) {
        let every = ISR_CHECK_INTERVAL.min(self.context.parts.lag_max / 4);
        let (mut alarm, mut next) = (Alarm::default(), now() + every);
        loop {
            let deadline = (!self.led.borrow().is_empty()).then_some(next);
            self.wakeup.wait(&mut alarm, deadline).await;
            let mut numbers: Vec<u64> = self.urgent.take().into_iter().collect();
            if self.is_isr_check_due.take() || now() >= next {
                numbers.extend(std::iter::from_fn(|| self.changed.pop()));
                numbers.sort_unstable();
                numbers.dedup();
                next = now() + every;
            }
            self.visit(numbers, |led| self.check_isr(led)).await;
        }
    }

    /// Calls `each` for those of the partitions that are still led, yielding regularly.
    async fn visit(&self, numbers: Vec<u64>, mut each: impl FnMut(&LeaderPartition)) {
        for (count, number) in (1..).zip(numbers) {
            let led = self.numbered.borrow().get(&number).cloned();
            if let Some(led) = led {
                each(led.as_ref());
            }
            if count % PARTITIONS_PER_YIELD == 0 {
                yield_now().await;
            }
        }
    }

    fn check_isr(&self, led: &LeaderPartition) {
        if let Some(reason) = led.partition.take_corruption() {
            self.context.report_corrupt(led.id, &reason);
        }
        led.partition.reject_waiting_if_replaced();
        let image = self.context.image();
        let may_join_isr = |broker, broker_epoch| {
            let state = image.partition(led.id.topic_id, led.id.partition);
            image.may_join_isr(broker, broker_epoch)
                && !state.is_some_and(|(topic, it)| image.is_kept_out_of_isr(broker, topic, it))
                // A follower on a catch-up stream would stall the high watermark until it has
                // caught up.
                && led.latest(broker).is_some_and(|it| it.priority == Priority::InSync)
        };
        let lag_max = self.context.parts.lag_max + self.context.disk_allowance.get();
        match led.partition.review_in_sync(lag_max, may_join_isr) {
            Some(change) => {
                self.proposals.borrow_mut().insert(led.id, change);
                self.has_proposals.notify_waiters();
            }
            None => drop(self.proposals.borrow_mut().remove(&led.id)),
        }
        if !led.partition.isr_is_stable() {
            led.watch.mark_changed();
        }
    }
}

impl LeaderPartition {
    pub(super) fn is_over(&self) -> bool {
        self.is_over.get()
    }

    pub(super) fn latest(&self, follower: BrokerId) -> Option<SessionId> {
        let sessions = self.sessions.borrow();
        sessions.iter().find(|it| it.follower == follower).copied()
    }

    /// Makes a session its follower's latest. Returns false if it arrived late and a newer one
    /// exists.
    pub(super) fn admit(&self, session: SessionId) -> bool {
        let order = |it: SessionId| (it.broker_epoch, it.number);
        if self.latest(session.follower).map(order) > Some(order(session)) {
            return false;
        }
        let mut sessions = self.sessions.borrow_mut();
        sessions.retain(|it| it.follower != session.follower);
        sessions.push(session);
        true
    }
}
