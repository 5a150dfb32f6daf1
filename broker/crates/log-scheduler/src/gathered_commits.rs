//! What shards tell each other about their gathered commits.
//!
//! A request has partitions on many shards, and is answered when the last of them has committed. So
//! shards that gather begin their groups together, and share one fsync.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

#[derive(Debug, Default)]
pub struct GatheredCommits {
    /// What the shards have queued since the last gathered writes ended.
    burst_bytes: AtomicUsize,
    writes: AtomicU64,
    fsyncs: AtomicU64,
}

/// Counts a group's write as in flight until it is dropped.
pub struct GatheredWrite<'a>(&'a GatheredCommits);

/// The same for an fsync.
pub struct GatheredFsync<'a>(&'a GatheredCommits);

impl GatheredCommits {
    /// Adds newly queued bytes to the burst, and returns its size.
    #[inline]
    pub fn add_to_burst(&self, bytes: usize) -> usize {
        self.burst_bytes.fetch_add(bytes, Relaxed) + bytes
    }

    #[inline]
    pub fn begin_write(&self) -> GatheredWrite<'_> {
        self.writes.fetch_add(1, Relaxed);
        GatheredWrite(self)
    }

    #[inline]
    pub fn begin_fsync(&self) -> GatheredFsync<'_> {
        self.fsyncs.fetch_add(1, Relaxed);
        GatheredFsync(self)
    }

    #[inline]
    pub fn has_writes(&self) -> bool {
        self.writes.load(Relaxed) > 0
    }

    #[inline]
    pub fn has_fsyncs(&self) -> bool {
        self.fsyncs.load(Relaxed) > 0
    }
}

impl Drop for GatheredWrite<'_> {
    fn drop(&mut self) {
        if self.0.writes.fetch_sub(1, Relaxed) == 1 {
            self.0.burst_bytes.store(0, Relaxed);
        }
    }
}

impl Drop for GatheredFsync<'_> {
    fn drop(&mut self) {
        self.0.fsyncs.fetch_sub(1, Relaxed);
    }
}
