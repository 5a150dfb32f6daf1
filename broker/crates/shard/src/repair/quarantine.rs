//! Lists the directories in `quarantine` that need an operator. The listing is refreshed on
//! request, so removals show up in the next response.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use corelog_log::{ShardLog, quarantine_in};
use corelog_protocol::native::messages::Quarantine;
use corelog_runtime::{Notify, spawn, timeout};
use futures_util::future::LocalBoxFuture;

use crate::Router;

/// After this time the caller gets the previous listing: `/health` must not wait for a slow disk.
const TIMEOUT: Duration = Duration::from_millis(100);
/// Maximum number of directory names in a response.
const MAX_LISTED: usize = 100;

#[derive(Default)]
pub(crate) struct QuarantineListing {
    directories: RefCell<Vec<String>>,
    is_in_flight: Cell<bool>,
    done: Notify,
}

impl QuarantineListing {
    /// The number of directories in the latest listing.
    pub(crate) fn count(&self) -> usize {
        self.directories.borrow().len()
    }

    /// Refreshes the listing. Concurrent callers share one directory scan.
    pub(crate) async fn refresh(self: &Rc<Self>, log: &ShardLog) {
        let done = self.done.notified();
        if !self.is_in_flight.replace(true) {
            let (listing, log) = (Rc::clone(self), log.clone());
            spawn(async move {
                match log.quarantined().await {
                    Ok(directories) => drop(listing.directories.replace(directories)),
                    Err(error) => {
                        tracing::debug!(%error, "cannot list the quarantine; keeping the previous listing")
                    }
                }
                listing.is_in_flight.set(false);
                listing.done.notify_waiters();
            })
            .detach();
        }
        let _ = timeout(TIMEOUT, done).await;
    }
}

impl Router {
    /// Describes the quarantine; `None` if nothing in it needs an operator.
    pub fn quarantine(&self) -> LocalBoxFuture<'_, Option<Quarantine>> {
        Box::pin(async move {
            let storage = &self.shard.storage;
            storage.refresh_quarantine().await;
            let directories = storage.quarantine().directories.borrow();
            let mut quarantine = Quarantine::default();
            let path = quarantine_in(storage.data_dir());
            quarantine.path = path.display().to_string();
            quarantine.count = u32::try_from(directories.len()).unwrap_or(u32::MAX);
            quarantine.folders = directories.iter().take(MAX_LISTED).cloned().collect();
            (quarantine.count > 0).then_some(quarantine)
        })
    }
}
