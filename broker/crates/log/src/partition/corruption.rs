//! The segments in which a read, a compaction or the scrub has met corruption, until their repair.
//!
//! Findings are kept in memory only. After a restart, the next read or scrub makes them again.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;

use corelog_protocol::Offset;

use super::PartitionLog;
use crate::ReadError;
use crate::segments::base_offset_of;

/// A log is no longer trusted after this many findings that a second read did not confirm.
const MAX_UNCONFIRMED: u8 = 3;

#[derive(Default)]
pub struct Corruption {
    /// The first finding in each segment, by base offset.
    segments: RefCell<BTreeMap<Offset, String>>,
    /// The segment whose finding holds even if a second read does not confirm it.
    certain: Cell<Option<Offset>>,
    unconfirmed: Cell<u8>,
    /// A task is repairing the log.
    is_claimed: Cell<bool>,
    is_lasting: Cell<bool>,
}

impl Corruption {
    /// Returns true if the log needs a repair task, which the caller must then start.
    pub(crate) fn claim(&self) -> bool {
        !self.segments.borrow().is_empty() && !self.is_claimed.replace(true)
    }

    /// The segment was repaired, or has left the log.
    pub(crate) fn clear(&self, base: Offset) {
        self.segments.borrow_mut().remove(&base);
        self.certain.update(|it| it.filter(|it| *it != base));
    }

    /// Clears a finding that a second read did not confirm.
    ///
    /// # Errors
    /// That has happened too often, or the finding is certain. It stays, and is returned.
    pub(crate) fn dismiss(&self, base: Offset) -> Result<(), String> {
        self.unconfirmed.update(|count| count.saturating_add(1));
        if (self.unconfirmed.get() >= MAX_UNCONFIRMED || self.certain.get() == Some(base))
            && let Some(finding) = self.segments.borrow().get(&base)
        {
            return Err(finding.clone());
        }
        self.clear(base);
        Ok(())
    }

    /// Records that a repair was tried and is not expected to succeed soon.
    pub fn mark_lasting(&self) {
        self.is_lasting.set(true);
    }

    pub fn is_lasting(&self) -> bool {
        self.is_lasting.get()
    }
}

#[doc(hidden)]
impl PartitionLog {
    /// Schedules the repair of the segment that `error` names, if the error is corruption.
    pub(crate) fn report_corruption(&self, error: &ReadError) {
        let (ReadError::Corrupt { path, .. } | ReadError::Io { path, .. }) = error else {
            return;
        };
        if !error.is_corruption() {
            return;
        }
        // An error in the tail names only the directory.
        let named = path.file_name().and_then(|it| base_offset_of(it.to_str()?));
        let base = named.unwrap_or_else(|| self.active_segment().base_offset());
        self.add_finding(base, || error.to_string());
    }

    /// Schedules a repair for corruption that the batches' own checks may not show, such as a base
    /// offset that has moved within a gap.
    pub(crate) fn report_certain_corruption(&self, base: Offset, finding: String) {
        self.corruption.certain.set(Some(base));
        self.add_finding(base, || finding);
    }

    fn add_finding(&self, base: Offset, finding: impl FnOnce() -> String) {
        let mut segments = self.corruption.segments.borrow_mut();
        segments.entry(base).or_insert_with(finding);
        if !self.corruption.is_claimed.get()
            && let Some(logs) = self.open_logs.upgrade()
        {
            logs.corruption_found.notify_waiters();
        }
    }

    /// Whether corruption was found that is not repaired yet.
    pub fn is_corrupt(&self) -> bool {
        !self.findings().is_empty()
    }

    /// Whether another replica's batches may be about to enter a closed segment.
    pub(crate) fn awaits_repair(&self) -> bool {
        self.is_corrupt() || self.completeness.is_backfilling.get()
    }

    /// Whether startup found the checkpoint's partial block corrupt, and that is not repaired yet.
    pub fn has_corrupt_partial_block(&self) -> bool {
        let base = self.corruption.certain.get();
        base.is_some_and(|it| self.findings().contains_key(&it))
    }

    /// The base offsets of the segments that await repair, each with what was found there.
    pub fn corrupt_segments(&self) -> BTreeMap<Offset, String> {
        self.findings().clone()
    }

    /// Forgets the findings in segments that have been deleted, and returns the others.
    fn findings(&self) -> RefMut<'_, BTreeMap<Offset, String>> {
        let mut findings = self.corruption.segments.borrow_mut();
        findings.retain(|base, _| self.state().segments().contains_key(base));
        findings
    }

    /// Ends the repair task's claim (`ShardLog::claim_corrupt_logs`), unless the log is still
    /// corrupt. Returns whether it did.
    pub fn end_repair(&self) -> bool {
        let is_over = !self.is_corrupt();
        if is_over {
            self.corruption.is_claimed.set(false);
            self.corruption.is_lasting.set(false);
        }
        is_over
    }
}
