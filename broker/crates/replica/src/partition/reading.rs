//! Fetch and ListOffsets. Both bypass the mailbox: they get their upper bound from the replica and
//! read the log directly.

use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use corelog_log::{ReadBatches, ReadCursor, ReadError, ReadLimits};
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::{ErrorCode, IsolationLevel, Offset, OffsetQuery, Timestamp};
use corelog_runtime::{Instant, now, timeout};
use corelog_types::ApiError;
use futures_util::future::LocalBoxFuture;

use super::leader_lease::LeaseState;
use super::replica::{ReadDecision, ReadRequest, RoleGeneration};
use super::request::{
    FetchCommand, FetchOutcome, Fetched, FetchedData, ListOffsetsCommand, ListOffsetsOutcome,
    ListedOffset, OffsetSpec, Outcome,
};
use super::{Partition, PartitionInner, SLOW_IO_INTERVAL, delayed_fetch, next_offset};

/// Minimum interval between a partition's logged read errors, since consumers retry without
/// backoff.
const READ_ERROR_INTERVAL: Duration = Duration::from_secs(60);

/// Which replicas may serve a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFrom {
    Leader,
    AnyReplica,
}

impl Partition {
    /// Reads whole batches, waiting for `min_bytes` until the deadline.
    pub async fn fetch(&self, command: FetchCommand) -> FetchOutcome {
        self.read_until_deadline(ReadFrom::Leader, command, None)
            .await
    }

    /// A consumer's fetch. Unlike [`Partition::fetch`], it returns no records if it still waits for
    /// memory after its deadline.
    #[doc(hidden)]
    pub fn fetch_from(
        &self,
        source: ReadFrom,
        command: FetchCommand,
    ) -> impl Future<Output = FetchOutcome> {
        let memory_deadline = Some(command.deadline);
        self.read_until_deadline(source, command, memory_deadline)
    }

    async fn read_until_deadline(
        &self,
        source: ReadFrom,
        command: FetchCommand,
        memory_deadline: Option<Instant>,
    ) -> FetchOutcome {
        let inner = &self.inner;
        inner.metrics.fetch_requests.add(1);
        let mut waited = false;
        loop {
            let (decision, marks) = {
                let replica = inner.replica.borrow();
                let request = ReadRequest {
                    leader_epoch: command.leader_epoch,
                    last_fetched_epoch: command.last_fetched_epoch,
                    fetch_offset: command.fetch_offset,
                    isolation: command.isolation,
                };
                let end_of = |epoch| inner.with_leader_epochs(|epochs| epochs.end_of(epoch));
                let decision = match source {
                    ReadFrom::Leader => replica.check_read(request, end_of),
                    ReadFrom::AnyReplica => replica.check_follower_read(request, end_of),
                };
                (decision, replica.offsets())
            };
            let (until, more) = match inner.apply_lease(decision, command.fetch_offset) {
                Err(rejection) => return inner.rejected(rejection),
                Ok(ReadDecision::Diverged { epoch, end }) => {
                    let fetched = Fetched {
                        diverging_epoch: Some((epoch, end)),
                        ..Fetched::default()
                    };
                    return Outcome::ok(fetched, marks);
                }
                Ok(ReadDecision::Read { until, more }) => (until, more),
            };
            let read = match inner.try_read(&command, until) {
                Poll::Ready(read) => Ok((read, Vec::new())),
                // Boxed, so that a disk read does not enlarge every fetch's future.
                Poll::Pending => {
                    Box::pin(inner.read_in_role(&command, until, memory_deadline)).await
                }
            };
            let (read, aborted) = match read {
                Ok(read) => read,
                Err(rejection) => {
                    inner.report_if_corrupt(&rejection);
                    return inner.rejected(rejection);
                }
            };
            // A fetch waits at most once. Whatever ended the wait, return what is available.
            let bytes = read.as_ref().map_or(0, |read| read.bytes);
            let data = read.map_or(FetchedData::Empty, FetchedData::Local);
            let enough = bytes >= command.min_bytes.min(command.max_bytes);
            if enough || waited || now() >= command.deadline || has_more(&data, until) {
                return Outcome::ok(
                    Fetched {
                        data,
                        diverging_epoch: None,
                        aborted,
                    },
                    marks,
                );
            }
            drop(data);
            let missing = command.min_bytes.saturating_sub(bytes) as u64;
            delayed_fetch::wait(inner, more.bytes(missing), command.deadline).await;
            waited = true;
        }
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
            ReadFrom::AnyReplica => Box::pin(self.list_own_offsets(command)),
        }
    }

    async fn list_own_offsets(&self, command: ListOffsetsCommand) -> ListOffsetsOutcome {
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
        self.find_offset(command.query, until).await
    }

    pub(crate) async fn list_offsets(&self, command: ListOffsetsCommand) -> ListOffsetsOutcome {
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
            Ok(until) => self.find_offset(command.query, until).await,
            Err(rejection) => inner.rejected(rejection),
        }
    }

    async fn find_offset(&self, query: OffsetSpec, until: Offset) -> ListOffsetsOutcome {
        let (inner, marks) = (&self.inner, self.offsets());
        let at = |offset, leader_epoch| ListedOffset {
            offset: Some(offset),
            timestamp: None,
            leader_epoch,
        };
        let listed = match query {
            OffsetSpec::Listed(OffsetQuery::Earliest) => {
                let start = marks.log_start_offset;
                at(start, inner.with_leader_epochs(|epochs| epochs.at(start)))
            }
            OffsetSpec::Listed(OffsetQuery::Latest) => at(
                until,
                inner.with_leader_epochs(|epochs| epochs.next_record_epoch()),
            ),
            OffsetSpec::EpochEnd(epoch) => {
                let found = inner.with_leader_epochs(|epochs| epochs.end_of(epoch));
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
}

impl PartitionInner {
    async fn unless_deposed<T>(
        &self,
        mut read: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T, ApiError> {
        let role_generation = self.replica.borrow().role_generation();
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
            Ok(ReadDecision::Read { until, .. })
                if until == from && self.lease_state() == LeaseState::Expired =>
            {
                Err(self.lease_expired())
            }
            Ok(read @ ReadDecision::Read { .. }) => Ok(read),
            Ok(diverged) => self.check_lease().map(|()| diverged),
            Err(rejection) => Err(self.unless_lease_expired(rejection)),
        }
    }

    /// Converts the result of a timestamp search.
    fn found(
        &self,
        searched: Result<Option<(Timestamp, Offset)>, ReadError>,
    ) -> Result<ListedOffset, ApiError> {
        let found = searched.map_err(|error| self.log_and_reject(&error));
        let found = found.inspect_err(|rejection| self.report_if_corrupt(rejection))?;
        let Some((timestamp, offset)) = found else {
            return Ok(ListedOffset::default());
        };
        Ok(ListedOffset {
            offset: Some(offset),
            timestamp: Some(timestamp),
            leader_epoch: self.with_leader_epochs(|epochs| epochs.at(offset)),
        })
    }

    /// Serves a tailing consumer. `Pending` if the read may have to wait for the disk or for memory.
    fn try_read(&self, command: &FetchCommand, until: Offset) -> Poll<Option<ReadBatches>> {
        let from = command.fetch_offset;
        if from == until || command.max_bytes == 0 {
            return Poll::Ready(None);
        }
        match self.log.try_read(
            limits(command),
            from,
            until,
            command.isolation,
            &mut ReadCursor::default(),
        ) {
            None => Poll::Pending,
            read => Poll::Ready(read),
        }
    }

    /// Fails if the role changes, since the log may then have been truncated during the read.
    async fn read_in_role(
        &self,
        command: &FetchCommand,
        until: Offset,
        memory_deadline: Option<Instant>,
    ) -> Result<(Option<ReadBatches>, Vec<AbortedTransaction>), ApiError> {
        let role_generation = self.replica.borrow().role_generation();
        let read = pin!(self.read(command, until, memory_deadline));
        let read = self.unless_deposed(read).await.flatten();
        self.replica
            .borrow()
            .check_role_generation(role_generation)?;
        read
    }

    async fn read(
        &self,
        command: &FetchCommand,
        until: Offset,
        memory_deadline: Option<Instant>,
    ) -> Result<(Option<ReadBatches>, Vec<AbortedTransaction>), ApiError> {
        let portion = limits(command);
        let from = command.fetch_offset;
        let read = match command.isolation {
            IsolationLevel::ReadCommitted => {
                self.log
                    .read_committed_with_deadline(portion, from, until, memory_deadline)
                    .await
            }
            IsolationLevel::ReadUncommitted => {
                let read = self
                    .log
                    .read_with_deadline(portion, from, until, memory_deadline)
                    .await;
                read.map(|read| (read, Vec::new()))
            }
        };
        match read {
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

/// Whether the data ends before `until` because the next batch did not fit. Waiting for `min_bytes`
/// would then be pointless.
pub fn has_more(data: &FetchedData, until: Offset) -> bool {
    next_offset(data).is_some_and(|next| next < until)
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
