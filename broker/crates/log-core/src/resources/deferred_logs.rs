//! Logs whose appends wait before they are journaled, because no acknowledgement needs the disk.
//!
//! The more a log collects, the more likely it bypasses the journal and is written only once.

use std::collections::VecDeque;
use std::time::Duration;

use corelog_runtime::Instant;

use super::commit_queue::QueuedLog;
use crate::LogOptions;

const MAX_AGE: Duration = Duration::from_secs(1);
/// Logs that are within this fraction of a limit are released together, to share a group.
const SLICES: u32 = 16;
/// The ring's headers for one append.
const HEADER_BYTES: u64 = 144;

/// When a deferred log is released.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DeferralLimits {
    pub(crate) age: Duration,
    /// It has this many bytes.
    log_bytes: usize,
    /// The shard has deferred this many bytes since.
    shard_bytes: u64,
}

impl DeferralLimits {
    /// `memory` is the shard's budget for tails.
    pub(super) fn new(options: &LogOptions, memory: usize) -> Self {
        Self {
            age: MAX_AGE.min(options.journal.flush_age / 2),
            log_bytes: options.journal.max_copied_bytes() / 4 * 3,
            shard_bytes: (options.journal.ring_bytes() / 2).min(memory / 4) as u64,
        }
    }
}

/// A log's place among the deferred ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ticket(u64);

pub(super) struct DeferredLog {
    pub(super) log: QueuedLog,
    pub(super) bytes: usize,
    since: Instant,
    /// The shard's total of deferred bytes at that time.
    total_before: u64,
}

pub(super) struct DeferredLogs {
    limits: DeferralLimits,
    /// Oldest first. `None` for a log that was released early, but never at the front.
    logs: VecDeque<Option<DeferredLog>>,
    first_ticket: u64,
    count: usize,
    total_bytes: u64,
}

impl DeferredLogs {
    pub(super) fn new(limits: DeferralLimits) -> Self {
        Self {
            limits,
            logs: VecDeque::new(),
            first_ticket: 0,
            count: 0,
            total_bytes: 0,
        }
    }

    pub(super) fn limits(&self) -> DeferralLimits {
        self.limits
    }

    pub(super) fn len(&self) -> usize {
        self.count
    }

    pub(super) fn push(&mut self, log: QueuedLog, now: Instant) -> Ticket {
        self.count += 1;
        self.logs.push_back(Some(DeferredLog {
            log,
            bytes: 0,
            since: now,
            total_before: self.total_bytes,
        }));
        Ticket(self.first_ticket + self.logs.len() as u64 - 1)
    }

    /// Counts an append of a log that may wait. Returns whether that log still does.
    pub(super) fn add(&mut self, ticket: Ticket, bytes: usize) -> bool {
        self.total_bytes += bytes as u64 + HEADER_BYTES;
        let limit = self.limits.log_bytes;
        match self.slot(ticket) {
            Some(Some(log)) if log.bytes + bytes < limit => {
                log.bytes += bytes;
                true
            }
            _ => false,
        }
    }

    /// Returns `None` if the log was released before.
    pub(super) fn release(&mut self, ticket: Ticket) -> Option<DeferredLog> {
        let released = self.slot(ticket)?.take()?;
        self.count -= 1;
        while self.logs.front().is_some_and(Option::is_none) {
            self.logs.pop_front();
            self.first_ticket += 1;
        }
        Some(released)
    }

    pub(super) fn release_oldest(&mut self) -> Option<DeferredLog> {
        self.release(Ticket(self.first_ticket))
    }

    /// When the oldest log is due by its age.
    pub(super) fn deadline(&self) -> Option<Instant> {
        Some(self.oldest()?.since + self.limits.age)
    }

    pub(super) fn has_too_many_bytes(&self) -> bool {
        self.bytes_since_oldest() >= self.limits.shard_bytes
    }

    /// Releases the oldest log if it is nearly due.
    pub(super) fn release_nearly_due(&mut self, now: Instant) -> Option<DeferredLog> {
        let DeferralLimits {
            age, shard_bytes, ..
        } = self.limits;
        let is_old = self.deadline()? <= now + age / SLICES;
        let is_large = self.bytes_since_oldest() >= shard_bytes - shard_bytes / u64::from(SLICES);
        (is_old || is_large).then(|| self.release_oldest())?
    }

    fn bytes_since_oldest(&self) -> u64 {
        self.oldest()
            .map_or(0, |it| self.total_bytes - it.total_before)
    }

    fn oldest(&self) -> Option<&DeferredLog> {
        self.logs.front()?.as_ref()
    }

    fn slot(&mut self, ticket: Ticket) -> Option<&mut Option<DeferredLog>> {
        let index = ticket.0.checked_sub(self.first_ticket)?;
        self.logs.get_mut(usize::try_from(index).ok()?)
    }
}
