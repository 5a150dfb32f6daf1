//! The part of a share session that its partitions' shards see, and on which they report to it.
//!
//! A share-partition reports at most once after each fetch that asks it, and once when it is
//! unloaded. So the list is bounded, and a sender never waits.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use corelog_coordinator::share::Holder;
use corelog_protocol::ShardId;
use corelog_types::{ApiError, GroupId, TopicPartition};

use crate::state::ShardState;

pub(super) struct SessionHandle {
    pub(super) group: GroupId,
    pub(super) holder: Holder,
    state: Mutex<State>,
}

/// The session should ask this partition again.
pub(super) struct Report {
    pub(super) id: TopicPartition,
    /// Why the share-partition was unloaded, if loading it again would probably fail too.
    pub(super) error: Option<ApiError>,
}

#[derive(Default)]
struct State {
    reports: Vec<Report>,
    /// The fetch that waits, and its shard.
    waiter: Option<(Waker, ShardId)>,
    is_closed: bool,
}

impl SessionHandle {
    pub(super) fn new(group: GroupId, holder: Holder) -> Self {
        Self {
            group,
            holder,
            state: Mutex::default(),
        }
    }

    /// Returns whether this has woken a fetch. That fetch then asks this partition first.
    pub(super) fn report(&self, from: &ShardState, report: Report) -> bool {
        let mut state = self.lock();
        state.reports.push(report);
        let Some((waker, shard)) = state.waiter.take() else {
            return false;
        };
        drop(state);
        from.metrics.mesh_messages.add((shard != from.id()).into());
        waker.wake();
        true
    }

    /// Ready once there is a report. [`Self::take_reports`] must follow.
    pub(super) fn poll_reports(&self, context: &Context<'_>, shard: ShardId) -> Poll<()> {
        let mut state = self.lock();
        if !state.reports.is_empty() {
            return Poll::Ready(());
        }
        state.waiter = Some((context.waker().clone(), shard));
        Poll::Pending
    }

    /// Also ends a wait.
    pub(super) fn take_reports(&self) -> Vec<Report> {
        let mut state = self.lock();
        state.waiter = None;
        std::mem::take(&mut state.reports)
    }

    pub(super) fn close(&self) {
        let mut state = self.lock();
        (state.is_closed, state.waiter) = (true, None);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
