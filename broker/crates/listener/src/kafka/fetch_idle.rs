//! A fetch session's idle partitions: those that an incremental response would omit, and that are
//! not read until they change. All others are *active*, and every request reads them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use corelog_metadata::MetadataImage;
use corelog_protocol::IsolationLevel;
use corelog_replica::partition::{IdlePartitions, Partition};
use corelog_runtime::{Instant, Permit, Semaphore};
use corelog_shard::Reader;

use super::fetch_session::{CachedPartition, Key, SentOffsets};

/// A shard may have one idle partition for this much fetch memory. Further ones stay active.
const FETCH_BYTES_PER_PARTITION: usize = 2048;

#[derive(Default)]
pub(super) struct IdleSet {
    partitions: IdlePartitions<(CachedPartition, Permit)>,
    numbers: BTreeMap<Key, u64>,
    // The partitions are idle only for this metadata, isolation level and rack.
    image: Weak<MetadataImage>,
    isolation: Option<IsolationLevel>,
    reader: Option<Reader>,
}

impl IdleSet {
    pub(super) fn len(&self) -> usize {
        self.numbers.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.numbers.is_empty()
    }

    /// Adds a partition whose `replica` is idle. Returns false if the consumer lacks its current
    /// offsets, if it is a duplicate, or at the shard's limit.
    pub(super) fn insert(
        &mut self,
        cached: &CachedPartition,
        replica: &Partition,
        permits: &Semaphore,
    ) -> bool {
        let (key, offsets) = (cached.key(), replica.offsets());
        let current = SentOffsets {
            high_watermark: offsets.high_watermark.get(),
            last_stable_offset: offsets.last_stable_offset.get(),
            log_start_offset: offsets.log_start_offset.get(),
        };
        if cached.sent_offsets != Some(current) || self.numbers.contains_key(&key) {
            return false;
        }
        let Some(permit) = permits.try_acquire(1) else {
            return false;
        };
        let number = self.partitions.insert(replica, (cached.clone(), permit));
        self.numbers.insert(key, number);
        true
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<CachedPartition> {
        let number = self.numbers.remove(key)?;
        self.partitions.remove(number).map(|(cached, _)| cached)
    }

    /// Moves the partitions that must be read again to the end of `active`.
    pub(super) fn move_changed(
        &mut self,
        image: &Arc<MetadataImage>,
        isolation: IsolationLevel,
        reader: Option<&Reader>,
        active: &mut Vec<CachedPartition>,
    ) {
        let removed = |(cached, _): (CachedPartition, Permit)| {
            self.numbers.remove(&cached.key());
            active.push(cached);
        };
        if std::ptr::eq(self.image.as_ptr(), Arc::as_ptr(image))
            && self.isolation == Some(isolation)
            && self.reader.as_ref() == reader
        {
            return self.partitions.remove_changed(removed);
        }
        self.partitions.remove_all(removed);
        self.image = Arc::downgrade(image);
        self.isolation = Some(isolation);
        self.reader = reader.cloned();
    }

    pub(super) fn poll_changed(
        &mut self,
        context: &mut Context<'_>,
        deadline: Instant,
    ) -> Poll<()> {
        self.partitions.poll_changed(context, deadline)
    }
}

/// The limit on the idle partitions of all of a shard's sessions.
pub(super) fn permits(fetch_memory_bytes: usize) -> Semaphore {
    Semaphore::new((fetch_memory_bytes / FETCH_BYTES_PER_PARTITION).max(1))
}
