//! The leader's replication sessions on one stream, one per partition, and the handling of follower
//! reports.
//!
//! A follower may learn of a leader epoch before the leader does. Its request is not rejected: it
//! waits here and is served as soon as this shard leads the partition.

mod frame;
mod sending;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use corelog_protocol::BrokerId;
use corelog_runtime::{Instant, spawn};
use corelog_types::TopicPartition;

pub(super) use frame::Frame;

use super::leading::{Attempt, Leading, Led};
use super::messages::{Cause, Lane, Opening, Push, Report};
use crate::partition::{Changed, Echo, Finding, Position, Reached, Watch};
use sending::{Read, Sending};

/// Sessions per stream, more than any shard has partitions. Further ones are told to retry.
const FEEDS: usize = 1 << 18;

pub(super) struct Feeds {
    leading: Rc<Leading>,
    follower: BrokerId,
    opening: Opening,
    changed: Rc<Changed>,
    echo: Echo,
    /// Flow control credit in bytes. Goes negative by at most one replica batch.
    credit: i64,
    /// By session id. The queues below may still hold the ids of ended sessions.
    feeds: BTreeMap<u64, Feed>,
    /// Sessions for a partition or epoch that this shard did not lead as of `generation`.
    early: BTreeSet<u64>,
    generation: u64,
    /// Outgoing messages other than replica batches.
    answers: VecDeque<(u64, Push)>,
    /// Sessions with a replica batch to send.
    ready: VecDeque<u64>,
    /// Sessions with only a new high watermark to send, and when the first was queued.
    marks: Vec<u64>,
    marks_since: Option<Instant>,
    /// Sessions that need an asynchronous read, the number of outstanding reads, and their results.
    unread: VecDeque<u64>,
    reads: usize,
    done_reads: Rc<RefCell<VecDeque<Read>>>,
}

/// The leader's state for one replication session.
struct Feed {
    id: TopicPartition,
    attempt: Attempt,
    /// Set once this shard leads the partition in the epoch that the follower named.
    led: Option<(Rc<Led>, Watch)>,
    stage: Stage,
    /// The previous session was on a catch-up stream.
    has_caught_up: bool,
}

enum Stage {
    Asked(Position),
    /// The follower is truncating and will send a new position.
    Diverged,
    Sending(Sending),
}

impl Feeds {
    pub(super) fn new(
        leading: &Rc<Leading>,
        follower: BrokerId,
        opening: Opening,
        changed: &Rc<Changed>,
        echo: &Echo,
    ) -> Self {
        leading.add_feeder(changed);
        Self {
            leading: Rc::clone(leading),
            follower,
            opening,
            changed: Rc::clone(changed),
            echo: Rc::clone(echo),
            credit: opening.credit.into(),
            feeds: BTreeMap::new(),
            early: BTreeSet::new(),
            generation: leading.generation(),
            answers: VecDeque::new(),
            ready: VecDeque::new(),
            marks: Vec::new(),
            marks_since: None,
            unread: VecDeque::new(),
            reads: 0,
            done_reads: Rc::default(),
        }
    }

    pub(super) fn unsent_answers(&self) -> usize {
        self.answers.len()
    }

    pub(super) fn grant(&mut self, credit: u32) {
        if self.credit <= 0 && credit > 0 {
            self.changed.ring();
        }
        self.credit = (self.credit + i64::from(credit)).min(self.opening.credit.into());
    }

    pub(super) fn hear(&mut self, number: u64, report: Report) {
        match report {
            Report::Follow(id, position) => self.follow(number, id, position),
            Report::Reached(reached) => self.reached(number, reached),
            Report::Forget(cause) => {
                let led = self.end(number, cause == Cause::GivesUp);
                if let (Some(led), Cause::Damage(from)) = (led, cause) {
                    spawn(Rc::clone(&self.leading).look_for_damage(led, from)).detach();
                }
            }
        }
    }

    fn follow(&mut self, number: u64, id: TopicPartition, position: Position) {
        let count = self.feeds.len();
        match self.feeds.get_mut(&number) {
            Some(feed) if feed.id == id && matches!(feed.stage, Stage::Diverged) => {
                feed.stage = Stage::Asked(position);
            }
            None if count < FEEDS => {
                let feed = Feed {
                    id,
                    attempt: Attempt {
                        follower: self.follower,
                        broker_epoch: self.opening.broker_epoch,
                        number,
                        lane: self.opening.lane,
                    },
                    led: None,
                    stage: Stage::Asked(position),
                    has_caught_up: false,
                };
                self.feeds.insert(number, feed);
            }
            _ => return self.end_with(number, Push::Again),
        }
        self.judge(number);
    }

    /// Runs the divergence check for a session, if the partition is ready for it.
    fn judge(&mut self, number: u64) {
        let Some(feed) = self.feeds.get_mut(&number) else {
            return;
        };
        let Stage::Asked(position) = feed.stage else {
            return;
        };
        if feed.led.is_none() {
            let epoch = position.reached.leader_epoch;
            let Some(led) = self.leading.get(feed.id).filter(|led| led.epoch == epoch) else {
                self.early.insert(number);
                return;
            };
            let before = led.latest(self.follower);
            feed.has_caught_up = before.is_some_and(|it| it.lane != Lane::Near);
            if !led.admit(feed.attempt) {
                return self.end_with(number, Push::Again);
            }
            // Discard the previous session's offsets. This session's count only after the check.
            led.partition.follower_parted(self.follower, epoch, false);
            let watch = led.partition.watch(&self.changed, number);
            feed.led = Some((led, watch));
        }
        let Some(led) = feed.current() else {
            return self.end_with(number, Push::Again);
        };
        // The epoch may not have begun, or the follower may not be a known replica yet. A change
        // notification triggers a retry in both cases.
        let Ok(verdict) = led
            .partition
            .judge(self.follower, feed.attempt.broker_epoch, &position)
        else {
            return;
        };
        led.partition
            .follower_listens(self.follower, led.epoch, &self.echo);
        if !led.partition.is_in_sync(self.follower) {
            self.leading.review_now(led);
        }
        feed.stage = match verdict.finding {
            Finding::Agreed => Stage::Sending(Sending::new(position.reached.log_end_offset)),
            Finding::Diverged { .. } | Finding::Outdated { .. } => Stage::Diverged,
        };
        self.answers.push_back((number, Push::Verdict(verdict)));
        self.queue(number);
        self.changed.ring();
    }

    fn reached(&mut self, number: u64, reached: Reached) {
        let Some(feed) = self.feeds.get(&number) else {
            return;
        };
        let led = feed
            .current()
            .filter(|_| matches!(feed.stage, Stage::Sending(_)));
        let Some(led) = led.filter(|it| {
            it.partition
                .follower_reached(self.follower, reached)
                .is_ok()
        }) else {
            return self.end_with(number, Push::Again);
        };
        if self.opening.lane == Lane::Near && !led.partition.is_in_sync(self.follower) {
            self.leading.review_now(led);
        }
    }

    fn look_at_news(&mut self, now: Instant) {
        if std::mem::replace(&mut self.generation, self.leading.generation()) != self.generation {
            for number in std::mem::take(&mut self.early) {
                self.judge(number);
            }
        }
        // Partitions that are enqueued during this loop wait for the next frame.
        for _ in 0..self.changed.len() {
            let number = self.changed.pop().expect("this task is the queue's only consumer");
            match self.feeds.get(&number).map(|feed| &feed.stage) {
                Some(Stage::Asked(_)) => self.judge(number),
                Some(Stage::Sending(_)) => self.look_at(number, now),
                Some(Stage::Diverged) | None => {}
            }
        }
    }

    /// Ends a session and tells the follower how to continue.
    fn end_with(&mut self, number: u64, push: Push) {
        self.end(number, false);
        self.answers.push_back((number, push));
        self.changed.ring();
    }

    /// Ends a session. Returns its partition if this was the follower's current session.
    fn end(&mut self, number: u64, has_given_up: bool) -> Option<Rc<Led>> {
        let feed = self.feeds.remove(&number)?;
        self.early.remove(&number);
        if matches!(&feed.stage, Stage::Sending(it) if it.is_being_read()) {
            self.reads -= 1;
            self.done_reads.borrow_mut().retain(|read| read.0 != number);
            self.changed.ring();
        }
        let led = feed.current()?;
        led.partition
            .follower_parted(self.follower, led.epoch, has_given_up);
        self.leading.review_now(led);
        Some(Rc::clone(led))
    }
}

impl Feed {
    /// The partition, unless the leader epoch has ended or the follower has started a newer
    /// session.
    fn current(&self) -> Option<&Rc<Led>> {
        let (led, _) = self.led.as_ref()?;
        (!led.is_over() && led.latest(self.attempt.follower) == Some(self.attempt)).then_some(led)
    }
}

impl Drop for Feeds {
    fn drop(&mut self) {
        for led in self.feeds.values().filter_map(Feed::current) {
            led.partition
                .follower_parted(self.follower, led.epoch, false);
            self.leading.review_now(led);
        }
    }
}
