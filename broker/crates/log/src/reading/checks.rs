//! What batches from the disk must be before they leave the broker.
//!
//! A batch's CRC leaves out its base offset, length, leader epoch and magic. A wrong length breaks the CRC. The
//! epoch is compared with the log's list of epochs, and the base offset with the neighbours and with the
//! [gaps](crate::partition::Gaps) that the log may have. A segment's first batch must have the CRC that was
//! written there. Batches in the tail were checked when they were appended, and are not checked again.

use std::fmt::Display;

use corelog_protocol::record::{BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchHeader};
use corelog_protocol::record::{BatchError, CRC_COVERS_FROM};
use corelog_protocol::{LeaderEpoch, Offset};

use crate::canary::{Canary, is_planted};
use crate::partition::{LogState, PartitionLog};
use crate::segments::Pieces;

/// The first bytes of a batch: all that its CRC leaves out, and the last offset delta.
pub(super) const HOP_BYTES: usize = 27;

/// The part of a batch header that leads to the next one.
pub(super) struct Hop {
    pub(super) size: usize,
    pub(super) base_offset: i64,
    pub(super) last_offset: i64,
    leader_epoch: i32,
    pub(super) crc: u32,
}

impl Hop {
    /// `None` when these are not the first bytes of a batch.
    pub(super) fn read(header: &[u8]) -> Option<Hop> {
        let i32_at = |at: usize| Some(i32::from_be_bytes(header.get(at..at + 4)?.try_into().ok()?));
        let base_offset = i64::from_be_bytes(header.get(..8)?.try_into().ok()?);
        let length = usize::try_from(i32_at(8)?).ok()?;
        let delta = i32_at(23)?;
        // The offset behind the batch must exist.
        let next_offset = base_offset.checked_add(i64::from(delta) + 1)?;
        let sane = header.get(16) == Some(&2)
            && base_offset >= 0
            && delta >= 0
            && length + BATCH_PREFIX_BYTES >= BATCH_HEADER_BYTES;
        sane.then_some(Hop {
            size: BATCH_PREFIX_BYTES + length,
            base_offset,
            last_offset: next_offset - 1,
            leader_epoch: i32_at(12)?,
            crc: i32_at(17)?.cast_unsigned(),
        })
    }

    pub(super) fn at(found: &Pieces, at: usize) -> Option<Hop> {
        Hop::read(&found.array_at::<HOP_BYTES>(at)?)
    }

    /// Checks the CRC and the epoch of the batch, which lies in `found` from `at` on, whole.
    pub(super) fn verify(&self, found: &Pieces, at: usize, log: &LogState) -> Result<(), String> {
        if is_planted(Canary::ReadsNotChecked) || is_planted(Canary::ChecksumNotChecked) {
            return Ok(());
        }
        let computed = found.crc32c(at + CRC_COVERS_FROM..at + self.size);
        if computed != self.crc {
            let found = self.crc;
            let error = BatchError::Crc { found, computed };
            return Err(of_batch(self.base_offset, error));
        }
        log.check_epoch(self.base_offset, self.leader_epoch)
    }
}

fn of_batch(base_offset: i64, problem: impl Display) -> String {
    format!("the batch at offset {base_offset}: {problem}")
}

fn missing(from: Offset, until: Offset) -> String {
    format!(
        "offsets {from} up to, but not including, {until} are missing, and nothing has removed them"
    )
}

impl LogState {
    fn check_epoch(&self, base_offset: i64, found: i32) -> Result<(), String> {
        let epochs = self.epochs();
        let begun = epochs.partition_point(|(_, first)| first.get() <= base_offset);
        let written = epochs[..begun].last().map(|(epoch, _)| *epoch);
        if LeaderEpoch::from_sentinel(found) == written {
            return Ok(());
        }
        let written = LeaderEpoch::to_sentinel(written);
        let problem = format!("its leader epoch is {found}, and {written} was written");
        Err(of_batch(base_offset, problem))
    }

    /// Checks that a segment may lack the offsets from `from` up to `until`.
    pub(crate) fn check_gap(&self, from: Offset, until: Offset) -> Result<(), String> {
        match until <= from.max(self.gaps().end) {
            true => Ok(()),
            false => Err(missing(from, until)),
        }
    }

    /// Checks that the log may lack the offsets from `from` up to the segment that begins at `base`.
    pub(crate) fn check_gap_before_segment(
        &self,
        from: Offset,
        base: Offset,
    ) -> Result<(), String> {
        // Retention may have removed the segments before it during the read.
        let is_allowed = base <= from.max(self.gaps().between_segments_end)
            || base <= self.log_start()
            || is_planted(Canary::ManifestNotChecked);
        match is_allowed {
            true => Ok(()),
            false => Err(missing(from, base)),
        }
    }

    /// Checks what the CRC leaves out of a batch whose predecessor ends at `follows`.
    pub(crate) fn check_header(&self, header: &BatchHeader, follows: Offset) -> Result<(), String> {
        let base_offset = header.base_offset.get();
        if base_offset < follows.get() {
            let problem = format!("the batch before it ends at {follows}");
            return Err(of_batch(base_offset, problem));
        }
        self.check_gap(follows, Offset::new(base_offset))?;
        self.check_epoch(base_offset, header.partition_leader_epoch.get())
    }
}

impl PartitionLog {
    /// The log is known to leave no offset out from `from` on. Never before it keeps manifests: the answer
    /// goes to followers, in a form that those below the feature level do not read.
    #[doc(hidden)]
    pub fn is_gapless_from(&self, from: Offset) -> bool {
        self.resources.checkpoints.keep_manifests.get() && from >= self.state().gaps().end
    }

    /// Keeps a finding for the replica, which is woken.
    #[doc(hidden)]
    pub fn note_damage(&self, reason: String) {
        self.damage.set(Some(reason));
        self.announce_change();
    }

    /// The damage that was noted since the last call.
    #[doc(hidden)]
    pub fn take_damage(&self) -> Option<String> {
        self.damage.take()
    }
}
