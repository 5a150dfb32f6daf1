//! What lies in the broker's `quarantine` for an operator. The folder is listed when somebody asks, so what the operator
//! has removed is gone from the next answer.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use corelog_log::quarantine_in;
use corelog_protocol::native::messages::Quarantine;
use corelog_runtime::{Notify, spawn, timeout};
use futures_util::future::LocalBoxFuture;

use super::Router;
use super::state::ShardState;

/// After so long, who asks gets the last listing: `/health` must not wait for a slow disk.
const PATIENCE: Duration = Duration::from_millis(100);
/// Folders that an answer names.
const NAMED: usize = 100;

#[derive(Default)]
pub(super) struct QuarantineListing {
    folders: RefCell<Vec<String>>,
    is_under_way: Cell<bool>,
    done: Notify,
}

impl QuarantineListing {
    /// The folders of the last listing.
    pub(super) fn count(&self) -> usize {
        self.folders.borrow().len()
    }
}

impl ShardState {
    /// One listing is under way at most, however many ask.
    pub(super) async fn list_quarantine(self: &Rc<Self>) {
        let done = self.quarantine.done.notified();
        if !self.quarantine.is_under_way.replace(true) {
            let shard = Rc::clone(self);
            spawn(async move {
                let listing = &shard.quarantine;
                match shard.log.quarantined().await {
                    Ok(folders) => drop(listing.folders.replace(folders)),
                    Err(error) => {
                        tracing::debug!(%error, "the last listing of the quarantine stays")
                    }
                }
                listing.is_under_way.set(false);
                listing.done.notify_waiters();
            })
            .detach();
        }
        let _ = timeout(PATIENCE, done).await;
    }
}

impl Router {
    /// `None` if nothing in it waits for an operator.
    pub fn quarantine(&self) -> LocalBoxFuture<'_, Option<Quarantine>> {
        Box::pin(async move {
            let shard = &self.shard;
            shard.list_quarantine().await;
            let folders = shard.quarantine.folders.borrow();
            let mut quarantine = Quarantine::default();
            let path = quarantine_in(&shard.data_dir);
            quarantine.path = path.display().to_string();
            quarantine.count = u32::try_from(folders.len()).unwrap_or(u32::MAX);
            quarantine.folders = folders.iter().take(NAMED).cloned().collect();
            (quarantine.count > 0).then_some(quarantine)
        })
    }
}
