//! Validation of batches read from disk.
//!
//! A batch's CRC does not cover its base offset, length, leader epoch or magic. A wrong length
//! still fails the CRC. The epoch is checked against the leader epoch cache, and the base offset
//! against the adjacent batches and the allowed [gaps](crate::partition::Gaps); beside a gap, also
//! against the segment's checksums. A segment's first batch must have the
//! recorded CRC. Batches in the tail were validated on append and are not checked again.

use std::fmt::Display;
use std::ops::Deref;

use corelog_protocol::record::{BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchError, BatchHeader};
use corelog_protocol::{LeaderEpoch, Offset};

use super::{LogState, PartitionLog};
use crate::ReadError;
use crate::canary::{Canary, is_planted};

/// The header bytes up to and including the last offset delta.
pub(crate) const PEEK_BYTES: usize = 27;

/// The leading header fields, which are enough to find the next batch.
pub(crate) struct BatchPrefix {
    pub(crate) size: usize,
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    leader_epoch: i32,
    pub(crate) crc: u32,
}

impl BatchPrefix {
    /// `None` when these are not the first bytes of a batch.
    #[inline]
    pub(crate) fn read(header: &[u8]) -> Option<BatchPrefix> {
        let i32_at = |at: usize| Some(i32::from_be_bytes(header.get(at..at + 4)?.try_into().ok()?));
        let base_offset = i64::from_be_bytes(header.get(..8)?.try_into().ok()?);
        let length = usize::try_from(i32_at(8)?).ok()?;
        let delta = i32_at(23)?;
        // The batch's end offset must not overflow.
        let next_offset = base_offset.checked_add(i64::from(delta) + 1)?;
        let is_plausible = header.get(16) == Some(&2)
            && base_offset >= 0
            && delta >= 0
            && length + BATCH_PREFIX_BYTES >= BATCH_HEADER_BYTES;
        is_plausible.then_some(BatchPrefix {
            size: BATCH_PREFIX_BYTES + length,
            base_offset,
            last_offset: next_offset - 1,
            leader_epoch: i32_at(12)?,
            crc: i32_at(17)?.cast_unsigned(),
        })
    }

    /// The batch that begins at `at` in the first slice.
    pub(crate) fn in_slices(
        slices: &[impl Deref<Target = [u8]>],
        at: usize,
    ) -> Option<BatchPrefix> {
        let (first, later) = slices.split_first()?;
        let mut bytes = first[at..]
            .iter()
            .chain(later.iter().flat_map(|it| it.iter()));
        let mut header = [0; PEEK_BYTES];
        for byte in &mut header {
            *byte = *bytes.next()?;
        }
        BatchPrefix::read(&header)
    }

    /// Verifies the leader epoch, and the CRC against the one `computed` from the batch's bytes.
    #[inline]
    pub(crate) fn verify(&self, computed: u32, log: &LogState) -> Result<(), String> {
        if is_planted(Canary::ReadsNotChecked) || is_planted(Canary::ChecksumNotChecked) {
            return Ok(());
        }
        if computed != self.crc {
            let found = self.crc;
            let error = BatchError::Crc { found, computed };
            return Err(of_batch(self.base_offset, error));
        }
        log.check_epoch(self.base_offset, self.leader_epoch)
    }
}

/// Fails unless `asked` lies between the log start and end offsets.
pub(crate) fn check_in_range(state: &LogState, asked: Offset) -> Result<(), ReadError> {
    let (log_start, log_end) = (state.log_start(), state.log_end());
    match (log_start..=log_end).contains(&asked) {
        true => Ok(()),
        false => Err(ReadError::OutOfRange {
            asked,
            log_start,
            log_end,
        }),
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
    /// The leader epoch that a batch at `base_offset` must have.
    #[inline]
    pub(crate) fn epoch_written_at(&self, base_offset: i64) -> Option<LeaderEpoch> {
        let epochs = self.epochs();
        let begun = epochs.partition_point(|(_, first)| first.get() <= base_offset);
        epochs[..begun].last().map(|(epoch, _)| *epoch)
    }

    fn check_epoch(&self, base_offset: i64, found: i32) -> Result<(), String> {
        let written = self.epoch_written_at(base_offset);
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

    /// Checks that the log may lack the offsets from `from` up to the segment that begins at
    /// `base`.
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

    /// Checks the base offset and leader epoch of a batch whose predecessor ends at `follows`.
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
    /// Whether the log is known to have no offset gaps from `from` on. Always false until manifests
    /// are enabled, because followers below that feature level cannot decode the flag.
    #[doc(hidden)]
    pub fn is_gapless_from(&self, from: Offset) -> bool {
        self.resources.checkpoints.keep_manifests.get() && from >= self.state().gaps().end
    }

    /// All offset gaps end at or below this offset.
    #[doc(hidden)]
    pub fn gaps_end(&self) -> Offset {
        self.state().gaps().end
    }
}
