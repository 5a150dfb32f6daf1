//! Checks for Fetch, ListOffsets and DeleteRecords.

use corelog_protocol::{DeleteUntil, ErrorCode, IsolationLevel, LeaderEpoch, Offset};
use corelog_types::ApiError;

use super::Replica;
use super::role::{Role, RoleGeneration};
use crate::partition::assignment::not_leader;
use crate::partition::canary::{Canary, is_planted};
use crate::partition::request::PartitionOffsets;

/// The fields of a fetch that determine its readable range.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadRequest {
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    pub(crate) last_fetched_epoch: Option<LeaderEpoch>,
    pub(crate) fetch_offset: Offset,
    pub(crate) isolation: IsolationLevel,
}

/// The result of validating a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadDecision {
    /// Read up to `until`.
    Read { until: Offset },
    /// The consumer has diverged from this log: the last common epoch, and its end offset here.
    Diverged { epoch: LeaderEpoch, end: Offset },
}

/// All of a replica's state that a fetch's result depends on, except its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadableState {
    pub(crate) offsets: PartitionOffsets,
    role_generation: RoleGeneration,
    serves_reads: bool,
    /// A running count of the bytes below the high watermark. Only a leader has one, and only from
    /// the start of its epoch.
    readable_bytes: Option<u64>,
}

impl ReadableState {
    /// Whether at most more records have become readable, so that fetch positions stay valid.
    pub(crate) fn extends(&self, before: &Self) -> bool {
        let (now, then) = (&self.offsets, &before.offsets);
        self.role_generation == before.role_generation
            && self.serves_reads == before.serves_reads
            && now.leader_epoch == then.leader_epoch
            && now.log_start_offset == then.log_start_offset
            && now.high_watermark >= then.high_watermark
            && now.last_stable_offset >= then.last_stable_offset
    }

    /// The bytes that have become readable, if the replica has counted any.
    pub(crate) fn bytes_since(&self, before: &Self, isolation: IsolationLevel) -> Option<usize> {
        let count = |state: &Self| {
            let reads_all = state.offsets.read_end(isolation) == state.offsets.high_watermark;
            state.readable_bytes.filter(|_| reads_all)
        };
        let bytes = count(self)?.checked_sub(count(before)?)?;
        usize::try_from(bytes).ok().filter(|bytes| *bytes > 0)
    }
}

impl<P> Replica<P> {
    /// Validates a fetch on the leader and returns its readable range.
    ///
    /// `end_of_epoch` is `LeaderEpochs::end_for_consumer`.
    pub(crate) fn check_read(
        &self,
        request: ReadRequest,
        end_of_epoch: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> Result<ReadDecision, ApiError> {
        self.check_leads()?;
        self.check_leader_epoch(request.leader_epoch)?;
        self.check_log_end_settled()?;
        self.bound_read(request, end_of_epoch)
    }

    /// Like [`Replica::check_read`], but a follower may serve the fetch up to its own high
    /// watermark (KIP-392).
    ///
    /// A follower's log may be shorter than the leader's at both ends, and OFFSET_OUT_OF_RANGE
    /// makes a consumer reset its position. So that error is returned only for offsets that the
    /// leader has deleted too; otherwise the consumer is redirected to the leader.
    pub(crate) fn check_follower_read(
        &self,
        request: ReadRequest,
        end_of_epoch: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> Result<ReadDecision, ApiError> {
        let follower = match &self.role {
            Role::Follower(follower) if self.closed.is_none() && follower.agrees() => follower,
            _ => return self.check_read(request, end_of_epoch),
        };
        self.check_leader_epoch(request.leader_epoch)?;
        let (from, start) = (request.fetch_offset, follower.leader_log_start());
        if from < start {
            return Err(ApiError::new(
                ErrorCode::OffsetOutOfRange,
                format!("offset {from} is below the log start offset {start}"),
            ));
        }
        match self.bound_read(request, end_of_epoch) {
            // Only the leader reads from the store.
            Ok(read @ ReadDecision::Read { .. }) if from >= self.log_start_offset => Ok(read),
            Ok(_) | Err(_) => Err(not_leader(follower.leader())),
        }
    }

    fn bound_read(
        &self,
        request: ReadRequest,
        end_of_epoch: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> Result<ReadDecision, ApiError> {
        if let Some(last_fetched) = request.last_fetched_epoch
            && request.fetch_offset >= self.readable_start()
        {
            let Some((epoch, end)) = end_of_epoch(last_fetched) else {
                return Err(ApiError::new(
                    ErrorCode::OffsetOutOfRange,
                    format!(
                        "offset {} follows a record of leader epoch {last_fetched}, and this log \
                         has had no leader after epoch {}: the records that the consumer read are \
                         not in this log",
                        request.fetch_offset, self.leader_epoch
                    ),
                ));
            };
            if epoch < last_fetched || end < request.fetch_offset {
                return Ok(ReadDecision::Diverged { epoch, end });
            }
        }
        let from = request.fetch_offset;
        // An offset between the high watermark and the log end offset is valid: the previous leader
        // may have exposed it. OFFSET_OUT_OF_RANGE would make the consumer reset its position.
        if from < self.readable_start() || from > self.log_end_offset {
            return Err(self.out_of_range(from));
        }
        let until = self.offsets().read_end(request.isolation).max(from);
        Ok(ReadDecision::Read { until })
    }

    /// Validates a ListOffsets request and returns the end of the readable range.
    pub(crate) fn check_query(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        isolation: IsolationLevel,
    ) -> Result<Offset, ApiError> {
        self.check_leads()?;
        self.check_leader_epoch(leader_epoch)?;
        self.check_log_end_settled()?;
        Ok(self.offsets().read_end(isolation))
    }

    /// Validates a ListOffsets request that a follower may serve too, once its log matches the
    /// leader's.
    pub(crate) fn check_replica_query(
        &self,
        leader_epoch: Option<LeaderEpoch>,
    ) -> Result<(), ApiError> {
        match &self.role {
            Role::Follower(follower) if self.closed.is_none() && follower.agrees() => {}
            _ => self.check_leads()?,
        }
        self.check_leader_epoch(leader_epoch)
    }

    /// Fails with OFFSET_NOT_AVAILABLE until a new leader's high watermark reaches its epoch's
    /// start offset. Before that, the latest offset could appear to move backwards (KIP-207).
    pub(crate) fn check_end_is_known(&self) -> Result<(), ApiError> {
        let is_known = |start| start <= self.high_watermark || is_planted(Canary::EndListedEarly);
        match self.is_single_replica || self.epoch_start().is_some_and(is_known) {
            true => Ok(()),
            false => Err(ApiError::new(
                ErrorCode::OffsetNotAvailable,
                "the leader is new, and its high watermark has not caught up yet: try again",
            )),
        }
    }

    /// Validates a DeleteRecords request and returns the new log start offset. It cannot exceed the
    /// high watermark, so only committed, readable records are deleted.
    pub(crate) fn check_deletion(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        until: DeleteUntil,
    ) -> Result<Offset, ApiError> {
        self.check_leads()?;
        self.check_leader_epoch(leader_epoch)?;
        self.check_log_end_settled()?;
        if self.leads_mirror() {
            return Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "the topic is a read-only mirror: delete the records in its source, or promote it",
            ));
        }
        if !self.deletes {
            return Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "the topic's cleanup.policy does not hold `delete`: its records are only \
                 compacted, and DeleteRecords cannot delete them",
            ));
        }
        if let DeleteUntil::Offset(offset) = until
            && offset <= self.high_watermark
        {
            return Ok(offset);
        }
        self.check_end_is_known()?;
        match until {
            DeleteUntil::HighWatermark => Ok(self.high_watermark),
            DeleteUntil::Offset(offset) => Err(ApiError::new(
                ErrorCode::OffsetOutOfRange,
                format!(
                    "the log cannot start at offset {offset}: it can start from {} up to the high \
                     watermark {}",
                    self.readable_start(),
                    self.high_watermark
                ),
            )),
        }
    }

    pub(crate) fn out_of_range(&self, offset: Offset) -> ApiError {
        if offset < self.readable_start()
            && let Err(rejection) = self.check_start_is_settled(ErrorCode::NotLeaderOrFollower)
        {
            return rejection;
        }
        ApiError::new(
            ErrorCode::OffsetOutOfRange,
            format!(
                "offset {offset} is outside the readable range {} to {}",
                self.readable_start(),
                self.high_watermark
            ),
        )
    }

    pub(crate) fn readable_state(&self) -> ReadableState {
        let matches_leader = match &self.role {
            Role::Leader(_) => true,
            Role::Follower(follower) => follower.agrees(),
        };
        let is_counted = self
            .epoch_start()
            .is_some_and(|it| it <= self.high_watermark);
        ReadableState {
            offsets: self.offsets(),
            role_generation: self.role_generation,
            serves_reads: matches_leader && self.closed.is_none(),
            readable_bytes: is_counted.then_some(self.readable_bytes),
        }
    }
}
