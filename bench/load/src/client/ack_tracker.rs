//! Counts a producer's records and their acknowledgements, and notes when the timed ones arrived.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use super::{Pauses, Times};

pub(super) struct AckTracker<'a> {
    pub(super) sent: u64,
    pub(super) acknowledged: u64,
    pub(super) pauses: Pauses,
    /// The timed records whose acknowledgements are taken in send order, with their indexes.
    in_order: VecDeque<(u64, Times)>,
    /// The timed records that were acknowledged, and when.
    pub(super) arrivals: Vec<(Times, Instant)>,
    progress: Option<&'a AtomicU64>,
    record_bytes: u64,
}

impl<'a> AckTracker<'a> {
    /// `progress` counts the bytes acknowledged.
    pub(super) fn new(record_size: usize, progress: Option<&'a AtomicU64>) -> Self {
        Self {
            sent: 0,
            acknowledged: 0,
            pauses: Pauses::since(Instant::now()),
            in_order: VecDeque::new(),
            arrivals: Vec::new(),
            progress,
            record_bytes: record_size as u64,
        }
    }

    /// Times the record that is sent next, if it has `times`, until as many are acknowledged.
    pub(super) fn time_in_order(&mut self, times: Option<Times>) {
        self.in_order.extend(times.map(|it| (self.sent, it)));
    }

    /// Records `records` new acknowledgements.
    pub(super) fn enter(&mut self, records: u64) {
        self.acknowledged += records;
        if let Some(progress) = self.progress {
            progress.fetch_add(records * self.record_bytes, Ordering::Relaxed);
        }
        let now = Instant::now();
        self.pauses.record(records, now);
        while let Some(&(record, times)) = self.in_order.front()
            && record < self.acknowledged
        {
            self.arrivals.push((times, now));
            self.in_order.pop_front();
        }
    }
}
