//! The channel on which partitions report changes to a fetch session.
//!
//! It keeps one report for each partition, so it is bounded and a sender never waits. It wakes the
//! session only when a waiting fetch has its `min_bytes`.

use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use corelog_protocol::Offset;
use corelog_replica::partition::{FetchListener, ListenerState, PartitionChange, PartitionOffsets};
use corelog_runtime::spawn_unboxed;
use corelog_telemetry::metrics::ShardMetrics;
use indexmap::IndexMap;

use super::entries::EntryKey;
use crate::canary::{Canary, is_planted};

/// Other shards attach up to this many bytes of records to the reports that end a wait. That saves
/// a tailing consumer the round trip of a read.
const MAX_ATTACHED_BYTES: usize = 64 << 10;

/// A partition stops reporting after this many changes that no fetch has asked for, so that silent
/// consumers cost its appends nothing.
const MAX_UNSEEN_CHANGES: u16 = 256;

/// The sum of a partition's changes since it was last read, or its report was taken.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) offsets: PartitionOffsets,
    /// The size of the records that became readable.
    pub(super) bytes: usize,
    /// The index of those records in [`State::attached`].
    records: Option<u16>,
    /// The partition reports nothing more until it is read.
    pub(super) is_last: bool,
    unseen_changes: u16,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Reports(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    by_entry: IndexMap<EntryKey, Report, foldhash::fast::FixedState>,
    /// Records and their first offsets. Few reports have any, and without them one fits a cache line.
    attached: Vec<(Offset, Bytes)>,
    waiter: Option<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    waker: Option<Waker>,
    missing_bytes: usize,
    attached_bytes: usize,
}

impl Reports {
    /// Passes on all reports with their attached records, and ends a wait.
    pub(super) fn take(&self, mut each: impl FnMut(EntryKey, Report, Option<(Offset, Bytes)>)) {
        let state = &mut *self.lock();
        state.waiter = None;
        for (key, report) in state.by_entry.drain(..) {
            let records = report
                .records
                .map(|it| std::mem::take(&mut state.attached[usize::from(it)]));
            each(key, report, records);
        }
        state.attached.clear();
    }

    /// Ready once `missing_bytes` are reported, or a partition must be read. May be ready early.
    /// [`Reports::take`] must follow.
    pub(super) fn poll_bytes(&self, context: &Context<'_>, missing_bytes: usize) -> Poll<()> {
        let mut state = self.lock();
        if state.waiter.is_none() && !state.by_entry.is_empty() {
            return Poll::Ready(());
        }
        let waiter = state.waiter.get_or_insert(Waiter {
            waker: None,
            missing_bytes,
            attached_bytes: 0,
        });
        if waiter.missing_bytes == 0 {
            return Poll::Ready(());
        }
        waiter.waker = Some(context.waker().clone());
        Poll::Pending
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One shard's sending end.
pub(super) struct Reporter {
    pub(super) reports: Reports,
    /// Whether the session is on another shard.
    pub(super) is_remote: bool,
    pub(super) metrics: Rc<ShardMetrics>,
}

impl Reporter {
    /// Withdraws a partition's report, because a read is about to supersede it.
    pub(super) fn withdraw(&self, key: EntryKey) {
        self.reports.lock().by_entry.swap_remove(&key);
    }

    fn wake(&self, waker: Waker) {
        if !self.is_remote {
            return waker.wake();
        }
        self.metrics.mesh_messages.increment();
        if is_planted(Canary::LostFetchWakeUp) {
            return;
        }
        // One fsync advances many partitions. They all report before this task runs.
        spawn_unboxed(async move { waker.wake() }).detach();
    }
}

impl FetchListener for Reporter {
    fn on_change(&self, key: u64, change: &PartitionChange<'_>) -> ListenerState {
        let (offsets, invalidates) = (change.offsets(), change.invalidates());
        let bytes = if invalidates { 0 } else { change.bytes() };
        let mut state = self.reports.lock();
        let State {
            by_entry,
            attached,
            waiter,
        } = &mut *state;
        let report = by_entry.entry(EntryKey(key)).or_insert(Report {
            offsets,
            bytes: 0,
            records: None,
            is_last: false,
            unseen_changes: 0,
        });
        report.offsets = offsets;
        report.bytes += bytes;
        report.records = None;
        report.unseen_changes += u16::from(waiter.is_none());
        report.is_last |= invalidates || report.unseen_changes >= MAX_UNSEEN_CHANGES;
        let is_last = report.is_last;
        let waker = waiter.as_mut().and_then(|waiter| {
            waiter.missing_bytes = match is_last {
                true => 0,
                false => waiter.missing_bytes.saturating_sub(bytes),
            };
            if waiter.missing_bytes > 0 {
                return None;
            }
            let fits = (1..=MAX_ATTACHED_BYTES - waiter.attached_bytes).contains(&bytes);
            if self.is_remote && fits && report.bytes == bytes {
                waiter.attached_bytes += bytes;
                if let Some(records) = change.records() {
                    report.records = u16::try_from(attached.len()).ok();
                    attached.push((change.start_offset(), records));
                }
            }
            waiter.waker.take()
        });
        drop(state);
        if let Some(waker) = waker {
            self.wake(waker);
        }
        match is_last {
            true => ListenerState::Suspended,
            false => ListenerState::Listening,
        }
    }
}
