//! The state machine of one replica: admission of appends and reads, the high watermark and last
//! stable offset, and delayed produces.
//!
//! Synchronous and without I/O. The caller passes in the time, reports the log's offsets through
//! [`Replica::advance`], and acts on the return values and [`Completions`].
//!
//! Invariants:
//!
//! - `log_start_offset <= last_stable_offset <= high_watermark <= log_end_offset`. The last three
//!   never decrease while the replica leads.
//! - A produce is acknowledged only when all offsets up to its end have reached the topic's
//!   *current* durability: locally for acks=1, on the whole ISR for acks=all. The log's end offsets
//!   cover everything below them, so this holds whatever the durability of earlier appends.
//!   Transactional data waits for `sync` on every topic.
//! - No request stays pending across a role change.
//!
//! `P` is an opaque handle for responding to a produce.
//!
//! | file | contents |
//! |---|---|
//! | `role` | leader and follower roles, and transitions |
//! | `purgatory`, `fsync_waiters` | append checks and pending produces |
//! | `reads` | read and deletion checks |
//! | `start` | whether the log start offset survives a failover |
//! | `ended` | transactions whose markers are not committed yet |

mod ended;
mod fsync_waiters;
mod purgatory;
mod reads;
mod role;
mod start;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use corelog_metadata::RemoteRange;
use corelog_protocol::{Durability, ErrorCode, LeaderEpoch, Offset};
use corelog_runtime::Instant;
use corelog_types::ApiError;

pub(crate) use purgatory::{Appended, DuplicateProduce};
pub(crate) use reads::{ReadDecision, ReadRequest, ReadableState};
pub(crate) use role::{RoleChange, RoleGeneration};

use super::assignment::Assignment;
use super::log_validator::LogValidator;
use super::request::{Outcome, PartitionOffsets, ProduceOutcome, Produced};
use ended::EndedTransactions;
use fsync_waiters::FsyncWaiters;
use purgatory::{DelayedRetry, PendingAppend};
use role::Role;

/// One replica of a partition. The fields that a step uses lie together, and large ones that are
/// mostly absent are boxed, so that each step touches few cache lines.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct Replica<P> {
    // Reads need only these.
    role: Role,
    /// Once closed, the error for all requests.
    closed: Option<Box<ApiError>>,
    remote: Option<Box<RemoteRange>>,
    leader_epoch: LeaderEpoch,
    durability: Durability,
    /// See [`ReplicaConfig::deletes`].
    deletes: bool,
    /// The partition has a single replica, so locally durable means committed.
    is_single_replica: bool,
    /// The partition is a group or transaction coordinator's log.
    is_coordinator_log: bool,
    role_generation: RoleGeneration,
    /// Of the local log. Clients see the start of `remote`, if there is one.
    log_start_offset: Offset,
    /// Every electable replica has deleted the records below this offset.
    settled_start: Offset,
    log_end_offset: Offset,
    high_watermark: Offset,
    last_stable_offset: Offset,

    // Appends and completions also use these.
    /// Bytes appended since the replica opened, and how many of them lie below the high watermark.
    appended_bytes: u64,
    readable_bytes: u64,
    /// Appends above the high watermark, in offset order. Bounded by the log's memory, which an
    /// append waits for before it gets here, and by [`Replica::waits_for_followers`].
    pending_appends: VecDeque<PendingAppend<P>>,
    /// Number of leading `pending_appends` that are locally durable.
    locally_durable_count: usize,
    /// Everything below is fsynced on the whole ISR.
    isr_flushed_end_offset: Offset,
    /// A lower bound on the deadlines of pending requests. Completing a request does not update it,
    /// which avoids a scan; the next `expire` does.
    earliest_deadline: Option<Instant>,

    // Most appends use none of these but the last.
    /// Retries of appends above the high watermark.
    retries: Vec<DelayedRetry<P>>,
    fsync_waiters: FsyncWaiters<P>,
    ended: EndedTransactions,
    /// The last append that was, or may have been, transactional.
    last_transactional: Option<Produced>,
    rules: LogValidator,
}

/// The topic settings that a replica uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReplicaConfig {
    pub(crate) durability: Durability,
    /// `cleanup.policy` holds `delete`: old records may be deleted.
    pub(crate) deletes: bool,
    pub(crate) rules: LogValidator,
}

/// The local log's offsets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogOffsets {
    pub(crate) log_start_offset: Offset,
    pub(crate) log_end_offset: Offset,
    /// Everything below has reached the topic's durability, and is within `flush.messages`.
    pub(crate) durable_end_offset: Offset,
    /// Everything below has reached `sync`.
    pub(crate) flushed_end_offset: Offset,
    /// The first offset of the earliest transaction that is open or whose marker is not fsynced.
    pub(crate) first_unstable_offset: Option<Offset>,
}

/// Produce responses to send after a call into the replica.
#[derive(Debug)]
pub(crate) struct Completions<P> {
    pub(crate) produces: Vec<(P, ProduceOutcome)>,
}

impl<P> Default for Completions<P> {
    fn default() -> Self {
        Self {
            produces: Vec::new(),
        }
    }
}

impl<P> Replica<P> {
    /// Creates the replica for a newly opened log and its checkpointed high watermark. A leader
    /// must then [begin its epoch](Replica::begin_epoch).
    pub(crate) fn new(
        assignment: &Assignment<'_>,
        config: ReplicaConfig,
        log: LogOffsets,
        high_watermark: Offset,
    ) -> Self {
        assert!(log.log_start_offset <= log.durable_end_offset);
        let mut replica = Self {
            leader_epoch: assignment.leader_epoch,
            role: Role::new(assignment),
            role_generation: RoleGeneration::default(),
            is_single_replica: assignment.is_single_replica(),
            is_coordinator_log: false,
            durability: config.durability,
            deletes: config.deletes,
            rules: config.rules,
            log_start_offset: log.log_start_offset,
            remote: None,
            settled_start: Offset::ZERO,
            log_end_offset: log.log_end_offset,
            high_watermark: high_watermark.min(log.durable_end_offset),
            last_stable_offset: log.log_start_offset,
            ended: EndedTransactions::default(),
            appended_bytes: 0,
            readable_bytes: 0,
            pending_appends: VecDeque::new(),
            locally_durable_count: 0,
            retries: Vec::new(),
            fsync_waiters: FsyncWaiters::default(),
            last_transactional: None,
            isr_flushed_end_offset: Offset::ZERO,
            earliest_deadline: None,
            closed: None,
        };
        replica.advance(log, &mut Completions::default());
        replica
    }

    pub(crate) fn offsets(&self) -> PartitionOffsets {
        PartitionOffsets {
            log_start_offset: self.readable_start(),
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable_offset,
            leader_epoch: self.leader_epoch,
            durability: self.durability,
        }
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    pub(crate) fn durability(&self) -> Durability {
        self.durability
    }

    pub(crate) fn rules(&self) -> &LogValidator {
        &self.rules
    }

    /// Applies a new configuration. Pending appends complete at the new durability, so the caller
    /// must follow up with `advance`, passing that level's end offset.
    pub(crate) fn configure(&mut self, config: ReplicaConfig) {
        ReplicaConfig {
            durability: self.durability,
            deletes: self.deletes,
            rules: self.rules,
        } = config;
    }

    /// Applies the log's current offsets, advances the high watermark, and completes the produces
    /// that are now satisfied.
    ///
    /// The high watermark is the lowest durable end offset of this replica, the ISR and any joining
    /// followers.
    pub(crate) fn advance(&mut self, log: LogOffsets, completions: &mut Completions<P>) {
        assert!(log.durable_end_offset <= log.log_end_offset);
        match self.knows_its_log_end() {
            true => self.log_start_offset = self.log_start_offset.max(log.log_start_offset),
            false => self.reset_offsets(log),
        }
        if self.settled_start < self.log_start_offset {
            self.settle_start_by_followers();
        }
        // An append reaches the log shortly before `appended` reports it. Ignore it until then, or
        // its response would be skipped.
        let durable_end = log.durable_end_offset.min(self.log_end_offset);
        let flushed_end = log.flushed_end_offset.min(self.log_end_offset);
        let durability = self.durability;
        if let Some(in_sync) = self.isr_mut() {
            in_sync.durability = durability;
        }
        let elsewhere = self.replicated_offsets();
        let shown = self.high_watermark;
        // After the durability is raised, the new level's end offset may be below the high
        // watermark. The high watermark stays, and produces wait for the new level.
        self.high_watermark = shown.max(durable_end.min(elsewhere.durable));
        if let Some(remote) = self.remote().filter(|_| self.epoch_start().is_some()) {
            // Only committed records are deleted, as a new leader may not know yet.
            self.high_watermark = self.high_watermark.max(remote.start.min(durable_end));
        }
        self.isr_flushed_end_offset =
            (self.isr_flushed_end_offset).max(flushed_end.min(elsewhere.flushed));
        self.raise_last_stable_offset(log);
        debug_assert!(
            self.last_stable_offset <= self.high_watermark,
            "the last stable offset is at most the high watermark"
        );
        debug_assert!(
            self.high_watermark <= self.log_end_offset,
            "the high watermark is at most the log end offset"
        );
        self.complete_produces(durable_end, completions);
    }

    /// Adopts the log's offsets even if they decreased: a follower's log may be truncated or reset.
    fn reset_offsets(&mut self, log: LogOffsets) {
        (self.log_start_offset, self.log_end_offset) = (log.log_start_offset, log.log_end_offset);
        self.high_watermark = (self.high_watermark).clamp(log.log_start_offset, log.log_end_offset);
        self.last_stable_offset = log.log_start_offset;
        self.settled_start = self.settled_start.min(log.log_start_offset);
    }

    fn raise_last_stable_offset(&mut self, log: LogOffsets) {
        let unstable = match self.is_single_replica {
            true => log.first_unstable_offset,
            false => self.ended.first_unstable(log, self.high_watermark),
        };
        let stable = match unstable {
            // The transaction's first records may have been deleted.
            Some(unstable) => {
                let start = log.log_start_offset.max(self.readable_start());
                unstable.max(start).min(self.high_watermark)
            }
            None => self.high_watermark,
        };
        self.last_stable_offset = self.last_stable_offset.max(stable);
    }

    /// When [`Replica::expire`] is next worth calling.
    pub(crate) fn earliest_deadline(&self) -> Option<Instant> {
        self.earliest_deadline
    }

    /// Completes the requests whose deadline has passed. The records of a timed-out produce stay in
    /// the log and may still be committed.
    pub(crate) fn expire(&mut self, now: Instant, completions: &mut Completions<P>) {
        self.earliest_deadline = self.expire_produces(now, completions);
    }

    /// Fails all pending and future requests with `rejection`.
    pub(crate) fn close(&mut self, rejection: ApiError, completions: &mut Completions<P>) {
        self.fail_all_waiters(&rejection, completions);
        self.closed = Some(Box::new(rejection));
    }

    /// The error for all requests, if the replica is closed.
    pub(crate) fn closed(&self) -> Option<&ApiError> {
        self.closed.as_deref()
    }

    /// Builds an error response. A leader attaches its offsets. A follower attaches a leader hint
    /// or, for OFFSET_OUT_OF_RANGE, the leader's log start offset.
    pub(crate) fn rejected<T>(&self, rejection: ApiError) -> Outcome<T> {
        match &self.role {
            Role::Leader(_) => Outcome::rejected(rejection, Some(self.offsets())),
            Role::Follower(follower) if rejection.code == ErrorCode::OffsetOutOfRange => {
                let offsets = PartitionOffsets {
                    log_start_offset: follower.leader_log_start(),
                    ..self.offsets()
                };
                Outcome::rejected(rejection, Some(offsets))
            }
            Role::Follower(follower) => Outcome {
                hint: follower.leader(),
                ..Outcome::rejected(rejection, None)
            },
        }
    }

    fn fail_all_waiters(&mut self, rejection: &ApiError, completions: &mut Completions<P>) {
        self.reject_waiting_produces(rejection, completions);
        self.earliest_deadline = None;
    }

    /// Leader epoch fencing (KIP-320). An older epoch means that the caller missed a leader change;
    /// a newer one, that this broker has not applied it yet.
    pub(crate) fn check_leader_epoch(&self, epoch: Option<LeaderEpoch>) -> Result<(), ApiError> {
        let Some(epoch) = epoch else {
            return Ok(());
        };
        let current = self.leader_epoch;
        match epoch.cmp(&current) {
            std::cmp::Ordering::Equal => Ok(()),
            std::cmp::Ordering::Less => Err(ApiError::new(
                ErrorCode::FencedLeaderEpoch,
                format!("leader epoch {epoch} is stale, the current one is {current}"),
            )),
            std::cmp::Ordering::Greater => Err(ApiError::new(
                ErrorCode::UnknownLeaderEpoch,
                format!("leader epoch {epoch} is not known here yet, the current one is {current}"),
            )),
        }
    }

    fn track_deadline(&mut self, deadline: Instant) {
        self.earliest_deadline = Some(
            self.earliest_deadline
                .map_or(deadline, |earliest| earliest.min(deadline)),
        );
    }
}
