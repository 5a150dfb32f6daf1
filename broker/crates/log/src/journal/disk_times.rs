//! Sums up how long the journal's writes and fsyncs take, from one health probe to the next.

use std::cell::Cell;
use std::time::Duration;

use corelog_runtime::Instant;
use corelog_types::DiskActivity;

use crate::resources::LogStats;

#[derive(Default)]
pub(super) struct DiskTimes {
    pub(super) writes: OperationTimes,
    pub(super) fsyncs: OperationTimes,
    /// The total at the last probe.
    bytes: Cell<u64>,
}

#[derive(Default)]
pub(super) struct OperationTimes {
    sum: Cell<Duration>,
    count: Cell<u32>,
    /// The start of the oldest operation that was in flight at the last probe.
    pending: Cell<Option<Instant>>,
}

impl DiskTimes {
    /// `write` and `fsync` are the starts of the oldest operations in flight.
    pub(super) fn take(
        &self,
        stats: &LogStats,
        write: Option<Instant>,
        fsync: Option<Instant>,
    ) -> DiskActivity {
        let written = stats.journal_bytes + stats.bypass_bytes + stats.segment_bytes;
        let compacted = stats.compaction_read_bytes + stats.compaction_written_bytes;
        let bytes = written + compacted + stats.read_bytes;
        DiskActivity {
            write: self.writes.take(write),
            fsync: self.fsyncs.take(fsync),
            bytes: bytes.saturating_sub(self.bytes.replace(bytes)),
        }
    }
}

impl OperationTimes {
    pub(super) fn add(&self, took: Duration) {
        self.sum.update(|sum| sum.saturating_add(took));
        self.count.update(|count| count.saturating_add(1));
    }

    /// The mean, or else the age of an operation that has lasted since the last probe.
    fn take(&self, pending: Option<Instant>) -> Option<Duration> {
        let lasting = self
            .pending
            .replace(pending)
            .filter(|it| Some(*it) == pending);
        let mean = self.sum.take().checked_div(self.count.take());
        mean.or(lasting.map(|began| began.elapsed()))
    }
}
