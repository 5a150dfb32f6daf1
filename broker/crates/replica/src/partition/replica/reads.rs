//! Checks for Fetch, ListOffsets and DeleteRecords, and delayed fetches (Kafka's fetch purgatory).

use corelog_protocol::{DeleteUntil, ErrorCode, IsolationLevel, LeaderEpoch, Offset};
use corelog_runtime::Instant;
use corelog_types::ApiError;

use super::role::Role;
use super::{Completions, Replica};
use crate::partition::assignment::not_leader;
use crate::partition::canary::{Canary, is_planted};

/// Limit on delayed fetches per partition. Further ones return immediately with the available data,
/// which the protocol allows.
pub(crate) const MAX_WAITING_FETCHES: usize = 16_384;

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
    Read { until: Offset, more: FetchCondition },
    /// The consumer has diverged from this log: the last common epoch, and its end offset here.
    Diverged { epoch: LeaderEpoch, end: Offset },
}

/// The condition that completes a delayed fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchCondition {
    /// The value that the replica's `readable_bytes` must reach. `None` if an open transaction
    /// blocks the consumer, since its data is already below the high watermark.
    readable_bytes: Option<u64>,
    /// For read_committed: the offset that the last stable offset must exceed.
    stable_beyond: Option<Offset>,
}

impl FetchCondition {
    /// Raises the threshold by `missing` bytes.
    pub(crate) fn bytes(self, missing: u64) -> Self {
        Self {
            readable_bytes: self.readable_bytes.map(|bytes| bytes + missing),
            ..self
        }
    }

    /// A follower does not count bytes, so any newly readable record completes the fetch.
    pub(super) fn is_satisfied_on_follower(
        self,
        has_risen: bool,
        last_stable_offset: Offset,
    ) -> bool {
        (self.stable_beyond).map_or(has_risen, |it| it < last_stable_offset)
    }

    pub(super) fn is_satisfied(self, readable_bytes: u64, last_stable_offset: Offset) -> bool {
        self.readable_bytes.is_none_or(|it| it <= readable_bytes)
            && self.stable_beyond.is_none_or(|it| it < last_stable_offset)
    }
}

/// Identifies a delayed fetch, for cancellation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DelayedFetchId(u64);

#[derive(Debug)]
pub(super) struct DelayedFetch<F> {
    ticket: DelayedFetchId,
    wake: F,
    pub(super) more: FetchCondition,
    pub(super) deadline: Instant,
}

impl<P, F> Replica<P, F> {
    /// Validates a fetch on the leader and returns its readable range.
    ///
    /// `end_of_epoch` is `LeaderEpochs::end_of`.
    pub(crate) fn check_read(
        &self,
        request: ReadRequest,
        end_of_epoch: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> Result<ReadDecision, ApiError> {
        self.check_leads()?;
        self.check_leader_epoch(request.leader_epoch)?;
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
            Ok(read @ ReadDecision::Read { .. }) => Ok(read),
            Ok(ReadDecision::Diverged { .. }) | Err(_) => Err(not_leader(follower.leader())),
        }
    }

    fn bound_read(
        &self,
        request: ReadRequest,
        end_of_epoch: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> Result<ReadDecision, ApiError> {
        if let Some(last_fetched) = request.last_fetched_epoch
            && request.fetch_offset >= self.log_start_offset
        {
            let Some((epoch, end)) = end_of_epoch(last_fetched) else {
                return Err(ApiError::new(
                    ErrorCode::OffsetOutOfRange,
                    format!(
                        "offset {} follows a record of leader epoch {last_fetched}, and this log \
                         has had no leader after epoch {}: what was read there is not in it",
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
        if from < self.log_start_offset || from > self.log_end_offset {
            return Err(self.out_of_range(from));
        }
        let end = self.read_end(request.isolation);
        let until = end.max(from);
        let more = FetchCondition {
            readable_bytes: (end == self.high_watermark).then_some(self.readable_bytes),
            stable_beyond: (request.isolation == IsolationLevel::ReadCommitted).then_some(until),
        };
        Ok(ReadDecision::Read { until, more })
    }

    /// Validates a ListOffsets request and returns the end of the readable range.
    pub(crate) fn check_query(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        isolation: IsolationLevel,
    ) -> Result<Offset, ApiError> {
        self.check_leads()?;
        self.check_leader_epoch(leader_epoch)?;
        Ok(self.read_end(isolation))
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
        if !self.config.deletes {
            return Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "the topic's cleanup.policy does not hold `delete`: its records are only compacted",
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
                    self.log_start_offset, self.high_watermark
                ),
            )),
        }
    }

    pub(crate) fn out_of_range(&self, offset: Offset) -> ApiError {
        if offset < self.log_start_offset
            && let Err(rejection) = self.check_start_is_settled(ErrorCode::NotLeaderOrFollower)
        {
            return rejection;
        }
        ApiError::new(
            ErrorCode::OffsetOutOfRange,
            format!(
                "offset {offset} is outside the readable range {} to {}",
                self.log_start_offset, self.high_watermark
            ),
        )
    }

    /// Registers a delayed fetch. Returns `None` if its condition already holds or the limit is
    /// reached.
    pub(crate) fn wait_for(
        &mut self,
        more: FetchCondition,
        deadline: Instant,
        wake: F,
    ) -> Option<DelayedFetchId> {
        if more.is_satisfied(self.readable_bytes, self.last_stable_offset)
            || self.fetches.len() >= MAX_WAITING_FETCHES
        {
            return None;
        }
        let ticket = DelayedFetchId(self.next_ticket);
        self.next_ticket += 1;
        self.track_deadline(deadline);
        self.fetches.push(DelayedFetch {
            ticket,
            wake,
            more,
            deadline,
        });
        Some(ticket)
    }

    /// Removes a cancelled fetch.
    pub(crate) fn forget_fetch(&mut self, ticket: DelayedFetchId) {
        if let Some(index) = self.fetches.iter().position(|f| f.ticket == ticket) {
            self.fetches.swap_remove(index);
            self.shrink_fetches();
        }
    }

    #[cfg(test)]
    pub(crate) fn waiting_fetches(&self) -> usize {
        self.fetches.len()
    }

    fn read_end(&self, isolation: IsolationLevel) -> Offset {
        match isolation {
            IsolationLevel::ReadUncommitted => self.high_watermark,
            IsolationLevel::ReadCommitted => self.last_stable_offset,
        }
    }

    pub(super) fn wake_fetches(
        &mut self,
        completions: &mut Completions<P, F>,
        ready: impl Fn(&DelayedFetch<F>) -> bool,
    ) {
        if self.fetches.is_empty() {
            return;
        }
        let mut index = 0;
        while index < self.fetches.len() {
            if ready(&self.fetches[index]) {
                completions
                    .fetches
                    .push(self.fetches.swap_remove(index).wake);
            } else {
                index += 1;
            }
        }
        self.shrink_fetches();
    }

    /// Frees the list after a burst of fetches, so that an idle partition does not retain it.
    fn shrink_fetches(&mut self) {
        const KEPT: usize = 64;
        if self.fetches.is_empty() && self.fetches.capacity() > KEPT {
            self.fetches = Vec::new();
        }
    }
}
