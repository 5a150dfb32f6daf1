//! Removes the files of replicas that an image has taken from this shard.
//!
//! A removal waits for a checkpoint, which may take seconds, so it runs beside later images. Its
//! image is already durable, and after a crash the next start completes it. No log is opened in a
//! directory whose removal has not ended.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_log::LogError;
use corelog_metadata::MetadataImage;
use corelog_protocol::{PartitionIndex, TopicId};
use corelog_runtime::{Notify, Semaphore, spawn};
use corelog_types::TopicPartition;

use crate::images::ownership::OwnedPartition;
use crate::replicas::PartitionSlot;
use crate::state::ShardState;

/// Partitions deleted or quarantined concurrently. They share their fsyncs.
const MAX_DELETIONS: usize = 16;
/// Moved replicas that are removed concurrently. They share one checkpoint.
const MAX_DEPARTURES: usize = 1024;

/// The removals that have not ended, and the partitions that wait for their directories.
pub(crate) struct Removals {
    pending: RefCell<BTreeMap<RemovedTopic, BTreeSet<PartitionIndex>>>,
    /// Those of `pending` whose files are gone.
    finished: RefCell<Vec<(RemovedTopic, PartitionIndex)>>,
    /// They have no slot meanwhile, so their requests get a retriable error.
    blocked: RefCell<BTreeSet<TopicPartition>>,
    /// The replica that a repair is moving to the quarantine.
    in_repair: Cell<Option<TopicPartition>>,
    changed: Notify,
    deletions: Semaphore,
    quarantines: Semaphore,
    departures: Semaphore,
}

/// With its name, from which the directories have theirs.
type RemovedTopic = (Arc<str>, TopicId);

struct Removal {
    id: TopicPartition,
    topic: Arc<str>,
    directory: String,
    slot: Option<PartitionSlot>,
    cause: RemovalCause,
}

#[derive(Clone, Copy)]
enum RemovalCause {
    TopicDeleted { delay: Duration },
    Moved { may_be_last_copy: bool },
}

impl Removals {
    pub(crate) fn new() -> Self {
        Self {
            pending: RefCell::default(),
            finished: RefCell::default(),
            blocked: RefCell::default(),
            in_repair: Cell::new(None),
            changed: Notify::new(),
            deletions: Semaphore::new(MAX_DELETIONS),
            quarantines: Semaphore::new(MAX_DELETIONS),
            departures: Semaphore::new(MAX_DEPARTURES),
        }
    }

    /// Returns true if the partition's earlier replica, or an earlier topic of its name, is being
    /// removed. The partition is then opened after that.
    pub(crate) fn defer_open(&self, owned: &OwnedPartition) -> bool {
        let pending = self.pending.borrow();
        let from_name = pending.range((Arc::clone(&owned.topic.name), TopicId::ZERO)..);
        let mut of_name = from_name.take_while(|((name, _), _)| *name == owned.topic.name);
        let is_blocked = of_name.any(|((_, id), partitions)| match *id == owned.id.topic_id {
            true => partitions.contains(&owned.id.partition),
            false => !partitions.is_empty(),
        });
        if is_blocked {
            self.blocked.borrow_mut().insert(owned.id);
        }
        is_blocked
    }

    /// Waits for the present removals of the topics that `image` lacks.
    pub(crate) async fn wait_for_deleted_topics(&self, image: &MetadataImage) {
        let mut deleted = Vec::from_iter(self.pending.borrow().keys().cloned());
        deleted.retain(|(_, id)| image.topic_by_id(*id).is_none());
        for topic in deleted {
            while self.pending.borrow().contains_key(&topic) {
                self.changed.notified().await;
            }
        }
    }

    /// Whether the partition's files are being removed or quarantined, or its opening waits for that.
    pub(crate) fn concerns(&self, name: &Arc<str>, id: TopicPartition) -> bool {
        let pending = self.pending.borrow();
        let partitions = pending.get(&(Arc::clone(name), id.topic_id));
        partitions.is_some_and(|it| it.contains(&id.partition))
            || self.blocked.borrow().contains(&id)
            || self.is_in_repair(id)
    }

    #[cfg(test)]
    pub(crate) async fn wait_for_all(&self) {
        while !self.pending.borrow().is_empty() {
            self.changed.notified().await;
        }
    }

    /// Nothing else opens or removes this replica's files, until the next call.
    pub(crate) fn set_in_repair(&self, id: Option<TopicPartition>) {
        self.in_repair.set(id);
        self.changed.notify_waiters();
    }

    pub(crate) fn is_in_repair(&self, id: TopicPartition) -> bool {
        self.in_repair.get() == Some(id)
    }

    fn begin(&self, removal: &Removal) {
        let topic = (Arc::clone(&removal.topic), removal.id.topic_id);
        let mut pending = self.pending.borrow_mut();
        let partitions = pending.entry(topic).or_default();
        partitions.insert(removal.id.partition);
    }

    /// Frees the directories of the finished removals. Returns their topics.
    fn take_finished(&self) -> BTreeSet<RemovedTopic> {
        let (mut pending, mut topics) = (self.pending.borrow_mut(), BTreeSet::new());
        for (topic, partition) in self.finished.take() {
            let partitions = pending.get_mut(&topic).expect("its removal has begun");
            partitions.remove(&partition);
            topics.insert(topic);
        }
        topics
    }

    /// Forgets those of `topics` that have no removal left.
    fn end(&self, topics: BTreeSet<RemovedTopic>) {
        let mut pending = self.pending.borrow_mut();
        for topic in topics {
            if pending[&topic].is_empty() {
                pending.remove(&topic);
            }
        }
        self.changed.notify_waiters();
    }
}

impl ShardState {
    /// Takes a partition that `new` does not assign here out of the routing, and starts to remove
    /// its files. Its pending requests have already been failed.
    pub(crate) async fn start_removal(self: &Rc<Self>, new: &MetadataImage, id: TopicPartition) {
        let Some(slot) = self.replicas.remove(id) else {
            return;
        };
        self.coordinators.unload(id).await;
        self.remove_replica([&self.image(), new], id, Some(slot));
    }

    /// Starts to remove a replica that `old` assigns to this broker, and `new` does not. It has no
    /// slot if it has just come from another shard.
    pub(crate) fn remove_replica(
        self: &Rc<Self>,
        [old, new]: [&MetadataImage; 2],
        id: TopicPartition,
        slot: Option<PartitionSlot>,
    ) {
        let topic = old.topic_by_id(id.topic_id);
        let topic = topic.expect("the old image has the partition");
        let is_empty =
            matches!(&slot, Some(PartitionSlot::Open(it)) if it.log_end_offset().get() == 0);
        let removal = Removal {
            id,
            topic: Arc::clone(&topic.name),
            directory: topic.partition_dir_name(id.partition),
            slot,
            cause: match new.topic_by_id(id.topic_id) {
                Some(_) => RemovalCause::Moved {
                    may_be_last_copy: !is_empty && self.may_hold_last_copy([old, new], id),
                },
                None => RemovalCause::TopicDeleted {
                    delay: topic.config.file_delete_delay_ms,
                },
            },
        };
        self.replicas.removals().begin(&removal);
        spawn(Rc::clone(self).run_removal(removal)).detach();
    }

    async fn run_removal(self: Rc<Self>, removal: Removal) {
        let (removals, id) = (self.replicas.removals(), removal.id);
        while removals.is_in_repair(id) {
            removals.changed.notified().await;
        }
        if let Err(error) = self.remove_files(&removal).await {
            // The metadata is authoritative, so the partition is gone anyway. The next startup
            // skips the leftovers.
            tracing::error!(partition = %id, %error, "cannot remove a deleted partition's files");
        }
        drop(removal.slot);
        // A repair of batches may have given up on the log meanwhile.
        self.replicas.damaged().take(id);
        (removals.finished.borrow_mut()).push(((removal.topic, id.topic_id), id.partition));
        let _guard = self.replicas.lock().await;
        let topics = removals.take_finished();
        if !topics.is_empty() {
            // Boxed, because there is a task for each partition of a deleted topic.
            Box::pin(self.open_unblocked()).await;
            removals.end(topics);
        }
    }

    async fn remove_files(&self, removal: &Removal) -> Result<(), LogError> {
        let (removals, log) = (self.replicas.removals(), self.storage.log());
        let (id, directory) = (removal.id, removal.directory.as_str());
        let has_failed_quarantine =
            matches!(removal.slot, Some(PartitionSlot::Offline(_))) && log.is_open(id);
        match removal.cause {
            RemovalCause::TopicDeleted { delay } => {
                let _permit = removals.deletions.acquire(1).await;
                log.delete_with_delay(id, directory, delay).await
            }
            RemovalCause::Moved { may_be_last_copy }
                if may_be_last_copy || has_failed_quarantine =>
            {
                let _permit = removals.quarantines.acquire(1).await;
                self.quarantine_moved(id, directory).await;
                Ok(())
            }
            RemovalCause::Moved { .. } => {
                let _permit = removals.departures.acquire(1).await;
                log.remove_replica(id, directory).await
            }
        }
    }

    /// Opens the partitions whose directories have become free, if they are still assigned here.
    async fn open_unblocked(self: &Rc<Self>) {
        let (removals, image) = (self.replicas.removals(), self.image());
        let unblocked: Vec<OwnedPartition> = (removals.blocked.take().into_iter())
            .filter_map(|id| {
                (self.ownership()).owned(image.topic_by_id(id.topic_id)?, id.partition)
            })
            .filter(|owned| !removals.defer_open(owned))
            .collect();
        if !unblocked.is_empty() && !self.storage.log().is_closing() {
            self.open_assigned(&image, unblocked, None).await;
            self.start_all_coordinators();
            self.raise_leader_epochs();
            self.schedule_deferred_opens();
        }
    }
}
