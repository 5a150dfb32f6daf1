//! The partitions of one connection at the leader, and what the follower's reports do to them.
//!
//! A follower may hear of an epoch before its leader does. It is not refused for that: its question waits here, and
//! is answered in the turn in which the partition is led.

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

/// Attempts of one connection. No shard holds as many partitions; further ones are told to try again.
const FEEDS: usize = 1 << 18;

pub(super) struct Feeds {
    leading: Rc<Leading>,
    follower: BrokerId,
    opening: Opening,
    changed: Rc<Changed>,
    echo: Echo,
    /// It is overdrawn by one share at most.
    credit: i64,
    /// By the numbers of their attempts. The lines below may name some that have ended.
    feeds: BTreeMap<u64, Feed>,
    /// Those that ask for what was not led here in this generation.
    early: BTreeSet<u64>,
    generation: u64,
    /// All that is to be said but shares.
    answers: VecDeque<(u64, Push)>,
    /// Those that have a share to be sent.
    ready: VecDeque<u64>,
    /// Those whose only news is the high watermark, and since when the first has waited.
    marks: Vec<u64>,
    marks_since: Option<Instant>,
    /// Those whose share has to be read first, how many are being read, and what came of it.
    unread: VecDeque<u64>,
    reads: usize,
    done_reads: Rc<RefCell<VecDeque<Read>>>,
}

/// One attempt to follow a partition.
struct Feed {
    id: TopicPartition,
    attempt: Attempt,
    /// Once the partition is led here in the epoch that the follower names.
    led: Option<(Rc<Led>, Watch)>,
    stage: Stage,
    /// The attempt before it was on another lane.
    has_caught_up: bool,
}

enum Stage {
    Asked(Position),
    /// The follower mends its log, and will ask again.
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

    /// Answers a follower's question, if that is possible by now.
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
            // What the attempt before it has said counts no more, and nothing of this one yet.
            led.partition.follower_parted(self.follower, epoch, false);
            let watch = led.partition.watch(&self.changed, number);
            feed.led = Some((led, watch));
        }
        let Some(led) = feed.current() else {
            return self.end_with(number, Push::Again);
        };
        // It may not have begun its epoch, or not know of the follower yet. Both come with news.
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
        // What is entered meanwhile waits for the next frame.
        for _ in 0..self.changed.len() {
            let number = self.changed.pop().expect("only this takes any out");
            match self.feeds.get(&number).map(|feed| &feed.stage) {
                Some(Stage::Asked(_)) => self.judge(number),
                Some(Stage::Sending(_)) => self.look_at(number, now),
                Some(Stage::Diverged) | None => {}
            }
        }
    }

    /// Ends an attempt, and tells the follower what to do next.
    fn end_with(&mut self, number: u64, push: Push) {
        self.end(number, false);
        self.answers.push_back((number, push));
        self.changed.ring();
    }

    /// Returns the partition, if this was its follower's latest attempt.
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
    /// The partition, while it is led in that epoch and the follower has made no later attempt.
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
