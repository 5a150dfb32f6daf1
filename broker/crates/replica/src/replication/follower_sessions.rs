//! The follower's replication sessions on one stream, one per partition: applies the leader's
//! messages and generates reports.
//!
//! An error ends only that partition's session. The next starts after a backoff, with a new
//! divergence check. Credit is returned once the bytes are appended to the tail, so a slow follower
//! slows only its own stream.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use corelog_log::AppendReservation;
use corelog_metadata::COMPARISON_LEVEL;
use corelog_protocol::{ErrorCode, LeaderEpoch, Offset};
use corelog_runtime::{Instant, now};
use corelog_types::{ApiError, TopicPartition};

use super::ReplicaFault;
use super::following::FollowerLinks;
use super::messages::{EndReason, FollowerMessage, ITEMS_PER_FRAME, Priority, cost};
use super::throttle::ThrottleSide;
use crate::partition::{
    Batches, ChangeQueue, ChangeSubscription, Divergence, DivergenceCheck, FollowerCommand,
    FollowerOffsets, FollowerPosition, FollowerResponse, Partition, ReceivePermits, ReplicaBatch,
};

/// Backoff after a failed session. Doubles until a batch is appended successfully.
const BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// Minimum backoff after corruption or a storage error, since each retry makes the leader resend
/// batches.
const FAULT_BACKOFF: Duration = Duration::from_millis(500);

pub(super) struct FollowerSessions {
    following: Rc<FollowerLinks>,
    changed: Rc<ChangeQueue>,
    priority: Priority,
    members: BTreeMap<TopicPartition, FollowedPartition>,
    /// Partitions without a session, ordered by retry time.
    backing_off: BTreeSet<(Instant, TopicPartition)>,
    sessions: BTreeMap<u64, FollowerSession>,
    ended_for_move: Vec<TopicPartition>,
    /// Bounded: a session adds only a few, and sessions start only when a frame is filled.
    reports: VecDeque<(u64, FollowerMessage)>,
    /// Credit to return to the leader, and how much of it counts against this broker's throttle.
    freed: usize,
    throttled: usize,
}

struct FollowedPartition {
    partition: Rc<Partition>,
    epoch: LeaderEpoch,
    state: State,
    pause: Duration,
}

#[derive(Clone, Copy)]
enum State {
    BackoffUntil(Instant),
    Active(u64),
    /// The replica rejected the truncation.
    Quarantined,
}

struct FollowerSession {
    id: TopicPartition,
    partition: Rc<Partition>,
    /// Commands whose responses are not handled yet, in order.
    steps: VecDeque<(PendingCommand, FollowerResponse)>,
    /// The offsets last reported to the leader, and whether the divergence check has passed.
    last_sent: Option<FollowerOffsets>,
    is_agreed: bool,
    _watch: ChangeSubscription,
}

#[derive(Clone, Copy)]
enum PendingCommand {
    /// The resulting position is sent to the leader for a divergence check.
    Handshake,
    Agreement,
    ReplicaBatch {
        from: Offset,
        length: usize,
        /// What the leader gets back once the batches are appended.
        credit: usize,
    },
}

impl FollowerSessions {
    pub(super) fn new(
        following: Rc<FollowerLinks>,
        changed: Rc<ChangeQueue>,
        priority: Priority,
    ) -> Self {
        Self {
            following,
            changed,
            priority,
            members: BTreeMap::new(),
            backing_off: BTreeSet::new(),
            sessions: BTreeMap::new(),
            ended_for_move: Vec::new(),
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
        let is_catching_up = self.priority != Priority::InSync;
        partition.log().set_catching_up(is_catching_up);
        let member = FollowedPartition {
            partition,
            epoch,
            state: State::BackoffUntil(now),
            pause: BACKOFF,
        };
        self.members.insert(id, member);
        self.backing_off.insert((now, id));
        self.changed.notify();
    }

    pub(super) fn remove(&mut self, id: TopicPartition) {
        let Some(member) = self.members.remove(&id) else {
            return;
        };
        member.partition.log().set_catching_up(false);
        match member.state {
            State::BackoffUntil(until) => drop(self.backing_off.remove(&(until, id))),
            State::Active(number) => drop(self.end(number, EndReason::Restarting)),
            State::Quarantined => {}
        }
    }

    /// Ends all sessions. They restart on the next connection.
    pub(super) fn connection_ended(&mut self) {
        for session in std::mem::take(&mut self.sessions).into_values() {
            self.rest(session.id, Duration::ZERO);
        }
        self.reports.clear();
        (self.freed, self.throttled) = (0, 0);
    }

    /// Whether the partition has a session that has passed its divergence check.
    pub(super) fn is_agreed(&self, id: TopicPartition) -> bool {
        let state = self.members.get(&id).map(|it| it.state);
        matches!(state, Some(State::Active(number)) if self.sessions[&number].is_agreed)
    }

    /// The partitions whose sessions have ended while their leaders move to other shards.
    pub(super) fn take_ended_for_move(&mut self) -> Vec<TopicPartition> {
        std::mem::take(&mut self.ended_for_move)
    }

    pub(super) fn partition_of(&self, number: u64) -> Option<TopicPartition> {
        Some(self.sessions.get(&number)?.id)
    }

    pub(super) fn replica_of(&self, number: u64) -> Option<Rc<Partition>> {
        Some(Rc::clone(&self.sessions.get(&number)?.partition))
    }

    pub(super) fn reservation(&self, number: u64, length: usize) -> Option<AppendReservation> {
        let session = AppendReservation::LENGTHS
            .contains(&length)
            .then(|| self.sessions.get(&number))??;
        session.partition.reserve_for_replica_batch(length)
    }

    pub(super) fn apply_divergence_check(
        &mut self,
        number: u64,
        divergence_check: DivergenceCheck,
    ) {
        if let Some(session) = self.sessions.get_mut(&number) {
            let pending = match divergence_check.finding {
                Divergence::Agreed => PendingCommand::Agreement,
                Divergence::Diverged { .. } | Divergence::Outdated { .. } => {
                    PendingCommand::Handshake
                }
            };
            session.begin_step(
                pending,
                FollowerCommand::ApplyDivergenceCheck(divergence_check),
                None,
            );
        }
    }

    pub(super) fn take(
        &mut self,
        number: u64,
        replica_batch: ReplicaBatch<Batches>,
        credit: usize,
        charge: Option<ReceivePermits>,
    ) {
        let (from, length) = (replica_batch.from, replica_batch.batches.len());
        match self.sessions.get_mut(&number) {
            Some(session) => session.begin_step(
                PendingCommand::ReplicaBatch {
                    from,
                    length,
                    credit,
                },
                FollowerCommand::Append(replica_batch),
                charge,
            ),
            None => {
                self.freed += credit;
                self.changed.notify();
            }
        }
    }

    /// Ends a session whose replica batch was discarded, and returns the credit.
    pub(super) fn skipped(&mut self, number: u64, length: usize, cause: EndReason) {
        self.freed += cost(length);
        self.changed.notify();
        self.fail(number, cause);
    }

    /// Schedules a retry after the leader has ended the session.
    pub(super) fn begin_again(&mut self, number: u64) {
        self.fail(number, EndReason::Restarting);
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

    pub(super) fn next_session_at(&self) -> Option<Instant> {
        self.backing_off.first().map(|(at, _)| *at)
    }

    /// Starts the sessions that are due, processes changed partitions, and encodes the next frame's
    /// items. Returns false if some did not fit.
    pub(super) fn fill(&mut self, items: &mut Vec<u8>, now: Instant) -> bool {
        while let Some(&(at, id)) = self.backing_off.first()
            && at <= now
        {
            self.backing_off.pop_first();
            self.begin(id);
        }
        while let Some(number) = self.changed.pop() {
            self.process_change(number);
        }
        let count = self.reports.len().min(ITEMS_PER_FRAME);
        for (number, report) in self.reports.drain(..count) {
            report.put(number, items);
        }
        self.reports.is_empty()
    }

    fn begin(&mut self, id: TopicPartition) {
        let member = self
            .members
            .get_mut(&id)
            .expect("only followed partitions back off");
        let number = self.following.next_session_id();
        member.state = State::Active(number);
        let mut session = FollowerSession {
            id,
            partition: Rc::clone(&member.partition),
            steps: VecDeque::new(),
            last_sent: None,
            is_agreed: false,
            _watch: member.partition.watch(&self.changed, number),
        };
        session.begin_step(
            PendingCommand::Handshake,
            FollowerCommand::Begin(member.epoch),
            None,
        );
        self.sessions.insert(number, session);
    }

    /// A leader at a lower feature level cannot decode reports with the `memory` flag.
    fn may_report_durability(&self) -> bool {
        self.following.context.image.borrow().feature_level >= COMPARISON_LEVEL
    }

    fn process_change(&mut self, number: u64) {
        let may_report_durability = self.may_report_durability();
        while let Some(session) = self.sessions.get_mut(&number) {
            let completed = session
                .steps
                .front_mut()
                .and_then(|(pending, response)| Some((*pending, response.try_take()?)));
            let Some((pending, response)) = completed else {
                self.reports.extend(
                    session
                        .progress(may_report_durability)
                        .map(|it| (number, FollowerMessage::FollowerOffsets(it))),
                );
                return;
            };
            session.steps.pop_front();
            self.handle_response(number, pending, response);
        }
    }

    fn handle_response(
        &mut self,
        number: u64,
        pending: PendingCommand,
        response: Result<FollowerPosition, ApiError>,
    ) {
        let may_report_durability = self.may_report_durability();
        let session = self.sessions.get_mut(&number).expect("it was just found");
        let id = session.id;
        if let PendingCommand::ReplicaBatch { credit, .. } = pending {
            self.freed += credit;
        }
        match (pending, response) {
            (PendingCommand::Handshake, Ok(mut position)) => {
                position.reached.is_at_memory &= may_report_durability;
                session.last_sent = Some(position.reached);
                self.reports
                    .push_back((number, FollowerMessage::Follow(id, position)));
            }
            (PendingCommand::Agreement, Ok(_)) => session.is_agreed = true,
            (PendingCommand::ReplicaBatch { length: 0, .. }, Ok(_)) => {}
            (PendingCommand::ReplicaBatch { length, .. }, Ok(_)) => {
                self.members
                    .entry(id)
                    .and_modify(|member| member.pause = BACKOFF);
                let context = &self.following.context;
                if self.priority == Priority::Throttled
                    && ThrottleSide::Follower
                        .rate_of(&context.image(), context.parts.broker, id)
                        .is_some()
                {
                    self.throttled += length;
                }
            }
            (_, Err(rejection)) => self.rejected(number, pending, &rejection),
        }
    }

    fn rejected(&mut self, number: u64, pending: PendingCommand, rejection: &ApiError) {
        let FollowerSession { id, partition, .. } = &self.sessions[&number];
        let (id, context) = (*id, Rc::clone(&self.following.context));
        if partition.has_rejected_truncation() {
            self.give_up(number, id);
            context.parts.damaged.record(id, ReplicaFault::Diverged);
            return;
        }
        let cause = match (rejection.code, pending) {
            (ErrorCode::CorruptMessage, PendingCommand::ReplicaBatch { from, .. }) => {
                context.metrics().replication_damaged_shares.increment();
                EndReason::Corruption(from)
            }
            // The local log could not be read for a truncation, and awaits its repair.
            (ErrorCode::CorruptMessage, _) => EndReason::Failed,
            (ErrorCode::KafkaStorageError | ErrorCode::RecordListTooLarge, _) => EndReason::Failed,
            _ => EndReason::Restarting,
        };
        if cause != EndReason::Restarting {
            let (name, reason) = (context.name_of(id), &rejection.message);
            context.warn(format_args!("replication of {name} is paused: {reason}"));
        }
        self.fail(number, cause);
    }

    /// Ends the session without a retry, because the replica must be quarantined.
    fn give_up(&mut self, number: u64, id: TopicPartition) {
        self.end(number, EndReason::Failed);
        self.members
            .entry(id)
            .and_modify(|member| member.state = State::Quarantined);
    }

    fn fail(&mut self, number: u64, cause: EndReason) {
        let Some(id) = self.end(number, cause) else {
            return;
        };
        let member = self
            .members
            .get_mut(&id)
            .expect("only followed partitions have sessions");
        let pause = match cause {
            EndReason::Restarting => member.pause,
            EndReason::Failed | EndReason::Corruption(_) => member.pause.max(FAULT_BACKOFF),
        };
        member.pause = MAX_BACKOFF.min(pause * 2);
        self.rest(id, pause);
    }

    fn end(&mut self, number: u64, cause: EndReason) -> Option<TopicPartition> {
        let session = self.sessions.remove(&number)?;
        // The next session's first command queues behind these, so a mailbox never holds more than
        // one credit window.
        for (pending, _) in &session.steps {
            if let PendingCommand::ReplicaBatch { credit, .. } = pending {
                self.freed += credit;
            }
        }
        self.reports
            .push_back((number, FollowerMessage::Forget(cause)));
        self.changed.notify();
        Some(session.id)
    }

    fn rest(&mut self, id: TopicPartition, pause: Duration) {
        let until = now() + pause;
        self.members
            .entry(id)
            .and_modify(|member| member.state = State::BackoffUntil(until));
        self.backing_off.insert((until, id));
        if self.following.awaits_leader_move(id) {
            self.ended_for_move.push(id);
        }
    }
}

impl FollowerSession {
    fn begin_step(
        &mut self,
        pending: PendingCommand,
        step: FollowerCommand<Batches>,
        charge: Option<ReceivePermits>,
    ) {
        self.steps
            .push_back((pending, self.partition.step(step, charge)));
    }

    /// Returns the offsets to report, if they changed. A new log end offset alone is not reported,
    /// so an append costs one report, when it is durable.
    fn progress(&mut self, may_report_durability: bool) -> Option<FollowerOffsets> {
        let mut reached = self.is_agreed.then(|| self.partition.reached())??;
        reached.is_at_memory &= may_report_durability;
        let counts = |it: FollowerOffsets| {
            (
                it.log_start_offset,
                it.durable_end_offset,
                it.flushed_end_offset,
                it.is_at_memory,
            )
        };
        let before = self.last_sent.replace(reached);
        (before.map(counts) != Some(counts(reached))).then_some(reached)
    }
}
