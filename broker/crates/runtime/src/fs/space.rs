//! Decides which writers get space as a broker's disk fills. All thresholds are here.
//!
//! Copies of replicas stop first, and users' records next. Everything else then gets space from
//! the [reserve](super::reserve), which must be complete again before records are taken. See "A full
//! disk" in `broker/docs/on_disk_format.md`.
//!
//! The reserve has at least 1 MiB, plus about 4 KiB for each partition's checkpoint. It grows
//! beyond that only while as much space again stays free, and it never shrinks. The largest segment
//! that compaction may write, and twice the size of the metadata, each add up to 1/16 of the
//! volume.

use std::io;
use std::ops::Range;

use super::{File, Storage, is_full};
use crate::buffer::BLOCK;

/// Above this use, data that is safe elsewhere is removed.
const HIGH_USE: f64 = 0.75;
/// Above this use, copies stop once less than this is free.
const NEARLY_FULL_USE: f64 = 0.95;
const NEARLY_FULL_BYTES: u64 = 1 << 30;
/// With less than this left, a disk of any size can be full in a moment.
const SCARCE_BYTES: u64 = 64 << 20;
const SCARCE_FILES: u64 = 1000;
/// A disk counts as full without room for one batch of `max.message.bytes`, or if it is very
/// small, for this fraction of its size.
const BATCH_BYTES: u64 = 1 << 20;
const BATCH_DIVISOR: u64 = 32;
/// A file takes at most this fraction of the free space ahead of its need.
const PREALLOCATION_DIVISOR: u64 = 64;
/// A file system needs space of its own for an operation, so each retry releases more.
const RELEASE_GROWTH: u64 = 4;

/// What space is needed for, in the order in which a filling disk refuses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum SpacePriority {
    /// A replica that a reassignment adds.
    Copy,
    /// Users' records and partitions.
    Records,
    /// The coordinators' logs, and transaction markers.
    Coordinators,
    Compaction,
    /// The metadata log, startup, and writes whose space was granted before.
    Metadata,
    Checkpoint,
}

/// How full a file system is. As for `df`, blocks that it keeps for root are neither used nor free.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskUse {
    used_bytes: u64,
    free_bytes: u64,
    free_files: u64,
}

impl DiskUse {
    /// Whether data that is safe elsewhere should be removed.
    pub fn is_high(self) -> bool {
        self.fraction_with(0) > HIGH_USE
    }

    /// Rises from 0, where the use becomes [high](DiskUse::is_high), to 1 on a full disk.
    pub fn pressure(self) -> f64 {
        ((self.fraction_with(0) - HIGH_USE) / (1.0 - HIGH_USE)).clamp(0.0, 1.0)
    }

    /// Whether the disk is full or nearly so.
    pub fn is_scarce(self) -> bool {
        !self.has_room_for_copy(0)
            || self.free_bytes < SCARCE_BYTES
            || self.free_files < SCARCE_FILES
    }

    /// The use once files of this size are removed.
    #[must_use]
    pub fn without(self, bytes: u64) -> Self {
        let bytes = bytes.min(self.used_bytes);
        Self {
            used_bytes: self.used_bytes - bytes,
            free_bytes: self.free_bytes.saturating_add(bytes),
            ..self
        }
    }

    fn has_room_for_copy(self, bytes: u64) -> bool {
        self.fraction_with(bytes) <= NEARLY_FULL_USE
            || self.free_bytes.saturating_sub(bytes) >= NEARLY_FULL_BYTES
    }

    fn fraction_with(self, bytes: u64) -> f64 {
        let size = self.used_bytes.saturating_add(self.free_bytes);
        self.used_bytes.saturating_add(bytes) as f64 / size.max(1) as f64
    }
}

impl Storage {
    /// A file system that reports no size counts as empty.
    #[doc(hidden)]
    pub fn disk_use(&self) -> DiskUse {
        let free = self.free_space().ok();
        let not_free = free.map_or(0, |it| it.total_bytes.saturating_sub(it.bytes));
        DiskUse {
            used_bytes: self.disk_used_bytes().unwrap_or(not_free),
            free_bytes: free.map_or(u64::MAX, |it| it.bytes),
            free_files: free.map_or(u64::MAX, |it| it.files),
        }
    }

    /// Whether the reserve is complete, after a refill, and a batch fits beside it.
    #[doc(hidden)]
    pub async fn has_room_for_records(&self) -> io::Result<bool> {
        let size = self.free_space().map_or(u64::MAX, |it| it.total_bytes);
        let bytes = BATCH_BYTES.min(size / BATCH_DIVISOR);
        Ok(self.fill_reserve().await? && self.has_room(bytes).await?)
    }

    /// Fails with `StorageFull` if the free space must go to writers of a higher priority.
    #[doc(hidden)]
    pub fn admit(&self, priority: SpacePriority, bytes: u64) -> io::Result<()> {
        let is_admitted = match priority {
            SpacePriority::Copy => self.has_reserve() && self.disk_use().has_room_for_copy(bytes),
            SpacePriority::Records => self.has_reserve(),
            _ => true,
        };
        match is_admitted {
            true => Ok(()),
            false => Err(only_the_reserve_is_left()),
        }
    }

    /// Runs an operation that needs about `bytes`. While it finds the disk full, releases what
    /// `priority` may use of the reserve, and runs it again. An fsync must not be repeated in this
    /// way, unless the operation also repeats the writes before it.
    #[doc(hidden)]
    pub async fn with_space<T, F>(
        &self,
        priority: SpacePriority,
        bytes: u64,
        mut operation: impl FnMut() -> F,
    ) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        self.admit(priority, bytes)?;
        // These writers keep their space, so they must not get what a higher priority has released.
        if priority == SpacePriority::Coordinators && !self.has_reserve_for(priority) {
            let is_complete = self.fill_reserve().await?;
            if !is_complete && !self.has_reserve_for(priority) {
                return Err(only_the_reserve_is_left());
            }
        }
        let mut result = operation().await;
        if priority <= SpacePriority::Records || !result.as_ref().is_err_and(is_full) {
            return result;
        }
        let use_of_reserve = self.reserve.begin_use();
        let (mut bytes, mut has_more) = (bytes.max(1).next_multiple_of(BLOCK as u64), true);
        while has_more && result.as_ref().is_err_and(is_full) {
            // Even if nothing is left to release, a concurrent operation may have released enough.
            has_more = self.release_reserve(priority, bytes).await?;
            result = operation().await;
            bytes = bytes.saturating_mul(RELEASE_GROWTH);
        }
        drop(use_of_reserve);
        // Takes back what is left, before another program does.
        if let Err(error) = self.fill_reserve().await {
            tracing::warn!("cannot refill the reserve for a full disk: {error}");
        }
        result
    }

    /// Allocates the range `needed` of a file, and up to `wanted_end` if the disk can spare that.
    /// Both ends are multiples of [`BLOCK`]. Returns the end that it has reached.
    #[doc(hidden)]
    pub async fn preallocate(
        &self,
        file: &File,
        priority: SpacePriority,
        needed: Range<u64>,
        wanted_end: u64,
    ) -> io::Result<u64> {
        let Range { start, end } = needed;
        let spare = self.free_space().map_or(u64::MAX, |it| it.bytes) / PREALLOCATION_DIVISOR;
        let wanted_end = wanted_end.min(end + spare.next_multiple_of(BLOCK as u64));
        if wanted_end > end {
            let (priority, bytes) = (priority.min(SpacePriority::Records), wanted_end - start);
            let allocated = self.with_space(priority, bytes, || file.allocate(start, bytes));
            match allocated.await {
                Err(error) if is_full(&error) => {}
                allocated => return allocated.map(|()| wanted_end),
            }
        }
        let allocated =
            self.with_space(priority, end - start, || file.allocate(start, end - start));
        allocated.await.map(|()| end)
    }
}

fn only_the_reserve_is_left() -> io::Error {
    let cause = "no space left on the broker's disk beside its reserve";
    io::Error::new(io::ErrorKind::StorageFull, cause)
}

#[cfg(test)]
mod tests;
