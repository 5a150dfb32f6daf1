//! One partition's record accumulator: its open, sealed and in-flight batches.
//!
//! All state is under one briefly held lock, and there is no I/O. Invariants:
//!
//! - `sealed` is ordered by batch number, and has no in-flight batches.
//! - A batch is in exactly one of `open`, `sealed` and an in-flight request.
//! - After a batch is requeued, nothing is sent until all in-flight requests complete, so the
//!   client never reorders a retry.

mod routing;
mod transactional;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use corelog_protocol::record::BATCH_HEADER_BYTES;
use corelog_protocol::{Timestamp, TopicId};
use tokio::time::Instant;

use super::batch::{MemorySource, OpenBatch, OpenError, SealedBatch, UnfinishedBatch};
use super::deliveries::Deliveries;
use super::delivery::{BatchOutcome, Delivery};
use super::memory::{Memory, Reservation};
use super::node::NodeQueue;
use super::sequences::{Gap, ProducerIdAndEpoch, Sequences};
use crate::config::ProducerSettings;
use crate::error::ProduceError;
use crate::record::{ProducerRecord, TopicPartition};

pub(super) use routing::Route;
use transactional::{TransactionStatus, aborted};

pub(super) struct Accumulator {
    partition: TopicPartition,
    state: Mutex<AccumulatorState>,
}

struct AccumulatorState {
    open: Option<OpenBatch>,
    sealed: VecDeque<SealedBatch>,
    /// The in-flight batches, oldest first, each with the number of its request.
    in_flight: Vec<(u64, Arc<BatchOutcome>)>,
    next_number: u64,
    /// The size of the last batch, uncompressed.
    last_batch_bytes: usize,
    /// The batch size limit learned from oversized batches.
    accepted_bytes: usize,
    /// Sequence state, if the producer is idempotent.
    sequences: Option<Sequences>,
    transaction_status: TransactionStatus,
    route: Option<Route>,
    /// The topic id of the current or most recent route.
    topic_id: Option<TopicId>,
    /// The node that the in-flight requests were sent to.
    in_flight_node: Weak<NodeQueue>,
    /// Nothing is sent until `in_flight_node` has confirmed its batches with `acks=0`.
    awaits_former_shard: bool,
    /// Whether the partition is on its node's ready list or on the leaderless list.
    listed: bool,
    /// A batch was requeued. Send nothing until all in-flight requests complete.
    recovering: bool,
    not_before: Option<Instant>,
    closed: bool,
    /// The new partition count, if the topic was recreated without this partition.
    gone: Option<usize>,
}

pub(super) enum AppendResult {
    /// The record was appended. `opened` is the batch number if it started a new open batch.
    Done {
        delivery: Delivery,
        opened: Option<u64>,
    },
    /// A new batch would have to be opened, which the caller did not allow.
    WantsNewBatch,
    /// The caller must first reserve this many bytes.
    WantsMemory(usize),
    /// The partition must first be added to the transaction.
    WantsTransaction,
}

/// Batches of a deleted partition or an aborted transaction, and the error to fail them with.
pub(super) struct FailedBatches {
    batches: Vec<SealedBatch>,
    error: ProduceError,
}

impl FailedBatches {
    pub(super) fn each(self) -> impl Iterator<Item = (SealedBatch, ProduceError)> {
        let error = self.error;
        self.batches
            .into_iter()
            .map(move |batch| (batch, error.clone()))
    }
}

/// The result of draining a partition for a request.
pub(super) enum DrainResult {
    /// One or more consecutive, finished batches were drained.
    Batches { route: Route, more: bool },
    /// The next batch does not fit the request.
    TooLarge,
    /// Nothing can be sent now.
    Nothing,
    /// The partition is no longer routed to this node.
    Elsewhere,
    /// Nothing can be sent until the caller has run [`NodeQueue::confirm_arrival`] on this node.
    AwaitsFormerShard(Arc<NodeQueue>, TopicId),
    /// Nothing can be sent until this epoch is bumped.
    NeedsEpochAbove(ProducerIdAndEpoch),
    /// These batches may be in the log and can no longer be deduplicated. The caller must fail them
    /// and try again.
    Uncertain(Vec<SealedBatch>),
}

impl Accumulator {
    pub(super) fn new(partition: TopicPartition, identity: Option<ProducerIdAndEpoch>) -> Self {
        Self {
            partition,
            state: Mutex::new(AccumulatorState {
                open: None,
                sealed: VecDeque::new(),
                in_flight: Vec::new(),
                next_number: 0,
                last_batch_bytes: 0,
                accepted_bytes: usize::MAX,
                sequences: identity.map(Sequences::new),
                transaction_status: TransactionStatus::NonTransactional,
                route: None,
                topic_id: None,
                in_flight_node: Weak::new(),
                awaits_former_shard: false,
                listed: false,
                recovering: false,
                not_before: None,
                closed: false,
                gone: None,
            }),
        }
    }

    pub(super) fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    fn state(&self) -> MutexGuard<'_, AccumulatorState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The fast path: appends to the open batch if it has the memory, and would still fit another
    /// such record. Otherwise the caller falls back to [`append`](Self::append).
    #[inline]
    pub(super) fn append_to_open(
        &self,
        record: &ProducerRecord<'_>,
        timestamp: Timestamp,
        settings: &ProducerSettings,
    ) -> Option<Delivery> {
        let mut state = self.state();
        let batch_bytes = state.batch_bytes(settings);
        // A closed or deleted partition has no open batch.
        let open = state.open.as_mut()?;
        let before = open.size();
        let index = open.append_if(record, timestamp, |after| {
            !cannot_fit_another(before, after, batch_bytes)
        })?;
        Some(open.delivery(index, timestamp))
    }

    /// Like [`append_to_open`](Self::append_to_open), for a prefix of `records`. Returns its
    /// length.
    pub(super) fn append_all_to_open(
        &self,
        records: &[ProducerRecord<'_>],
        now: Timestamp,
        settings: &ProducerSettings,
        deliveries: &mut Deliveries,
    ) -> usize {
        let mut state = self.state();
        let batch_bytes = state.batch_bytes(settings);
        let Some(open) = state.open.as_mut() else {
            return 0;
        };
        let first = open.records();
        for record in records {
            let before = open.size();
            let appended = open.append_if(record, record.timestamp.unwrap_or(now), |after| {
                !cannot_fit_another(before, after, batch_bytes)
            });
            if appended.is_none() {
                break;
            }
        }
        let appended = open.records() - first;
        deliveries.push_run(open.completion.outcome(), first, appended);
        appended as usize
    }

    /// Appends a record to the open batch, or to a new one if `may_open`. Also returns any batches
    /// that it sealed, which the caller must finish even on error.
    pub(super) fn append(
        &self,
        record: &ProducerRecord<'_>,
        timestamp: Timestamp,
        settings: &ProducerSettings,
        memory: &Memory,
        granted: &mut Option<Reservation>,
        may_open: bool,
    ) -> (
        Result<AppendResult, ProduceError>,
        [Option<UnfinishedBatch>; 2],
    ) {
        let mut guard = self.state();
        let state = &mut *guard;
        if state.closed {
            return (Err(ProduceError::Closed), [None, None]);
        }
        if let Some(partitions) = state.gone {
            return (Err(self.no_such_partition(partitions)), [None, None]);
        }
        if matches!(
            state.transaction_status,
            TransactionStatus::Outside | TransactionStatus::Aborted
        ) {
            return (Ok(AppendResult::WantsTransaction), [None, None]);
        }
        let batch_bytes = state.batch_bytes(settings);
        let mut full = None;
        if let Some(open) = &mut state.open {
            let before = open.size();
            let after = open.size_after(timestamp, record);
            if after > batch_bytes {
                full = state.seal();
            } else if let Err(wanted) = open.ensure_capacity(after, settings, memory, granted) {
                // Seal the batch: sending it frees memory.
                return (Ok(AppendResult::WantsMemory(wanted)), [state.seal(), None]);
            } else {
                let delivery = open.append(record, timestamp);
                if cannot_fit_another(before, after, batch_bytes) {
                    full = state.seal();
                }
                let appended = delivery.map(|delivery| AppendResult::Done {
                    delivery,
                    opened: None,
                });
                return (appended, [full, None]);
            }
        }
        if !may_open {
            return (Ok(AppendResult::WantsNewBatch), [full, None]);
        }
        let (appended, full_at_once) = state.open_with(
            &self.partition,
            record,
            timestamp,
            settings,
            memory,
            granted,
        );
        (appended, [full, full_at_once])
    }

    /// Compresses and checksums a sealed batch outside the lock.
    pub(super) fn finish(&self, unfinished: UnfinishedBatch, memory: &Memory) {
        let (number, bytes) = unfinished.finish(memory);
        let mut state = self.state();
        // The batch may have been failed meanwhile, for example by a close.
        if let Some(batch) = state.sealed.iter_mut().rfind(|batch| batch.is(number)) {
            batch.set_bytes(bytes);
        }
    }

    /// Ends the lingering of a batch, if it is still open.
    pub(super) fn end_linger(&self, number: u64) -> bool {
        let mut state = self.state();
        match &mut state.open {
            Some(open) if open.number == number => {
                open.due = true;
                true
            }
            _ => false,
        }
    }

    /// Drains sendable batches for one request into the empty `batches`. The first must fit in
    /// `first_room` bytes. Further batches are added up to `room` bytes in total. Clears `listed`
    /// unless there is `more`.
    pub(super) fn take(
        &self,
        by: &Arc<NodeQueue>,
        first_room: usize,
        room: usize,
        identity: Option<ProducerIdAndEpoch>,
        memory: &Memory,
        batches: &mut Vec<SealedBatch>,
    ) -> DrainResult {
        let mut guard = self.state();
        let state = &mut *guard;
        let Some(route) = state
            .route
            .clone()
            .filter(|route| Arc::ptr_eq(&route.queue, by))
        else {
            return DrainResult::Elsewhere;
        };
        state.listed = false;
        // After a route change, new batches must not overtake those in flight to the old node.
        let has_moved = !std::ptr::eq(state.in_flight_node.as_ptr(), Arc::as_ptr(by));
        if state.awaits_former_shard
            || ((state.recovering || has_moved) && !state.in_flight.is_empty())
        {
            return DrainResult::Nothing;
        }
        if has_moved
            && let Some(former) = state.in_flight_node.upgrade()
            && former.may_be_overtaken_by(by)
        {
            state.awaits_former_shard = true;
            return DrainResult::AwaitsFormerShard(former, route.topic_id);
        }
        let most = state
            .sequences
            .as_ref()
            .map(Sequences::max_in_flight_requests);
        if most.is_some_and(|most| state.in_flight_requests() >= most) {
            return DrainResult::Nothing;
        }
        state.recovering = false;
        if state.not_before.is_some_and(|time| time > Instant::now()) {
            return DrainResult::Nothing;
        }
        state.not_before = None;
        if let Some(waits) = state.close_gap(identity) {
            return waits;
        }
        if state.sealed.is_empty()
            && state.has_work()
            && let Some(unfinished) = state.seal()
        {
            // A record that arrives meanwhile must not list the partition a second time.
            state.listed = true;
            drop(guard);
            self.finish(unfinished, memory);
            return self.take(by, first_room, room, identity, memory, batches);
        }
        let Some(first) = state.sealed.front().and_then(|first| first.bytes.as_ref()) else {
            return DrainResult::Nothing;
        };
        if first.len() > first_room {
            state.listed = true;
            return DrainResult::TooLarge;
        }
        state.take_together(room, batches);
        let request = state.in_flight.last().map_or(0, |(last, _)| last + 1);
        let outcomes = batches
            .iter()
            .map(|batch| (request, Arc::clone(batch.completion.outcome())));
        state.in_flight.extend(outcomes);
        state.in_flight_node = Arc::downgrade(by);
        let more = state.has_work();
        state.listed = more;
        DrainResult::Batches { route, more }
    }

    /// Completes an in-flight batch that was acknowledged for `topic_id`.
    /// Returns whether the partition has more to send.
    pub(super) fn acknowledged(&self, batch: &SealedBatch, topic_id: TopicId) -> bool {
        let mut guard = self.state();
        let state = &mut *guard;
        state.forget(batch.completion.outcome());
        if state.topic_id == Some(topic_id)
            && let (Some(sequences), Some(stamp)) = (&mut state.sequences, batch.stamp)
        {
            sequences.acknowledge(stamp);
        }
        state.has_work()
    }

    /// Limits future batches to half the size of an oversized one.
    pub(super) fn lower_batch_limit(&self, bytes: usize) {
        let mut state = self.state();
        state.accepted_bytes = state.accepted_bytes.min(bytes / 2);
    }

    /// Removes an in-flight batch that has failed permanently.
    pub(super) fn given_up(&self, batch: &SealedBatch) {
        let mut state = self.state();
        state.forget(batch.completion.outcome());
        if let (Some(sequences), Some(stamp)) = (&mut state.sequences, batch.stamp) {
            sequences.give_up(stamp, batch.records, batch.may_be_written);
        }
    }

    /// Handles a sequence error. If no earlier batch is queued or in flight to fill the gap,
    /// records the gap and returns true.
    pub(super) fn out_of_order(&self, batch: &SealedBatch) -> bool {
        let mut guard = self.state();
        let state = &mut *guard;
        let is_first_in_flight = state
            .in_flight
            .first()
            .is_none_or(|(_, first)| Arc::ptr_eq(first, batch.completion.outcome()));
        let comes_first = state
            .sealed
            .front()
            .is_none_or(|first| first.place() > batch.place() || first.stamp.is_none());
        if is_first_in_flight
            && comes_first
            && let (Some(sequences), Some(stamp)) = (&mut state.sequences, batch.stamp)
        {
            sequences.mark_out_of_order(stamp);
            return true;
        }
        false
    }

    /// Requeues a batch in its original position for a retry. Fails if the partition was deleted or
    /// the transaction aborted.
    pub(super) fn requeue(&self, batch: SealedBatch, wait: Duration) -> Result<(), FailedBatches> {
        let mut state = self.state();
        state.forget(batch.completion.outcome());
        if let Some(partitions) = state.gone {
            return Err(self.gone(vec![batch], partitions));
        }
        if let TransactionStatus::Aborted = state.transaction_status {
            return Err(aborted(vec![batch]));
        }
        if state.closed {
            return Ok(());
        }
        state.insert(batch);
        if let Some(sequences) = &mut state.sequences {
            sequences.may_be_forgotten();
        }
        state.recovering = true;
        state.not_before = Some(Instant::now() + wait);
        Ok(())
    }

    /// Requeues `parts` in place of the in-flight batch with this `outcome`.
    pub(super) fn requeue_parts(
        &self,
        outcome: &Arc<BatchOutcome>,
        parts: Vec<SealedBatch>,
    ) -> Result<(), FailedBatches> {
        let mut state = self.state();
        state.forget(outcome);
        if let Some(partitions) = state.gone {
            return Err(self.gone(parts, partitions));
        }
        if let TransactionStatus::Aborted = state.transaction_status {
            return Err(aborted(parts));
        }
        if state.closed {
            return Ok(());
        }
        for part in parts {
            state.insert(part);
        }
        state.recovering = true;
        Ok(())
    }

    /// Removes the queued batches that were opened at or before `opened`.
    pub(super) fn take_expired(&self, opened: Instant) -> Vec<SealedBatch> {
        let mut guard = self.state();
        let state = &mut *guard;
        let mut expired = Vec::new();
        while state
            .sealed
            .front()
            .is_some_and(|batch| batch.opened <= opened && batch.bytes.is_some())
        {
            expired.extend(state.sealed.pop_front());
        }
        if state.sealed.is_empty()
            && state
                .open
                .as_ref()
                .is_some_and(|open| open.opened <= opened)
        {
            // No need to finish a batch that will never be sent.
            drop(state.seal());
            expired.extend(state.sealed.pop_front());
        }
        // Newest first, so that trailing sequence numbers are reclaimed without a gap.
        for batch in expired.iter().rev() {
            if let (Some(sequences), Some(stamp)) = (&mut state.sequences, batch.stamp) {
                sequences.give_up(stamp, batch.records, batch.may_be_written);
            }
        }
        expired
    }

    /// Makes the open batch ready, and collects the outcomes of all incomplete batches, oldest
    /// first.
    pub(super) fn flush(&self, outcomes: &mut Vec<Arc<BatchOutcome>>) {
        let mut state = self.state();
        if let Some(open) = &mut state.open {
            open.due = true;
        }
        outcomes.extend(state.in_flight.iter().map(|(_, it)| Arc::clone(it)));
        outcomes.extend(
            state
                .sealed
                .iter()
                .map(|batch| Arc::clone(batch.completion.outcome())),
        );
        outcomes.extend(
            state
                .open
                .iter()
                .map(|open| Arc::clone(open.completion.outcome())),
        );
    }

    /// Marks the partition as deleted: rejects further records, and returns the queued batches to
    /// fail.
    pub(super) fn partition_removed(&self, partitions: usize) -> FailedBatches {
        let mut guard = self.state();
        let state = &mut *guard;
        state.gone = Some(partitions);
        state.route = None;
        // A concurrent `finish` will not find its batch, and discards the bytes.
        drop(state.seal());
        let batches = state.sealed.drain(..).collect();
        self.gone(batches, partitions)
    }

    fn gone(&self, batches: Vec<SealedBatch>, partitions: usize) -> FailedBatches {
        FailedBatches {
            batches,
            error: self.no_such_partition(partitions),
        }
    }

    fn no_such_partition(&self, partitions: usize) -> ProduceError {
        ProduceError::NoSuchPartition {
            topic: self.partition.topic.to_string(),
            partition: self.partition.partition,
            partitions,
        }
    }

    /// Rejects further records and fails the queued ones.
    pub(super) fn close(&self) {
        let (open, sealed) = {
            let mut state = self.state();
            state.closed = true;
            // Break the `Arc` cycle between this accumulator and its node's ready list.
            state.route = None;
            (state.open.take(), std::mem::take(&mut state.sealed))
        };
        // Dropping settles them as closed, outside the lock because it wakes their waiters.
        drop((open, sealed));
    }
}

impl AccumulatorState {
    /// Opens a batch with its first record. Seals it immediately if another such record would not
    /// fit.
    fn open_with(
        &mut self,
        partition: &TopicPartition,
        record: &ProducerRecord<'_>,
        timestamp: Timestamp,
        settings: &ProducerSettings,
        memory: &Memory,
        granted: &mut Option<Reservation>,
    ) -> (Result<AppendResult, ProduceError>, Option<UnfinishedBatch>) {
        let number = self.next_number;
        let room = MemorySource {
            memory,
            granted,
            last_batch_bytes: self.last_batch_bytes,
        };
        let opened = OpenBatch::with_record(number, partition, record, timestamp, settings, room);
        let (open, delivery) = match opened {
            Ok(opened) => opened,
            Err(OpenError::WantsMemory(bytes)) => {
                return (Ok(AppendResult::WantsMemory(bytes)), None);
            }
            Err(OpenError::Refused(error)) => return (Err(error), None),
        };
        let size = open.size();
        self.next_number += 1;
        self.transaction_status.opened(open.completion.outcome());
        self.open = Some(open);
        let full = cannot_fit_another(BATCH_HEADER_BYTES, size, self.batch_bytes(settings))
            .then(|| self.seal())
            .flatten();
        let appended = AppendResult::Done {
            delivery,
            opened: full.is_none().then_some(number),
        };
        (Ok(appended), full)
    }

    /// How large a batch may become: `batch.size`, or less where the broker has rejected that.
    fn batch_bytes(&self, settings: &ProducerSettings) -> usize {
        settings.batch_bytes.min(self.accepted_bytes)
    }

    /// Seals the open batch and assigns its sequence numbers. The caller finishes it.
    fn seal(&mut self) -> Option<UnfinishedBatch> {
        let open = self.open.take()?;
        self.last_batch_bytes = open.size();
        let sequences = self.sequences.as_mut();
        let stamp = sequences.map(|sequences| sequences.stamp(open.records()));
        let (sealed, unfinished) = open.seal(stamp);
        self.sealed.push_back(sealed);
        Some(unfinished)
    }

    /// Takes the first sealed batch, and any that follow it, may share its request, and fit in
    /// `room` bytes in total.
    fn take_together(&mut self, mut room: usize, together: &mut Vec<SealedBatch>) {
        while let Some(next) = self.sealed.front()
            && let Some(bytes) = &next.bytes
        {
            let joins = |last: &SealedBatch| {
                bytes.len() <= room && !last.must_be_sent_alone() && !next.must_be_sent_alone()
            };
            if !together.last().is_none_or(joins) {
                break;
            }
            room = room.saturating_sub(bytes.len());
            together.extend(self.sealed.pop_front());
        }
        for batch in together {
            batch.attempts += 1;
        }
    }

    /// Inserts a batch into `sealed` in order.
    fn insert(&mut self, batch: SealedBatch) {
        let place = self
            .sealed
            .partition_point(|other| other.place() < batch.place());
        self.sealed.insert(place, batch);
    }

    /// After a sequence gap, restamps the queued batches with the new epoch in `identity`. Returns
    /// `Some` if that is not possible yet.
    fn close_gap(&mut self, identity: Option<ProducerIdAndEpoch>) -> Option<DrainResult> {
        let sequences = self.sequences.as_mut()?;
        let gap = sequences.gap()?;
        if !matches!(self.transaction_status, TransactionStatus::NonTransactional) {
            // The batch that caused the gap fails the transaction.
            return Some(DrainResult::Nothing);
        }
        if !self.in_flight.is_empty() {
            // The last response reschedules the partition.
            self.recovering = true;
            return Some(DrainResult::Nothing);
        }
        let old = sequences.identity();
        let Some(new) = identity.filter(|new| *new != old) else {
            return Some(DrainResult::NeedsEpochAbove(old));
        };
        if self.sealed.iter().any(|batch| batch.bytes.is_none()) {
            // The caller of `finish` reschedules the partition.
            return Some(DrainResult::Nothing);
        }
        if gap == Gap::Uncertain && self.sealed.iter().any(|batch| batch.may_be_written) {
            let (unknown, known) = self
                .sealed
                .drain(..)
                .partition(|batch| batch.may_be_written);
            self.sealed = known;
            let unknown: VecDeque<SealedBatch> = unknown;
            return Some(DrainResult::Uncertain(unknown.into()));
        }
        sequences.renew(new);
        for batch in &mut self.sealed {
            batch.renumber(sequences.stamp(batch.records));
        }
        None
    }

    fn has_work(&self) -> bool {
        !self.sealed.is_empty() || self.open.as_ref().is_some_and(|open| open.due)
    }

    fn in_flight_requests(&self) -> usize {
        self.in_flight.chunk_by(|a, b| a.0 == b.0).count()
    }

    fn forget(&mut self, outcome: &Arc<BatchOutcome>) {
        self.in_flight.retain(|(_, it)| !Arc::ptr_eq(it, outcome));
    }
}

/// Records tend to have similar sizes, so there is no point in lingering if another like the last
/// would not fit.
fn cannot_fit_another(before: usize, after: usize, batch_bytes: usize) -> bool {
    after + (after - before) > batch_bytes
}
