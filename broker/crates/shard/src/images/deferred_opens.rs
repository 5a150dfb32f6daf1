//! Retries opening partitions that failed for a transient reason: a full disk, too few file
//! descriptors, or a deleted topic's leftover directory.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_log::PartitionStart;
use corelog_runtime::{sleep, spawn};
use corelog_types::TopicPartition;

use crate::replicas::PartitionSlot;
use crate::state::ShardState;

/// Initial retry backoff. It doubles after each attempt.
const BACKOFF: Duration = Duration::from_secs(1);
/// Long, because an attempt may reread a whole directory and blocks metadata changes meanwhile.
const MAX_BACKOFF: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct DeferredOpens {
    /// Each with its state from startup recovery.
    partitions: RefCell<BTreeMap<TopicPartition, Option<PartitionStart>>>,
    /// The retry task is running.
    is_retrying: Cell<bool>,
}

impl DeferredOpens {
    pub(crate) fn record(&self, id: TopicPartition, found: Option<PartitionStart>) {
        self.partitions.borrow_mut().insert(id, found);
    }

    pub(crate) fn contains(&self, id: TopicPartition) -> bool {
        self.partitions.borrow().contains_key(&id)
    }

    fn is_empty(&self) -> bool {
        self.partitions.borrow().is_empty()
    }
}

impl ShardState {
    /// Starts the retry task if needed. Call it after anything that may have deferred an open.
    pub(crate) fn schedule_deferred_opens(self: &Rc<Self>) {
        let deferred = self.replicas.deferred_opens();
        if !deferred.is_empty() && !deferred.is_retrying.replace(true) {
            spawn(retry_deferred_opens(Rc::downgrade(self))).detach();
        }
    }

    async fn try_deferred_opens(self: &Rc<Self>) {
        let image = self.image();
        let deferred_opens = self.replicas.deferred_opens().partitions.take();
        // Topics may have been deleted meanwhile, and may have other settings.
        let to_open: Vec<_> = deferred_opens
            .into_iter()
            .filter(|(id, _)| matches!(self.replicas.get(*id), Some(PartitionSlot::Offline(_))))
            .filter(|(id, _)| !self.replicas.removals().is_in_repair(*id))
            .filter_map(|(id, found)| {
                let topic = image.topic_by_id(id.topic_id)?;
                Some((found, self.ownership().owned(topic, id.partition)?))
            })
            .collect();
        let tried = to_open.len();
        self.open(&image, to_open).await;
        self.start_all_coordinators();
        self.raise_leader_epochs();
        let opened = tried.saturating_sub(self.replicas.deferred_opens().partitions.borrow().len());
        if opened > 0 {
            tracing::info!("{opened} partitions are served that could not be opened before");
        }
    }
}

async fn retry_deferred_opens(shard: Weak<ShardState>) {
    let mut backoff = BACKOFF;
    loop {
        sleep(backoff).await;
        let Some(shard) = shard.upgrade() else {
            return;
        };
        if !shard.storage.log().has_room().await {
            continue;
        }
        backoff = MAX_BACKOFF.min(backoff * 2);
        let _guard = shard.replicas.lock().await;
        if shard.storage.log().is_closing() {
            return;
        }
        shard.try_deferred_opens().await;
        if shard.replicas.deferred_opens().is_empty() {
            shard.replicas.deferred_opens().is_retrying.set(false);
            return;
        }
    }
}
