//! The partition replicas that one shard owns, the metadata image that assigned their roles, the
//! read index that their leader leases depend on, and their pending opens, repairs and transfers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use corelog_metadata::MetadataImage;
use corelog_protocol::LeaderEpoch;
use corelog_replica::partition::Partition;
use corelog_replica::replication::Damaged;
use corelog_runtime::{Instant, Permit, Semaphore};
use corelog_types::{ApiError, QuorumConfirmations, TopicPartition};
use futures_util::{StreamExt, stream};

use crate::images::deferred_opens::DeferredOpens;
use crate::images::imported_epochs::ImportedEpochs;
use crate::images::metadata_cache::LocalImage;
use crate::images::removals::Removals;
use crate::leaders::leader_transfers::LeaderTransfers;

#[derive(Clone)]
pub(super) enum PartitionSlot {
    Open(Rc<Partition>),
    /// The partition belongs to this shard, but its files are suspect or cannot be opened. All
    /// requests fail with this error. The metric `partitions_unusable` counts these.
    Offline(ApiError),
}

pub(super) struct Replicas {
    open: RefCell<foldhash::HashMap<TopicPartition, Rc<Partition>>>,
    offline: RefCell<BTreeMap<TopicPartition, ApiError>>,
    quorum_confirmations: Rc<RefCell<QuorumConfirmations>>,
    /// The image that the open partitions have their roles from. The shard's own image catches up
    /// once partitions have been opened and deleted.
    latest_image: RefCell<Option<LocalImage>>,
    leader_transfers: LeaderTransfers,
    deferred_opens: DeferredOpens,
    removals: Removals,
    imported_epochs: ImportedEpochs,
    damaged: Rc<Damaged>,
    lock: Semaphore,
    mailbox_capacity: usize,
}

impl Replicas {
    pub(super) fn new(mailbox_capacity: usize) -> Self {
        Self {
            open: RefCell::default(),
            offline: RefCell::default(),
            quorum_confirmations: Rc::default(),
            latest_image: RefCell::default(),
            leader_transfers: LeaderTransfers::default(),
            deferred_opens: DeferredOpens::default(),
            removals: Removals::new(),
            imported_epochs: ImportedEpochs::default(),
            damaged: Rc::default(),
            lock: Semaphore::new(1),
            mailbox_capacity,
        }
    }

    /// Must be held while replicas are opened or lose their slots. Lookups do not need it. Images
    /// wait for it, so it is not held while files are removed or quarantined.
    pub(super) async fn lock(&self) -> Permit {
        self.lock.acquire(1).await
    }

    pub(super) fn get(&self, id: TopicPartition) -> Option<PartitionSlot> {
        let offline = || self.offline.borrow().get(&id).cloned();
        self.get_open(id)
            .map(PartitionSlot::Open)
            .or_else(|| offline().map(PartitionSlot::Offline))
    }

    #[inline]
    pub(super) fn get_open(&self, id: TopicPartition) -> Option<Rc<Partition>> {
        self.open.borrow().get(&id).cloned()
    }

    #[inline]
    pub(super) fn prefetch(&self, id: TopicPartition) {
        if let Some(partition) = self.open.borrow().get(&id) {
            partition.prefetch();
        }
    }

    /// The partition and its leader epoch, if it is open and is the leader.
    pub(super) fn led(&self, id: TopicPartition) -> Option<(Rc<Partition>, LeaderEpoch)> {
        match self.get(id)? {
            PartitionSlot::Open(partition) => {
                partition.epoch_if_leader().map(|epoch| (partition, epoch))
            }
            PartitionSlot::Offline(_) => None,
        }
    }

    pub(super) fn insert(&self, id: TopicPartition, slot: PartitionSlot) {
        self.remove(id);
        match slot {
            PartitionSlot::Open(partition) => drop(self.open.borrow_mut().insert(id, partition)),
            PartitionSlot::Offline(error) => drop(self.offline.borrow_mut().insert(id, error)),
        }
    }

    pub(super) fn remove(&self, id: TopicPartition) -> Option<PartitionSlot> {
        let open = self.open.borrow_mut().remove(&id).map(PartitionSlot::Open);
        let offline = self.offline.borrow_mut().remove(&id);
        open.or(offline.map(PartitionSlot::Offline))
    }

    pub(super) fn len(&self) -> usize {
        self.open.borrow().len() + self.offline()
    }

    /// The number of offline partitions.
    pub(super) fn offline(&self) -> usize {
        self.offline.borrow().len()
    }

    pub(super) fn find_offline<T>(&self, find: impl Fn(TopicPartition) -> Option<T>) -> Option<T> {
        self.offline.borrow().keys().copied().find_map(find)
    }

    /// In order, so that a seed replays exactly.
    pub(super) fn ids(&self) -> Vec<TopicPartition> {
        let mut ids: Vec<TopicPartition> = self.open.borrow().keys().copied().collect();
        ids.extend(self.offline.borrow().keys());
        ids.sort_unstable();
        ids
    }

    /// In no order.
    pub(super) fn open_ids(&self) -> Vec<TopicPartition> {
        self.open.borrow().keys().copied().collect()
    }

    /// In the order of their ids, so that a seed replays exactly.
    pub(super) fn open(&self) -> Vec<Rc<Partition>> {
        let by_id = self.open.borrow();
        let mut open: Vec<_> = by_id.iter().map(|(id, it)| (*id, Rc::clone(it))).collect();
        open.sort_unstable_by_key(|(id, _)| *id);
        open.into_iter().map(|(_, partition)| partition).collect()
    }

    /// Closes every open partition, completing its accepted requests.
    pub(super) async fn close(&self) {
        stream::iter(self.open())
            .for_each_concurrent(None, |partition| async move { partition.close().await })
            .await;
    }

    /// `partition.mailbox.commands`
    pub(super) fn mailbox_capacity(&self) -> usize {
        self.mailbox_capacity
    }

    pub(super) fn deferred_opens(&self) -> &DeferredOpens {
        &self.deferred_opens
    }

    pub(super) fn removals(&self) -> &Removals {
        &self.removals
    }

    pub(super) fn imported_epochs(&self) -> &ImportedEpochs {
        &self.imported_epochs
    }

    /// The corrupt or diverged replicas that await repair.
    pub(super) fn damaged(&self) -> &Rc<Damaged> {
        &self.damaged
    }

    pub(super) fn leader_transfers(&self) -> &LeaderTransfers {
        &self.leader_transfers
    }

    pub(super) fn quorum_confirmations(&self) -> &Rc<RefCell<QuorumConfirmations>> {
        &self.quorum_confirmations
    }

    /// `None` until the shard starts to apply its first image.
    pub(super) fn latest_image(&self) -> Option<LocalImage> {
        self.latest_image.borrow().clone()
    }

    /// Records that no metadata beyond `offset` was committed at time `at`.
    pub(super) fn add_confirmation(&self, at: Instant, offset: i64) {
        self.quorum_confirmations
            .borrow_mut()
            .add_confirmation(at, offset);
    }

    /// Records that, up to `until`, this broker may lose its leaderships without learning of it.
    pub(super) fn record_fault(&self, until: Instant, asks_to_be_fenced: bool) {
        self.quorum_confirmations.borrow_mut().outdated_until = Some(until);
        if asks_to_be_fenced {
            self.quorum_confirmations.borrow_mut().record_fault(until);
        }
    }

    /// Must be called when the open partitions take their roles from `image`, without yielding in
    /// between.
    pub(super) fn set_latest_image(&self, image: &Arc<MetadataImage>) {
        self.quorum_confirmations.borrow_mut().reach(image.offset);
        self.latest_image.replace(Some(Rc::new(Arc::clone(image))));
    }
}
