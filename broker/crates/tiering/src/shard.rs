//! What the tiered partitions of one shard share.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_log::{RetentionRules, ShardLog};
use corelog_metadata::MetadataImage;
use corelog_metadata::command::RemoteProposal;
use corelog_replica::partition::{HistorySource, Partition, RemoteLog, Tier};
use corelog_runtime::{Instant, Notify, Semaphore, now, oneshot};
use corelog_telemetry::metrics;
use corelog_telemetry::metrics::{AddMetric, Counter, ShardSnapshot};
use corelog_types::{NetworkTraffic, TopicPartition};

use crate::RemoteStore;
use crate::cache::Cache;
use crate::leader::{Leader, Leadership, log_prefix};
use crate::seen::SeenObjects;

const PROPOSALS_PER_COMMAND: usize = 4096;
/// How many of a shard's partitions list their objects for retention or a sweep, or read the
/// snapshots, at a time.
const BACKGROUND_LISTINGS: usize = 4;
/// How many trailers a shard downloads at a time.
const TRAILER_DOWNLOADS: usize = 32;

/// One shard's part of tiered storage.
pub struct ShardTiering {
    pub(crate) store: Arc<RemoteStore>,
    log: ShardLog,
    /// The last measured one, and its time.
    disk_pressure: Cell<Option<(f64, Instant)>>,
    /// The image that the partitions have their roles from.
    image: RefCell<Arc<MetadataImage>>,
    /// Those of `image`, once they were needed.
    settings: RefCell<Option<Rc<BrokerConfig>>>,
    /// The partitions own them.
    pub(crate) leaders: RefCell<BTreeMap<TopicPartition, Weak<Leadership>>>,
    /// The partitions own them too.
    pub(crate) seen: RefCell<BTreeMap<TopicPartition, Weak<SeenObjects>>>,
    /// The replicas that read the store without leading.
    pub(crate) former_leaders: RefCell<BTreeMap<TopicPartition, Weak<Leadership>>>,
    /// When a replica last looked for its objects, if the store was failing then.
    pub(crate) store_failed_at: Cell<Option<Instant>>,
    /// The memory of the leaders' lists, and its limit.
    pub(crate) list_bytes: Cell<usize>,
    pub(crate) list_bytes_max: usize,
    /// One partition merges at a time, which leaves the slots to the uploads.
    pub(crate) merges: Semaphore,
    /// Bounded: a leader has one at a time.
    proposals: RefCell<VecDeque<(RemoteProposal, oneshot::Sender<()>)>>,
    has_proposals: Notify,
    /// Notified by each image that has a remote log.
    pub(crate) has_logs: Notify,
    pub(crate) has_new_image: Notify,
    pub(crate) cache: Rc<Cache>,
    pub(crate) background_listings: Semaphore,
    pub(crate) trailer_downloads: Semaphore,
    pub(crate) stats: Stats,
}

#[derive(Default)]
pub(crate) struct Stats {
    pub(crate) copy_bytes: Counter,
    pub(crate) copy_errors: Counter,
    pub(crate) fetch_bytes: Counter,
    pub(crate) fetch_requests: Counter,
    pub(crate) fetch_errors: Counter,
    pub(crate) deleted_objects: Counter,
    pub(crate) delete_errors: Counter,
    pub(crate) merged_objects: Counter,
}

/// The proposals for one command. Their leaders go on when this is dropped, and find the outcome in
/// the image.
pub struct Proposals {
    pub proposals: Vec<RemoteProposal>,
    _waiting: Vec<oneshot::Sender<()>>,
}

impl ShardTiering {
    pub fn new(
        store: Arc<RemoteStore>,
        log: ShardLog,
        image: Arc<MetadataImage>,
        shards: u16,
    ) -> Rc<Self> {
        Rc::new(Self {
            cache: Cache::new(log.clone(), store.download_bytes(shards)),
            list_bytes: Cell::default(),
            list_bytes_max: store.limits.list_bytes / usize::from(shards),
            seen: RefCell::default(),
            store_failed_at: Cell::default(),
            merges: Semaphore::new(1),
            store,
            log,
            disk_pressure: Cell::default(),
            image: RefCell::new(image),
            settings: RefCell::default(),
            leaders: RefCell::default(),
            former_leaders: RefCell::default(),
            proposals: RefCell::default(),
            has_proposals: Notify::new(),
            has_logs: Notify::new(),
            has_new_image: Notify::new(),
            background_listings: Semaphore::new(BACKGROUND_LISTINGS),
            trailer_downloads: Semaphore::new(TRAILER_DOWNLOADS),
            stats: Stats::default(),
        })
    }

    /// Must be called before the partitions take their roles from `image`.
    pub fn set_image(&self, image: &Arc<MetadataImage>) {
        self.image.replace(Arc::clone(image));
        self.settings.take();
        self.has_new_image.notify_waiters();
        if image.remote.logs().len() > 0 {
            self.has_logs.notify_waiters();
        }
    }

    /// The tier that the image gives a replica, if any. One that `leads` begins to upload, and ends
    /// when the tier is dropped.
    pub fn tier(
        self: &Rc<Self>,
        id: TopicPartition,
        partition: &Rc<Partition>,
        leads: bool,
        history: impl FnOnce() -> Rc<dyn HistorySource>,
    ) -> Option<Tier> {
        let image = self.image();
        let log_id = image.remote.log_id(id.topic_id)?;
        let (topic, state) = image.partition(id.topic_id, id.partition)?;
        let local = topic.config.tiering()?.local_retention;
        let lead = || -> Rc<dyn RemoteLog> {
            let known = self.leaders.borrow().get(&id).and_then(Weak::upgrade);
            let known = known.filter(|it| it.leader.is(partition, log_id, state.leader_epoch));
            known.unwrap_or_else(|| {
                let leader = Leader::new(self, topic, id, log_id, state.leader_epoch, partition);
                let leadership = Rc::new(Leadership::start(leader));
                (self.leaders.borrow_mut()).insert(id, Rc::downgrade(&leadership));
                leadership
            })
        };
        Some(Tier {
            range: image.remote.range(id.topic_id, id.partition),
            local_retention: RetentionRules {
                deletes: true,
                max_age: local.age,
                max_bytes: local.bytes.map(|it| it.get()),
            },
            may_have_diverged: state.unproven_since().is_some(),
            copies_from_remote_end: self.settings().follower_fetch_last_tiered_offset_enable,
            remote: leads.then(lead),
            history: history(),
            stored: SeenObjects::of(
                self,
                id,
                topic.partition_dir_name(id.partition),
                log_prefix(&image.cluster_id, &topic.name, log_id),
                partition,
            ),
        })
    }

    /// Waits for proposals.
    pub async fn proposals(&self) -> Proposals {
        while self.proposals.borrow().is_empty() {
            self.has_proposals.notified().await;
        }
        let mut queued = self.proposals.borrow_mut();
        let count = queued.len().min(PROPOSALS_PER_COMMAND);
        let (proposals, _waiting) = queued.drain(..count).unzip();
        Proposals {
            proposals,
            _waiting,
        }
    }

    /// The least time between two commands.
    pub fn interval(&self) -> Duration {
        self.store.limits.interval
    }

    /// What this shard has uploaded and downloaded.
    pub fn traffic(&self) -> NetworkTraffic {
        NetworkTraffic {
            sent: self.stats.copy_bytes.get(),
            received: self.stats.fetch_bytes.get(),
        }
    }

    pub fn add_metrics(&self, snapshot: &mut ShardSnapshot) {
        let (mut lag, mut pending_bytes) = (Duration::ZERO, 0);
        for leadership in self.leaders.borrow().values().filter_map(Weak::upgrade) {
            lag = lag.max(leadership.leader.lag());
            pending_bytes += leadership.leader.pending_bytes();
        }
        let stats = &self.stats;
        metrics! {
            to snapshot;
            /// Bytes put into the object store.
            counter remote_copy_bytes = stats.copy_bytes.get();
            /// Uploads that failed, and are tried again.
            counter remote_copy_errors = stats.copy_errors.get();
            /// Bytes of records downloaded from the object store.
            counter remote_fetch_bytes = stats.fetch_bytes.get();
            /// Requests to the object store for readers' records and their trailers.
            counter remote_fetch_requests = stats.fetch_requests.get();
            /// Downloads that failed, or found an object missing or damaged.
            counter remote_fetch_errors = stats.fetch_errors.get();
            /// Objects that leaders deleted: expired, or left by a deposed leader.
            counter remote_deleted_objects = stats.deleted_objects.get();
            /// Sweeps that failed in the object store.
            counter remote_delete_errors = stats.delete_errors.get();
            /// Small objects that leaders merged into larger ones.
            counter remote_merged_objects = stats.merged_objects.get();
            /// The leaders' lists of objects in memory.
            gauge remote_list_memory_bytes = self.list_bytes.get();
            /// For how long records that are due have been waiting for their upload.
            gauge remote_lag_seconds = lag.as_secs();
            /// Bytes of the tiered partitions led here that are only on the disks, due or not.
            gauge remote_pending_bytes = pending_bytes;
            /// Downloaded records in memory, beside the buffer pool.
            gauge remote_read_memory_bytes = self.cache.used_bytes();
        }
    }

    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.image.borrow())
    }

    pub(crate) fn settings(&self) -> Rc<BrokerConfig> {
        let new = || Rc::new(self.store.settings(&self.image()));
        Rc::clone(self.settings.borrow_mut().get_or_insert_with(new))
    }

    /// Measured once an interval, because each read of an upload asks for it.
    pub(crate) fn disk_pressure(&self) -> f64 {
        let recent = (self.disk_pressure.get()).filter(|(_, at)| at.elapsed() < self.interval());
        let measured = recent.unwrap_or_else(|| (self.log.disk_use().pressure(), now()));
        self.disk_pressure.set(Some(measured));
        measured.0
    }

    /// Returns when the proposal was accepted, refused or lost.
    pub(crate) async fn propose(&self, proposal: RemoteProposal) {
        let (waiting, sent) = oneshot::channel();
        self.proposals.borrow_mut().push_back((proposal, waiting));
        self.has_proposals.notify_waiters();
        let _ = sent.await;
    }
}
