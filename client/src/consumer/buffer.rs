//! The queue of completed fetches that `poll` has not consumed. Each holds a `WindowPermit` from
//! its fetcher's window until it is polled or dropped, which bounds the memory.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use corelog_protocol::Offset;
use corelog_protocol::native::AbortedTransaction;
use tokio::sync::Notify;

use crate::error::ConsumeError;
use crate::record::TopicPartition;

/// The fetched data or error of one partition.
pub(super) struct CompletedFetch {
    pub(super) partition: TopicPartition,
    /// The partition's generation at fetch time. A seek makes it stale.
    pub(super) generation: u64,
    pub(super) content: Content,
}

pub(super) enum Content {
    /// Whole batches, checked, and the aborted transactions among them.
    Batches {
        bytes: Bytes,
        aborted: Vec<AbortedTransaction>,
        permit: Option<WindowPermit>,
    },
    /// The position is outside the log.
    OutOfRange(Offset),
    /// A new leader truncated the log to this offset.
    Truncated(Offset),
    /// A fatal error for the partition.
    Failed(ConsumeError),
}

#[derive(Default)]
pub(super) struct FetchBuffer {
    completed_fetches: Mutex<VecDeque<CompletedFetch>>,
    arrived: Notify,
}

impl FetchBuffer {
    pub(super) fn push(&self, completed: CompletedFetch) {
        self.completed_fetches().push_back(completed);
        self.arrived.notify_one();
    }

    pub(super) fn pop(&self) -> Option<CompletedFetch> {
        self.completed_fetches().pop_front()
    }

    pub(super) fn len(&self) -> usize {
        self.completed_fetches().len()
    }

    pub(super) fn retain(&self, wanted: impl Fn(&CompletedFetch) -> bool) {
        self.completed_fetches().retain(wanted);
    }

    /// Resolves once something may have arrived since the last time.
    pub(super) async fn arrived(&self) {
        self.arrived.notified().await;
    }

    fn completed_fetches(&self) -> MutexGuard<'_, VecDeque<CompletedFetch>> {
        self.completed_fetches
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Counts the bytes that one fetcher has buffered, across assignment changes.
pub(super) struct FetchWindow {
    held: AtomicU64,
    changed: Notify,
}

impl FetchWindow {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            held: AtomicU64::new(0),
            changed: Notify::new(),
        })
    }

    pub(super) fn permit(self: &Arc<Self>, bytes: usize) -> WindowPermit {
        let bytes = bytes as u64;
        self.held.fetch_add(bytes, Ordering::AcqRel);
        WindowPermit {
            window: Arc::clone(self),
            bytes,
        }
    }

    pub(super) fn held(&self) -> u64 {
        self.held.load(Ordering::Acquire)
    }

    /// Resolves when bytes may have been released since the last call.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }
}

/// Bytes held in a fetch window, released on drop.
pub(super) struct WindowPermit {
    window: Arc<FetchWindow>,
    bytes: u64,
}

impl Drop for WindowPermit {
    fn drop(&mut self) {
        self.window.held.fetch_sub(self.bytes, Ordering::AcqRel);
        self.window.changed.notify_one();
    }
}
