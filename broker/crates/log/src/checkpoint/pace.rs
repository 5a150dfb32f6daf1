//! Spreads a checkpoint's operations evenly. Its writes are paced together with all other
//! background writes to segments.
//!
//! The logs are written out one at a time, the largest tail first. They are spread over three
//! quarters of the time since the previous checkpoint, or half of it if the journal is half full.
//! Meanwhile commits may use 30 % of the free journal at once, and the rest in proportion to the
//! checkpoint's progress.

use std::time::Duration;

use corelog_log_scheduler::Pacer;

use crate::journal::{CheckpointGuard, JournalFiles};
use crate::resources::Resources;

/// The logs are spread over a part of the time since the previous checkpoint began, up to this.
const LONGEST_SPREAD: Duration = Duration::from_secs(10);
/// A disk's logs gain nothing by being further apart than this, or than this many fsyncs take.
const LONGEST_INTERVAL: Duration = Duration::from_millis(20);
const FSYNCS_PER_INTERVAL: u32 = 16;
/// A log's write-out counts as this many fsyncs of a segment.
const FSYNCS_PER_LOG: u64 = 4;
/// From this backlog on, the checkpoint does what takes the fewest operations, without pauses.
const HURRIED_BACKLOG: f64 = 0.25;

pub(super) struct CheckpointPace<'a> {
    resources: &'a Resources,
    /// `None` if it frees no journal file, and is not paced.
    progress: Option<CheckpointGuard<'a>>,
    pacer: Pacer,
    fsyncs_per_second: f64,
}

impl<'a> CheckpointPace<'a> {
    /// `period` is the time since the previous checkpoint began.
    pub(super) fn new(
        resources: &'a Resources,
        journal: &'a JournalFiles,
        logs: usize,
        period: Duration,
    ) -> Self {
        // A checkpoint that must free the journal has to end well before that is full.
        let part = if journal.is_half_used() { 0.5 } else { 0.75 };
        let interval = LONGEST_SPREAD
            .min(period.mul_f64(part))
            .div_f64(logs.max(1) as f64);
        let longest = LONGEST_INTERVAL.max(resources.operation_time() * FSYNCS_PER_INTERVAL);
        let longest = longest.div_f64(resources.disk.share_of(1.0));
        Self {
            resources,
            progress: Some(journal.begin_checkpoint(logs)),
            pacer: Pacer::default(),
            fsyncs_per_second: FSYNCS_PER_LOG as f64 / interval.min(longest).as_secs_f64(),
        }
    }

    pub(super) fn unpaced(resources: &'a Resources) -> Self {
        Self {
            resources,
            progress: None,
            pacer: Pacer::default(),
            fsyncs_per_second: f64::INFINITY,
        }
    }

    /// Waits until the next log may be written out.
    pub(super) async fn next_log(&self) {
        let rate = || self.rate_unless(self.is_hurried() || self.backlog() > 0.0);
        self.pacer.wait(FSYNCS_PER_LOG, rate).await;
        self.resources.wait_for_write_out().await;
        self.progress.iter().for_each(CheckpointGuard::step);
    }

    pub(super) async fn next_fsync(&self) {
        self.pacer
            .wait(1, || self.rate_unless(self.is_hurried()))
            .await;
        self.resources.wait_for_gap(1).await;
    }

    pub(super) fn is_hurried(&self) -> bool {
        self.resources.are_write_outs_urgent() || self.backlog() >= HURRIED_BACKLOG
    }

    fn backlog(&self) -> f64 {
        self.progress.as_ref().map_or(1.0, CheckpointGuard::backlog)
    }

    fn rate_unless(&self, is_late: bool) -> f64 {
        match is_late {
            true => f64::INFINITY,
            false => self.fsyncs_per_second,
        }
    }
}
