//! The disk space of a segment's file.
//!
//! The file is preallocated in steps, so an append is acknowledged only after its disk space is
//! allocated. It is trimmed to its exact length once the segment is closed.
//!
//! Steps of 256 KiB or more are allocated in the background, when one to three eighths of the
//! previous step are left, unless the disk is nearly full.

use std::io;

use corelog_runtime::{BLOCK, SpacePriority, Storage};

use super::Segment;

const SMALLEST_STEP: u64 = 64 << 10;
const LARGEST_STEP: u64 = 16 << 20;

impl Segment {
    /// Whether disk space is allocated for a write up to `end`, which is padded to a whole block. After
    /// a truncation, the file may end within that block.
    pub(crate) fn has_preallocated(&self, end: u64) -> bool {
        end.next_multiple_of(BLOCK as u64) <= self.allocated.get() && !self.may_have_holes.get()
    }

    pub(crate) fn allocated_bytes(&self) -> u64 {
        self.allocated.get()
    }

    /// Returns true once for each step, when most of it is used.
    #[inline]
    pub(crate) fn take_allocation_due(&self) -> bool {
        let is_due = self.size.get() >= u64::from(self.allocate_at.get());
        if is_due {
            self.allocate_at.set(u32::MAX);
        }
        is_due
    }

    /// Allocates disk space up to at least `end`, for a segment that is `expected` to grow by that
    /// many bytes, and not beyond `limit`.
    pub(crate) async fn preallocate(
        &self,
        storage: &Storage,
        priority: SpacePriority,
        end: u64,
        expected: u64,
        limit: u64,
    ) -> io::Result<()> {
        let _only_one = self.allocating.acquire(1).await;
        let allocated = self.allocated.get();
        // If the file is long enough, only fill its holes. Otherwise each crash would add a step.
        let step = match end > allocated {
            true => allocated.max(expected).clamp(SMALLEST_STEP, LARGEST_STEP),
            false => 0,
        };
        let exact = end.max(allocated).next_multiple_of(BLOCK as u64);
        let target = (allocated + step)
            .min(limit)
            .next_multiple_of(BLOCK as u64)
            .max(exact);
        if exact > allocated {
            // Before the file is created.
            storage.admit(priority, exact - allocated)?;
        }
        let file = self.file(storage).await?;
        let start = match self.may_have_holes.get() && file.has_holes().await? {
            true => self.size.get() / BLOCK as u64 * BLOCK as u64,
            false => allocated,
        };
        if start < exact {
            self.may_be_longer.set(true);
            let reached = storage.preallocate(&file, priority, start..exact, target);
            let reached = reached.await?;
            self.allocated.set(reached);
            if step > SMALLEST_STEP {
                // With one to three eighths left, so that logs that fill together allocate apart.
                let eighth = (reached - start) / 8;
                let left = eighth + ((2 * eighth * u64::from(self.jitter)) >> u32::BITS);
                self.allocate_at
                    .set(u32::try_from(reached - left).unwrap_or(u32::MAX));
            }
        }
        self.may_have_holes.set(false);
        self.mark_changed();
        Ok(())
    }

    /// The file may be longer than the bytes appended.
    pub(crate) fn has_preallocated_space(&self) -> bool {
        self.allocated.get() > self.size.get() || self.may_be_longer.get()
    }

    /// Trims the file to the bytes appended.
    pub(crate) async fn cut(&self, storage: &Storage) -> io::Result<()> {
        if self.has_preallocated_space() {
            let file = self.file(storage).await?;
            file.truncate(self.size.get()).await?;
            self.allocated.set(self.size.get());
            self.may_be_longer.set(false);
            self.mark_changed();
        }
        Ok(())
    }

    /// Frees the whole blocks after the segment's end. Truncating inside a block would make the
    /// file system rewrite it.
    pub(crate) async fn release_unused_blocks(&self, storage: &Storage) -> io::Result<()> {
        let kept = self.size.get().next_multiple_of(BLOCK as u64);
        if self.allocated.get() > kept {
            let file = self.file(storage).await?;
            let truncate = || file.truncate(kept);
            storage
                .with_space(SpacePriority::Metadata, 0, truncate)
                .await?;
            self.allocated.set(kept);
            self.mark_changed();
        }
        Ok(())
    }
}
