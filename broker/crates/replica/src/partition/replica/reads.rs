//! What may be read, asked and deleted, and the fetches that wait for more.

use corelog_protocol::{DeleteUntil, ErrorCode, IsolationLevel, LeaderEpoch, Offset};
use corelog_runtime::Instant;
use corelog_types::Refusal;

use super::role::Role;
use super::{Answers, Replica};
use crate::partition::assignment::not_leader;
use crate::partition::canary::{Canary, is_planted};

/// The most fetches that wait on one partition. One more is answered at once with what there is,
/// which a reader has to expect anyway.
pub(crate) const MAX_WAITING_FETCHES: usize = 16_384;

/// What a reader asks for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadRequest {
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    pub(crate) last_fetched_epoch: Option<LeaderEpoch>,
    pub(crate) fetch_offset: Offset,
    pub(crate) isolation: IsolationLevel,
}

/// What a reader may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadDecision {
    /// Read up to `until`.
    Read { until: Offset, more: More },
    /// The reader's log parted from this one: the last epoch both have, and its end here.
    Diverged { epoch: LeaderEpoch, end: Offset },
}

/// What a reader waits for who has all there is for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct More {
    /// The bytes below the high watermark, from which a wait counts. Absent where a transaction
    /// holds the reader back: the bytes that it will get are there already.
    readable_bytes: Option<u64>,
    /// Who reads committed has nothing new before the last stable offset is beyond this one.
    stable_beyond: Option<Offset>,
}

impl More {
    /// The wait for so many bytes more.
    pub(crate) fn bytes(self, missing: u64) -> Self {
        Self {
            readable_bytes: self.readable_bytes.map(|bytes| bytes + missing),
            ..self
        }
    }

    /// A follower counts no bytes: whatever a reader may have beyond what it had is enough.
    pub(super) fn has_some(self, has_risen: bool, last_stable_offset: Offset) -> bool {
        (self.stable_beyond).map_or(has_risen, |it| it < last_stable_offset)
    }

    pub(super) fn has_come(self, readable_bytes: u64, last_stable_offset: Offset) -> bool {
        self.readable_bytes.is_none_or(|it| it <= readable_bytes)
            && self.stable_beyond.is_none_or(|it| it < last_stable_offset)
    }
}

/// Names one waiting fetch, so that a reader that goes away can take it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WaitTicket(u64);

#[derive(Debug)]
pub(super) struct WaitingFetch<F> {
    ticket: WaitTicket,
    wake: F,
    pub(super) more: More,
    pub(super) deadline: Instant,
}

impl<P, F> Replica<P, F> {
    /// What a reader may have now.
    ///
    /// `end_of_epoch` is [`LeaderEpochs::end_of`](crate::partition::leader_epochs::LeaderEpochs::end_of).
    pub(crate) fn check_read(
        &self,
        request: ReadRequest,
        end_of_epoch: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> Result<ReadDecision, Refusal> {
        self.check_leads()?;
        self.check_leader_epoch(request.leader_epoch)?;
        self.bound_read(request, end_of_epoch)
    }

    /// As [`Replica::check_read`], where a follower will do (KIP-392). It shows what it knows to be committed. Its
    /// log may be shorter than the leader's at both ends, and a reader that is out of range gives its position up: so
    /// it says that only of an offset that the leader has deleted too.
    pub(crate) fn check_near_read(
        &self,
        request: ReadRequest,
        end_of_epoch: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> Result<ReadDecision, Refusal> {
        let follower = match &self.role {
            Role::Follower(follower) if self.closed.is_none() && follower.agrees() => follower,
            _ => return self.check_read(request, end_of_epoch),
        };
        self.check_leader_epoch(request.leader_epoch)?;
        let (from, start) = (request.fetch_offset, follower.leader_log_start());
        if from < start {
            return Err(Refusal::new(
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
    ) -> Result<ReadDecision, Refusal> {
        if let Some(last_fetched) = request.last_fetched_epoch
            && request.fetch_offset >= self.log_start_offset
        {
            let Some((epoch, end)) = end_of_epoch(last_fetched) else {
                return Err(Refusal::new(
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
        // Up to the log end a reader is early, not wrong: the leader before may have shown it more.
        // Told that it is out of range, it would give its position up.
        if from < self.log_start_offset || from > self.log_end_offset {
            return Err(self.out_of_range(from));
        }
        let end = self.read_end(request.isolation);
        let until = end.max(from);
        let more = More {
            readable_bytes: (end == self.high_watermark).then_some(self.readable_bytes),
            stable_beyond: (request.isolation == IsolationLevel::ReadCommitted).then_some(until),
        };
        Ok(ReadDecision::Read { until, more })
    }

    /// Checks a question about offsets and returns where readable offsets end.
    pub(crate) fn check_query(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        isolation: IsolationLevel,
    ) -> Result<Offset, Refusal> {
        self.check_leads()?;
        self.check_leader_epoch(leader_epoch)?;
        Ok(self.read_end(isolation))
    }

    /// A new leader's high watermark may be below what the one before has shown, until it reaches the
    /// start of its own epoch. Told of that end, a client would go back (KIP-207).
    pub(crate) fn check_end_is_known(&self) -> Result<(), Refusal> {
        let is_known = |start| start <= self.high_watermark || is_planted(Canary::EndListedEarly);
        match self.is_alone || self.epoch_start().is_some_and(is_known) {
            true => Ok(()),
            false => Err(Refusal::new(
                ErrorCode::OffsetNotAvailable,
                "the leader is new, and has not heard from the other replicas in sync how far the \
                 log is committed: try again",
            )),
        }
    }

    /// Where the log shall start for a reader's wish to delete, at most at the high watermark:
    /// nothing is deleted that a crash could take back, or that nobody could read yet.
    pub(crate) fn check_deletion(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        until: DeleteUntil,
    ) -> Result<Offset, Refusal> {
        self.check_leads()?;
        self.check_leader_epoch(leader_epoch)?;
        if !self.config.deletes {
            return Err(Refusal::new(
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
            DeleteUntil::Offset(offset) => Err(Refusal::new(
                ErrorCode::OffsetOutOfRange,
                format!(
                    "the log cannot start at offset {offset}: it can start from {} up to the high \
                     watermark {}",
                    self.log_start_offset, self.high_watermark
                ),
            )),
        }
    }

    pub(crate) fn out_of_range(&self, offset: Offset) -> Refusal {
        if offset < self.log_start_offset
            && let Err(refusal) = self.check_start_is_settled(ErrorCode::NotLeaderOrFollower)
        {
            return refusal;
        }
        Refusal::new(
            ErrorCode::OffsetOutOfRange,
            format!(
                "offset {offset} is outside the readable range {} to {}",
                self.log_start_offset, self.high_watermark
            ),
        )
    }

    /// Lets a fetch wait for more. `None`: it has come, or as many wait as may.
    pub(crate) fn wait_for(
        &mut self,
        more: More,
        deadline: Instant,
        wake: F,
    ) -> Option<WaitTicket> {
        if more.has_come(self.readable_bytes, self.last_stable_offset)
            || self.fetches.len() >= MAX_WAITING_FETCHES
        {
            return None;
        }
        let ticket = WaitTicket(self.next_ticket);
        self.next_ticket += 1;
        self.note_deadline(deadline);
        self.fetches.push(WaitingFetch {
            ticket,
            wake,
            more,
            deadline,
        });
        Some(ticket)
    }

    /// Takes back a wait whose reader went away.
    pub(crate) fn forget_fetch(&mut self, ticket: WaitTicket) {
        if let Some(index) = self.fetches.iter().position(|f| f.ticket == ticket) {
            self.fetches.swap_remove(index);
            self.give_back_memory();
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
        answers: &mut Answers<P, F>,
        ready: impl Fn(&WaitingFetch<F>) -> bool,
    ) {
        if self.fetches.is_empty() {
            return;
        }
        let mut index = 0;
        while index < self.fetches.len() {
            if ready(&self.fetches[index]) {
                answers.fetches.push(self.fetches.swap_remove(index).wake);
            } else {
                index += 1;
            }
        }
        self.give_back_memory();
    }

    /// A crowd of readers must not leave its list behind on a partition that falls idle.
    fn give_back_memory(&mut self) {
        const KEPT: usize = 64;
        if self.fetches.is_empty() && self.fetches.capacity() > KEPT {
            self.fetches = Vec::new();
        }
    }
}
