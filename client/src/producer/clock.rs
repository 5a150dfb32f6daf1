//! The timer task, which enforces `linger.ms` and `delivery.timeout.ms`.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use super::accumulator::Accumulator;
use super::settle::{fail, timeout};
use super::shared::Shared;

/// How often to check for expired batches.
const SWEEP_INTERVAL: Duration = Duration::from_millis(500);

/// Open batches, ordered by linger deadline. A batch is added when opened. If it fills early, its
/// entry stays until the deadline and is then ignored.
pub(super) struct LingerQueue {
    linger: Duration,
    batches: Mutex<VecDeque<Entry>>,
    first_noted: Notify,
}

struct Entry {
    ends: Instant,
    accumulator: Arc<Accumulator>,
    number: u64,
}

impl LingerQueue {
    pub(super) fn new(linger: Duration) -> Self {
        Self {
            linger,
            batches: Mutex::new(VecDeque::new()),
            first_noted: Notify::new(),
        }
    }

    pub(super) fn record(&self, accumulator: &Arc<Accumulator>, number: u64) {
        let mut batches = self.batches();
        batches.push_back(Entry {
            ends: Instant::now() + self.linger,
            accumulator: Arc::clone(accumulator),
            number,
        });
        if batches.len() == 1 {
            self.first_noted.notify_one();
        }
    }

    fn batches(&self) -> MutexGuard<'_, VecDeque<Entry>> {
        self.batches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn next_end(&self) -> Option<Instant> {
        self.batches().front().map(|entry| entry.ends)
    }

    fn take_ended(&self, now: Instant) -> Vec<Entry> {
        let mut batches = self.batches();
        let ended = batches.partition_point(|entry| entry.ends <= now);
        batches.drain(..ended).collect()
    }

    /// Makes every open batch ready now. Used when memory is exhausted, since only completed
    /// batches release it.
    pub(super) fn end_all(&self, shared: &Shared) {
        let all: Vec<Entry> = self.batches().drain(..).collect();
        release(all, shared);
    }
}

fn release(entries: Vec<Entry>, shared: &Shared) {
    for entry in entries {
        if entry.accumulator.end_linger(entry.number) {
            shared.list(&entry.accumulator);
        }
    }
}

/// Runs until the producer is shut down.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut next_sweep = Instant::now() + SWEEP_INTERVAL;
    loop {
        // This task is running, so a sender on the same thread has yielded.
        shared.yield_due.store(false, Ordering::Relaxed);
        let now = Instant::now();
        release(shared.lingering.take_ended(now), &shared);
        if now >= next_sweep {
            sweep(&shared, now);
            next_sweep = now + SWEEP_INTERVAL;
        }
        let next_end = shared.lingering.next_end();
        let wake = next_end.map_or(next_sweep, |end| end.min(next_sweep));
        tokio::select! {
            () = tokio::time::sleep_until(wake) => {}
            () = shared.lingering.first_noted.notified(), if next_end.is_none() => {}
        }
    }
}

/// Fails queued batches older than `delivery.timeout.ms`. In-flight batches expire in their sender
/// task.
fn sweep(shared: &Arc<Shared>, now: Instant) {
    if shared.memory.in_use() == 0 {
        return;
    }
    shared.check_unresponsive_brokers();
    let Some(opened) = now.checked_sub(shared.settings.delivery_timeout) else {
        return;
    };
    for accumulator in shared.accumulators() {
        for batch in accumulator.take_expired(opened) {
            let error = timeout(&accumulator, &batch, None);
            fail(batch, error, shared);
        }
    }
}
