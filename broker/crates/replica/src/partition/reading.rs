//! Fetch and ListOffsets. Both bypass the mailbox: they get their upper bound from the replica and
//! read the log directly.

use std::ops::ControlFlow;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use corelog_log::{FetchPermit, LogSlice, ReadBatches, ReadCursor, ReadError, ReadLimits};
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::{ErrorCode, Offset, OffsetQuery, Timestamp};
use corelog_runtime::{Instant, now, timeout};
use corelog_types::ApiError;
use futures_util::future::{LocalBoxFuture, poll_immediate};

use super::leader_lease::LeaseState;
use super::replica::{ReadDecision, ReadRequest, RoleGeneration};
use super::request::{
    FetchCommand, FetchOutcome, Fetched, FetchedData, ListOffsetsCommand, ListOffsetsOutcome,
    ListedOffset, OffsetSpec, Outcome, PartitionOffsets,
};
use super::{Partition, PartitionInner, SLOW_IO_INTERVAL};

/// Minimum interval between a partition's logged read errors, since consumers retry without
/// backoff.
const READ_ERROR_INTERVAL: Duration = Duration::from_secs(60);

/// Which replicas may serve a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFrom {
    Leader,
    AnyReplica,
}

/// The result of a read that does not wait for records.
#[derive(Debug)]
#[non_exhaustive]
pub struct PartitionRead {
    pub outcome: FetchOutcome,
    /// An estimate of the readable bytes after those returned. 0 only if there are none.
    pub unread_bytes: usize,
    /// The records are in the store, and not in memory yet.
    pub(super) awaits_store: bool,
}

impl From<FetchOutcome> for PartitionRead {
    fn from(outcome: FetchOutcome) -> Self {
        Self {
            outcome,
            unread_bytes: 0,
            awaits_store: false,
        }
    }
}

/// What a valid fetch may read, and the offsets that its response reports.
#[derive(Clone, Copy)]
pub(super) struct ReadRange {
    from: Offset,
    pub(super) until: Offset,
    pub(super) offsets: PartitionOffsets,
}

impl Partition {
    /// Reads whole batches, waiting for `min_bytes` until the deadline.
    pub async fn fetch(&self, command: FetchCommand) -> FetchOutcome {
        let inner = &self.inner;
        inner.metrics.fetch_requests.add(1);
        while now() < command.deadline
            && let ControlFlow::Continue(range) = inner.check_fetch(ReadFrom::Leader, &command)
            && inner.bytes_between(range.from, range.until)
                < command.min_bytes.min(command.max_bytes)
        {
            let _ = timeout(command.deadline.duration_since(now()), self.changed()).await;
        }
        inner.read(ReadFrom::Leader, &command, None).await.outcome
    }

    /// With [`ReadFrom::AnyReplica`] the result describes this replica's own log, as for Kafka's
    /// debugging replica id: the latest offset is its log end offset, and no lease is needed.
    #[doc(hidden)]
    pub fn list_offsets_from(
        &self,
        source: ReadFrom,
        command: ListOffsetsCommand,
        asked: Instant,
    ) -> LocalBoxFuture<'_, ListOffsetsOutcome> {
        match source {
            ReadFrom::Leader => self.list_confirmed_offsets(command, asked),
            ReadFrom::AnyReplica => Box::pin(self.list_own_offsets(command, asked)),
        }
    }

    async fn list_own_offsets(
        &self,
        command: ListOffsetsCommand,
        asked: Instant,
    ) -> ListOffsetsOutcome {
        let inner = &self.inner;
        if let Err(rejection) = inner
            .replica
            .borrow()
            .check_replica_query(command.leader_epoch)
        {
            return inner.rejected(rejection);
        }
        let until = match command.query {
            OffsetSpec::Listed(OffsetQuery::Latest) => inner.log.log_end_offset(),
            // Uncommitted records could be truncated during a search.
            _ => self.offsets().high_watermark,
        };
        self.find_offset(command.query, until, asked).await
    }

    pub(crate) async fn list_offsets(
        &self,
        command: ListOffsetsCommand,
        asked: Instant,
    ) -> ListOffsetsOutcome {
        let inner = &self.inner;
        let until = {
            let replica = inner.replica.borrow();
            let until = replica.check_query(command.leader_epoch, command.isolation);
            until.and_then(|until| {
                inner.check_lease()?;
                match command.query {
                    OffsetSpec::EpochEnd(_) => {}
                    OffsetSpec::Listed(OffsetQuery::Earliest) => {
                        replica.check_start_is_settled(ErrorCode::OffsetNotAvailable)?;
                    }
                    _ => {
                        replica.check_end_is_known()?;
                        inner.check_lease_wait_over()?;
                    }
                }
                Ok(until)
            })
        };
        match until {
            Ok(until) => self.find_offset(command.query, until, asked).await,
            Err(rejection) => inner.rejected(rejection),
        }
    }

    async fn find_offset(
        &self,
        query: OffsetSpec,
        until: Offset,
        asked: Instant,
    ) -> ListOffsetsOutcome {
        let (inner, marks) = (&self.inner, self.offsets());
        let at = |offset, leader_epoch| ListedOffset {
            offset: Some(offset),
            timestamp: None,
            leader_epoch,
        };
        let listed = match query {
            OffsetSpec::Listed(OffsetQuery::Timestamp(time)) if inner.is_tiered() => {
                return self.find_in_both_tiers(Some(time), until, asked).await;
            }
            OffsetSpec::LargestTimestamp if inner.is_tiered() || inner.holds_deleted_records() => {
                return self.find_in_both_tiers(None, until, asked).await;
            }
            OffsetSpec::Listed(OffsetQuery::Earliest) => {
                let start = marks.log_start_offset;
                at(start, inner.with_leader_epochs(|epochs| epochs.at(start)))
            }
            OffsetSpec::Listed(OffsetQuery::Latest) => at(
                until,
                inner.with_leader_epochs(|epochs| epochs.next_record_epoch()),
            ),
            OffsetSpec::EpochEnd(epoch) => {
                let found =
                    inner.with_reader_epochs(|it| it.end_for_consumer(epoch, &inner.mirror));
                ListedOffset {
                    offset: found.map(|(_, end)| end),
                    timestamp: None,
                    leader_epoch: found.map(|(epoch, _)| epoch),
                }
            }
            OffsetSpec::Listed(OffsetQuery::Timestamp(timestamp)) => {
                let search = pin!(inner.log.find_timestamp(timestamp, until));
                match inner
                    .unless_deposed(search)
                    .await
                    .and_then(|it| inner.found(it))
                {
                    Ok(found) => found,
                    Err(rejection) => return inner.rejected(rejection),
                }
            }
            OffsetSpec::LargestTimestamp => {
                let search = pin!(inner.log.find_largest_timestamp(until));
                match inner
                    .unless_deposed(search)
                    .await
                    .and_then(|it| inner.found(it))
                {
                    Ok(found) => found,
                    Err(rejection) => return inner.rejected(rejection),
                }
            }
        };
        Outcome::ok(listed, marks)
    }

    async fn find_in_both_tiers(
        &self,
        time: Option<Timestamp>,
        until: Offset,
        asked: Instant,
    ) -> ListOffsetsOutcome {
        let inner = &self.inner;
        let mut search = Box::pin(inner.find_tiered_timestamp(time, until, asked));
        let searched = inner.unless_deposed(search.as_mut()).await.flatten();
        match searched.and_then(|it| inner.found(it)) {
            Ok(found) => Outcome::ok(found, self.offsets()),
            Err(rejection) => inner.rejected(rejection),
        }
    }
}

impl PartitionInner {
    /// Whether a segment's largest timestamp may be that of a deleted record.
    fn holds_deleted_records(&self) -> bool {
        let start = self.log.log_start_offset();
        self.log
            .segments()
            .first()
            .is_some_and(|it| it.base_offset < start)
    }

    pub(super) async fn unless_deposed<T>(
        &self,
        mut read: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T, ApiError> {
        let role_generation = self.replica.borrow().role_generation();
        // A fetch may read its partitions one after the other, and must not wait an interval for each.
        // Nor for a grace period, which each partition begins when it first checks its lease.
        if self.shard_log.stalled_for() >= SLOW_IO_INTERVAL {
            if let Some(output) = poll_immediate(read.as_mut()).await {
                return Ok(output);
            }
            self.check_lease()?;
        }
        loop {
            if let Ok(output) = timeout(SLOW_IO_INTERVAL, read.as_mut()).await {
                return Ok(output);
            }
            self.check_still_serves(role_generation)?;
        }
    }

    /// Fails a slow read once the role has changed or the lease has expired. Otherwise a hung disk
    /// would keep the consumer from the new leader.
    fn check_still_serves(&self, since: RoleGeneration) -> Result<(), ApiError> {
        self.replica.borrow().check_role_generation(since)?;
        match self.lease_state() {
            LeaseState::Expired => Err(self.lease_expired()),
            _ => Ok(()),
        }
    }

    /// Without a lease, a replica still serves the records it has. But it redirects a consumer
    /// rather than report divergence or OFFSET_OUT_OF_RANGE, or leave it waiting while the log
    /// grows elsewhere.
    fn apply_lease(
        &self,
        decision: Result<ReadDecision, ApiError>,
        from: Offset,
    ) -> Result<ReadDecision, ApiError> {
        match decision {
            Ok(ReadDecision::Read { until })
                if until == from && self.lease_state() == LeaseState::Expired =>
            {
                Err(self.lease_expired())
            }
            Ok(read @ ReadDecision::Read { .. }) => Ok(read),
            // An append from before the promotion is still moving the end of the copied batches.
            Ok(_) if self.epoch_start_pending.get() && self.mirror.get().is_some() => {
                Err(ApiError::new(
                    ErrorCode::NotLeaderOrFollower,
                    "the leader is new, and is not ready yet: try again",
                ))
            }
            Ok(diverged) => self.check_lease().map(|()| diverged),
            Err(rejection) => Err(self.unless_lease_expired(rejection)),
        }
    }

    /// Converts the result of a timestamp search.
    fn found(
        &self,
        searched: Result<Option<(Timestamp, Offset)>, ReadError>,
    ) -> Result<ListedOffset, ApiError> {
        let found = searched.map_err(|error| self.log_and_reject(&error))?;
        let Some((timestamp, offset)) = found else {
            return Ok(ListedOffset::default());
        };
        Ok(ListedOffset {
            offset: Some(offset),
            timestamp: Some(timestamp),
            leader_epoch: self.with_leader_epochs(|epochs| epochs.at(offset)),
        })
    }

    /// Validates a fetch. Breaks with its response if there is an error or divergence.
    fn check_fetch(
        &self,
        source: ReadFrom,
        command: &FetchCommand,
    ) -> ControlFlow<FetchOutcome, ReadRange> {
        let from = command.fetch_offset;
        let request = ReadRequest {
            leader_epoch: command.leader_epoch,
            last_fetched_epoch: command.last_fetched_epoch,
            fetch_offset: from,
            isolation: command.isolation,
        };
        let replica = self.replica.borrow();
        let end_of = |epoch| self.with_reader_epochs(|it| it.end_for_consumer(epoch, &self.mirror));
        let decision = match source {
            ReadFrom::Leader => replica.check_read(request, end_of),
            ReadFrom::AnyReplica => replica.check_follower_read(request, end_of),
        };
        let offsets = replica.offsets();
        match self.apply_lease(decision, from) {
            Ok(ReadDecision::Read { until }) => ControlFlow::Continue(ReadRange {
                from,
                until,
                offsets,
            }),
            Ok(ReadDecision::Diverged { epoch, end }) => {
                let fetched = Fetched {
                    diverging_epoch: Some((epoch, end)),
                    ..Fetched::default()
                };
                ControlFlow::Break(Outcome::ok(fetched, offsets))
            }
            Err(rejection) => ControlFlow::Break(self.rejected(rejection)),
        }
    }

    /// Serves a tailing consumer. `Pending` if the read may have to wait for the disk or for memory.
    pub(super) fn try_read(
        &self,
        source: ReadFrom,
        command: &FetchCommand,
        cursor: &mut ReadCursor,
    ) -> Poll<PartitionRead> {
        let range = match self.check_fetch(source, command) {
            ControlFlow::Continue(range) => range,
            ControlFlow::Break(outcome) => return Poll::Ready(outcome.into()),
        };
        if range.from == range.until || command.max_bytes == 0 {
            return Poll::Ready(self.read_result(range, None, Vec::new()));
        }
        if self.is_remote(range.from) {
            let read = self.try_read_remote(command, range, FetchPermit::default());
            return read.map_or(Poll::Pending, Poll::Ready);
        }
        match self.log.try_read(
            limits(command),
            range.from,
            range.until,
            command.isolation,
            cursor,
        ) {
            None => Poll::Pending,
            read => Poll::Ready(self.read_result(range, read, Vec::new())),
        }
    }

    /// Reads what is there, from memory or from disk.
    pub(super) async fn read(
        &self,
        source: ReadFrom,
        command: &FetchCommand,
        memory_deadline: Option<Instant>,
    ) -> PartitionRead {
        let range = match self.check_fetch(source, command) {
            ControlFlow::Continue(range) => range,
            ControlFlow::Break(outcome) => return outcome.into(),
        };
        if range.from == range.until || command.max_bytes == 0 {
            return self.read_result(range, None, Vec::new());
        }
        if !self.is_remote(range.from) {
            match self
                .read_in_role(command, range.until, memory_deadline)
                .await
            {
                Ok((read, aborted)) => return self.read_result(range, read, aborted),
                // The local start has passed the offset during the read.
                Err(_) if self.is_remote(range.from) => {}
                Err(rejection) => return self.rejected(rejection).into(),
            }
        }
        self.read_remote(command, range, memory_deadline).await
    }

    fn read_result(
        &self,
        range: ReadRange,
        read: Option<ReadBatches>,
        aborted: Vec<AbortedTransaction>,
    ) -> PartitionRead {
        // A read that got no memory has no next offset.
        let next_offset = read
            .as_ref()
            .map_or(range.from, |it| it.next_offset.max(range.from));
        let mut unread_bytes = self.bytes_between(next_offset, range.until);
        if let Some(read) = read.as_ref().filter(|_| unread_bytes > 0)
            && let Some(LogSlice::Disk(_)) = read.slices.last()
        {
            // Where record sizes vary, the estimate for a segment can be far too low. That would
            // shorten the next read.
            unread_bytes = unread_bytes.max(2 * read.bytes);
        }
        let fetched = Fetched {
            data: read.map_or(FetchedData::Empty, FetchedData::Local),
            diverging_epoch: None,
            aborted,
        };
        PartitionRead {
            outcome: Outcome::ok(fetched, range.offsets),
            unread_bytes,
            awaits_store: false,
        }
    }

    /// The size of a range of offsets: exact within the tail, and 0 only for an empty range.
    pub(super) fn bytes_between(&self, from: Offset, until: Offset) -> usize {
        if from >= until {
            return 0;
        }
        let bytes = self
            .log
            .bytes_from(from)
            .saturating_sub(self.log.bytes_from(until));
        usize::try_from(bytes).unwrap_or(usize::MAX).max(1)
    }

    /// Fails if the role changes, since the log may then have been truncated during the read.
    async fn read_in_role(
        &self,
        command: &FetchCommand,
        until: Offset,
        memory_deadline: Option<Instant>,
    ) -> Result<(Option<ReadBatches>, Vec<AbortedTransaction>), ApiError> {
        let role_generation = self.replica.borrow().role_generation();
        let read = pin!(self.read_log(command, until, memory_deadline));
        let read = self.unless_deposed(read).await.flatten();
        self.replica
            .borrow()
            .check_role_generation(role_generation)?;
        read
    }

    async fn read_log(
        &self,
        command: &FetchCommand,
        until: Offset,
        memory_deadline: Option<Instant>,
    ) -> Result<(Option<ReadBatches>, Vec<AbortedTransaction>), ApiError> {
        let (from, isolation) = (command.fetch_offset, command.isolation);
        let read =
            self.log
                .read_for_consumer(limits(command), from, until, isolation, memory_deadline);
        match read.await {
            Ok((read, aborted)) => Ok((Some(read), aborted)),
            // The log start offset advanced during the read.
            Err(ReadError::OutOfRange { .. }) => {
                let replica = self.replica.borrow();
                Err((replica.not_leading()).unwrap_or_else(|| replica.out_of_range(from)))
            }
            Err(error) => Err(self.log_and_reject(&error)),
        }
    }

    /// Kafka's protocol gives a consumer only the error code, so the cause goes to the broker's log.
    fn log_and_reject(&self, error: &ReadError) -> ApiError {
        let logged = self.read_error_logged.get();
        let is_due = logged.is_none_or(|at| at.elapsed() >= READ_ERROR_INTERVAL);
        if is_due && !matches!(error, ReadError::OutOfRange { .. }) && !self.closing.get() {
            self.read_error_logged.set(Some(now()));
            let partition = self.log.dir().file_name().unwrap_or_default();
            tracing::error!(partition = %partition.display(), "a consumer's read has failed: {error}");
        }
        reject_read(error)
    }
}

fn limits(command: &FetchCommand) -> ReadLimits {
    ReadLimits {
        room: command.room,
        min_bytes: command.min_bytes,
        max_bytes: command.max_bytes,
        may_exceed: command.may_exceed,
    }
}

#[warn(clippy::wildcard_enum_match_arm)]
pub(super) fn reject_read(error: &ReadError) -> ApiError {
    let code = match error {
        ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        ReadError::Corrupt { .. } => ErrorCode::CorruptMessage,
        ReadError::Io { .. } => ErrorCode::KafkaStorageError,
        _ => ErrorCode::UnknownServerError,
    };
    ApiError::new(code, error.to_string())
}
