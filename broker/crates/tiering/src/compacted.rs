//! A leader's backup of a compacted partition. Each round adds the new records to the newest manifest
//! in the object store, or copies the whole log. `corelog_remote::BackupManifest` has the
//! invariant.
//!
//! Compaction goes on meanwhile, which a copy allows for in two ways:
//! - It ends beyond all closed segments, because a record there may have replaced one that it lacks.
//! - It begins anew if a tombstone that it has not read was dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_backup::{BackupError, ClusterStore, PartitionBackup, compacted_topic_of};
use corelog_collections::InsertAll;
use corelog_log::{PartitionLog, ReadError};
use corelog_metadata::TopicFilter;
use corelog_protocol::record::split_batches;
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_remote::{
    AbortedTransaction, BackupKey, BackupManifest, BackupObject, BackupPrefix, BuiltObject,
    ClusterPrefix, Generation, ObjectBuilder, is_backup_topic,
};
use corelog_replica::partition::Partition;
use corelog_runtime::{Instant, now, sleep, spawn, unix_millis, yield_now};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use crate::ShardTiering;
use crate::backups::{backup_topics, check_store, sleep_for_setting};
use crate::failure::Failure;
use crate::slots::bytes_to_build;
use crate::store::Trouble;

/// The tries of one put, before a copy that may have taken hours is given up.
const PUT_ATTEMPTS: u32 = 4;

impl ShardTiering {
    /// Keeps a task for each partition of `remote.backup.topics` that this shard leads, until it is
    /// dropped. `open` gives the shard's replicas.
    pub fn back_up_compacted(
        self: Rc<Self>,
        open: Box<dyn Fn(TopicPartition) -> Option<Rc<Partition>>>,
    ) -> LocalBoxFuture<'static, ()> {
        Box::pin(async move {
            let is_wanted = || !backup_topics(&self.store, &self.image()).is_empty();
            loop {
                while !is_wanted() {
                    self.has_new_image.notified().await;
                }
                let mut compacted =
                    TopicFilter::new(|it| it.config.cleanup_policy.compact && !it.internal);
                let mut tasks = BTreeMap::new();
                while is_wanted() {
                    let (image, mut before) = (self.image(), std::mem::take(&mut tasks));
                    let (patterns, cluster) = (
                        backup_topics(&self.store, &image),
                        ClusterPrefix::new(&image.cluster_id),
                    );
                    let topics = compacted.matching(&image).values();
                    for topic in topics.filter(|it| is_backup_topic(patterns, &it.name)) {
                        for (index, _) in topic.indexed_partitions() {
                            let id = TopicPartition {
                                topic_id: topic.id,
                                partition: index,
                            };
                            let Some((epoch, partition)) =
                                open(id).and_then(|it| Some((it.epoch_if_leader()?, it)))
                            else {
                                continue;
                            };
                            let partition = Rc::downgrade(&partition);
                            let known = before
                                .remove(&(id, epoch))
                                .filter(|(it, _)| partition.ptr_eq(it));
                            let start = || {
                                let writer = BackupWriter {
                                    shard: Rc::clone(&self),
                                    id,
                                    partition: Weak::clone(&partition),
                                    prefix: BackupPrefix::new(&cluster, &topic.name, topic.id),
                                    generation: Generation {
                                        leader_epoch: epoch,
                                        number: 0,
                                    },
                                    unused: Vec::new(),
                                    checked: None,
                                    takeover: (None, false),
                                    replaced: BTreeMap::new(),
                                    written: None,
                                };
                                (
                                    partition,
                                    spawn(writer.run(topic.partition_dir_name(index))),
                                )
                            };
                            tasks.insert((id, epoch), known.unwrap_or_else(start));
                        }
                    }
                    drop((image, before));
                    sleep(self.interval()).await;
                }
            }
        })
    }
}

struct BackupWriter {
    shard: Rc<ShardTiering>,
    id: TopicPartition,
    partition: Weak<Partition>,
    prefix: BackupPrefix,
    /// That of the last attempt. None is used twice, because a failed put may still take effect.
    generation: Generation,
    /// The generation and `last_crc` of the last manifest that was put.
    written: Option<(Generation, Option<u32>)>,
    /// Since when each object is known to be replaced.
    replaced: BTreeMap<BackupKey, Instant>,
    /// The lease's `taken_over_epoch` and `is_taking_over` at the last round.
    takeover: (Option<LeaderEpoch>, bool),
    /// The keys that no manifest needs.
    unused: Vec<BackupKey>,
    /// The log's offsets at the last round that succeeded, and its time.
    checked: Option<(Range<Offset>, Instant)>,
}

/// How far a round has read the log.
struct Cursor {
    offsets: Range<Offset>,
    is_complete: bool,
    began: Instant,
    /// The log's `dropped_tombstones_end` at that time.
    dropped_end: Offset,
    /// For this long, compaction drops only tombstones of records that the backup does not have.
    safe_for: Duration,
}

impl BackupWriter {
    async fn run(mut self, name: String) {
        let shard = Rc::clone(&self.shard);
        let mut trouble = Trouble::new(&shard.store);
        loop {
            match Box::pin(self.round()).await {
                Ok(()) => {
                    trouble.clear();
                    sleep_for_setting(|| shard.backup_interval(), &shard.has_logs).await;
                }
                Err(Failure::NotLeader) => sleep(shard.interval()).await,
                Err(failure) => {
                    shard.stats.copy_errors.increment();
                    sleep(trouble.report(format!("{name} is not backed up: {failure}"))).await;
                }
            }
        }
    }

    fn partition(&self) -> Result<Rc<Partition>, Failure> {
        self.partition.upgrade().ok_or(Failure::NotLeader)
    }

    /// The log and its stable offsets. It has not been truncated between two successful calls.
    fn led(&self) -> Result<(Rc<PartitionLog>, Range<Offset>), Failure> {
        let led = self.partition()?.led_log(self.generation.leader_epoch);
        let (log, offsets) = led.ok_or(Failure::NotLeader)?;
        let start = log.log_start_offset();
        Ok((log, start..offsets.last_stable_offset.max(start)))
    }

    async fn round(&mut self) -> Result<(), Failure> {
        let (log, stable) = self.led()?;
        self.notice_takeover();
        let check_interval = self.shard.store.limits.sweep_interval;
        if self
            .checked
            .as_ref()
            .is_some_and(|(it, at)| *it == stable && at.elapsed() < check_interval)
        {
            return Ok(());
        }
        let PartitionBackup {
            keys,
            manifest: stored,
            unreadable,
            ..
        } = self.list().await?;
        if let Some(stored) = &stored {
            self.check_continues(&log, stored)?;
            // A new leader learns its high watermark only from its followers.
            if stable.end < stored.offsets.end {
                return Ok(());
            }
        }
        // A store that refuses deletions must not stop the backups. The round's end reports it.
        let _ = self.delete_unused().await;
        let numbers = keys.iter().map(|it| it.generation.number);
        self.generation.number = numbers
            .fold(self.generation.number, u64::max)
            .saturating_add(1);
        let whole = stored
            .as_ref()
            .filter(|it| unreadable.is_empty() && it.keys().all(|key| keys.contains(&key)));
        // Compaction changes batches too, so the CRC judges only what another writer has left.
        let whole = match whole {
            Some(it) if self.written == Some((it.generation, it.last_crc)) => Some(it),
            Some(it) if it.last_crc == crc_before(&log, it.offsets.end).await? => Some(it),
            _ => None,
        };
        if whole.is_none_or(|it| it.offsets != stable) {
            let manifest = self.copy(&log, whole).await?;
            self.put_manifest(&log, &manifest).await?;
            self.written = Some((manifest.generation, manifest.last_crc));
        }
        if let Some(stored) = &stored {
            self.unused = self.expired(keys, stored);
        }
        self.delete_unused().await?;
        self.checked = Some((stable, now()));
        Ok(())
    }

    /// The keys that are older than the `previous` manifest, which a new leader may be reading. Objects
    /// stay for `remote.log.delete.delay.ms`, so that a restore that has begun can end.
    fn expired(
        &mut self,
        mut keys: BTreeSet<BackupKey>,
        previous: &BackupManifest,
    ) -> Vec<BackupKey> {
        let needed = previous.keys().insert_all::<BTreeSet<_>>();
        keys.retain(|it| it.generation < previous.generation && !needed.contains(it));
        self.replaced.retain(|it, _| keys.contains(it));
        let delay = self.shard.settings().remote_log_delete_delay;
        keys.retain(|it| {
            it.object.is_none() || self.replaced.entry(*it).or_insert_with(now).elapsed() >= delay
        });
        Vec::from_iter(keys)
    }

    /// A takeover deletes the backups, so even a partition without new records must look again.
    fn notice_takeover(&mut self) {
        let image = self.shard.image();
        let lease = image.remote.lease();
        let takeover = (lease.taken_over_epoch, lease.is_taking_over);
        if std::mem::replace(&mut self.takeover, takeover) != takeover {
            self.checked = None;
        }
    }

    async fn list(&self) -> Result<PartitionBackup, Failure> {
        let _listing = self.shard.background_listings.acquire(1).await;
        let (store, image) = (&self.shard.store, self.shard.image());
        if image.remote.logs().len() == 0 {
            return Err(BackupError::NoTieredTopic.into());
        }
        check_store(store, &image).await?;
        let files = ClusterStore::new(
            store.objects(&image)?.clone(),
            ClusterPrefix::new(&image.cluster_id),
        );
        Ok(files
            .partition_backup(&self.prefix, self.id.partition)
            .await?)
    }

    /// A log that has lost records must not replace their last copy.
    fn check_continues(&self, log: &PartitionLog, stored: &BackupManifest) -> Result<(), Failure> {
        let end = stored.offsets.end;
        let epochs = self.epoch_before(log, end)?.zip(stored.last_epoch);
        if stored.generation.leader_epoch > self.generation.leader_epoch
            || end > log.log_end_offset()
            || epochs.is_some_and(|(own, stored)| own != stored)
        {
            return Err(BackupError::LaterBackup(self.prefix.partition(self.id.partition)).into());
        }
        Ok(())
    }

    fn epoch_before(
        &self,
        log: &PartitionLog,
        end: Offset,
    ) -> Result<Option<LeaderEpoch>, Failure> {
        Ok(self
            .partition()?
            .epoch_before(end)
            .filter(|_| end > log.log_start_offset()))
    }

    /// Puts the records after `stored`, or all, and returns their manifest.
    async fn copy(
        &mut self,
        log: &PartitionLog,
        stored: Option<&BackupManifest>,
    ) -> Result<BackupManifest, Failure> {
        while log.compaction.is_dropping_tombstones() {
            sleep(self.shard.interval()).await;
        }
        let (shard, image) = (Rc::clone(&self.shard), self.shard.image());
        let topic = image
            .topic_by_id(self.id.topic_id)
            .ok_or(Failure::NotLeader)?;
        let (start, dropped_end) = (log.log_start_offset(), log.dropped_tombstones_end());
        let base = stored.filter(|it| {
            start.max(dropped_end) <= it.offsets.end && !it.is_wasteful(log.size_bytes())
        });
        let mut objects = base.map_or_else(Vec::new, |it| it.objects.clone());
        let mut cursor = Cursor {
            offsets: start..base.map_or(start, |it| it.offsets.end),
            is_complete: false,
            began: now(),
            dropped_end,
            // A tombstone outlasts the records of its key by `delete.retention.ms`.
            safe_for: base.map_or(topic.config.delete_retention_ms / 2, |_| Duration::ZERO),
        };
        while !cursor.is_complete {
            // A wait for the lease must not hold the memory of other uploads.
            shard.store.writable(&shard.image()).await?;
            let (limits, left) = (
                shard.store.limits,
                log.bytes_from(cursor.offsets.end) as usize,
            );
            let bytes = limits.object_bytes.min(left + limits.piece_bytes);
            let memory = bytes_to_build(bytes, &topic.config);
            let _slot = shard
                .store
                .upload_slots
                .acquire(unix_millis(), memory)
                .await;
            if let Some(built) = self.build(&mut cursor, bytes).await? {
                objects.push(self.put_object(built).await?);
            }
        }
        objects.retain(|it| it.name.end_offset > cursor.offsets.start);
        Ok(BackupManifest {
            cluster_id: image.cluster_id.to_string(),
            topic: compacted_topic_of(&image, topic),
            metadata_offset: image.offset.try_into().unwrap_or(0),
            partition: self.id.partition,
            generation: self.generation,
            written_at_ms: unix_millis(),
            last_epoch: self.epoch_before(log, cursor.offsets.end)?,
            last_crc: crc_before(log, cursor.offsets.end).await?,
            offsets: cursor.offsets,
            objects,
        })
    }

    /// The next object, if there are batches for one.
    async fn build(
        &self,
        cursor: &mut Cursor,
        bytes: usize,
    ) -> Result<Option<BuiltObject>, Failure> {
        let limits = self.shard.store.limits;
        let mut builder = ObjectBuilder::new(cursor.offsets.end, self.generation.leader_epoch)
            .with_limits(bytes, limits.piece_bytes)
            .uploaded_at(unix_millis());
        let (mut aborted, mut until) = (BTreeMap::new(), self.led()?.1.end);
        while !builder.is_full() {
            yield_now().await;
            let ((log, stable), from) = (self.led()?, builder.end_offset());
            if from < stable.start {
                // Retention or DeleteRecords has passed all that was copied.
                cursor.offsets = stable.start..stable.start;
                return Ok(None);
            }
            if from >= until {
                let active_base = log.segments().last().map_or(from, |it| it.base_offset);
                cursor.is_complete = from >= active_base.min(stable.end);
                if cursor.is_complete {
                    break;
                }
                until = stable.end;
            }
            let revision = log.aborted_revision();
            let batches = match log.read_for_upload(from..stable.end, 0.0).await {
                Err(ReadError::OutOfRange { .. }) if from < log.log_start_offset() => continue,
                read => read?,
            };
            let Some(last) = split_batches(&batches).map_while(Result::ok).last() else {
                // Compaction has left no batch below the last stable offset.
                cursor.is_complete = self.led()?.1.end == stable.end;
                cursor.check_tombstones(&log, from)?;
                break;
            };
            let overlapping = log.aborted_for_upload(from..last.next_offset()).await?;
            cursor.check_tombstones(&log, from)?;
            if log.aborted_revision() == revision {
                builder.push(&batches)?;
                aborted.extend(overlapping.into_iter().map(|it| (it.last_offset, it)));
            }
        }
        cursor.offsets.end = builder.end_offset();
        let aborted = aborted.into_values().map(|it| AbortedTransaction {
            producer_id: it.producer_id,
            first_offset: it.first_offset,
            last_offset: it.last_offset,
        });
        Ok((builder.size() > 0)
            .then(|| builder.finish(aborted))
            .transpose()?)
    }

    async fn put_object(&mut self, built: BuiltObject) -> Result<BackupObject, Failure> {
        let (shard, name, size) = (&self.shard, built.object.name, built.object.size);
        let object = BackupObject {
            generation: self.generation,
            name,
            size,
        };
        let key = object.key(self.id.partition);
        self.unused.push(key);
        let limit = || shard.settings().remote_log_copy_max_bytes_per_second;
        shard.store.copy_rate.spend(size, limit).await;
        for attempt in 1..=PUT_ATTEMPTS {
            let objects = shard.store.writable(&shard.image()).await?;
            match objects
                .put(&self.prefix.key(&key), built.chunks.clone())
                .await
            {
                Ok(()) => break,
                Err(error) if attempt == PUT_ATTEMPTS => return Err(error.into()),
                Err(_) => sleep(shard.interval()).await,
            }
        }
        shard.stats.copy_bytes.add(size);
        Ok(object)
    }

    async fn put_manifest(
        &mut self,
        log: &PartitionLog,
        manifest: &BackupManifest,
    ) -> Result<(), Failure> {
        // Otherwise a power failure would leave the backup ahead of the log.
        while self.partition()?.flushed_end() < manifest.offsets.end {
            log.request_fsync();
            sleep(self.shard.interval()).await;
        }
        let (store, image) = (&self.shard.store, self.shard.image());
        // A folder that was unmounted meanwhile may have taken the objects.
        check_store(store, &image).await?;
        let objects = store.writable(&image).await?;
        self.led()?;
        self.unused.clear();
        Ok(objects
            .put(&manifest.key(), vec![manifest.encode()])
            .await?)
    }

    async fn delete_unused(&mut self) -> Result<(), Failure> {
        let keys = Vec::from_iter(self.unused.drain(..).map(|it| self.prefix.key(&it)));
        if !keys.is_empty() {
            let objects = self.shard.store.for_deleting(&self.shard.image()).await?;
            self.led()?;
            objects.delete(&keys).await?;
        }
        Ok(())
    }
}

impl Cursor {
    /// Fails if the read at `from` may have missed the tombstone of a record that was copied.
    fn check_tombstones(&self, log: &PartitionLog, from: Offset) -> Result<(), Failure> {
        let has_dropped = log.dropped_tombstones_end() > from.max(self.dropped_end);
        match has_dropped && self.began.elapsed() >= self.safe_for {
            true => Err(BackupError::DroppedTombstones.into()),
            false => Ok(()),
        }
    }
}

/// The CRC of the batch before `end`, if the log has it.
async fn crc_before(log: &PartitionLog, end: Offset) -> Result<Option<u32>, Failure> {
    if end <= log.log_start_offset() {
        return Ok(None);
    }
    let batches = log
        .read_for_upload(Offset::new(end.get() - 1)..end, 0.0)
        .await?;
    let first = split_batches(&batches).map_while(Result::ok).next();
    Ok(first.map(|it| it.header().crc.get()))
}
