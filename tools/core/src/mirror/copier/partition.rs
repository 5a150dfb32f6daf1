//! Decides what is fetched and appended for one partition. No I/O.
//!
//! Every error *suspends* the partition. It *resumes* where the target says that the mirror ends,
//! so a retry, a restart and a race with another copier all take the same path.

#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use corelog_client::{BrokerId, ErrorCode, LeaderEpoch, MirrorAppended, Offset};
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::record::{BatchError, BatchView, MAGIC_POSITION, split_batches};
use tokio::time::Instant;

use super::lost_markers::{MarkerSearch, OpenTransaction};
use crate::mirror::Millis;
use crate::mirror::problem::{Failure, Stop};
use crate::mirror::source::SourceError;
use crate::mirror::source::fetch::FetchedPartition;
use crate::mirror::state::Skipped;

const FIRST_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(3);
/// The network may have damaged the first copies of a batch.
const CORRUPT_ATTEMPTS: u8 = 3;
/// Kafka drops a read from its object store that takes too long, and all of a response that exceeds
/// a quota. So a partition that gets nothing asks for what a consumer does, and then for less.
const STARVED_FETCH_BYTES: RangeInclusive<usize> = 32 << 10..=1 << 20;
/// After so many sweeps without a batch, that is a failure.
const STARVED_SWEEPS: u8 = 3;

#[derive(Default)]
pub(super) struct Partition {
    /// The source's leader and its epoch. `None` while the partition is suspended.
    pub(super) leader: Option<(BrokerId, Option<LeaderEpoch>)>,
    pub(super) retry_at: Option<Instant>,
    pub(super) is_resuming: Cell<bool>,
    backoff: Duration,
    pub(super) failure: Option<Failure>,
    /// A successful fetch does not end such a failure.
    has_append_failed: bool,
    was_out_of_range: bool,
    corrupt_attempts: u8,
    /// Set once the target has refused several batches as too large.
    pub(super) append_limit: Option<usize>,
    /// Set from when the source withholds records until the partition has caught up.
    pub(super) fetch_limit: Option<usize>,
    /// The fetch offset at the last sweep, if the source had more, and for how many sweeps it has stood.
    waiting: Option<(Offset, u8)>,

    /// Whether the offsets below are known.
    pub(super) is_located: bool,
    /// The mirror's committed records.
    pub(super) mirror: Log,
    pub(super) source: Log,
    /// The mirror's end once the append in flight has succeeded.
    next: Offset,
    /// The source's epoch of the last batch since the partition resumed. It may not be stored yet.
    pub(super) fetched_epoch: Option<LeaderEpoch>,
    /// False while the source has always begun above offset 0, and nothing is copied.
    has_followed: bool,
    /// No batch is appended while it lasts.
    search: Option<Box<MarkerSearch>>,

    pub(super) reached_at: Option<Millis>,
    /// Whatever the mirror lacks was written after this time, or after the copy began.
    pub(super) caught_up_at: Millis,
    /// The source's end at a later time.
    milestone: Option<(Millis, Offset)>,

    /// The source's end by ListOffsets, which neither a quota nor a slow store holds back.
    listed_end: Offset,
    /// The oldest such end that the mirror has not reached, with its time.
    awaited: Option<(Millis, Offset)>,
    /// The mirror has all that the source had at this time.
    pub(super) complete_at: Option<Millis>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Log {
    pub(super) start: Offset,
    pub(super) end: Offset,
}

/// What goes to the target. `epochs` and `skipped` are stored before the batches.
#[derive(Debug, PartialEq)]
pub(super) struct Append {
    pub(super) expected_end: Offset,
    pub(super) source: Log,
    pub(super) batches: Bytes,
    /// The source's new leader epochs, each with the end of the batch before its first.
    pub(super) epochs: Vec<(Offset, LeaderEpoch)>,
    pub(super) skipped: Option<Skipped>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Fault {
    /// Without a message if nothing is wrong, as when another copier was first.
    Retry(Option<String>),
    Stop(Stop),
}

impl From<String> for Fault {
    fn from(message: String) -> Self {
        Self::Retry(Some(message))
    }
}

/// What [`Partition::accept`] needs beyond the response.
#[derive(Clone, Copy, Default)]
pub(super) struct FetchContext {
    pub(super) now: Millis,
    /// The source's epoch of the mirror's last batch.
    pub(super) last_epoch: Option<LeaderEpoch>,
    pub(super) delete_retention: Option<Millis>,
    /// See `MirrorState::tombstone_horizon`.
    pub(super) tombstone_horizon: Option<Millis>,
    /// No other partition has bytes in the response, so the first batch must be whole.
    pub(super) is_alone: bool,
}

impl Partition {
    pub(super) fn fetch_offset(&self) -> Offset {
        match &self.search {
            Some(search) => search.offset,
            None => self.next.max(self.source.start),
        }
    }

    /// Whether the source still has the mirror's last batch, and so can compare its epoch.
    pub(super) fn overlaps_source(&self) -> bool {
        self.next > self.source.start
    }

    pub(super) fn is_empty(&self) -> bool {
        self.is_located && self.mirror.start >= self.next
    }

    pub(super) fn source_end(&self) -> Offset {
        self.source.end.max(self.listed_end)
    }

    /// Takes the source's high watermark, which was asked for `at` that time.
    pub(super) fn listed(&mut self, end: Offset, at: Millis) {
        self.listed_end = end;
        self.pass_milestone();
        self.awaited.get_or_insert((at, end));
        self.pass_milestone();
    }

    /// Notes that the responses since the last sweep had room for more. Returns whether the
    /// partition's limit has changed.
    pub(super) fn starve_if_waiting(&mut self, now: Millis) -> bool {
        let (offset, before) = (self.fetch_offset(), self.fetch_limit);
        self.waiting = match self.waiting {
            _ if offset >= self.source_end() => None,
            Some((since, sweeps)) if since == offset => Some((offset, sweeps.saturating_add(1))),
            _ => Some((offset, 0)),
        };
        let (least, most) = STARVED_FETCH_BYTES.into_inner();
        self.fetch_limit = match self.waiting {
            None => None,
            Some((_, 0)) => before,
            Some(_) => Some(before.map_or(most, |it| (it / 2).max(least))),
        };
        if self.is_starved() {
            let message = format!(
                "the source has records from offset {offset} on, but sends none: check its quota for \
                 the copier, and its object store"
            );
            Failure::update(&mut self.failure, Some(message), now);
        }
        self.fetch_limit != before
    }

    fn is_starved(&self) -> bool {
        self.waiting
            .is_some_and(|it| it.0 == self.fetch_offset() && it.1 >= STARVED_SWEEPS)
    }

    pub(super) fn lag(&self) -> Option<u64> {
        let lag = self
            .source_end()
            .distance_from(self.mirror.end.max(self.source.start));
        self.is_located.then_some(lag.max(0).unsigned_abs())
    }

    pub(super) fn suspend(&mut self, error: Option<String>, now: Millis, instant: Instant) {
        self.backoff = (self.backoff * 2).clamp(FIRST_BACKOFF, MAX_BACKOFF);
        (self.leader, self.retry_at) = (None, Some(instant + self.backoff));
        Failure::update(&mut self.failure, error, now);
    }

    /// `mirror` must have been read before `source`.
    pub(super) fn locate(&mut self, mirror: Log, source: Log) -> Result<(), Fault> {
        // A listed end alone may be a deposed leader's.
        if std::mem::take(&mut self.was_out_of_range) && source.end < mirror.end.min(self.next) {
            return Err(Fault::Stop(Stop::Diverged(source.end)));
        }
        self.has_followed |= mirror.end > Offset::ZERO || source.start == Offset::ZERO;
        (self.mirror, self.source, self.next, self.is_located) = (mirror, source, mirror.end, true);
        (self.fetched_epoch, self.search) = (None, None);
        Ok(())
    }

    /// Takes the mirror's open transactions, if the source was located beyond the mirror's end.
    pub(super) fn search_markers(&mut self, open: Vec<OpenTransaction>) {
        self.search = Some(Box::new(MarkerSearch::new(
            self.next,
            self.source.start,
            open,
        )));
    }

    /// Takes the response to a fetch at [`fetch_offset`](Self::fetch_offset).
    pub(super) fn accept(
        &mut self,
        fetched: &FetchedPartition,
        context: FetchContext,
    ) -> Result<Option<Append>, Fault> {
        if let Some(code) = fetched.error {
            self.was_out_of_range = code == ErrorCode::OffsetOutOfRange;
            let message = SourceError::Refused {
                api: KafkaApi::Fetch,
                code,
            }
            .to_string();
            return Err(match code {
                ErrorCode::CorruptMessage => self.corrupt(self.fetch_offset(), message),
                _ => message.into(),
            });
        }
        if let Some(offset) = fetched.diverging_offset {
            return Err(Fault::Stop(Stop::Diverged(offset)));
        }
        if let Some(bytes) = fetched.refused_bytes {
            return Err(Fault::Stop(Stop::too_large(self.fetch_offset(), bytes)));
        }
        // Only a resumption finds the transactions that are open before a new gap.
        if fetched.log_start_offset > Some(self.next.max(self.source.start)) {
            return Err(Fault::Retry(None));
        }
        self.source.start = fetched.log_start_offset.unwrap_or(self.source.start);
        self.source.end = fetched.high_watermark.unwrap_or(self.source.end);
        if !self.overlaps_source() || self.is_empty() {
            // The mirror keeps no record whose tombstone or marker it could have missed.
            (self.caught_up_at, self.milestone) = (context.now, None);
        }

        if let Some(mut search) = self.search.take() {
            let first = BatchView::parse(&fetched.records).ok();
            if let Some((batch, _)) = &first {
                search.narrow(batch.base_offset());
            }
            let is_gap_known = first.is_some() || self.source.start == self.source.end;
            if !(is_gap_known && search.is_done()) {
                return self.read_ahead(search, &fetched.records, context);
            }
        }

        let (mut end, mut bytes, mut epochs) = (self.next, 0, Vec::new());
        let (mut epoch, mut first_offset) = (context.last_epoch, None);
        // A fault after the first batch is met again by the next fetch.
        for batch in split_batches(&fetched.records) {
            let batch = match self.check(batch, &fetched.records[bytes..], end, context) {
                Ok(Some(batch)) => batch,
                Err(Stop::Corrupt(offset, cause)) if bytes == 0 => {
                    return Err(self.corrupt(offset, cause));
                }
                Err(stop) if bytes == 0 => return Err(Fault::Stop(stop)),
                Ok(None) | Err(_) => break,
            };
            if bytes > 0
                && self
                    .append_limit
                    .is_some_and(|it| bytes + batch.size_in_bytes() > it)
            {
                break;
            }
            if batch.partition_leader_epoch() > epoch {
                epoch = batch.partition_leader_epoch();
                epochs.extend(epoch.map(|it| (end, it)));
            }
            first_offset.get_or_insert(batch.base_offset());
            (end, bytes) = (batch.next_offset(), bytes + batch.size_in_bytes());
        }
        self.fetched_epoch = self.fetched_epoch.max(epoch);
        self.reached(context.now);
        Ok(match first_offset {
            Some(first) => Some(Append {
                batches: fetched.records.slice(..bytes),
                epochs,
                ..self.advance(first, end)
            }),
            None => self.follow_start(),
        })
    }

    /// Continues the search, and returns its markers once it is done.
    fn read_ahead(
        &mut self,
        mut search: Box<MarkerSearch>,
        records: &[u8],
        context: FetchContext,
    ) -> Result<Option<Append>, Fault> {
        // A producer's next commit would reveal the records whose abort marker is lost. So the
        // mirror first deletes its records, as the source has.
        if !records.is_empty() && !self.is_empty() {
            self.search = Some(search);
            return Ok(Some(self.delete_all()));
        }
        let mut bytes = 0;
        for batch in split_batches(records) {
            match self.check(batch, &records[bytes..], self.next, context) {
                Ok(Some(batch)) => {
                    search.pass(&batch);
                    bytes += batch.size_in_bytes();
                }
                Err(Stop::Corrupt(_, cause)) if bytes == 0 => {
                    return Err(self.corrupt(search.offset, cause));
                }
                Err(stop) if bytes == 0 => return Err(Fault::Stop(stop)),
                Ok(None) | Err(_) => break,
            }
            if search.is_done() {
                return Ok(Some(Append {
                    batches: search.markers(),
                    ..self.advance(search.gap_end, search.gap_end)
                }));
            }
        }
        self.search = Some(search);
        self.reached(context.now);
        Ok(None)
    }

    /// An append that only moves the mirror's log start to its end.
    fn delete_all(&self) -> Append {
        Append {
            expected_end: self.next,
            source: Log {
                start: self.next,
                end: self.source.end,
            },
            batches: Bytes::new(),
            epochs: Vec::new(),
            skipped: None,
        }
    }

    /// Checks the batch at the start of `bytes`, which follows `end`. `None` if it is cut off.
    fn check<'a>(
        &self,
        batch: Result<BatchView<'a>, BatchError>,
        bytes: &[u8],
        end: Offset,
        context: FetchContext,
    ) -> Result<Option<BatchView<'a>>, Stop> {
        let offset = end.max(self.source.start);
        let corrupt = |error: BatchError| Stop::Corrupt(offset, error.to_string());
        let batch = match batch {
            Ok(batch) => batch,
            Err(_) if matches!(bytes.get(MAGIC_POSITION), Some(0 | 1)) => {
                return Err(Stop::OldFormat(offset));
            }
            Err(BatchError::Truncated { .. }) if !context.is_alone => return Ok(None),
            Err(error) => return Err(corrupt(error)),
        };
        // The target checks every CRC, but does not say which batches were intact.
        if self.corrupt_attempts > 0 {
            batch.verify_crc().map_err(corrupt)?;
        }
        if batch.base_offset() < end {
            return Err(Stop::Diverged(batch.base_offset()));
        }
        let is_late = context
            .delete_retention
            .is_some_and(|it| context.now - self.caught_up_at > it)
            || Some(self.caught_up_at) < context.tombstone_horizon;
        if is_late
            && (batch.base_offset() > offset
                || batch.record_count() <= batch.last_offset_delta().unsigned_abs())
        {
            return Err(Stop::Compacted(offset));
        }
        Ok(Some(batch))
    }

    /// An append without batches, if the mirror's log start is below the source's.
    pub(super) fn follow_start(&mut self) -> Option<Append> {
        let Log { start, end } = self.source;
        // A start beyond the mirror's end comes with its batch, which may begin below it.
        let is_due = start > self.mirror.start
            && self.search.is_none()
            && self.next == self.mirror.end
            && (start <= self.next || start == end);
        is_due.then(|| self.advance(start, self.next))
    }

    fn advance(&mut self, first_offset: Offset, end: Offset) -> Append {
        let expected_end = std::mem::replace(&mut self.next, end);
        if self.source.start == self.source.end {
            self.next = end.max(self.source.end);
        }
        let skipped = Skipped {
            start_offset: expected_end,
            end_offset: first_offset.min(self.source.start),
            at: None,
        };
        let has_followed = self.has_followed || expected_end > Offset::ZERO;
        Append {
            expected_end,
            source: self.source,
            batches: Bytes::new(),
            epochs: Vec::new(),
            skipped: (has_followed && skipped.end_offset > expected_end).then_some(skipped),
        }
    }

    /// Notes a fetch without an error. A session's response omits a partition that has not changed.
    pub(super) fn reached(&mut self, now: Millis) {
        self.reached_at = Some(now);
        let is_complete = self.mirror.end >= self.source_end();
        if is_complete {
            (self.milestone, self.backoff) = (None, Duration::ZERO);
        }
        if let Some(search) = &self.search {
            if search.offset >= self.source.end {
                Failure::update(&mut self.failure, Some(search.obstacle()), now);
            }
        } else if is_complete || !(self.has_append_failed || self.is_starved()) {
            self.failure = None;
        }
        self.milestone.get_or_insert((now, self.source_end()));
        self.pass_milestone();
    }

    fn pass_milestone(&mut self) {
        if let Some((time, _)) = self.milestone.take_if(|it| it.1 <= self.mirror.end) {
            self.caught_up_at = self.caught_up_at.max(time);
        }
        if let Some((time, _)) = self.awaited.take_if(|it| it.1 <= self.mirror.end) {
            self.complete_at = Some(time);
        }
    }

    /// Takes the target's response to an append of `batches`.
    pub(super) fn appended(
        &mut self,
        result: &MirrorAppended,
        batches: &[u8],
    ) -> Result<(), Fault> {
        self.has_append_failed = result.error != ErrorCode::None;
        let offset = self.mirror.end.max(self.source.start);
        match result.error {
            ErrorCode::None => {
                self.mirror = Log {
                    start: result.log_start_offset,
                    end: result.end_offset.max(self.mirror.end),
                };
                (self.failure, self.backoff, self.corrupt_attempts) = (None, Duration::ZERO, 0);
                self.pass_milestone();
                Ok(())
            }
            ErrorCode::CorruptMessage | ErrorCode::InvalidRecord => {
                Err(self.corrupt(offset, describe(result)))
            }
            ErrorCode::RecordListTooLarge | ErrorCode::MessageTooLarge => {
                if split_batches(batches).nth(1).is_none() {
                    return Err(Fault::Stop(Stop::TooLarge(offset, describe(result))));
                }
                (self.append_limit, self.backoff) = (Some(batches.len() / 2), Duration::ZERO);
                Err(Fault::Retry(None))
            }
            _ => Err(target_fault(result)),
        }
    }

    fn corrupt(&mut self, offset: Offset, cause: String) -> Fault {
        self.corrupt_attempts = self.corrupt_attempts.saturating_add(1);
        match self.corrupt_attempts < CORRUPT_ATTEMPTS {
            true => cause.into(),
            false => Fault::Stop(Stop::Corrupt(offset, cause)),
        }
    }
}

pub(super) fn target_fault(result: &MirrorAppended) -> Fault {
    match result.error {
        // Another copier was first, or the topic has just been promoted.
        ErrorCode::OffsetOutOfRange | ErrorCode::PolicyViolation => Fault::Retry(None),
        _ => format!("cannot append to the mirror: {}", describe(result)).into(),
    }
}

fn describe(result: &MirrorAppended) -> String {
    let message = result.error_message.as_deref();
    message.unwrap_or(result.error.message()).to_owned()
}
