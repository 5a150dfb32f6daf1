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

use super::ownership::OwnedPartition;
use super::replicas::PartitionSlot;
use super::state::ShardState;

/// Partitions deleted or quarantined concurrently. They share their fsyncs.
const MAX_DELETIONS: usize = 16;
/// Moved replicas that are removed concurrently. They share one checkpoint.
const MAX_DEPARTURES: usize = 1024;

/// The removals that have not ended, and the partitions that wait for their directories.
pub(super) struct Removals {
    /// By topic name, from which the directories have theirs.
    pending: RefCell<BTreeMap<Arc<str>, PendingTopic>>,
    /// Those of `pending` whose files are gone.
    finished: RefCell<Vec<(Arc<str>, PartitionIndex)>>,
    /// They have no slot meanwhile, so their requests get a retriable error.
    blocked: RefCell<BTreeSet<TopicPartition>>,
    /// The replica that a repair is moving to the quarantine.
    in_repair: Cell<Option<TopicPartition>>,
    changed: Notify,
    deletions: Semaphore,
    quarantines: Semaphore,
    departures: Semaphore,
}

struct PendingTopic {
    id: TopicId,
    partitions: BTreeSet<PartitionIndex>,
}

struct Removal {
    id: TopicPartition,
    topic: Arc<str>,
    directory: String,
    slot: PartitionSlot,
    cause: RemovalCause,
}

#[derive(Clone, Copy)]
enum RemovalCause {
    TopicDeleted { delay: Duration },
    Moved { may_be_last_copy: bool },
}

impl Removals {
    pub(super) fn new() -> Self {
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
    pub(super) fn defer_open(&self, owned: &OwnedPartition) -> bool {
        let pending = self.pending.borrow();
        let topic = pending.get(&owned.topic.name);
        let is_blocked = topic.is_some_and(|it| match it.id == owned.id.topic_id {
            true => it.partitions.contains(&owned.id.partition),
            false => !it.partitions.is_empty(),
        });
        if is_blocked {
            self.blocked.borrow_mut().insert(owned.id);
        }
        is_blocked
    }

    /// Waits for the present removals of the topics that `image` lacks.
    pub(super) async fn wait_for_deleted_topics(&self, image: &MetadataImage) {
        let deleted: Vec<_> = (self.pending.borrow().iter())
            .filter(|(_, it)| image.topic_by_id(it.id).is_none())
            .map(|(name, it)| (Arc::clone(name), it.id))
            .collect();
        for (name, id) in deleted {
            let is_pending = || (self.pending.borrow().get(&name)).is_some_and(|it| it.id == id);
            while is_pending() {
                self.changed.notified().await;
            }
        }
    }

    #[cfg(test)]
    pub(super) async fn wait_for_all(&self) {
        while !self.pending.borrow().is_empty() {
            self.changed.notified().await;
        }
    }

    /// Nothing else opens or removes this replica's files, until the next call.
    pub(super) fn set_in_repair(&self, id: Option<TopicPartition>) {
        self.in_repair.set(id);
        self.changed.notify_waiters();
    }

    pub(super) fn is_in_repair(&self, id: TopicPartition) -> bool {
        self.in_repair.get() == Some(id)
    }

    fn begin(&self, removal: &Removal) {
        let (id, mut pending) = (removal.id.topic_id, self.pending.borrow_mut());
        let partitions = BTreeSet::new();
        let topic = pending.entry(Arc::clone(&removal.topic));
        let topic = topic.or_insert(PendingTopic { id, partitions });
        assert_eq!(
            topic.id, id,
            "a topic is opened after its predecessor has gone"
        );
        topic.partitions.insert(removal.id.partition);
    }

    /// Frees the directories of the finished removals. Returns their topics.
    fn take_finished(&self) -> BTreeSet<Arc<str>> {
        let (mut pending, mut topics) = (self.pending.borrow_mut(), BTreeSet::new());
        for (name, partition) in self.finished.take() {
            let topic = pending.get_mut(&name).expect("its removal has begun");
            topic.partitions.remove(&partition);
            topics.insert(name);
        }
        topics
    }

    /// Forgets those of `topics` that have no removal left.
    fn end(&self, topics: BTreeSet<Arc<str>>) {
        let mut pending = self.pending.borrow_mut();
        for name in topics {
            if pending[&name].partitions.is_empty() {
                pending.remove(&name);
            }
        }
        self.changed.notify_waiters();
    }
}

impl ShardState {
    /// Takes a partition that `new` does not assign here out of the routing, and starts to remove
    /// its files. Its pending requests have already been failed.
    pub(super) async fn start_removal(self: &Rc<Self>, new: &MetadataImage, id: TopicPartition) {
        let Some(slot) = self.replicas.remove(id) else {
            return;
        };
        self.coordinators.unload(id).await;
        let old = self.image();
        let topic = old.topic_by_id(id.topic_id);
        let topic = topic.expect("the shard's image still has the partition");
        let is_empty = matches!(&slot, PartitionSlot::Open(it) if it.log_end_offset().get() == 0);
        let removal = Removal {
            id,
            topic: Arc::clone(&topic.name),
            directory: topic.partition_dir_name(id.partition),
            slot,
            cause: match new.topic_by_id(id.topic_id) {
                Some(_) => RemovalCause::Moved {
                    may_be_last_copy: !is_empty && self.may_hold_last_copy(new, id),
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
        (removals.finished.borrow_mut()).push((removal.topic, id.partition));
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
            matches!(removal.slot, PartitionSlot::Offline(_)) && log.is_open(id);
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
