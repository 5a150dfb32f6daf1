//! The rules of one replica: who may append and read, how far, and who waits for what.
//!
//! Plain synchronous code. Time comes in as an argument; what is to be done comes out as return
//! values and [`Answers`]. The log's marks come in through [`Replica::advance`]; nothing here
//! reads or writes a byte of it.
//!
//! Invariants:
//! - `log_start_offset <= last_stable_offset <= high_watermark <= log_end_offset`, and none of
//!   the last three ever moves back while the replica leads.
//! - A produce is answered only when every offset below its end reached the topic's durability as
//!   it is *now*: here for acks=1, on every replica in sync for acks=all. A mark of the log is
//!   "everything below", so this holds whatever level the earlier appends were made at. What belongs
//!   to a transaction waits for `sync` on every topic.
//! - Nobody waits through a change of role.
//!
//! `P` and `F` are whom to answer and whom to wake; the replica only hands them back.
//!
//! | file | holds |
//! |---|---|
//! | `role` | leading, following, and the change between them |
//! | `produces`, `unflushed` | what may be appended, and who waits for an append |
//! | `reads` | what may be read or deleted, and who waits for more |
//! | `start` | whether the log's start holds under the next leader too |
//! | `ended` | transactions whose markers are not committed yet |

mod ended;
mod produces;
mod reads;
mod role;
mod start;
#[cfg(test)]
mod tests;
mod unflushed;

use std::collections::VecDeque;

use corelog_protocol::{Durability, ErrorCode, LeaderEpoch, Offset};
use corelog_runtime::Instant;
use corelog_types::Refusal;

pub(crate) use produces::{Appended, Retry};
pub(crate) use reads::{More, ReadDecision, ReadRequest, WaitTicket};
pub(crate) use role::{Change, Tenure};

use super::append_rules::AppendRules;
use super::assignment::Assignment;
use super::request::{Marks, Outcome, ProduceOutcome, Produced};
use ended::EndedTransactions;
use produces::{UnreachedAppend, WaitingRetry};
use reads::WaitingFetch;
use role::Role;
use unflushed::Unflushed;

/// One replica of a partition.
#[derive(Debug)]
pub(crate) struct Replica<P, F> {
    leader_epoch: LeaderEpoch,
    role: Role,
    tenure: Tenure,
    /// The partition has no other replica: what is durable here is committed.
    is_alone: bool,
    /// A coordinator writes to it.
    is_ledger: bool,
    config: ReplicaConfig,
    log_start_offset: Offset,
    /// Every replica that may lead next has deleted what lies below.
    settled_start: Offset,
    log_end_offset: Offset,
    high_watermark: Offset,
    last_stable_offset: Offset,
    ended: EndedTransactions,
    /// Bytes appended since the replica opened, and how many of them lie below the high watermark.
    appended_bytes: u64,
    readable_bytes: u64,
    /// Appends above the high watermark, in offset order. Bounded by the log's memory, which an
    /// append waits for before it gets here, and by [`Replica::waits_for_followers`].
    unreached: VecDeque<UnreachedAppend<P>>,
    /// So many of the first ones are durable here.
    durable_here: usize,
    /// Retries of appends above the high watermark.
    retries: Vec<WaitingRetry<P>>,
    unflushed: Unflushed<P>,
    /// The last append that belonged to a transaction, or may have.
    last_transactional: Option<Produced>,
    /// Everything below has reached `sync` on every replica in sync.
    flushed_end_offset: Offset,
    fetches: Vec<WaitingFetch<F>>,
    next_ticket: u64,
    /// No later than the earliest deadline of anything that waits. An answer that came in time
    /// leaves it behind, so that answering costs no search: the next expiry finds out.
    earliest_deadline: Option<Instant>,
    /// Why nothing is served any more.
    closed: Option<Refusal>,
}

/// What the topic's configuration means to a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReplicaConfig {
    pub(crate) durability: Durability,
    /// `cleanup.policy` holds `delete`: old records may be deleted.
    pub(crate) deletes: bool,
    pub(crate) rules: AppendRules,
}

/// How far the log reaches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogMarks {
    pub(crate) log_start_offset: Offset,
    pub(crate) log_end_offset: Offset,
    /// Everything below has reached the topic's durability.
    pub(crate) durable_end_offset: Offset,
    /// Everything below has reached `sync`.
    pub(crate) flushed_end_offset: Offset,
    /// Where the earliest transaction begins that is open, or whose marker is not flushed.
    pub(crate) first_unstable_offset: Option<Offset>,
}

/// Answers and wake-ups that a call brought about.
#[derive(Debug)]
pub(crate) struct Answers<P, F> {
    pub(crate) produces: Vec<(P, ProduceOutcome)>,
    /// Look again: there is more to read, or the time is over, or the partition is gone.
    pub(crate) fetches: Vec<F>,
}

impl<P, F> Default for Answers<P, F> {
    fn default() -> Self {
        Self {
            produces: Vec::new(),
            fetches: Vec::new(),
        }
    }
}

impl<P, F> Replica<P, F> {
    /// Takes over a log as it was opened, with the high watermark that was kept of it. A leader is
    /// yet to [begin its epoch](Replica::begin_epoch).
    pub(crate) fn new(
        assignment: &Assignment<'_>,
        config: ReplicaConfig,
        log: LogMarks,
        high_watermark: Offset,
    ) -> Self {
        assert!(log.log_start_offset <= log.durable_end_offset);
        let mut replica = Self {
            leader_epoch: assignment.leader_epoch,
            role: Role::new(assignment),
            tenure: Tenure::default(),
            is_alone: assignment.is_alone(),
            is_ledger: false,
            config,
            log_start_offset: log.log_start_offset,
            settled_start: Offset::ZERO,
            log_end_offset: log.log_end_offset,
            high_watermark: high_watermark.min(log.durable_end_offset),
            last_stable_offset: log.log_start_offset,
            ended: EndedTransactions::default(),
            appended_bytes: 0,
            readable_bytes: 0,
            unreached: VecDeque::new(),
            durable_here: 0,
            retries: Vec::new(),
            unflushed: Unflushed::default(),
            last_transactional: None,
            flushed_end_offset: Offset::ZERO,
            fetches: Vec::new(),
            next_ticket: 0,
            earliest_deadline: None,
            closed: None,
        };
        replica.advance(log, &mut Answers::default());
        replica
    }

    pub(crate) fn marks(&self) -> Marks {
        Marks {
            log_start_offset: self.log_start_offset,
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable_offset,
            leader_epoch: self.leader_epoch,
            durability: self.config.durability,
        }
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    pub(crate) fn durability(&self) -> Durability {
        self.config.durability
    }

    pub(crate) fn rules(&self) -> &AppendRules {
        &self.config.rules
    }

    /// Takes a changed configuration. Appends that wait are answered at the new durability; the
    /// caller advances the replica with that level's mark right after.
    pub(crate) fn configure(&mut self, config: ReplicaConfig) {
        self.config = config;
    }

    /// Takes the log's marks as they are now, raises the high watermark, and answers every
    /// produce and wakes every fetch that this satisfies.
    ///
    /// The high watermark is the lowest offset that reached the topic's durability, over this
    /// replica and the others that count.
    pub(crate) fn advance(&mut self, log: LogMarks, answers: &mut Answers<P, F>) {
        assert!(log.durable_end_offset <= log.log_end_offset);
        let began_at = self.epoch_start();
        match self.knows_its_log_end() {
            true => self.log_start_offset = self.log_start_offset.max(log.log_start_offset),
            false => self.take_ends(log),
        }
        if self.settled_start < self.log_start_offset {
            self.settle_start_by_followers();
        }
        // An append is in the log a moment before `appended` tells of it; what is not told of is
        // not readable yet, or its answer would be skipped.
        let durable_end = log.durable_end_offset.min(self.log_end_offset);
        let flushed_end = log.flushed_end_offset.min(self.log_end_offset);
        let durability = self.config.durability;
        if let Some(in_sync) = self.in_sync_mut() {
            in_sync.durability = durability;
        }
        let elsewhere = self.ends_elsewhere();
        let shown = self.high_watermark;
        // After durability was raised, the new level's mark may lie below what readers were
        // shown at the old one. They keep it; produces wait for the new level.
        self.high_watermark = shown.max(durable_end.min(elsewhere.durable));
        self.flushed_end_offset = (self.flushed_end_offset).max(flushed_end.min(elsewhere.flushed));
        self.raise_last_stable_offset(log);
        self.answer_produces(durable_end, answers);
        // Nobody has counted the bytes that the leader found in its log.
        let (has_risen, leads) = (shown < self.high_watermark, self.leads());
        let shows_inherited = has_risen && Some(shown) < began_at;
        let (bytes, stable) = (self.readable_bytes, self.last_stable_offset);
        self.wake_fetches(answers, |fetch| match leads {
            true => shows_inherited || fetch.more.has_come(bytes, stable),
            false => fetch.more.has_some(has_risen, stable),
        });
    }

    /// A log that this replica does not write as a leader may have been cut, or begun anew.
    fn take_ends(&mut self, log: LogMarks) {
        (self.log_start_offset, self.log_end_offset) = (log.log_start_offset, log.log_end_offset);
        self.high_watermark = (self.high_watermark).clamp(log.log_start_offset, log.log_end_offset);
        self.last_stable_offset = log.log_start_offset;
        self.settled_start = self.settled_start.min(log.log_start_offset);
    }

    fn raise_last_stable_offset(&mut self, log: LogMarks) {
        let unstable = match self.is_alone {
            true => log.first_unstable_offset,
            false => self.ended.first_unstable(log, self.high_watermark),
        };
        let stable = match unstable {
            // Its first records may have been deleted.
            Some(unstable) => unstable.max(log.log_start_offset).min(self.high_watermark),
            None => self.high_watermark,
        };
        self.last_stable_offset = self.last_stable_offset.max(stable);
    }

    /// When [`Replica::expire`] is next worth calling.
    pub(crate) fn earliest_deadline(&self) -> Option<Instant> {
        self.earliest_deadline
    }

    /// Answers what has waited until its deadline. The records of a produce that timed out stay
    /// in the log and may yet become readable.
    pub(crate) fn expire(&mut self, now: Instant, answers: &mut Answers<P, F>) {
        let of_produces = self.expire_produces(now, answers);
        self.wake_fetches(answers, |fetch| fetch.deadline <= now);
        let of_fetches = self.fetches.iter().map(|fetch| fetch.deadline);
        self.earliest_deadline = of_fetches.chain(of_produces).min();
    }

    /// Serves nothing from now on: `refusal` says why, to those who wait and to all who come.
    pub(crate) fn close(&mut self, refusal: Refusal, answers: &mut Answers<P, F>) {
        self.send_everybody_away(&refusal, answers);
        self.closed = Some(refusal);
    }

    /// Why nothing is served any more, if so.
    pub(crate) fn closed(&self) -> Option<&Refusal> {
        self.closed.as_ref()
    }

    /// The answer that carries `refusal`. Only a leader's marks say anything; a follower says
    /// where the leader is, or to a reader that is out of range where the leader's log starts.
    pub(crate) fn refused<T>(&self, refusal: Refusal) -> Outcome<T> {
        match &self.role {
            Role::Leader(_) => Outcome::refused(refusal, Some(self.marks())),
            Role::Follower(follower) if refusal.code == ErrorCode::OffsetOutOfRange => {
                let marks = Marks {
                    log_start_offset: follower.leader_log_start(),
                    ..self.marks()
                };
                Outcome::refused(refusal, Some(marks))
            }
            Role::Follower(follower) => Outcome {
                hint: follower.leader(),
                ..Outcome::refused(refusal, None)
            },
        }
    }

    fn send_everybody_away(&mut self, refusal: &Refusal, answers: &mut Answers<P, F>) {
        self.refuse_waiting_produces(refusal, answers);
        self.wake_fetches(answers, |_| true);
        self.earliest_deadline = None;
    }

    /// Kafka's fencing (KIP-320): an older epoch has missed a change of leader, a newer one has
    /// heard of a change before this broker did.
    pub(crate) fn check_leader_epoch(&self, epoch: Option<LeaderEpoch>) -> Result<(), Refusal> {
        let Some(epoch) = epoch else {
            return Ok(());
        };
        let current = self.leader_epoch;
        match epoch.cmp(&current) {
            std::cmp::Ordering::Equal => Ok(()),
            std::cmp::Ordering::Less => Err(Refusal::new(
                ErrorCode::FencedLeaderEpoch,
                format!("leader epoch {epoch} is over, the current one is {current}"),
            )),
            std::cmp::Ordering::Greater => Err(Refusal::new(
                ErrorCode::UnknownLeaderEpoch,
                format!("leader epoch {epoch} is not known here yet, the current one is {current}"),
            )),
        }
    }

    fn note_deadline(&mut self, deadline: Instant) {
        self.earliest_deadline = Some(
            self.earliest_deadline
                .map_or(deadline, |earliest| earliest.min(deadline)),
        );
    }
}
