//! State shared by a consumer and its background tasks.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;

use super::assignment::Assignment;
use super::buffer::FetchBuffer;
use super::metrics::Counters;
use crate::cluster::{Cluster, Node};
use crate::config::ConsumerSettings;

pub(super) struct Shared {
    pub(super) settings: ConsumerSettings,
    pub(super) cluster: Arc<Cluster>,
    pub(super) buffer: FetchBuffer,
    pub(super) counters: Arc<Counters>,
    assignment: Mutex<Assignment>,
    /// Notifies the fetchers of assignment changes.
    changes: watch::Sender<u64>,
    pub(super) wake_coordinator: Notify,
    fetchers: Mutex<HashMap<Node, AbortHandle>>,
    /// Each fetcher's share of `fetch.max.bytes`.
    share_bytes: AtomicU32,
}

impl Shared {
    pub(super) fn new(settings: ConsumerSettings, cluster: Arc<Cluster>) -> Self {
        Self {
            share_bytes: AtomicU32::new(settings.fetch_max_bytes),
            settings,
            cluster,
            buffer: FetchBuffer::default(),
            counters: Arc::default(),
            assignment: Mutex::new(Assignment::default()),
            changes: watch::Sender::new(0),
            wake_coordinator: Notify::new(),
            fetchers: Mutex::new(HashMap::new()),
        }
    }

    pub(super) fn assignment(&self) -> MutexGuard<'_, Assignment> {
        self.assignment
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells the tasks that the assignment has changed.
    pub(super) fn changed(&self) {
        self.changes.send_modify(|count| *count += 1);
        self.wake_coordinator.notify_one();
    }

    pub(super) fn watch_changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Divides `fetch.max.bytes` among the nodes. Fetchers restart when their share changes, so the
    /// count is rounded up.
    pub(super) fn divide_budget(&self, nodes: usize) {
        let shares = u32::try_from(nodes.next_power_of_two()).unwrap_or(u32::MAX);
        let share = (self.settings.fetch_max_bytes / shares).max(1);
        if self.share_bytes.swap(share, Ordering::Relaxed) != share {
            self.changed();
        }
    }

    pub(super) fn share_bytes(&self) -> u32 {
        self.share_bytes.load(Ordering::Relaxed)
    }

    /// Starts a fetcher for each of these nodes that has none.
    pub(super) fn start_fetchers(&self, nodes: &[Node], start: impl Fn(Node) -> AbortHandle) {
        let mut fetchers = self.fetchers();
        for node in nodes {
            let running = fetchers.get(node).is_some_and(|task| !task.is_finished());
            if !running {
                fetchers.insert(*node, start(*node));
            }
        }
    }

    pub(super) fn stop_fetchers(&self) {
        for (_, task) in self.fetchers().drain() {
            task.abort();
        }
    }

    fn fetchers(&self) -> MutexGuard<'_, HashMap<Node, AbortHandle>> {
        self.fetchers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
