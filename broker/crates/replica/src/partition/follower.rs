//! How a follower's log comes to be its leader's: what the leader finds of it, and what the follower cuts,
//! appends and refuses. No I/O.
//!
//! - Logs are compared by leader epoch, never by high watermark (KIP-101). The follower cuts to the lower of the
//!   two ends of the last epoch that both have, and asks again: that epoch may not be the last that they share
//!   (KIP-279).
//! - Before the logs agree, it takes neither batches nor high watermarks (KAFKA-14704).
//! - It copies a gap only where the leader's log may have one. Its topic's settings do not tell that: the log may
//!   have been compacted earlier, imported or repaired.
//! - It gives up nothing below its own high watermark that the leader has not deleted, unless the partition is
//!   recovering. Otherwise its leader has lost committed records, and this may be their last copy.

use std::ops::Deref;

use corelog_protocol::record::split_batches;
use corelog_protocol::{ErrorCode, LeaderEpoch, Offset, RouteHint};
use corelog_types::Refusal;

use super::assignment::Assignment;
use super::canary::{Canary, is_planted};
use super::leader_epochs::LeaderEpochs;
use super::replication::{Finding, Position, Share, Verdict};

/// A replica that does not lead, in one epoch.
#[derive(Debug)]
pub(super) struct Follower {
    leader: Option<RouteHint>,
    is_recovering: bool,
    /// Its log is a beginning of the leader's.
    agrees: bool,
    /// The leader's, as far as it was told.
    high_watermark: Offset,
    /// The leader has deleted all below this. Its own log may start later: followers delete first, and on a full disk
    /// without being asked.
    leader_log_start: Offset,
}

/// What a verdict does to the follower's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mending {
    Nothing,
    CutTo(Offset),
    StartAnewAt(Offset),
    /// The leader has only what is below this offset. The log stays as it is, and is served to nobody.
    SetAside(Offset),
}

/// Compares a follower's log with the leader's. `None` if it has a record of an epoch that is yet to come.
pub(super) fn compare(
    follower: &Position,
    leader: LeaderEpochs<'_>,
    dropped_tombstones_end: Offset,
) -> Option<Finding> {
    let end = follower.reached.log_end_offset;
    let is_empty = follower.reached.log_start_offset == end;
    let (epoch, epoch_end) = match follower.last_epoch {
        Some(last) => leader.end_of(last).map(|(epoch, end)| (Some(epoch), end))?,
        None if is_empty => (None, leader.log_end),
        None => (None, leader.end_of_none()),
    };
    // A copy that was begun when those tombstones were gone has none of the records that they deleted.
    let lacks_tombstones = !is_empty
        && end < dropped_tombstones_end
        && follower.dropped_tombstones_end != dropped_tombstones_end;
    // Of what lies before the leader's start nobody can say whether it agrees.
    let has_nothing_in_common = match is_empty {
        true => end < leader.log_start,
        false => end.min(epoch_end) <= leader.log_start,
    };
    let has_the_epoch = epoch == follower.last_epoch || is_planted(Canary::EpochsNotCompared);
    Some(if lacks_tombstones || has_nothing_in_common {
        Finding::Outdated { lacks_tombstones }
    } else if has_the_epoch && end <= epoch_end {
        Finding::Agreed
    } else {
        Finding::Diverged {
            epoch,
            end: epoch_end,
        }
    })
}

impl Follower {
    pub(super) fn new(assignment: &Assignment<'_>) -> Self {
        Self {
            leader: assignment.leader.hint(),
            is_recovering: assignment.is_recovering,
            agrees: false,
            high_watermark: Offset::ZERO,
            leader_log_start: Offset::ZERO,
        }
    }

    /// Takes another assignment of the same epoch.
    pub(super) fn update(&mut self, assignment: &Assignment<'_>) {
        self.leader = assignment.leader.hint();
        self.is_recovering = assignment.is_recovering;
    }

    pub(super) fn leader(&self) -> Option<RouteHint> {
        self.leader
    }

    pub(super) fn agrees(&self) -> bool {
        self.agrees
    }

    /// What its own may rise to.
    pub(super) fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    pub(super) fn leader_log_start(&self) -> Offset {
        self.leader_log_start
    }

    /// The logs are compared anew.
    pub(super) fn begin(&mut self) {
        (self.agrees, self.high_watermark) = (false, Offset::ZERO);
        self.leader_log_start = Offset::ZERO;
    }

    /// What follows from the leader's verdict for a log that is committed below `high_watermark`.
    pub(super) fn obey(
        &mut self,
        verdict: &Verdict,
        log: LeaderEpochs<'_>,
        high_watermark: Offset,
    ) -> Result<Mending, Refusal> {
        check_follows(verdict.asked_end_offset, log.log_end)?;
        self.begin();
        let anew = Mending::StartAnewAt(verdict.log_start_offset);
        let (kept, mending) = match verdict.finding {
            Finding::Agreed => {
                self.agrees = true;
                return Ok(Mending::Nothing);
            }
            Finding::Outdated {
                lacks_tombstones: true,
            } => return Ok(anew),
            Finding::Outdated {
                lacks_tombstones: false,
            } => (verdict.log_start_offset, anew),
            Finding::Diverged { epoch, end } => {
                let own_end = epoch.and_then(|epoch| log.end_of(epoch));
                let end = own_end.map_or(end, |(_, own_end)| own_end.min(end));
                // In a recovery even the deleted records may have been others, and so their epochs.
                let is_beyond_a_cut =
                    end < log.log_start || end == log.log_start && self.is_recovering;
                match is_beyond_a_cut {
                    true => (end, anew),
                    false => (end, Mending::CutTo(end)),
                }
            }
        };
        Ok(match kept < high_watermark && !self.is_recovering {
            true => Mending::SetAside(kept),
            false => mending,
        })
    }

    /// Whether a share may be appended; the log itself checks checksums, and that offsets and epochs rise. An
    /// offset comes out where the log has to start anew first: the leader's starts within a batch.
    pub(super) fn check(
        &self,
        share: &Share<impl Deref<Target = [u8]>>,
        log: LeaderEpochs<'_>,
    ) -> Result<Option<Offset>, Refusal> {
        if !self.agrees {
            return Err(Refusal::new(
                ErrorCode::OffsetOutOfRange,
                "the log was not compared with the leader's: begin again",
            ));
        }
        check_follows(share.from, log.log_end)?;
        let (mut first, mut end) = (None, share.from);
        for batch in split_batches(&share.batches) {
            let batch = batch.map_err(|error| damaged(&error.to_string()))?;
            // No checksum covers it.
            check_epoch(batch.partition_leader_epoch(), share.leader_epoch)?;
            if share.is_gapless && batch.base_offset() > end {
                return Err(damaged(&format!(
                    "the offsets from {end} to {} are missing, and the leader's log leaves none out there",
                    batch.base_offset()
                )));
            }
            first.get_or_insert(batch.base_offset());
            end = batch.next_offset();
        }
        Ok(first.filter(|first| *first < log.log_end && log.log_start == log.log_end))
    }

    /// The batches of a share are in the log, as far as the disk had room.
    pub(super) fn took<B>(&mut self, share: &Share<B>) {
        self.high_watermark = self.high_watermark.max(share.high_watermark);
        self.leader_log_start = self.leader_log_start.max(share.settled_start_offset);
    }
}

fn check_follows(expected_end: Offset, log_end: Offset) -> Result<(), Refusal> {
    match expected_end == log_end {
        true => Ok(()),
        false => Err(Refusal::new(
            ErrorCode::OffsetOutOfRange,
            format!(
                "the leader takes the log to end at {expected_end}, and it ends at {log_end}: begin again"
            ),
        )),
    }
}

fn check_epoch(of_batch: Option<LeaderEpoch>, of_leader: LeaderEpoch) -> Result<(), Refusal> {
    match of_batch.filter(|epoch| *epoch > of_leader) {
        None => Ok(()),
        Some(epoch) => Err(damaged(&format!(
            "a batch has epoch {epoch}, the leader {of_leader}"
        ))),
    }
}

fn damaged(reason: &str) -> Refusal {
    Refusal::new(
        ErrorCode::CorruptMessage,
        format!("what the leader sent is damaged, and was not copied: {reason}"),
    )
}

#[cfg(test)]
mod tests;
