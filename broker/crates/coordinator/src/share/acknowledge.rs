//! Acknowledgements. Those of one request for one partition take effect together, or not at all.

use std::ops::Range;

use corelog_protocol::ErrorCode;
use corelog_runtime::Instant;

use super::SharePartition;
use super::runs::{DeadLetterCause, Holder, Run, State};

/// An `AcknowledgementBatch`, as the client sent it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    pub first_offset: i64,
    pub last_offset: i64,
    /// One type for all offsets, or one for each.
    pub types: Vec<i8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AcknowledgeError {
    #[error("the acknowledged ranges of offsets must ascend, and must not overlap")]
    OutOfOrder,
    #[error("a range needs one acknowledge type, or one for each offset, but it has {0}")]
    TypeCount(usize),
    #[error("there is no acknowledge type {0}: use 0 to 4")]
    UnknownType(i8),
    #[error("a request that renews locks must have version 2 or later, and set IsRenewAck")]
    UnannouncedRenewal,
    #[error("this group may not renew locks: set its `share.renew.acknowledge.enable`")]
    RenewalsDisabled,
    #[error("offset {0} is beyond the records that this leader has delivered")]
    NotAcquired(i64),
    #[error(
        "this member does not hold the record at offset {0}: it was acknowledged already, its lock \
         has expired, or the leader has changed"
    )]
    NotHeld(i64),
}

impl SharePartition {
    /// Applies all of `acknowledgements`, or none. `is_renew_ack` is the request's flag. The
    /// response must wait until the resulting revision is durable.
    pub fn acknowledge(
        &mut self,
        holder: Holder,
        acknowledgements: &[Acknowledgement],
        is_renew_ack: bool,
        now: Instant,
    ) -> Result<(), AcknowledgeError> {
        Acknowledgement::validate(acknowledgements, is_renew_ack)?;
        let mut changes = Vec::new();
        for acknowledgement in acknowledgements {
            let (mut start, last) = (acknowledgement.first_offset, acknowledgement.last_offset);
            if !(self.runs.start()..self.runs.end()).contains(&start) {
                return Err(self.outside_error(start));
            }
            if last >= self.runs.end() {
                return Err(AcknowledgeError::NotAcquired(last));
            }
            for equal in acknowledgement.types.chunk_by(i8::eq) {
                let end = match acknowledgement.types.len() {
                    1 => last + 1,
                    _ => start + equal.len() as i64,
                };
                self.decide(holder, start..end, equal[0], now, &mut changes)?;
                start = end;
            }
        }
        self.apply(&changes);
        Ok(())
    }

    /// Without any runs, the record was probably delivered by an earlier leader.
    fn outside_error(&self, offset: i64) -> AcknowledgeError {
        match offset < self.runs.start() || self.runs.start() == self.runs.end() {
            true => AcknowledgeError::NotHeld(offset),
            false => AcknowledgeError::NotAcquired(offset),
        }
    }

    fn decide(
        &self,
        sender: Holder,
        offsets: Range<i64>,
        acknowledge_type: i8,
        now: Instant,
        changes: &mut Vec<Run>,
    ) -> Result<(), AcknowledgeError> {
        for run in self.runs.within(offsets) {
            let deliveries = match run.state {
                State::Locked {
                    deliveries, holder, ..
                } if holder == sender => deliveries,
                _ => return Err(AcknowledgeError::NotHeld(run.start)),
            };
            let state = match acknowledge_type {
                Acknowledgement::GAP => State::Skipped,
                Acknowledgement::ACCEPT => State::Done,
                Acknowledgement::RELEASE => self.released(deliveries + 1),
                Acknowledgement::REJECT => {
                    self.dead_letter(deliveries + 1, DeadLetterCause::Rejected)
                }
                Acknowledgement::RENEW if self.limits.allows_renewals => State::Locked {
                    deliveries,
                    holder: sender,
                    until: now + self.limits.lock_duration,
                },
                Acknowledgement::RENEW => return Err(AcknowledgeError::RenewalsDisabled),
                unknown => return Err(AcknowledgeError::UnknownType(unknown)),
            };
            changes.push(Run { state, ..run });
        }
        Ok(())
    }
}

impl Acknowledgement {
    /// The offset has no record.
    pub const GAP: i8 = 0;
    pub const ACCEPT: i8 = 1;
    pub const RELEASE: i8 = 2;
    pub const REJECT: i8 = 3;
    /// Restarts the lock (KIP-1222).
    pub const RENEW: i8 = 4;

    /// The checks that need no share-partition.
    pub fn validate(all: &[Self], is_renew_ack: bool) -> Result<(), AcknowledgeError> {
        let mut previous_last = -1;
        for it in all {
            if it.first_offset <= previous_last || it.last_offset < it.first_offset {
                return Err(AcknowledgeError::OutOfOrder);
            }
            previous_last = it.last_offset;
            let count = it.types.len();
            if count != 1 && count as i64 - 1 != it.last_offset - it.first_offset {
                return Err(AcknowledgeError::TypeCount(count));
            }
            for acknowledge_type in &it.types {
                match *acknowledge_type {
                    Self::RENEW if !is_renew_ack => {
                        return Err(AcknowledgeError::UnannouncedRenewal);
                    }
                    Self::GAP..=Self::RENEW => {}
                    unknown => return Err(AcknowledgeError::UnknownType(unknown)),
                }
            }
        }
        Ok(())
    }
}

impl AcknowledgeError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::OutOfOrder
            | Self::TypeCount(_)
            | Self::UnknownType(_)
            | Self::UnannouncedRenewal
            | Self::NotAcquired(_) => ErrorCode::InvalidRequest,
            Self::RenewalsDisabled | Self::NotHeld(_) => ErrorCode::InvalidRecordState,
        }
    }
}
