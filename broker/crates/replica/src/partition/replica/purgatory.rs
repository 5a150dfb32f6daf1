//! Admission checks for appends, and produces that wait for durability or replication (Kafka's
//! produce purgatory).

use corelog_protocol::{Acks, Durability, ErrorCode, LeaderEpoch, Offset, Timestamp};
use corelog_runtime::Instant;
use corelog_types::ApiError;

use super::{Completions, LogOffsets, Replica};
use crate::partition::canary::{Canary, is_planted};
use crate::partition::log_validator::{AppendOrigin, CheckedBatches};
use crate::partition::request::{Outcome, ProduceOutcome, Produced};
use crate::partition::waits::{CountWaits, WaitCause};

/// Limit per partition on duplicates waiting for their originals to become durable. Further ones
/// get REQUEST_TIMED_OUT, as they would after a long wait.
pub(crate) const MAX_WAITING_RETRIES: usize = 16_384;

/// Limits on appends above the high watermark. At either limit the writer stops taking produces from
/// the mailbox.
pub(super) const MAX_UNREPLICATED_APPENDS: usize = 65_536;
pub(super) const MAX_UNREPLICATED_BYTES: u64 = 64 << 20;

/// Capacity that the queue of pending appends retains after a role change.
const KEPT_APPENDS: usize = 16;

/// A completed append to the local log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Appended {
    pub(crate) produced: Produced,
    pub(crate) bytes: u64,
    /// Contains transactional batches or a marker.
    pub(crate) is_transactional: bool,
}

/// A duplicate produce: all its batches are already in the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DuplicateProduce {
    /// The offsets of the original append.
    pub(crate) original: Produced,
    /// Everything below has reached the topic's durability here.
    pub(crate) durable_end: Offset,
    pub(crate) acks: Acks,
    pub(crate) deadline: Instant,
}

/// Holds the fields of a [`Produced`] without their padding, and so fits a cache line.
#[derive(Debug)]
pub(super) struct PendingAppend<P> {
    base_offset: Offset,
    last_offset: Offset,
    log_append_time: Timestamp,
    has_log_append_time: bool,
    /// `appended_bytes` after this append.
    appended_bytes: u64,
    acks: Acks,
    /// The reply handle and its deadline; `None` once a response has been sent.
    waiting: Option<(P, Instant)>,
}

#[cfg(test)]
const _: () = assert!(size_of::<PendingAppend<crate::partition::ProduceTicket>>() <= 64);

impl<P> PendingAppend<P> {
    fn new(
        produced: Produced,
        appended_bytes: u64,
        acks: Acks,
        waiting: Option<(P, Instant)>,
    ) -> Self {
        Self {
            base_offset: produced.base_offset,
            last_offset: produced.last_offset,
            log_append_time: produced.log_append_time.unwrap_or(Timestamp::NONE),
            has_log_append_time: produced.log_append_time.is_some(),
            appended_bytes,
            acks,
            waiting,
        }
    }

    fn produced(&self) -> Produced {
        Produced {
            base_offset: self.base_offset,
            last_offset: self.last_offset,
            log_append_time: self.has_log_append_time.then_some(self.log_append_time),
        }
    }
}

#[derive(Debug)]
pub(super) struct DelayedRetry<P> {
    original: Produced,
    acks: Acks,
    reply: P,
    deadline: Instant,
}

impl<P> Replica<P> {
    /// Whether these batches may be appended now.
    pub(crate) fn check_append(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        origin: AppendOrigin,
        acks: Acks,
        batches: &[u8],
        now: Timestamp,
    ) -> Result<CheckedBatches, ApiError> {
        self.check_leads()?;
        self.check_leader_epoch(leader_epoch)?;
        if self.leads_mirror() {
            return Err(read_only());
        }
        if acks == Acks::All {
            self.check_min_isr()?;
        }
        let checked = self.rules.check(origin, batches, now)?;
        // They wait for the ISR at any `acks`.
        if checked.has_transactional {
            self.check_min_isr()?;
        }
        Ok(checked)
    }

    /// Checks that another cluster's batches may be appended now. That cluster has validated them.
    pub(crate) fn check_mirror_append(&self) -> Result<(), ApiError> {
        self.check_leads()?;
        if !self.leads_mirror() {
            return Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "the topic takes no copied batches: it has been promoted, or is no mirror",
            ));
        }
        self.check_min_isr()
    }

    /// Checks that a marker may be appended now. The topic's validation rules do not apply.
    pub(crate) fn check_marker(&self, leader_epoch: Option<LeaderEpoch>) -> Result<(), ApiError> {
        self.check_leads()?;
        self.check_leader_epoch(leader_epoch)?;
        self.check_min_isr()
    }

    /// Records an append, and completes `reply` once `acks` is satisfied.
    pub(crate) fn appended(
        &mut self,
        append: Appended,
        acks: Acks,
        deadline: Instant,
        reply: P,
        completions: &mut Completions<P>,
    ) {
        let produced = append.produced;
        // The base offset may be below the log end offset if an earlier attempt was partially
        // appended.
        assert!(
            produced.last_offset >= self.log_end_offset,
            "appends come in offset order"
        );
        assert!(produced.last_offset >= produced.base_offset);
        self.log_end_offset = next_offset(produced.last_offset);
        self.appended_bytes += append.bytes;
        let waiting = if let Some(closed) = self.closed() {
            let rejected = Outcome::rejected(closed.clone(), Some(self.offsets()));
            completions.produces.push((reply, rejected));
            None
        } else if append.is_transactional {
            self.track_deadline(deadline);
            self.last_transactional = Some(produced);
            self.fsync_waiters.push(produced, reply, deadline);
            None
        } else if acks == Acks::None {
            completions
                .produces
                .push((reply, Outcome::ok(produced, self.offsets())));
            None
        } else {
            self.track_deadline(deadline);
            Some((reply, deadline))
        };
        self.pending_appends.push_back(PendingAppend::new(
            produced,
            self.appended_bytes,
            acks,
            waiting,
        ));
    }

    /// Records batches that reached the log although their produce failed or timed out. They become
    /// readable, but need no response.
    pub(crate) fn appended_without_reply(&mut self, append: Appended) {
        self.log_end_offset = next_offset(append.produced.last_offset);
        self.appended_bytes += append.bytes;
        if append.is_transactional {
            self.last_transactional = Some(append.produced);
        }
        self.pending_appends.push_back(PendingAppend::new(
            append.produced,
            self.appended_bytes,
            Acks::None,
            None,
        ));
    }

    /// Acknowledges a duplicate produce once the original has reached the topic's durability.
    pub(crate) fn acknowledge_duplicate(
        &mut self,
        retry: DuplicateProduce,
        reply: P,
        completions: &mut Completions<P>,
    ) {
        let DuplicateProduce {
            original,
            durable_end,
            acks,
            deadline,
        } = retry;
        let offsets = self.offsets();
        let durable_end = durable_end.min(self.log_end_offset);
        let is_durable = match acks {
            _ if is_planted(Canary::RetryNotAwaited) => true,
            // A single replica skips this, as its high watermark may lag the latest fsync.
            Acks::All if !self.is_single_replica => {
                original.last_offset < durable_end.min(self.high_watermark)
            }
            _ => original.last_offset < durable_end,
        };
        let outcome = if let Some(closed) = self.closed() {
            Outcome::rejected(closed.clone(), Some(offsets))
        } else if acks == Acks::None || is_durable {
            Outcome::ok(original, offsets)
        } else if self.retries.len() >= MAX_WAITING_RETRIES {
            Outcome::rejected(too_many_retries(original), Some(offsets))
        } else {
            self.track_deadline(deadline);
            self.retries.push(DelayedRetry {
                original,
                acks,
                reply,
                deadline,
            });
            return;
        };
        completions.produces.push((reply, outcome));
    }

    /// Acknowledges a duplicate transactional produce once the original is fsynced on the ISR.
    pub(crate) fn acknowledge_transactional_duplicate(
        &mut self,
        original: Produced,
        deadline: Instant,
        reply: P,
        completions: &mut Completions<P>,
    ) {
        let offsets = self.offsets();
        let outcome = if let Some(closed) = self.closed() {
            Outcome::rejected(closed.clone(), Some(offsets))
        } else if original.last_offset < self.isr_flushed_end_offset {
            Outcome::ok(original, offsets)
        } else if self.fsync_waiters.len() >= MAX_WAITING_RETRIES {
            Outcome::rejected(too_many_retries(original), Some(offsets))
        } else {
            self.track_deadline(deadline);
            return self.fsync_waiters.push(original, reply, deadline);
        };
        completions.produces.push((reply, outcome));
    }

    /// The end of the transactional batches and markers that may have been acknowledged as fsynced.
    pub(crate) fn flushed_transactions_end(&self) -> Offset {
        self.last_transactional.map_or(Offset::ZERO, |last| {
            next_offset(last.last_offset).min(self.isr_flushed_end_offset)
        })
    }

    /// Acknowledges a marker that has no transaction to end. It may duplicate one that is not
    /// fsynced yet, so it waits for the last transactional append.
    pub(crate) fn marker_not_needed(
        &mut self,
        deadline: Instant,
        reply: P,
        completions: &mut Completions<P>,
    ) {
        if let Some(last) = self.last_transactional {
            return self.acknowledge_transactional_duplicate(last, deadline, reply, completions);
        }
        let nothing = Produced {
            base_offset: self.log_end_offset,
            last_offset: self.log_end_offset,
            log_append_time: None,
        };
        completions
            .produces
            .push((reply, Outcome::ok(nothing, self.offsets())));
    }

    /// Whether followers lag so far that the writer must stop taking produces from the mailbox.
    pub(crate) fn waits_for_followers(&self) -> bool {
        !self.is_single_replica
            && (self.pending_appends.len() >= MAX_UNREPLICATED_APPENDS
                || self.appended_bytes - self.readable_bytes >= MAX_UNREPLICATED_BYTES)
    }

    /// Completes the produces whose `acks` are satisfied. `durable_end` is the local durable end
    /// offset.
    pub(super) fn complete_produces(
        &mut self,
        durable_end: Offset,
        completions: &mut Completions<P>,
    ) {
        debug_assert!(
            self.locally_durable_count <= self.pending_appends.len(),
            "locally durable appends are a prefix of the pending ones"
        );
        debug_assert!(
            self.readable_bytes <= self.appended_bytes,
            "only appended bytes are readable"
        );
        let offsets = self.offsets();
        let committed_end = durable_end.min(self.high_watermark);
        let is_committed = |it: &PendingAppend<P>| it.last_offset < committed_end;
        while self.pending_appends.front().is_some_and(is_committed)
            && let Some(mut append) = self.pending_appends.pop_front()
        {
            self.readable_bytes = append.appended_bytes;
            self.locally_durable_count = self.locally_durable_count.saturating_sub(1);
            if let Some((reply, _)) = append.waiting.take() {
                let outcome = Outcome::ok(append.produced(), offsets);
                completions.produces.push((reply, outcome));
            }
        }
        while let Some(append) = self.pending_appends.get_mut(self.locally_durable_count)
            && append.last_offset < durable_end
        {
            self.locally_durable_count += 1;
            let is_enough = append.acks == Acks::Leader || is_planted(Canary::AcknowledgedAtOnce);
            if let Some((reply, _)) = append.waiting.take_if(|_| is_enough) {
                let outcome = Outcome::ok(append.produced(), offsets);
                completions.produces.push((reply, outcome));
            }
        }
        self.complete_retries(completions, |retry| {
            let end = match retry.acks {
                Acks::All => committed_end,
                Acks::None | Acks::Leader => durable_end,
            };
            (retry.original.last_offset < end).then(|| Outcome::ok(retry.original, offsets))
        });
        while let Some((produced, reply)) =
            self.fsync_waiters.pop_flushed(self.isr_flushed_end_offset)
        {
            completions
                .produces
                .push((reply, Outcome::ok(produced, offsets)));
        }
    }

    /// Fails the produces that have timed out, and returns the earliest remaining deadline.
    pub(super) fn expire_produces(
        &mut self,
        now: Instant,
        completions: &mut Completions<P>,
    ) -> Option<Instant> {
        let (offsets, is_single_replica) = (self.offsets(), self.is_single_replica);
        let late = |produced, durability, acks| {
            let on_whole_isr = !is_single_replica && acks == Acks::All;
            let rejection = not_durable_in_time(produced, durability, on_whole_isr);
            Outcome::rejected(rejection, Some(offsets))
        };
        for (produced, reply) in self.fsync_waiters.take(|deadline| deadline <= now) {
            let outcome = late(produced, Durability::Sync, Acks::All);
            completions.produces.push((reply, outcome));
        }
        for append in &mut self.pending_appends {
            if let Some((reply, _)) = append.waiting.take_if(|(_, deadline)| *deadline <= now) {
                let outcome = late(append.produced(), offsets.durability, append.acks);
                completions.produces.push((reply, outcome));
            }
        }
        self.complete_retries(completions, |retry| {
            (retry.deadline <= now).then(|| late(retry.original, offsets.durability, retry.acks))
        });
        let appends = self
            .pending_appends
            .iter()
            .filter_map(|it| it.waiting.as_ref());
        let deadlines = appends.map(|(_, deadline)| *deadline);
        let deadlines = deadlines.chain(self.retries.iter().map(|retry| retry.deadline));
        deadlines
            .chain(self.fsync_waiters.earliest_deadline())
            .min()
    }

    /// Fails all pending produces, when nothing more can become durable under this leader. Reads
    /// are unaffected.
    pub(crate) fn reject_waiting_produces(
        &mut self,
        rejection: &ApiError,
        completions: &mut Completions<P>,
    ) {
        if !self.has_waiting_produces() {
            return;
        }
        let rejected: ProduceOutcome = self.rejected(rejection.clone());
        for append in &mut self.pending_appends {
            if let Some((reply, _)) = append.waiting.take() {
                completions.produces.push((reply, rejected.clone()));
            }
        }
        for (_, reply) in self.fsync_waiters.take(|_| true) {
            completions.produces.push((reply, rejected.clone()));
        }
        self.complete_retries(completions, |_| Some(rejected.clone()));
    }

    /// If the ISR is below `min.insync.replicas`, fails the produces that wait for followers with
    /// NOT_ENOUGH_REPLICAS_AFTER_APPEND. Coordinator writes and markers have no timeout and would
    /// otherwise hang. acks=1 produces are unaffected.
    pub(super) fn reject_if_under_min_isr(&mut self, completions: &mut Completions<P>) {
        let Err(rejection) = self.check_min_isr() else {
            return;
        };
        let rejected: ProduceOutcome = self.rejected(ApiError {
            code: ErrorCode::NotEnoughReplicasAfterAppend,
            ..rejection
        });
        for append in self
            .pending_appends
            .iter_mut()
            .filter(|it| it.acks == Acks::All)
        {
            if let Some((reply, _)) = append.waiting.take() {
                completions.produces.push((reply, rejected.clone()));
            }
        }
        for (_, reply) in self.fsync_waiters.take(|_| true) {
            completions.produces.push((reply, rejected.clone()));
        }
        self.complete_retries(completions, |it| {
            (it.acks == Acks::All).then(|| rejected.clone())
        });
    }

    /// Drops the previous role's appends. Their produces must already have been failed.
    pub(super) fn forget_appends(&mut self) {
        debug_assert!(
            !self.has_waiting_produces(),
            "no produce stays pending across a role change"
        );
        self.pending_appends.clear();
        self.pending_appends.shrink_to(KEPT_APPENDS);
        self.locally_durable_count = 0;
        self.readable_bytes = self.appended_bytes;
        self.last_transactional = None;
        self.isr_flushed_end_offset = Offset::ZERO;
    }

    /// Whether any produce is still waiting for its response.
    pub(crate) fn has_waiting_produces(&self) -> bool {
        !self.retries.is_empty()
            || self.fsync_waiters.len() > 0
            || self
                .pending_appends
                .iter()
                .any(|append| append.waiting.is_some())
    }

    /// Counts the appended produces that have no response yet. One that lacks both the local disk
    /// and a follower waits for the disk.
    pub(crate) fn count_waits(&self, log: LogOffsets, count: &mut CountWaits<'_>) {
        let appends = self.pending_appends.iter();
        let appends =
            appends.filter_map(|it| it.waiting.as_ref().map(|_| (it.last_offset, it.acks)));
        let retries = self.retries.iter();
        let retries = retries.map(|it| (it.original.last_offset, it.acks));
        let plain = appends
            .chain(retries)
            .map(|(last, acks)| (last, acks, false));
        let transactional = self.fsync_waiters.last_offsets();
        let elsewhere = self.replicated_offsets();
        let (mut disk, mut shard, mut followers) = (0.0, 0.0, [0.0; 2]);
        for (last, acks, needs_fsync) in plain.chain(transactional.map(|it| (it, Acks::All, true)))
        {
            let (local_end, replicated_end) = match needs_fsync {
                true => (log.flushed_end_offset, elsewhere.flushed),
                false => (log.durable_end_offset, elsewhere.durable),
            };
            if last >= local_end {
                disk += 1.0;
            } else if acks == Acks::All && last >= replicated_end {
                followers[usize::from(needs_fsync)] += 1.0;
            } else {
                shard += 1.0;
            }
        }
        count(WaitCause::Disk, disk);
        count(WaitCause::Shard, shard);
        self.count_replication_waits(followers[0], false, count);
        self.count_replication_waits(followers[1], true, count);
    }

    /// Divides `produces` among the followers that hold back the high watermark.
    pub(crate) fn count_replication_waits(
        &self,
        produces: f64,
        needs_fsync: bool,
        count: &mut CountWaits<'_>,
    ) {
        if produces == 0.0 {
            return;
        }
        let slowest = self.isr_tracker().map(|it| it.slowest(needs_fsync));
        match &slowest.unwrap_or_default()[..] {
            [] => count(WaitCause::Other, produces),
            slowest => (slowest.iter())
                .for_each(|it| count(WaitCause::Follower(*it), produces / slowest.len() as f64)),
        }
    }

    /// Fails fast below `min.insync.replicas`, where the high watermark cannot advance.
    fn check_min_isr(&self) -> Result<(), ApiError> {
        match self
            .isr_tracker()
            .and_then(|in_sync| in_sync.under_min_isr())
        {
            None => Ok(()),
            Some((in_sync, minimum)) => Err(ApiError::new(
                ErrorCode::NotEnoughReplicas,
                format!(
                    "acks=all and transactions need {minimum} replicas in sync \
                     (min.insync.replicas), and the partition has {in_sync}: bring the others \
                     back"
                ),
            )),
        }
    }

    /// Completes, in arrival order, the retries for which `outcome` returns a result.
    fn complete_retries(
        &mut self,
        completions: &mut Completions<P>,
        outcome: impl Fn(&DelayedRetry<P>) -> Option<ProduceOutcome>,
    ) {
        if self.retries.is_empty() {
            return;
        }
        let waiting = std::mem::take(&mut self.retries);
        for retry in waiting {
            match outcome(&retry) {
                Some(outcome) => completions.produces.push((retry.reply, outcome)),
                None => self.retries.push(retry),
            }
        }
    }
}

/// Retriable, so that a producer that moves early waits for the promotion.
#[cold]
fn read_only() -> ApiError {
    ApiError::new(
        ErrorCode::NotEnoughReplicas,
        "the topic is a read-only mirror: `corelog mirror promote` makes it writable",
    )
}

fn too_many_retries(original: Produced) -> ApiError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        format!(
            "the records are in the log at offset {} but not yet acknowledged, and \
             {MAX_WAITING_RETRIES} retries of produces are already waiting for acknowledgement: \
             try again",
            original.base_offset
        ),
    )
}

fn not_durable_in_time(produced: Produced, durability: Durability, on_whole_isr: bool) -> ApiError {
    let place = match on_whole_isr {
        true => " on every replica in sync",
        false => "",
    };
    ApiError::new(
        ErrorCode::RequestTimedOut,
        format!(
            "the records were appended at offset {} but did not reach durability {durability}{place} in time",
            produced.base_offset
        ),
    )
}

fn next_offset(last_offset: Offset) -> Offset {
    last_offset
        .checked_add(1)
        .expect("the append checks leave room for the next offset")
}
