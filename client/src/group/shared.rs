//! State shared by a group consumer and its background tasks.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::commits::CommitQueue;
use super::membership::{MemberConfig, Membership};
use super::unfinished::Unfinished;
use crate::cluster::Cluster;
use crate::config::GroupSettings;
use crate::connection::Request;
use crate::consumer::Positions;
use crate::coordinator::{Coordinator, CoordinatorResponse};
use crate::error::RequestError;

pub(super) struct Shared {
    pub(super) settings: GroupSettings,
    /// The inner consumer's, whose connections run on the application's runtime.
    pub(super) cluster: Arc<Cluster>,
    pub(super) positions: Positions,
    /// Runs the member's tasks.
    pub(super) background: Handle,
    /// Connections that carry no records, so that no heartbeat or commit waits behind records. Only
    /// tasks on `background` may use them, and `coordinator`.
    pub(super) control: Arc<Cluster>,
    pub(super) coordinator: Arc<Coordinator>,
    /// Locked before `membership` and before the inner consumer's assignment.
    unfinished: Mutex<Unfinished>,
    pub(super) commits: CommitQueue,
    membership: Mutex<Membership>,
    /// Notifies `poll` and the tasks of state changes.
    changes: watch::Sender<u64>,
    pub(super) wake_heartbeat: Notify,
}

impl Shared {
    pub(super) fn new(
        settings: GroupSettings,
        cluster: Arc<Cluster>,
        positions: Positions,
        background: Handle,
    ) -> Self {
        let identity = MemberConfig {
            group: settings.group_id.clone(),
            member_id: (settings.member_id.clone())
                .unwrap_or_else(|| uuid::Uuid::new_v4().to_string()),
            instance_id: settings.instance_id.clone(),
            rack: settings.rack.clone(),
            assignor: settings.assignor.clone(),
            max_poll_interval: settings.max_poll_interval,
            max_wait: cluster.settings().request_timeout / 2,
            error_backoff: cluster.settings().retry_backoff.max,
        };
        let control = cluster.with_own_connections();
        Self {
            coordinator: Arc::new(Coordinator::new(
                Arc::clone(&control),
                settings.group_id.clone(),
            )),
            control,
            positions,
            background,
            unfinished: Mutex::default(),
            commits: CommitQueue::default(),
            membership: Mutex::new(Membership::new(identity, Instant::now())),
            changes: watch::Sender::new(0),
            wake_heartbeat: Notify::new(),
            settings,
            cluster,
        }
    }

    /// Sends a request to the coordinator, from any runtime.
    pub(super) async fn call<R>(&self, request: R) -> Result<R::Response, RequestError>
    where
        R: Request<Response: CoordinatorResponse> + Send + 'static,
    {
        let coordinator = Arc::clone(&self.coordinator);
        // Dropping the set cancels the call.
        let mut call = JoinSet::new();
        call.spawn_on(
            async move { coordinator.call(&request).await },
            &self.background,
        );
        let mut responses = call.join_all().await;
        responses.pop().expect("one task was spawned")
    }

    pub(super) fn unfinished(&self) -> MutexGuard<'_, Unfinished> {
        self.unfinished
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Resolves once the membership is as wanted.
    pub(super) async fn until(&self, is_wanted: impl Fn(&Membership) -> bool) {
        let mut changes = self.watch();
        while !is_wanted(&self.membership()) {
            // The sender is in `self`.
            drop(changes.changed().await);
        }
    }

    /// Locks the membership without notifying anyone.
    pub(super) fn membership(&self) -> MutexGuard<'_, Membership> {
        self.membership
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the membership, and wakes `poll` and the tasks.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Membership) -> T) -> T {
        let result = change(&mut self.membership());
        self.changed();
        self.wake_heartbeat.notify_one();
        result
    }

    /// Wakes `poll` and the tasks, except the heartbeat task.
    pub(super) fn changed(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    pub(super) fn watch(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }
}
