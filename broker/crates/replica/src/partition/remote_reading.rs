//! Fetch and ListOffsets below a tiered partition's local log start offset. A fetch never awaits
//! the object store: it gets what is in memory, and its session is woken when more has arrived.

use std::task::Poll;
use std::time::Duration;

use corelog_log::{FetchPermit, MemoryWait, ReadError};
use corelog_protocol::{ErrorCode, Offset, Timestamp};
use corelog_runtime::{Instant, sleep};
use corelog_types::ApiError;
use futures_util::future::LocalBoxFuture;

use super::canary::{Canary, is_planted};
use super::reading::{PartitionRead, ReadRange};
use super::request::{CopiedData, Fetched, FetchedData, ListedOffset, Outcome};
use super::tiering::RemoteBatches;
use super::{FetchCommand, Partition, PartitionInner};

/// The estimate of what is left to read in the store, which only has to fill the next fetch.
const UNREAD_BYTES: usize = 64 << 20;

/// The offsets that only a tiered partition has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TierOffset {
    /// KIP-405
    EarliestLocal,
    /// The last record in the store (KIP-1005).
    LatestTiered,
    /// The first record that is not (KIP-1023).
    EarliestPendingUpload,
}

impl Partition {
    /// Looks the offset up without the store.
    #[doc(hidden)]
    pub fn tier_offset(&self, wanted: TierOffset) -> ListedOffset {
        let (inner, range) = (&self.inner, self.inner.remote_range());
        let start = self.offsets().log_start_offset;
        let offset = match wanted {
            TierOffset::EarliestLocal => Some(start.max(inner.log.log_start_offset())),
            TierOffset::LatestTiered => range
                .filter(|it| it.start < it.end)
                .map(|it| Offset::new(it.end.get() - 1)),
            TierOffset::EarliestPendingUpload => Some(range.map_or(start, |it| it.end)),
        };
        let known = offset.and_then(|offset| inner.with_reader_epochs(|it| it.at(offset)));
        let recorded = offset.and(range).and_then(|it| it.last_epoch);
        ListedOffset {
            offset,
            timestamp: None,
            leader_epoch: known.or(recorded.filter(|_| wanted == TierOffset::LatestTiered)),
        }
    }
}

impl PartitionInner {
    /// Whether clients may read `offset`, and the store must serve it: the local log begins later,
    /// or has lost some of the uploaded records from there on.
    #[inline]
    pub(super) fn is_remote(&self, offset: Offset) -> bool {
        let has_lost = |offsets| {
            self.log
                .completeness
                .lost
                .borrow()
                .first_within(offsets)
                .is_some()
        };
        self.remote_range().is_some_and(|it| {
            it.start <= offset && (offset < self.log.log_start_offset() || has_lost(offset..it.end))
        })
    }

    /// The error is the size of the records, if the fetch must wait for that much memory.
    pub(super) fn try_read_remote(
        &self,
        command: &FetchCommand,
        range: ReadRange,
        permit: FetchPermit,
    ) -> Result<PartitionRead, usize> {
        let without_records = |unread_bytes, awaits_store| PartitionRead {
            outcome: Outcome::ok(Fetched::default(), range.offsets),
            unread_bytes,
            awaits_store,
        };
        let batches = match self.remote_batches(command, range.until) {
            Poll::Ready(Ok(batches)) => batches,
            Poll::Ready(Err(rejection)) => {
                return Ok(PartitionRead {
                    awaits_store: true,
                    ..self.rejected(rejection).into()
                });
            }
            Poll::Pending if is_planted(Canary::RemoteReadAwaited) => return Err(0),
            Poll::Pending => return Ok(without_records(0, true)),
        };
        let bytes = batches.slices.iter().map(|it| it.len()).sum();
        let memory = self.shard_log.fetch_memory();
        let permit = match memory.try_resize_permit(permit, bytes) {
            Some(permit) if bytes > 0 => permit,
            None if command.room == MemoryWait::Awaited => return Err(bytes),
            _ => return Ok(without_records(UNREAD_BYTES, false)),
        };
        // A copy, so that a slow consumer does not keep a whole download in memory.
        let copy = batches.slices.concat().into();
        let charge = self.shard_log.charge_copy(bytes);
        let fetched = Fetched {
            data: FetchedData::Forwarded(CopiedData::new(copy, permit, charge)),
            diverging_epoch: None,
            aborted: batches.aborted,
        };
        Ok(PartitionRead {
            outcome: Outcome::ok(fetched, range.offsets),
            unread_bytes: match self.is_remote(batches.next_offset) {
                true if batches.next_offset < range.until => UNREAD_BYTES,
                _ => self.bytes_between(batches.next_offset, range.until),
            },
            awaits_store: false,
        })
    }

    /// Like [`PartitionInner::try_read_remote`], but waits for the shard's fetch memory.
    pub(super) fn read_remote<'a>(
        &'a self,
        command: &'a FetchCommand,
        range: ReadRange,
        memory_deadline: Option<Instant>,
    ) -> LocalBoxFuture<'a, PartitionRead> {
        Box::pin(async move {
            let mut permit = FetchPermit::default();
            loop {
                let bytes = match self.try_read_remote(command, range, permit) {
                    Ok(read) => return read,
                    Err(bytes) => bytes,
                };
                if bytes == 0 && is_planted(Canary::RemoteReadAwaited) {
                    sleep(Duration::from_millis(10)).await;
                }
                let memory = self.shard_log.fetch_memory();
                let Some(acquired) = memory.acquire_bytes_until(bytes, memory_deadline).await
                else {
                    return PartitionRead {
                        unread_bytes: UNREAD_BYTES,
                        ..Outcome::ok(Fetched::default(), range.offsets).into()
                    };
                };
                permit = acquired;
            }
        })
    }

    fn remote_batches(
        &self,
        command: &FetchCommand,
        until: Offset,
    ) -> Poll<Result<RemoteBatches, ApiError>> {
        let (from, remote) = (command.fetch_offset, self.remote_log()?);
        match self.remote_range() {
            Some(range) if from >= range.end => Poll::Ready(Err(not_recorded(range.end))),
            Some(range) if from >= range.start => remote.read(command, until.min(range.end)),
            _ => Poll::Ready(Err(self.replica.borrow().out_of_range(from))),
        }
    }

    /// The last offset delta of the batch that begins at `offset`, if only the store has it.
    ///
    /// # Errors
    /// A retriable one until it is downloaded: the partition's other produces must not wait for that.
    pub(super) fn remote_offset_delta_at(&self, offset: Offset) -> Result<Option<i32>, ApiError> {
        if !self.is_remote(offset) {
            return Ok(None);
        }
        if let Some(range) = self.remote_range().filter(|it| it.end <= offset) {
            return Err(not_recorded(range.end));
        }
        match self.remote_log()?.last_offset_delta_at(offset) {
            Poll::Ready(found) => found,
            Poll::Pending => Err(ApiError::new(
                ErrorCode::RequestTimedOut,
                "the batch may be a retry, and its original is being read from the object store \
                 to check that: try again",
            )),
        }
    }

    /// Searches the store and then the log. `None` asks for the largest timestamp.
    pub(super) async fn find_tiered_timestamp(
        &self,
        timestamp: Option<Timestamp>,
        until: Offset,
        asked: Instant,
    ) -> Result<Result<Option<(Timestamp, Offset)>, ReadError>, ApiError> {
        let mut found = self.search_tiers(timestamp, until, asked).await?;
        if timestamp.is_some() || !matches!(found, Ok(None)) {
            return Ok(found);
        }
        // The largest timestamp of an object or segment is that of a record which is deleted, or
        // beyond `until`. So bisect for the largest that a search finds.
        let (mut low, mut high, mut sought) = (0, i64::MAX, 0);
        while low < high {
            match self
                .search_tiers(Some(Timestamp::new(sought)), until, asked)
                .await?
            {
                Ok(Some(record)) => {
                    low = record.0.get().max(sought).saturating_add(1);
                    found = Ok(Some(record));
                }
                Ok(None) => high = sought,
                Err(error) => return Ok(Err(error)),
            }
            sought = low.midpoint(high);
        }
        Ok(found)
    }

    /// For `None`, it seeks the largest timestamp that the objects and segments state.
    async fn search_tiers(
        &self,
        timestamp: Option<Timestamp>,
        until: Offset,
        asked: Instant,
    ) -> Result<Result<Option<(Timestamp, Offset)>, ReadError>, ApiError> {
        let log = &self.log;
        loop {
            let local_start = log.log_start_offset();
            let start = self.replica.borrow().offsets().log_start_offset;
            let offsets = start..local_start.min(until);
            let mut sought = timestamp;
            if sought.is_none() {
                for segment in log.segments().iter().filter(|it| it.end_offset > start) {
                    let largest = log.largest_timestamp(segment.base_offset).await;
                    sought = sought.max(largest.map(Timestamp::new));
                }
            }
            // A follower describes its own log.
            if !offsets.is_empty() && self.is_tiered() && self.replica.borrow().leads() {
                let remote = self.remote_log()?;
                if let Some(range) = self.remote_range().filter(|it| it.end < offsets.end) {
                    return Err(not_recorded(range.end));
                }
                if timestamp.is_none() {
                    sought = sought.max(remote.largest_timestamp(offsets.clone(), asked).await?);
                }
                if let Some(sought) = sought
                    && let Some(found) = remote.find_timestamp(sought, offsets, asked).await?
                {
                    return Ok(Ok(Some(found)));
                }
            }
            let Some(sought) = sought else {
                return Ok(Ok(None));
            };
            let found = log.find_timestamp_within(sought, start..until).await;
            // Otherwise the record may have left the disk between the two searches.
            if log.log_start_offset() == local_start {
                return Ok(found);
            }
        }
    }
}

/// The local start is beyond the recorded end only after a recovery of the metadata.
fn not_recorded(end: Offset) -> ApiError {
    let reason = format!(
        "the records from offset {end} on are only in the store, and the leader has not found them \
         there yet: try again"
    );
    ApiError::new(ErrorCode::KafkaStorageError, reason)
}
