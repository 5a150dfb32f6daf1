//! How long a log's appends may wait before they are journaled. The limits come from the topic's
//! durability, from memory, and from the size of the file that holds the appends meanwhile (the
//! page cache ring).
//!
//! The first limit that a log reaches ends its deferral. With the default settings, the limits are:
//!
//! | limit | usual | extended |
//! |---|---|---|
//! | age | 1 s | 10 s |
//! | the log's bytes | 576 KiB | 192 KiB |
//! | the bytes that the shard has appended since | 40 MiB | 168 MiB, if memory allows |
//!
//! The bytes bypass the journal from 128 KiB on, or from 16 KiB after an extended deferral. On a
//! disk that seeks or has few IOPS, an extended deferral collects what the disk transfers in the
//! time of two operations, up to 1 MiB, and bypasses from a quarter of that.
//!
//! A deferral is extended if all of the following hold. Its group is then fsynced at once.
//!
//! - The topic is at `written`, and has no `flush.ms`.
//! - The log has less than half of its extended limit, and grows fast enough to bypass.
//! - The shard appends about 5 MiB/s or more, and such logs have at least a quarter of that.

use std::time::Duration;

use corelog_runtime::MAX_IO;

use super::{CATCH_UP, USUAL_PROGRESS};
use crate::LogOptions;

/// At `memory`, a process crash loses the records that are younger than this.
const MAX_AGE: Duration = Duration::from_secs(1);
/// The memory that a deferred log takes beside its bytes: the unused end of its last chunk, and the
/// chunks of the batch in which its last extent ended.
const LOG_OVERHEAD_BYTES: u64 = 32 << 10;
/// A shard is busy if it defers this part of its usual limit of bytes within that of the age.
const BUSY_PART: f64 = 0.125;
/// The journal takes up to a block of each extent, so a smaller one saves too little.
const MIN_EXTENT_BYTES: u64 = 16 << 10;
/// The shard's usual limit of bytes has at least this many steps, unless the disk needs large extents.
const MIN_STEPS: u64 = 16;

/// A deferral ends at the first of these, at the latest.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) age: Duration,
    /// The log has this many bytes.
    pub(super) log_bytes: usize,
    /// The shard has deferred this many bytes since.
    pub(super) shard_bytes: u64,
}

/// The same measures of a deferral so far.
#[derive(Clone, Copy)]
pub(super) struct Waited {
    pub(super) age: Duration,
    pub(super) log_bytes: usize,
    pub(super) shard_bytes: u64,
}

impl Limits {
    /// From 0 at the start of a deferral to 1 at its first limit.
    pub(super) fn progress(self, waited: Waited) -> f64 {
        if waited.age >= self.age {
            return 1.0;
        }
        let of_log = waited.log_bytes as f64 / self.log_bytes as f64;
        let of_shard = waited.shard_bytes as f64 / self.shard_bytes.max(1) as f64;
        let of_age = waited.age.div_duration_f64(self.age);
        of_age.max(of_log).max(of_shard)
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct DeferralLimits {
    pub(super) usual: Limits,
    /// The bytes that are deferred from one step to the next.
    pub(crate) step_bytes: u64,
    usual_step_bytes: u64,
    /// The first step comes this much earlier, so that shards of equal load do not step together.
    pub(super) phase_bytes: u64,
    extended_age: Duration,
    /// The limit of a log's bytes in an extended deferral: now, and on the slowest disk.
    extended_log_bytes: usize,
    max_log_bytes: usize,
    /// What extended deferrals may use of the shard's budget for tails.
    memory: u64,
    /// The part of the ring that takes new copies while released logs are being written.
    spare_ring_bytes: u64,
    /// The ring's size: now, at most, and as the extended deferrals want it.
    pub(crate) ring_bytes: u64,
    pub(crate) max_ring_bytes: u64,
    pub(crate) wanted_ring_bytes: u64,
    /// A smaller extent costs the disk more than writing its bytes twice.
    pub(crate) min_extent_bytes: u64,
}

impl DeferralLimits {
    /// `memory` is the shard's budget for tails.
    pub(crate) fn new(options: &LogOptions, memory: usize, shard: u16) -> Self {
        let (journal, memory) = (&options.journal, memory as u64);
        let ring_bytes = journal.ring_bytes() as u64;
        let spare_ring_bytes = ring_bytes / 8 * 3;
        let usual = Limits {
            age: MAX_AGE.min(journal.flush_age / 2),
            log_bytes: journal.group_inline_bytes() / 4 * 3,
            shard_bytes: (ring_bytes - spare_ring_bytes).min(memory / 4),
        };
        let fills_a_group = (journal.group_inline_bytes() as f64 / CATCH_UP) as u64;
        let step_bytes = fills_a_group.min(usual.shard_bytes / MIN_STEPS);
        Self {
            usual,
            step_bytes,
            // 0, 1/2, 1/4, 3/4 and so on.
            phase_bytes: (step_bytes * u64::from(shard.reverse_bits())) >> u16::BITS,
            usual_step_bytes: step_bytes,
            extended_age: usual.age.max(journal.flush_age / 3),
            extended_log_bytes: usual.log_bytes / 3,
            max_log_bytes: MAX_IO.min(journal.max_copied_bytes() / 4 * 3),
            memory: memory / 8 * 7,
            spare_ring_bytes,
            ring_bytes,
            max_ring_bytes: ring_bytes,
            wanted_ring_bytes: ring_bytes,
            min_extent_bytes: MIN_EXTENT_BYTES,
        }
    }

    /// Extents and steps grow with the `bytes` that cost the disk as much as an operation.
    pub(crate) fn set_bytes_per_operation(&mut self, bytes: u64) {
        // An extent takes a write and an fsync.
        let extent = (2 * bytes).min(self.max_log_bytes as u64);
        self.extended_log_bytes = (extent as usize).max(self.usual.log_bytes / 3);
        // Among many logs, journaled bytes would need small write-outs too.
        self.min_extent_bytes = MIN_EXTENT_BYTES.max(extent / 4);
        // Several extents share their group's write and fsync.
        let shared = (3 * extent).min(self.usual.shard_bytes / 4);
        self.step_bytes = self.usual_step_bytes.max(shared);
    }

    pub(crate) fn usual_age(&self) -> Duration {
        self.usual.age
    }

    #[inline]
    pub(super) fn log_bytes(&self, is_extended: bool) -> usize {
        match is_extended {
            true => self.extended_log_bytes,
            false => self.usual.log_bytes,
        }
    }

    /// The limits of an extended deferral among this many deferred logs.
    pub(super) fn extended(&self, logs: usize) -> Limits {
        self.extended_with(self.ring_bytes, logs)
    }

    /// The same once the ring has grown.
    pub(super) fn widest(&self, logs: usize) -> Limits {
        self.extended_with(self.max_ring_bytes, logs)
    }

    fn extended_with(&self, ring_bytes: u64, logs: usize) -> Limits {
        let memory = self.memory.saturating_sub(logs as u64 * LOG_OVERHEAD_BYTES);
        // Steps keep the waiting bytes at this part of the limit.
        let by_memory = (memory as f64 / (USUAL_PROGRESS / 2.0)) as u64;
        // Recovery holds all copies since the oldest deferral began.
        let by_memory = by_memory.min(self.memory);
        Limits {
            age: self.extended_age,
            log_bytes: self.log_bytes(true),
            shard_bytes: by_memory.min(ring_bytes - self.spare_ring_bytes),
        }
    }

    /// A shard that is not busy saves the disk too little by waiting longer. A disk that needs large
    /// extents is kept busy by fewer bytes.
    pub(super) fn is_busy(&self, waited: Waited) -> bool {
        let of_age = waited.age.div_duration_f64(self.usual.age);
        let part = BUSY_PART * (self.usual.log_bytes / 3) as f64 / self.extended_log_bytes as f64;
        waited.shard_bytes as f64 >= self.usual.shard_bytes as f64 * part * of_age
    }

    /// Asks for a ring that ends this deferral no sooner than its other limits do.
    pub(super) fn want_ring_for(&mut self, waited: Waited, logs: usize) {
        let at_limit = waited.shard_bytes as f64 / self.widest(logs).progress(waited);
        let wanted = (at_limit as u64 + self.spare_ring_bytes).min(self.max_ring_bytes);
        self.wanted_ring_bytes = self.wanted_ring_bytes.max(wanted);
    }
}
