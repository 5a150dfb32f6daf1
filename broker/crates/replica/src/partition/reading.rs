//! Fetch and ListOffsets. Both bypass the mailbox: they get their upper bound from the replica and
//! read the log directly.

use std::time::Duration;

use corelog_log::{Portion, ReadBatches, ReadError};
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::{ErrorCode, IsolationLevel, Offset, OffsetQuery, Timestamp};
use corelog_runtime::now;
use corelog_types::Refusal;

use super::certainty::Confidence;
use super::replica::{ReadDecision, ReadRequest};
use super::request::{
    FetchCommand, FetchOutcome, Fetched, FetchedData, ListOffsetsCommand, ListOffsetsOutcome,
    ListedOffset, OffsetQuestion, Outcome,
};
use super::{Partition, Shared, next_offset, waiting_fetch};

/// Minimum interval between a partition's logged read errors, since consumers retry without
/// backoff.
const READ_ERROR_INTERVAL: Duration = Duration::from_secs(60);

/// Which replicas may serve a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Leader,
    AnyReplica,
}

impl Partition {
    /// Reads whole batches, waiting for `min_bytes` until the deadline.
    pub async fn fetch(&self, command: FetchCommand) -> FetchOutcome {
        self.fetch_from(Source::Leader, command).await
    }

    #[doc(hidden)]
    pub async fn fetch_from(&self, source: Source, command: FetchCommand) -> FetchOutcome {
        let shared = &self.shared;
        shared.metrics.fetch_requests.add(1);
        let mut waited = false;
        loop {
            let (decision, marks, tenure) = {
                let replica = shared.replica.borrow();
                let request = ReadRequest {
                    leader_epoch: command.leader_epoch,
                    last_fetched_epoch: command.last_fetched_epoch,
                    fetch_offset: command.fetch_offset,
                    isolation: command.isolation,
                };
                let end_of = |epoch| shared.with_leader_epochs(|epochs| epochs.end_of(epoch));
                let decision = match source {
                    Source::Leader => replica.check_read(request, end_of),
                    Source::AnyReplica => replica.check_near_read(request, end_of),
                };
                (decision, replica.marks(), replica.tenure())
            };
            let (until, more) = match shared.weigh(decision, command.fetch_offset) {
                Err(refusal) => return shared.refused(refusal),
                Ok(ReadDecision::Diverged { epoch, end }) => {
                    let fetched = Fetched {
                        diverging_epoch: Some((epoch, end)),
                        ..Fetched::default()
                    };
                    return Outcome::ok(fetched, marks);
                }
                Ok(ReadDecision::Read { until, more }) => (until, more),
            };
            let read = shared.read(&command, until).await;
            // If the role changed, the log may have been truncated during the read.
            let still_leads = shared.replica.borrow().check_tenure(tenure);
            let (read, aborted) = match still_leads.and(read) {
                Ok(read) => read,
                Err(refusal) => {
                    shared.note_if_damaged(&refusal);
                    return shared.refused(refusal);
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
            waiting_fetch::wait(shared, more.bytes(missing), command.deadline).await;
            waited = true;
        }
    }

    pub(crate) async fn list_offsets(&self, command: ListOffsetsCommand) -> ListOffsetsOutcome {
        let shared = &self.shared;
        let marks = self.marks();
        let until = {
            let replica = shared.replica.borrow();
            let until = replica.check_query(command.leader_epoch, command.isolation);
            until.and_then(|until| {
                shared.check_certain()?;
                match command.query {
                    OffsetQuestion::EpochEnd(_) => {}
                    OffsetQuestion::Listed(OffsetQuery::Earliest) => {
                        replica.check_start_is_settled(ErrorCode::OffsetNotAvailable)?;
                    }
                    _ => {
                        replica.check_end_is_known()?;
                        shared.check_not_quiet()?;
                    }
                }
                Ok(until)
            })
        };
        let until = match until {
            Ok(until) => until,
            Err(refusal) => return shared.refused(refusal),
        };
        let at = |offset, leader_epoch| ListedOffset {
            offset: Some(offset),
            timestamp: None,
            leader_epoch,
        };
        let listed = match command.query {
            OffsetQuestion::Listed(OffsetQuery::Earliest) => {
                let start = marks.log_start_offset;
                at(start, shared.with_leader_epochs(|epochs| epochs.at(start)))
            }
            OffsetQuestion::Listed(OffsetQuery::Latest) => at(
                until,
                shared.with_leader_epochs(|epochs| epochs.of_the_next_record()),
            ),
            OffsetQuestion::EpochEnd(epoch) => {
                let found = shared.with_leader_epochs(|epochs| epochs.end_of(epoch));
                ListedOffset {
                    offset: found.map(|(_, end)| end),
                    timestamp: None,
                    leader_epoch: found.map(|(epoch, _)| epoch),
                }
            }
            OffsetQuestion::Listed(OffsetQuery::Timestamp(timestamp)) => {
                match shared.found(shared.log.find_timestamp(timestamp, until).await) {
                    Ok(found) => found,
                    Err(refusal) => return shared.refused(refusal),
                }
            }
            OffsetQuestion::LargestTimestamp => {
                match shared.found(shared.log.find_largest_timestamp(until).await) {
                    Ok(found) => found,
                    Err(refusal) => return shared.refused(refusal),
                }
            }
        };
        Outcome::ok(listed, marks)
    }
}

impl Shared {
    /// Without a lease, a replica still serves the records it has. But it redirects a consumer
    /// rather than report divergence or OFFSET_OUT_OF_RANGE, or leave it waiting while the log
    /// grows elsewhere.
    fn weigh(
        &self,
        decision: Result<ReadDecision, Refusal>,
        from: Offset,
    ) -> Result<ReadDecision, Refusal> {
        match decision {
            Ok(ReadDecision::Read { until, .. })
                if until == from && self.confidence() == Confidence::InDoubt =>
            {
                Err(self.in_doubt())
            }
            Ok(read @ ReadDecision::Read { .. }) => Ok(read),
            Ok(diverged) => self.check_certain().map(|()| diverged),
            Err(refusal) => Err(self.unless_in_doubt(refusal)),
        }
    }

    /// Converts the result of a timestamp search.
    fn found(
        &self,
        searched: Result<Option<(Timestamp, Offset)>, ReadError>,
    ) -> Result<ListedOffset, Refusal> {
        let found = searched.map_err(|error| self.log_and_refuse(&error));
        let found = found.inspect_err(|refusal| self.note_if_damaged(refusal))?;
        let Some((timestamp, offset)) = found else {
            return Ok(ListedOffset::default());
        };
        Ok(ListedOffset {
            offset: Some(offset),
            timestamp: Some(timestamp),
            leader_epoch: self.with_leader_epochs(|epochs| epochs.at(offset)),
        })
    }

    async fn read(
        &self,
        command: &FetchCommand,
        until: Offset,
    ) -> Result<(Option<ReadBatches>, Vec<AbortedTransaction>), Refusal> {
        if command.fetch_offset == until || command.max_bytes == 0 {
            return Ok((None, Vec::new()));
        }
        let portion = Portion {
            room: command.room,
            min_bytes: command.min_bytes,
            max_bytes: command.max_bytes,
            may_exceed: command.may_exceed,
        };
        let from = command.fetch_offset;
        let read = match command.isolation {
            IsolationLevel::ReadCommitted => self.log.read_committed(portion, from, until).await,
            IsolationLevel::ReadUncommitted => {
                let read = self.log.read_portion(portion, from, until).await;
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
            Err(error) => Err(self.log_and_refuse(&error)),
        }
    }

    /// Kafka's protocol gives a consumer only the error code, so the cause goes to the broker's log.
    fn log_and_refuse(&self, error: &ReadError) -> Refusal {
        let logged = self.read_error_logged.get();
        let is_due = logged.is_none_or(|at| at.elapsed() >= READ_ERROR_INTERVAL);
        if is_due && !matches!(error, ReadError::OutOfRange { .. }) && !self.closing.get() {
            self.read_error_logged.set(Some(now()));
            let partition = self.log.folder().file_name().unwrap_or_default();
            tracing::error!(partition = %partition.display(), "a consumer's read has failed: {error}");
        }
        refuse_read(error)
    }
}

/// Whether the data ends before `until` because the next batch did not fit. Waiting for `min_bytes`
/// would then be pointless.
pub fn has_more(data: &FetchedData, until: Offset) -> bool {
    next_offset(data).is_some_and(|next| next < until)
}

#[warn(clippy::wildcard_enum_match_arm)]
pub(super) fn refuse_read(error: &ReadError) -> Refusal {
    let code = match error {
        ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        ReadError::Corrupt { .. } => ErrorCode::CorruptMessage,
        ReadError::Io { .. } => ErrorCode::KafkaStorageError,
        _ => ErrorCode::UnknownServerError,
    };
    Refusal::new(code, error.to_string())
}
