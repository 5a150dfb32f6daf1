//! A tiered partition's leader, for one leader epoch and log id, and its list of objects.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use corelog_config::TopicConfig;
use corelog_log::PartitionLog;
use corelog_metadata::{LogId, RemoteRange, TopicImage};
use corelog_objects::ObjectStore;
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_remote::{ClusterPrefix, LogPrefix, ObjectList, ObjectName, RemoteObject};
use corelog_replica::partition::{Partition, PartitionOffsets};
use corelog_runtime::{Instant, Notify, Semaphore, Task, spawn};
use corelog_types::TopicPartition;
use futures_util::future::join5;

use crate::ShardTiering;
use crate::failure::Failure;
use crate::reading::Demand;

/// A leader and its task, which ends when this is dropped.
pub(crate) struct Leadership {
    pub(crate) leader: Rc<Leader>,
    _task: Task<()>,
}

pub(crate) struct Leader {
    pub(crate) shard: Rc<ShardTiering>,
    pub(crate) id: TopicPartition,
    /// `topic-index`, for messages.
    pub(crate) name: String,
    pub(crate) log_id: LogId,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) prefix: LogPrefix,
    pub(crate) partition: Weak<Partition>,
    /// `None` until it is first needed.
    pub(crate) list: RefCell<Option<ObjectList>>,
    listing: Semaphore,
    /// The store has the records from the recorded end up to here.
    pub(crate) uploaded_end: Cell<Offset>,
    /// What retention or DeleteRecords wants the start to be.
    pub(crate) wanted_start: Cell<Offset>,
    /// Notified when one of those two rises, and after each proposal.
    pub(crate) offsets_changed: Notify,
    /// The records below the offset have been due for upload since that time.
    pub(crate) due: Cell<Option<(Offset, Instant)>>,
    /// The offsets at which fetches wait for the store.
    pub(crate) demands: RefCell<BTreeMap<Offset, Demand>>,
}

/// A leader's state at one moment.
pub(crate) struct Led {
    pub(crate) log: Rc<PartitionLog>,
    pub(crate) offsets: PartitionOffsets,
    pub(crate) range: RemoteRange,
    pub(crate) config: Arc<TopicConfig>,
}

/// One listing of a partition.
#[derive(Default)]
pub(crate) struct Listed {
    pub(crate) objects: Vec<RemoteObject>,
    /// Those of its start markers.
    pub(crate) starts: BTreeSet<Offset>,
}

impl Listed {
    pub(crate) fn marked_start(&self) -> Offset {
        self.starts.last().copied().unwrap_or_default()
    }
}

impl Leadership {
    pub(crate) fn start(leader: Leader) -> Self {
        let leader = Rc::new(leader);
        let it = Rc::clone(&leader);
        let work = async move {
            join5(
                it.record(),
                it.upload(),
                it.count_appends(),
                it.expire(),
                it.sweep(),
            )
            .await;
        };
        Self {
            leader,
            _task: spawn(work),
        }
    }
}

impl Drop for Leadership {
    fn drop(&mut self) {
        let (mut leaders, id) = (self.leader.shard.leaders.borrow_mut(), self.leader.id);
        if leaders.get(&id).is_some_and(|it| it.strong_count() == 0) {
            leaders.remove(&id);
        }
    }
}

impl Leader {
    pub(crate) fn new(
        shard: &Rc<ShardTiering>,
        topic: &TopicImage,
        id: TopicPartition,
        log_id: LogId,
        epoch: LeaderEpoch,
        partition: &Rc<Partition>,
    ) -> Self {
        Self {
            shard: Rc::clone(shard),
            id,
            name: topic.partition_dir_name(id.partition),
            log_id,
            epoch,
            prefix: log_prefix(&shard.image().cluster_id, &topic.name, log_id),
            partition: Rc::downgrade(partition),
            list: RefCell::default(),
            listing: Semaphore::new(1),
            uploaded_end: Cell::default(),
            wanted_start: Cell::default(),
            offsets_changed: Notify::new(),
            due: Cell::default(),
            demands: RefCell::default(),
        }
    }

    pub(crate) fn is(&self, partition: &Rc<Partition>, log_id: LogId, epoch: LeaderEpoch) -> bool {
        std::ptr::eq(self.partition.as_ptr(), Rc::as_ptr(partition))
            && (self.log_id, self.epoch) == (log_id, epoch)
    }

    /// The partition, while it leads in this epoch and its topic has this log. Its log has not been
    /// truncated between two successful calls.
    pub(crate) fn partition(&self) -> Result<Rc<Partition>, Failure> {
        let has_log = self.shard.image().remote.log_id(self.id.topic_id) == Some(self.log_id);
        let leads = |it: &Rc<Partition>| has_log && it.led_log(self.epoch).is_some();
        let partition = self.partition.upgrade().filter(leads);
        partition.ok_or(Failure::NotLeader)
    }

    /// Like [`Leader::partition`], once the range is recorded.
    pub(crate) fn led(&self) -> Result<Led, Failure> {
        let (partition, image) = (self.partition()?, self.shard.image());
        let led = || {
            let (log, offsets) = partition.led_log(self.epoch)?;
            Some(Led {
                log,
                offsets,
                range: image.remote.range(self.id.topic_id, self.id.partition)?,
                config: Arc::clone(&image.topic_by_id(self.id.topic_id)?.config),
            })
        };
        led().ok_or(Failure::NotLeader)
    }

    pub(crate) fn objects(&self) -> Result<&ObjectStore, Failure> {
        self.shard.store.objects(&self.shard.image())
    }

    pub(crate) fn key_of(&self, name: &ObjectName) -> String {
        self.prefix.object(self.id.partition, name)
    }

    pub(crate) async fn check_topic_file(&self) -> Result<(), Failure> {
        let image = self.shard.image();
        self.shard
            .store
            .check_topic_file(&image, &self.prefix)
            .await
    }

    /// Looks at the list, after the first listing if there was none.
    pub(crate) async fn with_list<T>(
        &self,
        look: impl FnOnce(&ObjectList) -> T,
    ) -> Result<T, Failure> {
        if self.list.borrow().is_none() {
            let _only_one = self.listing.acquire(1).await;
            if self.list.borrow().is_none() {
                self.list_objects().await?;
            }
        }
        Ok(look(self.list.borrow().as_ref().expect("it was listed")))
    }

    /// Lists the partition's objects, void ones too, and adds them to the list. That keeps those
    /// which it has, because a listing may miss a put that overlaps it.
    pub(crate) async fn list_objects(&self) -> Result<Listed, Failure> {
        self.check_topic_file().await?;
        let prefix = self.prefix.partition(self.id.partition);
        let (mut listing, mut listed) = (self.objects()?.list(&prefix), Listed::default());
        while let Some(page) = listing.next_page().await? {
            let parsed = (page.iter()).filter_map(|it| self.prefix.parse_object(&it.key, it.size));
            listed.objects.extend(parsed.map(|(_, object)| object));
            let markers = (page.iter()).filter_map(|it| self.prefix.parse_start_marker(&it.key));
            listed.starts.extend(markers.map(|(_, start)| start));
        }
        let mut list = self.list.borrow_mut();
        let known = list.as_ref().map_or(&[][..], ObjectList::objects);
        let merged = ObjectList::new([known, &listed.objects].concat());
        if let Ok(Led { range, .. }) = self.led() {
            // Metadata that was recovered from an older copy may not know of a sweep.
            self.want_start(
                merged.start_after_sweep(range.start..range.end, listed.marked_start()),
            );
        }
        *list = Some(merged);
        Ok(listed)
    }
}

pub(crate) fn log_prefix(cluster_id: &str, topic: &str, log_id: LogId) -> LogPrefix {
    ClusterPrefix::new(cluster_id).log(topic, corelog_remote::LogId(log_id.get()))
}
