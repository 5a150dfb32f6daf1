//! State shared by a group consumer and its background tasks.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::commits::CommitQueue;
use super::membership::{MemberConfig, Membership};
use crate::cluster::Cluster;
use crate::config::GroupSettings;
use crate::coordinator::Coordinator;

pub(super) struct Shared {
    pub(super) settings: GroupSettings,
    pub(super) cluster: Arc<Cluster>,
    pub(super) coordinator: Coordinator,
    pub(super) commits: CommitQueue,
    membership: Mutex<Membership>,
    /// Notifies `poll` and the tasks of state changes.
    changes: watch::Sender<u64>,
    pub(super) wake_heartbeat: Notify,
}

impl Shared {
    pub(super) fn new(settings: GroupSettings, cluster: Arc<Cluster>) -> Self {
        let identity = MemberConfig {
            group: settings.group_id.clone(),
            member_id: (settings.member_id.clone())
                .unwrap_or_else(|| uuid::Uuid::new_v4().to_string()),
            instance_id: settings.instance_id.clone(),
            rack: settings.rack.clone(),
            assignor: settings.assignor.clone(),
            max_poll_interval: settings.max_poll_interval,
            max_wait: cluster.settings().request_timeout / 2,
        };
        Self {
            coordinator: Coordinator::new(Arc::clone(&cluster), settings.group_id.clone()),
            commits: CommitQueue::default(),
            membership: Mutex::new(Membership::new(identity, Instant::now())),
            changes: watch::Sender::new(0),
            wake_heartbeat: Notify::new(),
            settings,
            cluster,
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
