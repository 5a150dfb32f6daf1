//! Bounds the number of share sessions, and the memory of share groups.
//!
//! That memory is up to half of the memory account's part `fetch_sessions`.

use std::sync::atomic::{AtomicUsize, Ordering};

use corelog_protocol::ErrorCode;
use corelog_runtime::{Permit, Semaphore};
use corelog_types::ApiError;

/// About the memory that a session takes for a partition, on both shards together.
pub(super) const SESSION_PARTITION_BYTES: usize = 256;

/// Counts for the whole broker, because sessions migrate between shards.
#[derive(Default)]
pub struct ShareSessionCounts {
    pub(super) sessions: SharedCount,
    /// The partitions of all sessions, also those that this broker does not lead.
    pub(super) partitions: SharedCount,
}

#[derive(Default)]
pub(super) struct SharedCount(AtomicUsize);

impl SharedCount {
    pub(super) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn increment_below(&self, limit: usize) -> bool {
        let is_below = self.0.fetch_add(1, Ordering::Relaxed) < limit;
        if !is_below {
            self.subtract(1);
        }
        is_below
    }

    pub(super) fn subtract(&self, count: usize) {
        self.0.fetch_sub(count, Ordering::Relaxed);
    }
}

/// One shard's memory for share groups. Nothing waits for it.
pub(super) struct ShareMemory {
    limit: usize,
    /// One permit a byte.
    own: Semaphore,
    of_all_sessions: Semaphore,
}

/// Released on drop.
pub(super) struct MemoryPermit([Permit; 2]);

impl ShareMemory {
    pub(super) fn new(of_all_sessions: Semaphore) -> Self {
        let limit = of_all_sessions.available() / 2;
        Self {
            limit,
            own: Semaphore::new(limit),
            of_all_sessions,
        }
    }

    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    pub(super) fn used(&self) -> usize {
        self.limit - self.own.available()
    }

    /// What [`Self::admit`] leaves free, so that loaded share-partitions can finish their records.
    pub(super) fn reserve(&self) -> usize {
        self.limit / 4
    }

    /// Takes memory for one more share-partition, or one more session in it.
    pub(super) fn admit(&self, bytes: usize) -> Result<MemoryPermit, ApiError> {
        match self.own.available() >= self.reserve() + bytes {
            true => self.take(bytes),
            false => Err(out_of_memory()),
        }
    }

    pub(super) fn take(&self, bytes: usize) -> Result<MemoryPermit, ApiError> {
        let take = |limit: &Semaphore| limit.try_acquire(bytes).ok_or_else(out_of_memory);
        Ok(MemoryPermit([
            take(&self.own)?,
            take(&self.of_all_sessions)?,
        ]))
    }
}

impl MemoryPermit {
    pub(super) fn resize(&mut self, bytes: usize) -> Result<(), ApiError> {
        for permit in &mut self.0 {
            if bytes < permit.permits() {
                permit.shrink_to(bytes);
            } else if bytes > permit.permits() && !permit.try_grow_to(bytes) {
                return Err(out_of_memory());
            }
        }
        Ok(())
    }
}

pub(super) fn out_of_memory() -> ApiError {
    ApiError::new(
        ErrorCode::KafkaStorageError,
        "the broker's memory for share groups is used up: raise `shard.memory.bytes`, or use fewer \
         share groups or partitions",
    )
}
