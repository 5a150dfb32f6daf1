//! Drains completed fetches from the buffer, decodes their batches and advances the positions.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use corelog_protocol::record::BatchView;
use corelog_protocol::{LeaderEpoch, Offset, Timestamp};
use tokio::time::Instant;

use super::assignment::{Assignment, SeekTo};
use super::batch::{BatchReader, ConsumerBatch};
use super::batch_filter::BatchFilter;
use super::buffer::{CompletedFetch, Content, WindowPermit};
use super::coordinator::report_and_stop;
use super::shared::Shared;
use crate::config::AutoOffsetReset;
use crate::error::ConsumeError;
use crate::record::{ConsumerRecord, TopicPartition};

/// How many buffered fetches a seek may check for staleness, on average.
const CHECKS_PER_SEEK: usize = 32;

/// State kept between polls.
#[derive(Default)]
pub(super) struct Poller {
    open: Option<Box<OpenFetch>>,
    /// Fetched data of paused partitions, in order per partition. Its window permits are released
    /// so that other partitions can proceed; `has_backlog` stops it from growing.
    paused_backlog: VecDeque<Next>,
    /// An error deferred to the next poll, because earlier records had to be returned first.
    held: Option<Failure>,
    /// The seeks since stale data was last dropped.
    seeks: usize,
}

/// An error of one partition, which a seek or the partition's loss makes stale.
struct Failure {
    partition: TopicPartition,
    generation: u64,
    error: ConsumeError,
}

/// The next fetch to poll.
enum Next {
    /// A partly consumed fetch.
    Begun(Box<OpenFetch>),
    Fresh(CompletedFetch),
}

/// A completed fetch that is being consumed.
struct OpenFetch {
    partition: TopicPartition,
    generation: u64,
    /// The remaining batches.
    rest: Bytes,
    batch_filter: BatchFilter,
    /// The current batch, while it has records left.
    batch: Option<BatchReader>,
    /// The position after the records returned so far.
    position: Option<Offset>,
    /// The offset after the last record that was returned of it.
    returned_until: Option<Offset>,
    /// The leader epoch of the current batch.
    epoch: Option<LeaderEpoch>,
    /// The offset after `batch`.
    batch_end: Option<Offset>,
    /// `None` once the fetch has been in the paused backlog.
    permit: Option<WindowPermit>,
}

impl Poller {
    /// Drops stale data, so that fetchers can refill their windows before the next poll. A long
    /// buffer is checked only once in several seeks, or seeking every partition would take
    /// quadratic time. Polling skips what is left.
    pub(super) fn note_seek(&mut self, shared: &Shared) {
        self.seeks += 1;
        if self.seeks * CHECKS_PER_SEEK >= shared.buffer.len() + self.paused_backlog.len() {
            self.drop_stale(shared);
        }
    }

    /// Drops data fetched before a seek, or for partitions that are no longer assigned.
    pub(super) fn drop_stale(&mut self, shared: &Shared) {
        self.seeks = 0;
        let assignment = shared.assignment();
        self.paused_backlog
            .retain(|next| next.is_current(&assignment));
        shared
            .buffer
            .retain(|completed| assignment.is_current(&completed.partition, completed.generation));
        self.open
            .take_if(|open| !assignment.is_current(&open.partition, open.generation));
    }

    /// Appends up to `limit` records to `records`, from what is in the buffer.
    pub(super) fn take_records(
        &mut self,
        shared: &Shared,
        limit: usize,
        records: &mut Vec<ConsumerRecord>,
    ) -> Result<(), ConsumeError> {
        self.take(shared, limit, records, |completed, capacity, records| {
            completed.take_records(capacity, records)
        })
    }

    /// Appends up to `limit` batches to `batches`, from what is in the buffer.
    pub(super) fn take_batches(
        &mut self,
        shared: &Shared,
        limit: usize,
        batches: &mut Vec<ConsumerBatch>,
    ) -> Result<(), ConsumeError> {
        self.take(shared, limit, batches, |completed, capacity, batches| {
            completed.take_batches(capacity, batches);
            Ok(())
        })
    }

    fn take<T>(
        &mut self,
        shared: &Shared,
        limit: usize,
        taken: &mut Vec<T>,
        mut take: impl FnMut(&mut OpenFetch, usize, &mut Vec<T>) -> Result<(), ConsumeError>,
    ) -> Result<(), ConsumeError> {
        if let Some(held) = self.held.take()
            && shared
                .assignment()
                .is_current(&held.partition, held.generation)
        {
            return Err(held.error);
        }
        while taken.len() < limit {
            let result = match self.open_next(shared) {
                Ok(false) => return Ok(()),
                Ok(true) => {
                    let completed = self.open.as_mut().expect("a fetch was just opened");
                    let result = take(completed, limit - taken.len(), taken);
                    if result.is_ok() {
                        completed.skip_filtered();
                    }
                    completed.update_position(shared);
                    let result = result.map_err(|error| completed.fail(shared, error));
                    if result.is_err() || completed.is_done() {
                        self.open = None;
                    }
                    result
                }
                Err(failure) => Err(failure),
            };
            match result {
                Ok(()) => {}
                Err(failure) if taken.is_empty() => return Err(failure.error),
                Err(failure) => {
                    self.held = Some(failure);
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Opens the next pollable fetch. Returns false if there is none.
    fn open_next(&mut self, shared: &Shared) -> Result<bool, Failure> {
        while let Some(next) = self.next(shared) {
            let completed = match next {
                Next::Begun(completed) => {
                    self.open = Some(completed);
                    return Ok(true);
                }
                Next::Fresh(completed) => completed,
            };
            let CompletedFetch {
                partition,
                generation,
                content,
            } = completed;
            let result = match content {
                Content::Batches {
                    bytes,
                    aborted,
                    permit,
                } => {
                    let batch_filter = BatchFilter::new(aborted);
                    let completed =
                        OpenFetch::new(shared, partition, generation, bytes, batch_filter, permit);
                    self.open = Some(Box::new(completed));
                    return Ok(true);
                }
                Content::OutOfRange(offset) => {
                    let error = ConsumeError::OffsetOutOfRange {
                        partition: partition.clone(),
                        offset,
                    };
                    reset(shared, &partition, None, error)
                }
                Content::Truncated(end_offset) => {
                    let position = shared.assignment().position(&partition);
                    let error = ConsumeError::LogTruncated {
                        partition: partition.clone(),
                        position: position.unwrap_or(end_offset),
                        end_offset,
                    };
                    reset(shared, &partition, Some(end_offset), error)
                }
                Content::Failed(error) => {
                    let retry_at = Instant::now() + shared.settings.connection.retry_backoff.max;
                    shared.assignment().reported(&partition, retry_at);
                    shared.wake_coordinator.notify_one();
                    Err(error)
                }
            };
            result.map_err(|error| Failure {
                partition,
                generation,
                error,
            })?;
        }
        Ok(false)
    }

    /// Returns the next fetch of an unpaused partition: the open one, then the backlog, then the
    /// buffer. Moves entries of paused partitions to the backlog, including errors and resets,
    /// which must not overtake earlier records.
    fn next(&mut self, shared: &Shared) -> Option<Next> {
        if let Some(completed) = self.open.take() {
            let next = Next::Begun(completed);
            let mut assignment = shared.assignment();
            if next.is_current(&assignment) {
                if !assignment.is_paused(next.partition()) {
                    return Some(next);
                }
                assignment.set_backlog(next.partition(), true);
                // It precedes all other backlog entries of its partition.
                self.paused_backlog.push_front(next.without_permit());
            }
        }
        if !self.paused_backlog.is_empty() {
            let mut assignment = shared.assignment();
            self.paused_backlog
                .retain(|next| next.is_current(&assignment));
            let resumed = self
                .paused_backlog
                .iter()
                .position(|next| !assignment.is_paused(next.partition()));
            if let Some(next) = resumed.and_then(|position| self.paused_backlog.remove(position)) {
                let last = self
                    .paused_backlog
                    .iter()
                    .all(|other| other.partition() != next.partition());
                if last {
                    assignment.set_backlog(next.partition(), false);
                    drop(assignment);
                    shared.changed();
                }
                return Some(next);
            }
        }
        while let Some(completed) = shared.buffer.pop() {
            let next = Next::Fresh(completed);
            let mut assignment = shared.assignment();
            if !next.is_current(&assignment) {
                continue;
            }
            if !assignment.is_paused(next.partition()) {
                return Some(next);
            }
            assignment.set_backlog(next.partition(), true);
            self.paused_backlog.push_back(next.without_permit());
        }
        None
    }
}

impl Next {
    fn partition(&self) -> &TopicPartition {
        match self {
            Self::Begun(completed) => &completed.partition,
            Self::Fresh(completed) => &completed.partition,
        }
    }

    fn is_current(&self, assignment: &Assignment) -> bool {
        let generation = match self {
            Self::Begun(completed) => completed.generation,
            Self::Fresh(completed) => completed.generation,
        };
        assignment.is_current(self.partition(), generation)
    }

    fn without_permit(mut self) -> Self {
        match &mut self {
            Self::Begun(completed) => completed.permit = None,
            Self::Fresh(completed) => {
                if let Content::Batches { permit, .. } = &mut completed.content {
                    *permit = None;
                }
            }
        }
        self
    }
}

impl OpenFetch {
    fn new(
        shared: &Shared,
        partition: TopicPartition,
        generation: u64,
        bytes: Bytes,
        batch_filter: BatchFilter,
        permit: Option<WindowPermit>,
    ) -> Self {
        let position = shared.assignment().position(&partition);
        Self {
            partition,
            generation,
            rest: bytes,
            batch_filter,
            batch: None,
            position,
            returned_until: None,
            epoch: None,
            batch_end: None,
            permit,
        }
    }

    fn is_done(&self) -> bool {
        self.rest.is_empty() && self.batch.is_none()
    }

    fn update_position(&self, shared: &Shared) {
        if let Some(position) = self.position {
            shared.assignment().advance(
                &self.partition,
                self.generation,
                position,
                self.epoch,
                self.returned_until,
            );
        }
    }

    /// Stops the partition at the unreadable batch.
    fn fail(&self, shared: &Shared, error: ConsumeError) -> Failure {
        debug_assert!(!error.is_retriable(), "corruption is not retriable");
        let generation = shared
            .assignment()
            .stop_at_position(&self.partition, self.generation);
        shared.changed();
        Failure {
            partition: self.partition.clone(),
            generation,
            error,
        }
    }

    /// Advances the position past markers and aborted batches, so that a caught-up consumer reaches
    /// the end offset. Returns the size, leader epoch and end offset of the next visible batch.
    fn skip_filtered(&mut self) -> Option<(usize, Option<LeaderEpoch>, Offset)> {
        while self.batch.is_none() && !self.rest.is_empty() {
            let (view, _) =
                BatchView::parse(&self.rest).expect("it was parsed when it was fetched");
            let (size, epoch) = (view.size_in_bytes(), view.partition_leader_epoch());
            if !self.batch_filter.skips(&view) {
                return Some((size, epoch, view.next_offset()));
            }
            (self.position, self.epoch) = (Some(view.next_offset()), epoch);
            self.rest.advance(size);
        }
        None
    }

    /// Splits off the next visible batch, and returns it with its end offset.
    fn next_batch(&mut self) -> Option<(Bytes, Offset)> {
        let (size, epoch, next_offset) = self.skip_filtered()?;
        self.epoch = epoch;
        Some((self.rest.split_to(size), next_offset))
    }

    fn take_records(
        &mut self,
        capacity: usize,
        taken: &mut Vec<ConsumerRecord>,
    ) -> Result<(), ConsumeError> {
        let limit = taken.len() + capacity;
        while taken.len() < limit {
            let mut batch = match self.batch.take() {
                Some(batch) => batch,
                None => {
                    let Some((bytes, next_offset)) = self.next_batch() else {
                        break;
                    };
                    self.batch_end = Some(next_offset);
                    let from = self.position.unwrap_or(Offset::ZERO);
                    BatchReader::open(&self.partition, bytes, from)?
                }
            };
            let before = taken.len();
            let is_more = batch.take(&self.partition, limit - before, taken);
            if let Some(last) = taken[before..].last() {
                self.returned_until = last.offset.checked_add(1);
            }
            self.position = Some(batch.position());
            if is_more? {
                self.batch = Some(batch);
            } else {
                self.position = self.batch_end;
            }
        }
        Ok(())
    }

    /// A batch partly consumed by [`take_records`](Self::take_records) is returned first, whole,
    /// with its position at the first unreturned record.
    fn take_batches(&mut self, capacity: usize, taken: &mut Vec<ConsumerBatch>) {
        for _ in 0..capacity {
            let (bytes, next_offset) = if let Some(begun) = self.batch.take() {
                let next_offset = self.batch_end.expect("it was set when it was opened");
                (begun.into_bytes(), next_offset)
            } else if let Some(next) = self.next_batch() {
                next
            } else {
                break;
            };
            taken.push(ConsumerBatch {
                topic: Arc::clone(&self.partition.topic),
                partition: self.partition.partition,
                position: self.position.unwrap_or(Offset::ZERO),
                bytes,
            });
            self.position = Some(next_offset);
            self.returned_until = Some(next_offset);
            self.batch_end = Some(next_offset);
        }
    }
}

/// Resets an invalid position to `end` after a truncation, otherwise according to
/// `auto.offset.reset`. Fails if that is `none`.
fn reset(
    shared: &Shared,
    partition: &TopicPartition,
    end: Option<Offset>,
    error: ConsumeError,
) -> Result<(), ConsumeError> {
    let to = match (shared.settings.auto_offset_reset, end) {
        (AutoOffsetReset::None, _) => return Err(error),
        (_, Some(end)) => SeekTo::Offset(end),
        (reset, None) => start_of(reset).unwrap_or(SeekTo::End),
    };
    tracing::warn!(%partition, %error, ?to, "the position is reset");
    shared.assignment().seek(partition, to);
    shared.changed();
    Ok(())
}

/// Maps `auto.offset.reset` to a seek target.
pub(super) fn start_of(settings: AutoOffsetReset) -> Option<SeekTo> {
    match settings {
        AutoOffsetReset::Earliest => Some(SeekTo::Beginning),
        AutoOffsetReset::Latest => Some(SeekTo::End),
        AutoOffsetReset::ByDuration(age) => {
            let milliseconds = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            Some(SeekTo::Timestamp(
                Timestamp::now().saturating_add(-milliseconds),
            ))
        }
        AutoOffsetReset::None => None,
    }
}

/// Makes the next `poll` fail with `NoPosition`, unless the caller seeks first.
pub(super) fn report_no_position(shared: &Shared, partition: TopicPartition, generation: u64) {
    let error = ConsumeError::NoPosition {
        partition: partition.clone(),
    };
    report_and_stop(shared, partition, generation, error);
}
