//! Applies metadata images to a shard: changes roles, starts removals, and opens replicas.

use std::cell::RefCell;
use std::collections::HashMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use corelog_log::{
    CreatedLogs, LogConfig, LogError, NewPartition, PartitionStart, REREAD_PAUSES, Recovered,
    Suspect,
};
use corelog_metadata::MetadataImage;
use corelog_protocol::{ErrorCode, TopicId};
use corelog_replica::replication::ReplicaFault;
use corelog_runtime::latest::Subscriber;
use corelog_runtime::{Event, Progress, sleep};
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::select;
use futures_util::{StreamExt, stream};

use crate::images::ownership::OwnedPartition;
use crate::observer::{self, ObservedEvent};
use crate::replicas::PartitionSlot;
use crate::state::ShardState;

/// Partitions opened or closed concurrently.
const MAX_CONCURRENT_CHANGES: usize = 16;
/// Minimum number of new partitions for bulk creation.
const MIN_BULK_CREATE: usize = 4;
/// Partition directories scanned in one step before they are opened.
const OPEN_CHUNK_SIZE: usize = 1000;

/// The result of startup recovery, and the counter for reporting startup progress.
pub(crate) struct StartupContext<'a> {
    pub(crate) recovered: &'a Recovered,
    pub(crate) progress: &'a Progress,
}

impl ShardState {
    /// Applies metadata images until their publisher stops.
    pub(crate) async fn follow(self: &Rc<Self>, mut images: Subscriber<MetadataImage>) {
        let has_applied = Event::new();
        let applying = async {
            while let Ok(image) = images.changed().await {
                // The first image may be the one that the partitions were opened with.
                if !Arc::ptr_eq(&image, &self.image()) {
                    self.apply(image, None).await;
                }
                has_applied.set();
                self.raise_leader_epochs();
                self.prefetch_producer_ids();
            }
        };
        select(pin!(applying), pin!(self.acknowledge_images(&has_applied))).await;
    }

    /// A client that has deleted a topic may at once create another of its name, on other shards.
    /// So the acknowledgement waits until its directories are free, while later images are applied.
    async fn acknowledge_images(&self, has_applied: &Event) {
        loop {
            has_applied.wait().await;
            has_applied.clear();
            let image = self.image();
            self.finish_deletions(&image).await;
            self.mesh.report_applied(image.offset).await;
        }
    }

    /// Returns when this shard has nothing left of the topics that `image` lists as deleted.
    pub(super) async fn finish_deletions(&self, image: &MetadataImage) {
        let is_deleted = |id: TopicPartition| image.is_deleted(id.topic_id);
        self.moves.held.wait_for_moves(is_deleted).await;
        let (removals, log) = (self.replicas.removals(), self.storage.log());
        removals.wait_for_deleted_topics(image).await;
        log.forget_deleted_topics(&|id| image.is_deleted(id));
    }

    /// Applies the metadata image `new`: changes roles, closes and opens partitions.
    /// Requests see `new` when this returns.
    pub(crate) async fn apply(
        self: &Rc<Self>,
        new: Arc<MetadataImage>,
        start: Option<StartupContext<'_>>,
    ) {
        let _guard = self.replicas.lock().await;
        observer::emit(|| ObservedEvent::Applied(Arc::clone(&new)));
        if new.compares_logs() {
            self.storage.log().keep_manifests();
        }
        if new.uses_cache_ring() {
            self.storage.log().use_cache_ring();
        }
        if new.grows_cache_ring() {
            self.storage.log().let_cache_ring_grow();
        }
        if start.is_none() {
            self.ownership().keep_owners(&self.image(), &new);
        }
        let mut changes = self.ownership().changes(&self.image(), &new);
        self.update_replication(&new, &changes.deleted);
        self.replicas.set_latest_image(&new);
        self.reject_removed(&new, &changes.deleted);
        self.update_tiers(&new);
        self.change_roles(&new, changes.updated).await;
        stream::iter(changes.deleted)
            .for_each_concurrent(MAX_CONCURRENT_CHANGES, |id| self.start_removal(&new, id))
            .await;
        let removals = self.replicas.removals();
        changes.opened.retain(|owned| !removals.defer_open(owned));
        self.open_assigned(&new, changes.opened, start).await;
        self.metadata.publish(Arc::clone(&new));
        self.ownership().forget_placed(&new, &new);
        if !self.ownership().misplaced.borrow().is_empty() {
            self.peers.replication().owners_changed();
        }
        self.moves.forget_ended_epochs(&new);
        self.start_all_coordinators();
        self.schedule_deferred_opens();
    }

    /// Opens partitions that `new` assigns to this shard, and that have no slot.
    pub(crate) async fn open_assigned(
        &self,
        new: &MetadataImage,
        mut assigned: Vec<OwnedPartition>,
        start: Option<StartupContext<'_>>,
    ) {
        // A replica that is assigned back finds its old log still open if quarantining it ran out
        // of space. A directory can have only one open log.
        for owned in assigned.extract_if(.., |it| self.storage.log().is_open(it.id)) {
            self.replicas
                .damaged()
                .record(owned.id, ReplicaFault::Diverged);
            let slot = self.offline(&owned, "its earlier replica has to go to quarantine first");
            self.replicas.insert(owned.id, slot);
        }
        let suspects: HashMap<TopicPartition, &Suspect> = start
            .iter()
            .flat_map(|start| &start.recovered.suspects)
            .map(|suspect| (suspect.topic_partition, suspect))
            .collect();
        let found = |id: TopicPartition| start.as_ref()?.recovered.partitions.get(&id);
        let is_new = |id| found(id).is_none() && !suspects.contains_key(&id);
        let unknown = assigned.iter().filter(|owned| is_new(owned.id));
        let created = self.create(unknown).await;
        let report_progress = |partitions| {
            if let Some(start) = &start {
                start.progress.advance(partitions);
            }
        };
        let mut to_open = Vec::new();
        for owned in assigned {
            let slot = match (suspects.get(&owned.id), created.get(&owned.id)) {
                (Some(suspect), _) if suspect.is_unreadable() => {
                    self.unreadable(&owned, &suspect.reason)
                }
                (Some(suspect), _) => {
                    let reason = &suspect.reason;
                    let reason = format!("it does not hold what was acknowledged: {reason}");
                    self.offline(&owned, &format!("{reason}; {}", self.remedy(&owned)))
                }
                (None, Some(Ok(log))) => self.open_partition(new, &owned, Rc::clone(log)),
                (None, Some(Err(error))) => self.not_opened(new, &owned, None, error),
                (None, None) => {
                    to_open.push(owned);
                    continue;
                }
            };
            self.replicas.insert(owned.id, slot);
            report_progress(1);
        }
        let mut to_open = to_open.into_iter();
        while to_open.len() > 0 {
            let chunk = to_open.by_ref().take(OPEN_CHUNK_SIZE);
            let chunk = chunk.map(|owned| (found(owned.id).cloned(), owned));
            let chunk: Vec<_> = chunk.collect();
            let count = chunk.len();
            self.open(new, chunk).await;
            report_progress(count);
        }
        self.metrics.partitions.set(self.replicas.len() as u64);
    }

    /// Creates the logs of new partitions in bulk, if there are enough of them.
    async fn create(&self, new: impl Iterator<Item = &OwnedPartition>) -> CreatedLogs {
        let new: Vec<NewPartition> = new
            .map(|owned| NewPartition {
                id: owned.id,
                folder: owned.directory(),
                config: LogConfig::from(&*owned.topic.config),
            })
            .collect();
        match new.len() < MIN_BULK_CREATE {
            true => CreatedLogs::new(),
            false => self.storage.log().create_logs(new).await,
        }
    }

    /// Schedules the repair of a partition if it has other replicas. Returns the start of the advice
    /// for the operator.
    fn automatic_remedy(&self, owned: &OwnedPartition) -> &'static str {
        match self.schedule_repair(owned) {
            true => {
                "it is copied anew as soon as another replica holds all that is committed; if none does, "
            }
            false => "",
        }
    }

    /// Takes a partition offline whose files could not be read, though the read was repeated.
    fn unreadable(&self, owned: &OwnedPartition, reason: &str) -> PartitionSlot {
        let by_itself = self.automatic_remedy(owned);
        let reason = format!(
            "{reason}; {by_itself}check the disk and the file's permissions, and restart the broker, \
             which reads it again. For a bad sector, see \"Unreadable files\" in the manual's faults.md"
        );
        self.offline(owned, &reason)
    }

    /// Schedules the repair of a suspect partition if possible. Returns the advice for the operator.
    fn remedy(&self, owned: &OwnedPartition) -> String {
        let by_itself = self.automatic_remedy(owned);
        format!(
            "{by_itself}restore it from a backup (only the lost or damaged segments, and keep the \
             files that they replace, which may have newer records), or stop the broker and have it serve \
             what the segments hold: corelog log repair {} --partition {} --accept --apply",
            self.storage.data_dir().display(),
            owned.directory()
        )
    }

    /// Opens partitions of `image`, each from its recovered state, if any.
    pub(crate) async fn open(
        &self,
        image: &MetadataImage,
        mut partitions: Vec<(Option<PartitionStart>, OwnedPartition)>,
    ) {
        for pause in REREAD_PAUSES {
            partitions = self.try_open(image, partitions, true).await;
            if partitions.is_empty() {
                return;
            }
            sleep(pause).await;
        }
        self.try_open(image, partitions, false).await;
    }

    /// With `may_retry`, the partitions whose files the disk could not read get no slot, and are
    /// returned.
    async fn try_open(
        &self,
        image: &MetadataImage,
        partitions: Vec<(Option<PartitionStart>, OwnedPartition)>,
        may_retry: bool,
    ) -> Vec<(Option<PartitionStart>, OwnedPartition)> {
        let unreadable = &RefCell::new(Vec::new());
        let directories = partitions.iter();
        let directories = directories.map(|(found, owned)| (owned.directory(), found.as_ref()));
        let views = self.storage.log().look_into(directories.collect()).await;
        stream::iter(partitions.into_iter().zip(views))
            .for_each_concurrent(
                MAX_CONCURRENT_CHANGES,
                |((found, owned), view)| async move {
                    let may_import = self.may_import(image, &owned);
                    let config = LogConfig::from(&*owned.topic.config);
                    let directory = owned.directory();
                    let start = found.clone();
                    let opened = self
                        .storage
                        .log()
                        .open_replica(owned.id, &directory, config, start, view, may_import);
                    let slot = match opened.await {
                        Ok(log) => self.open_partition(image, &owned, log),
                        Err(error)
                            if may_retry
                                && error.is_unreadable()
                                && !self.storage.log().is_open(owned.id) =>
                        {
                            unreadable.borrow_mut().push((found, owned));
                            return;
                        }
                        Err(error) => self.not_opened(image, &owned, found, &error),
                    };
                    self.replicas.insert(owned.id, slot);
                },
            )
            .await;
        unreadable.take()
    }

    /// Whether this replica is the only source of the partition's records, so that imported files
    /// can contradict no other replica, mirrored cluster or object store.
    fn may_import(&self, image: &MetadataImage, owned: &OwnedPartition) -> bool {
        let (state, id) = (owned.state(), owned.id);
        let established = state
            .replicas
            .iter()
            .filter(|it| !state.adding.contains(it));
        let remote = image.remote.range(id.topic_id, id.partition);
        established.eq([&self.broker_id()])
            && owned.topic.mirror.is_none()
            && remote.is_none_or(|it| it.end.get() == 0)
    }

    /// Handles a failure to open a log, scheduling a retry or a repair where possible.
    fn not_opened(
        &self,
        image: &MetadataImage,
        owned: &OwnedPartition,
        found: Option<PartitionStart>,
        error: &LogError,
    ) -> PartitionSlot {
        match error {
            LogError::Suspect { .. } => {
                self.offline(owned, &format!("{error}; {}", self.remedy(owned)))
            }
            _ if error.is_unreadable() => self.unreadable(owned, &error.to_string()),
            // Another shard has not yet removed the directory of a deleted topic with the same
            // name.
            LogError::ForeignFolder { found: owner, .. }
                if owner
                    .parse::<TopicId>()
                    .is_ok_and(|id| image.is_deleted(id) || self.is_dropped(id, image)) =>
            {
                self.replicas.deferred_opens().record(owned.id, found);
                self.offline(
                    owned,
                    &format!(
                        "a deleted topic of this name still has its folder; it is opened once that is \
                         removed. If you put data/{} back, move it out of the data directory: a \
                         restart would delete it",
                        owned.directory()
                    ),
                )
            }
            // For a new partition, that shard may be removing the old directory right now.
            _ if error.is_retriable() || (found.is_none() && error.is_removal()) => {
                self.replicas.deferred_opens().record(owned.id, found);
                self.offline(
                    owned,
                    &format!("{error}; it is opened once that has passed"),
                )
            }
            // A lost write or a flipped bit in `partition.metadata` looks like another topic's
            // directory.
            LogError::ForeignFolder { found: owner, .. } if owned.state().replicas.len() > 1 => {
                let fault = match owner.parse::<TopicId>() {
                    Ok(_) => ReplicaFault::Diverged,
                    Err(_) => ReplicaFault::Damaged,
                };
                self.replicas.damaged().record(owned.id, fault);
                self.offline(
                    owned,
                    &format!("{error}; it is copied anew from another replica"),
                )
            }
            _ => self.offline(owned, &error.to_string()),
        }
    }

    /// A recovery of the cluster drops topics without a record of their deletion.
    fn is_dropped(&self, topic: TopicId, new: &MetadataImage) -> bool {
        self.image().topic_by_id(topic).is_some() && new.topic_by_id(topic).is_none()
    }

    pub(crate) fn offline(&self, owned: &OwnedPartition, reason: &str) -> PartitionSlot {
        let known = self.replicas.get(owned.id);
        if !matches!(known, Some(PartitionSlot::Offline(_))) {
            tracing::error!(
                partition = owned.directory(),
                reason,
                "partition is not served"
            );
        }
        PartitionSlot::Offline(ApiError::new(
            ErrorCode::KafkaStorageError,
            format!("the partition is not served: {reason}"),
        ))
    }
}
