//! The follower's replication sessions on one stream, one per partition: applies the leader's
//! messages and generates reports.
//!
//! An error ends only that partition's session. The next starts after a backoff, with a new
//! divergence check. Credit is returned once the bytes are appended to the tail, so a slow follower
//! slows only its own stream.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use corelog_log::Berth;
use corelog_metadata::COMPARISON_LEVEL;
use corelog_protocol::{ErrorCode, LeaderEpoch, Offset};
use corelog_runtime::{Instant, now};
use corelog_types::{Refusal, TopicPartition};

use super::Harm;
use super::following::Following;
use super::messages::{Cause, ITEMS_PER_FRAME, Lane, Report, cost};
use super::throttle::Side;
use crate::partition::{
    Batches, Changed, Finding, Partition, Position, Reached, Share, ShareCharge, Step, StepAnswer,
    Verdict, Watch,
};

/// Backoff after a failed session. Doubles until a batch is appended successfully.
const PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// Minimum backoff after corruption or a storage error, since each retry makes the leader resend
/// batches.
const PAUSE_IN_TROUBLE: Duration = Duration::from_millis(500);

pub(super) struct Followed {
    following: Rc<Following>,
    changed: Rc<Changed>,
    /// This is the stream for throttled replicas.
    is_throttled: bool,
    members: BTreeMap<TopicPartition, Member>,
    /// Partitions without a session, ordered by retry time.
    resting: BTreeSet<(Instant, TopicPartition)>,
    attempts: BTreeMap<u64, Attempt>,
    /// Bounded: a session adds only a few, and sessions start only when a frame is filled.
    reports: VecDeque<(u64, Report)>,
    /// Credit to return to the leader, and how much of it counts against this broker's throttle.
    freed: usize,
    throttled: usize,
}

struct Member {
    partition: Rc<Partition>,
    epoch: LeaderEpoch,
    state: State,
    pause: Duration,
}

#[derive(Clone, Copy)]
enum State {
    RestsUntil(Instant),
    Attempts(u64),
    /// The replica rejected the truncation, or is corrupt.
    SetAside,
}

struct Attempt {
    id: TopicPartition,
    partition: Rc<Partition>,
    /// Commands in the partition's mailbox, in order.
    steps: VecDeque<(Pending, StepAnswer)>,
    /// The offsets last reported to the leader, and whether the divergence check has passed.
    told: Option<Reached>,
    is_agreed: bool,
    _watch: Watch,
}

#[derive(Clone, Copy)]
enum Pending {
    /// The resulting position is sent to the leader for a divergence check.
    Question,
    Agreement,
    Share {
        from: Offset,
        length: usize,
    },
}

impl Followed {
    pub(super) fn new(following: Rc<Following>, changed: Rc<Changed>, lane: Lane) -> Self {
        Self {
            following,
            changed,
            is_throttled: lane == Lane::Throttled,
            members: BTreeMap::new(),
            resting: BTreeSet::new(),
            attempts: BTreeMap::new(),
            reports: VecDeque::new(),
            freed: 0,
            throttled: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn add(&mut self, id: TopicPartition, partition: Rc<Partition>, epoch: LeaderEpoch) {
        assert!(
            !self.members.contains_key(&id),
            "a partition is added to a link once"
        );
        let now = now();
        let member = Member {
            partition,
            epoch,
            state: State::RestsUntil(now),
            pause: PAUSE,
        };
        self.members.insert(id, member);
        self.resting.insert((now, id));
        self.changed.ring();
    }

    pub(super) fn remove(&mut self, id: TopicPartition) {
        match self.members.remove(&id).map(|member| member.state) {
            Some(State::RestsUntil(until)) => drop(self.resting.remove(&(until, id))),
            Some(State::Attempts(number)) => drop(self.end(number, Cause::MovesOn)),
            Some(State::SetAside) | None => {}
        }
    }

    /// Ends all sessions. They restart on the next connection.
    pub(super) fn connection_ended(&mut self) {
        for attempt in std::mem::take(&mut self.attempts).into_values() {
            self.rest(attempt.id, Duration::ZERO);
        }
        self.reports.clear();
        (self.freed, self.throttled) = (0, 0);
    }

    pub(super) fn partition_of(&self, number: u64) -> Option<TopicPartition> {
        Some(self.attempts.get(&number)?.id)
    }

    pub(super) fn berth(&self, number: u64, length: usize) -> Option<Berth> {
        let attempt = Berth::LENGTHS
            .contains(&length)
            .then(|| self.attempts.get(&number))??;
        attempt.partition.berth_for_share(length)
    }

    pub(super) fn obey(&mut self, number: u64, verdict: Verdict) {
        if let Some(attempt) = self.attempts.get_mut(&number) {
            let pending = match verdict.finding {
                Finding::Agreed => Pending::Agreement,
                Finding::Diverged { .. } | Finding::Outdated { .. } => Pending::Question,
            };
            attempt.begin_step(pending, Step::Obey(verdict), None);
        }
    }

    pub(super) fn take(&mut self, number: u64, share: Share<Batches>, charge: Option<ShareCharge>) {
        let (from, length) = (share.from, share.batches.len());
        match self.attempts.get_mut(&number) {
            Some(attempt) => {
                attempt.begin_step(Pending::Share { from, length }, Step::Take(share), charge)
            }
            None => self.skipped(number, length, Cause::MovesOn),
        }
    }

    /// Ends a session whose replica batch was discarded, and returns the credit.
    pub(super) fn skipped(&mut self, number: u64, length: usize, cause: Cause) {
        self.freed += cost(length);
        self.changed.ring();
        self.fail(number, cause);
    }

    /// Schedules a retry after the leader has ended the session.
    pub(super) fn begin_again(&mut self, number: u64) {
        self.fail(number, Cause::MovesOn);
    }

    pub(super) fn freed_credit(&self) -> usize {
        self.freed
    }

    /// Records that `credit` was returned to the leader. Returns how much of it counts against the
    /// throttle.
    pub(super) fn granted(&mut self, credit: usize) -> usize {
        debug_assert!(credit <= self.freed, "only freed credit is returned");
        let throttled = self.throttled.min(credit);
        self.freed -= credit;
        self.throttled -= throttled;
        throttled
    }

    pub(super) fn next_attempt_at(&self) -> Option<Instant> {
        self.resting.first().map(|(at, _)| *at)
    }

    /// Starts the sessions that are due, processes changed partitions, and encodes the next frame's
    /// items. Returns false if some did not fit.
    pub(super) fn fill(&mut self, items: &mut Vec<u8>, now: Instant) -> bool {
        while let Some(&(at, id)) = self.resting.first()
            && at <= now
        {
            self.resting.pop_first();
            self.begin(id);
        }
        while let Some(number) = self.changed.pop() {
            self.look_at(number);
        }
        let count = self.reports.len().min(ITEMS_PER_FRAME);
        for (number, report) in self.reports.drain(..count) {
            report.put(number, items);
        }
        self.reports.is_empty()
    }

    fn begin(&mut self, id: TopicPartition) {
        let member = self.members.get_mut(&id).expect("only followed partitions back off");
        let number = self.following.next_attempt();
        member.state = State::Attempts(number);
        let mut attempt = Attempt {
            id,
            partition: Rc::clone(&member.partition),
            steps: VecDeque::new(),
            told: None,
            is_agreed: false,
            _watch: member.partition.watch(&self.changed, number),
        };
        attempt.begin_step(Pending::Question, Step::Begin(member.epoch), None);
        self.attempts.insert(number, attempt);
    }

    /// A leader at a lower feature level cannot decode reports with the `memory` flag.
    fn may_tell_durability(&self) -> bool {
        self.following.home.image.borrow().feature_level >= COMPARISON_LEVEL
    }

    fn look_at(&mut self, number: u64) {
        let may_tell_durability = self.may_tell_durability();
        while let Some(attempt) = self.attempts.get_mut(&number) {
            let answered = attempt
                .steps
                .front_mut()
                .and_then(|(pending, answer)| Some((*pending, answer.try_recv()?)));
            let Some((pending, answer)) = answered else {
                if let Some(reason) = attempt.partition.take_damage() {
                    let id = attempt.id;
                    self.give_up(number, id);
                    return self.following.home.note_damaged(id, &reason);
                }
                self.reports.extend(
                    attempt
                        .progress(may_tell_durability)
                        .map(|it| (number, Report::Reached(it))),
                );
                return;
            };
            attempt.steps.pop_front();
            self.answered(number, pending, answer);
        }
    }

    fn answered(&mut self, number: u64, pending: Pending, answer: Result<Position, Refusal>) {
        let may_tell_durability = self.may_tell_durability();
        let attempt = self.attempts.get_mut(&number).expect("it was just found");
        let id = attempt.id;
        if let Pending::Share { length, .. } = pending {
            self.freed += cost(length);
        }
        match (pending, answer) {
            (Pending::Question, Ok(mut position)) => {
                position.reached.is_at_memory &= may_tell_durability;
                attempt.told = Some(position.reached);
                self.reports
                    .push_back((number, Report::Follow(id, position)));
            }
            (Pending::Agreement, Ok(_)) => attempt.is_agreed = true,
            (Pending::Share { length: 0, .. }, Ok(_)) => {}
            (Pending::Share { length, .. }, Ok(_)) => {
                self.members
                    .entry(id)
                    .and_modify(|member| member.pause = PAUSE);
                let home = &self.following.home;
                if self.is_throttled
                    && Side::Follower
                        .rate_of(&home.image(), home.parts.broker, id)
                        .is_some()
                {
                    self.throttled += length;
                }
            }
            (_, Err(refusal)) => self.refused(number, pending, &refusal),
        }
    }

    fn refused(&mut self, number: u64, pending: Pending, refusal: &Refusal) {
        let Attempt { id, partition, .. } = &self.attempts[&number];
        let (id, home) = (*id, Rc::clone(&self.following.home));
        let has_diverged = partition.has_refused_to_cut();
        // The local log could not be read for the truncation. A retry cannot help.
        let is_damaged =
            refusal.code == ErrorCode::CorruptMessage && matches!(pending, Pending::Question);
        if has_diverged || is_damaged {
            self.give_up(number, id);
            if has_diverged {
                home.parts.damaged.note(id, Harm::Diverged);
            } else {
                home.note_damaged(id, &refusal.message);
            }
            return;
        }
        let cause = match (refusal.code, pending) {
            (ErrorCode::CorruptMessage, Pending::Share { from, .. }) => {
                home.metrics().replication_damaged_shares.increment();
                Cause::Damage(from)
            }
            (ErrorCode::KafkaStorageError | ErrorCode::RecordListTooLarge, _) => Cause::GivesUp,
            _ => Cause::MovesOn,
        };
        if cause != Cause::MovesOn {
            let (name, reason) = (home.name_of(id), &refusal.message);
            home.warn(format_args!(
                "replication of {name} is paused: {reason}"
            ));
        }
        self.fail(number, cause);
    }

    /// Ends the session without a retry, because the replica must be quarantined.
    fn give_up(&mut self, number: u64, id: TopicPartition) {
        self.end(number, Cause::GivesUp);
        self.members
            .entry(id)
            .and_modify(|member| member.state = State::SetAside);
    }

    fn fail(&mut self, number: u64, cause: Cause) {
        let Some(id) = self.end(number, cause) else {
            return;
        };
        let member = self.members.get_mut(&id).expect("only followed partitions have sessions");
        let pause = match cause {
            Cause::MovesOn => member.pause,
            Cause::GivesUp | Cause::Damage(_) => member.pause.max(PAUSE_IN_TROUBLE),
        };
        member.pause = LONGEST_PAUSE.min(pause * 2);
        self.rest(id, pause);
    }

    fn end(&mut self, number: u64, cause: Cause) -> Option<TopicPartition> {
        let attempt = self.attempts.remove(&number)?;
        // The next session's first command queues behind these, so a mailbox never holds more than
        // one credit window.
        for (pending, _) in &attempt.steps {
            if let Pending::Share { length, .. } = pending {
                self.freed += cost(*length);
            }
        }
        self.reports.push_back((number, Report::Forget(cause)));
        self.changed.ring();
        Some(attempt.id)
    }

    fn rest(&mut self, id: TopicPartition, pause: Duration) {
        let until = now() + pause;
        self.members
            .entry(id)
            .and_modify(|member| member.state = State::RestsUntil(until));
        self.resting.insert((until, id));
    }
}

impl Attempt {
    fn begin_step(&mut self, pending: Pending, step: Step<Batches>, charge: Option<ShareCharge>) {
        self.steps
            .push_back((pending, self.partition.step(step, charge)));
    }

    /// Returns the offsets to report, if they changed. A new log end offset alone is not reported,
    /// so an append costs one report, when it is durable.
    fn progress(&mut self, may_tell_durability: bool) -> Option<Reached> {
        let mut reached = self.is_agreed.then(|| self.partition.reached())??;
        reached.is_at_memory &= may_tell_durability;
        let counts = |it: Reached| {
            (
                it.log_start_offset,
                it.durable_end_offset,
                it.flushed_end_offset,
                it.is_at_memory,
            )
        };
        let before = self.told.replace(reached);
        (before.map(counts) != Some(counts(reached))).then_some(reached)
    }
}
