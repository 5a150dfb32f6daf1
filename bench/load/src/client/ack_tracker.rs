//! Counts and times acknowledgements that arrive in send order.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use corelog_testbed::latency::Latencies;

use super::Pauses;

pub(super) struct AckTracker<'a> {
    acknowledged: u64,
    pub(super) pauses: Pauses,
    /// Index and send time of each timed record.
    timed: VecDeque<(u64, Instant)>,
    /// Allocated on first use, because there may be thousands of producers.
    latencies: Option<Latencies>,
    progress: &'a AtomicU64,
    record_bytes: u64,
}

impl<'a> AckTracker<'a> {
    /// `progress` counts the bytes acknowledged.
    pub(super) fn new(record_size: usize, progress: &'a AtomicU64) -> Self {
        Self {
            acknowledged: 0,
            pauses: Pauses::since(Instant::now()),
            timed: VecDeque::new(),
            latencies: None,
            progress,
            record_bytes: record_size as u64,
        }
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Starts timing the record with index `sent_before`.
    pub(super) fn time(&mut self, sent_before: u64, now: Instant) {
        self.timed.push_back((sent_before, now));
    }

    /// Records `records` new acknowledgements.
    pub(super) fn enter(&mut self, records: u64) {
        self.acknowledged += records;
        self.progress
            .fetch_add(records * self.record_bytes, Ordering::Relaxed);
        let now = Instant::now();
        self.pauses.record(records, now);
        while let Some(&(record, sent_at)) = self.timed.front()
            && record < self.acknowledged
        {
            let latencies = self.latencies.get_or_insert_with(Latencies::new);
            latencies.record(now - sent_at);
            self.timed.pop_front();
        }
    }

    pub(super) fn into_latencies(self) -> Latencies {
        self.latencies.unwrap_or_default()
    }
}
