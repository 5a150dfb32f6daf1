//! Retries opening partitions that failed for a transient reason: a full disk, too few file
//! descriptors, or a deleted topic's leftover directory.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_log::PartitionStart;
use corelog_runtime::{sleep, spawn};
use corelog_types::TopicPartition;

use super::partitions::Slot;
use super::state::ShardState;

/// Initial retry backoff. It doubles after each attempt.
const PAUSE: Duration = Duration::from_secs(1);
/// Long, because an attempt may reread a whole directory and blocks metadata changes meanwhile.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Postponed {
    /// Each with its state from startup recovery.
    partitions: RefCell<BTreeMap<TopicPartition, Option<PartitionStart>>>,
    /// The retry task is running.
    is_tried: Cell<bool>,
}

impl Postponed {
    pub(super) fn note(&self, id: TopicPartition, found: Option<PartitionStart>) {
        self.partitions.borrow_mut().insert(id, found);
    }

    pub(super) fn contains(&self, id: TopicPartition) -> bool {
        self.partitions.borrow().contains_key(&id)
    }

    fn is_empty(&self) -> bool {
        self.partitions.borrow().is_empty()
    }
}

impl ShardState {
    /// Starts the retry task if needed. Call it after anything that may have deferred an open.
    pub(super) fn look_after_postponed(self: &Rc<Self>) {
        if !self.postponed.is_empty() && !self.postponed.is_tried.replace(true) {
            spawn(open_postponed(Rc::downgrade(self))).detach();
        }
    }

    async fn try_postponed(self: &Rc<Self>) {
        let image = self.image();
        let postponed = self.postponed.partitions.take();
        // Topics may have been deleted meanwhile, and may have other settings.
        let to_open: Vec<_> = postponed
            .into_iter()
            .filter(|(id, _)| matches!(self.partitions.get(*id), Some(Slot::Unusable(_))))
            .filter_map(|(id, found)| {
                let topic = image.topic_by_id(id.topic_id)?;
                Some((found, self.owner().owned(topic, id.partition)?))
            })
            .collect();
        let tried = to_open.len();
        self.open(&image, to_open).await;
        self.start_all_coordinators();
        self.raise_leader_epochs();
        let opened = tried.saturating_sub(self.postponed.partitions.borrow().len());
        if opened > 0 {
            tracing::info!("{opened} partitions are served that could not be opened before");
        }
    }
}

async fn open_postponed(shard: Weak<ShardState>) {
    let mut pause = PAUSE;
    loop {
        sleep(pause).await;
        let Some(shard) = shard.upgrade() else {
            return;
        };
        if !shard.log.has_room().await {
            continue;
        }
        pause = LONGEST_PAUSE.min(pause * 2);
        let _turn = shard.changing.acquire(1).await;
        if shard.log.is_closing() {
            return;
        }
        shard.try_postponed().await;
        if shard.postponed.is_empty() {
            shard.postponed.is_tried.set(false);
            return;
        }
    }
}
