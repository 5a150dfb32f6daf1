//! Memory accounting for decompressing and filtering one batch at a time.
//!
//! The decompressed size is not known in advance. The charge starts small, grows for a batch that
//! needs more, and shrinks again after each read.

use corelog_protocol::record::{BatchView, CompressionError, FilterError, ReadBatchError};
use corelog_runtime::Charge;

use super::error::CleanerError;
use super::limits::max_decompressed_bytes;
use super::rewrite::Round;
use crate::resources::Memory;

/// The limit that is kept between reads.
const KEPT: usize = 1 << 20;
/// Growth factor of the limit when a batch does not fit.
const GROWTH: usize = 4;

/// Memory for a decompressed batch and its filtered copy.
pub(super) struct ScratchMemory<'a> {
    memory: &'a Memory,
    /// The current decompression limit. Twice as much is charged.
    allowed: usize,
    charge: Option<Charge>,
}

impl<'a> ScratchMemory<'a> {
    pub(super) async fn take(memory: &'a Memory) -> Result<ScratchMemory<'a>, CleanerError> {
        let mut scratch = ScratchMemory {
            memory,
            allowed: 0,
            charge: None,
        };
        scratch
            .grow(KEPT.min(max_decompressed_bytes(memory)))
            .await?;
        Ok(scratch)
    }

    /// Calls `run` with the decompression limit, and retries with a larger one while the batch
    /// exceeds it.
    pub(super) async fn with<T>(
        &mut self,
        round: &mut Round,
        batch: &BatchView<'_>,
        mut run: impl FnMut(&mut Round, usize) -> Result<T, FilterError>,
    ) -> Result<Result<T, FilterError>, CleanerError> {
        let largest = max_decompressed_bytes(self.memory);
        // An uncompressed batch needs memory only for its filtered copy.
        let at_least = batch.size_in_bytes().div_ceil(2).min(largest);
        if at_least > self.allowed {
            round.release_scratch();
            self.grow(at_least).await?;
        }
        loop {
            match run(round, self.allowed) {
                Err(error) if is_too_small(&error) && self.allowed < largest => {
                    round.release_scratch();
                    let more = self.allowed.saturating_mul(GROWTH);
                    self.grow(more.min(largest)).await?;
                }
                result => return Ok(result),
            }
        }
    }

    /// Releases the extra memory that a large batch needed. Returns whether there was any.
    pub(super) fn shrink_to_default(&mut self, round: &mut Round) -> bool {
        if self.allowed <= KEPT {
            return false;
        }
        round.release_scratch();
        self.allowed = KEPT;
        if let Some(charge) = &mut self.charge {
            charge.shrink_to(2 * KEPT);
        }
        true
    }

    /// Releases the current charge first: waiting for memory while holding it could deadlock.
    async fn grow(&mut self, allowed: usize) -> Result<(), CleanerError> {
        self.charge = None;
        let charge = self.memory.charge_compaction(2 * allowed).await;
        self.charge = Some(charge.ok_or(CleanerError::Ended)?);
        self.allowed = allowed;
        Ok(())
    }
}

fn is_too_small(error: &FilterError) -> bool {
    matches!(
        error,
        FilterError::Batch(ReadBatchError::Compression(
            CompressionError::TooLarge { .. }
        ))
    )
}
