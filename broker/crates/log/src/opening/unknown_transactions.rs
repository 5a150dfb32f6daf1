//! Recovers transaction state when a log from a version 3 checkpoint is first opened.
//!
//! That version did not support transactions, but a log imported from Kafka may contain them:
//! aborted ones that no checkpoint records, and open ones that no coordinator will end.
//!
//! Checkpoints mark the state as unknown until it is recovered. A log with transactions accepts
//! appends only after the next checkpoint. An interrupted recovery starts over, and reads the
//! markers that it appended like any others.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::pin::pin;

use corelog_config::OFFSETS_TOPIC;
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_runtime::DirEntry;
use futures_util::future::{Either, select};

use crate::partition::{PartitionLog, PartitionStart};
use crate::recovery::adoption::markers_for_open;
use crate::transactions::{Aborted, EXTENSION, Scan, Summary, TransactionIndex, Transactions};
use crate::{AppendError, LogError, ReadError, ShardLog};

/// The extension of Kafka's producer state snapshots, written at each roll and at shutdown.
const SNAPSHOT_EXTENSION: &str = "snapshot";
const REPAIR: &str = "stop the broker and run `corelog log repair` on its data directory";

/// Whether the directory has files that only Kafka writes, which adoption leaves in place.
/// `__consumer_offsets` always qualifies: every startup reads it anyway, and an open transaction
/// there would block its group forever.
pub(super) fn may_hold_foreign_transactions(
    dir: &Path,
    entries: &[DirEntry],
    start: &PartitionStart,
) -> bool {
    let name = dir.file_name().and_then(|name| name.to_str());
    let topic = name.and_then(|name| Some(name.rsplit_once('-')?.0));
    let is_kafkas = |entry: &DirEntry| {
        let extension = Path::new(&entry.name).extension();
        extension.is_some_and(|it| it == SNAPSHOT_EXTENSION || it == EXTENSION)
    };
    start.next_offset > start.log_start
        && (topic == Some(OFFSETS_TOPIC) || entries.iter().any(is_kafkas))
}

/// The transaction state found in the batches read so far.
pub(super) struct TransactionRecovery {
    scan: Scan,
    read_to: Offset,
    aborted: Vec<Aborted>,
    /// Base offsets of the segments that have a transaction index file.
    files: Vec<Offset>,
}

impl TransactionRecovery {
    /// Reads the whole log without changing it. Corruption, or a disk too full for
    /// [`TransactionRecovery::finish`], is an error only if the log shows signs of transactions.
    pub(super) async fn read(
        shard: &ShardLog,
        log: &PartitionLog,
        files: Vec<Offset>,
    ) -> Result<TransactionRecovery, LogError> {
        tracing::info!(
            folder = %log.dir().display(),
            bytes = log.size_bytes(),
            "reading a log once for transactions that Kafka may have left in it"
        );
        let mut txn_recovery = TransactionRecovery {
            scan: Scan::default(),
            read_to: Offset::ZERO,
            aborted: Vec::new(),
            files,
        };
        let damage = txn_recovery.read_segments(log).await?;
        if !txn_recovery.has_transactions() {
            if let Some(error) = damage {
                let dir = log.dir().display();
                tracing::warn!(folder = %dir, "{error}; the rest of the log shows no transaction and is served; {REPAIR}");
            }
            return Ok(txn_recovery);
        }
        if let Some(error) = damage {
            // Not `Suspect`, whose remedy accepts data loss.
            let source = io::Error::other(format!("{error}; {REPAIR}"));
            return Err(LogError::io("recover the transactions of", log.dir())(
                source,
            ));
        }
        let disk_space = &shard.resources().disk_space;
        if disk_space.blocked_checkpoint_path().is_some() || !disk_space.has_free_space().await {
            return Err(disk_full(log));
        }
        Ok(txn_recovery)
    }

    fn has_transactions(&self) -> bool {
        self.scan.end() > Offset::ZERO || !self.files.is_empty()
    }

    /// Durably aborts open transactions and installs the transaction indexes. The log must already
    /// be registered with its shard.
    pub(super) async fn finish(
        mut self,
        shard: &ShardLog,
        log: &PartitionLog,
    ) -> Result<(), LogError> {
        let last_epoch = log.with_epochs(|epochs| epochs.last().map(|(epoch, _)| *epoch));
        let (epoch, end) = (last_epoch.unwrap_or(LeaderEpoch::ZERO), self.read_to);
        let markers = markers_for_open(&self.scan, log.dir(), end, epoch);
        if !markers.is_empty() {
            match log.append(&markers, end, epoch, None).await {
                Ok(_) => log.flush().await?,
                Err(AppendError::Stopped(failure)) => return Err(failure.into()),
                Err(AppendError::DiskFull { .. }) if log.log_end_offset() == end => {
                    // The disk has filled up. The log is unchanged, so opening can be retried.
                    shard.logs().remove(log.id());
                    return Err(disk_full(log));
                }
                Err(error) => return Err(until_restart(log, &error)),
            }
            let read = self.read_until(log, log.log_end_offset()).await;
            read.map_err(|error| until_restart(log, &error))?;
        }
        let has_transactions = self.has_transactions();
        let transactions = self.into_transactions(log);
        log.state_mut().set_recovered_transactions(transactions);
        if has_transactions {
            checkpoint_or_disk_full(shard).await?;
        }
        Ok(())
    }

    /// Reads all segments, skipping the rest of a corrupt one. Returns the first corruption.
    async fn read_segments(&mut self, log: &PartitionLog) -> Result<Option<ReadError>, LogError> {
        let mut ends: Vec<Offset> = log.state().segments().keys().skip(1).copied().collect();
        ends.push(log.log_end_offset());
        let mut damage = None;
        for end in ends {
            match self.read_until(log, end).await {
                Ok(()) => {}
                // What cannot be read now may hold transactions, and no later startup looks again.
                Err(ReadError::Io { path, source })
                    if source.kind() != io::ErrorKind::InvalidData =>
                {
                    return Err(LogError::io("read", &path)(source));
                }
                Err(error) => damage = damage.or(Some(error)),
            }
        }
        Ok(damage)
    }

    async fn read_until(&mut self, log: &PartitionLog, end: Offset) -> Result<(), ReadError> {
        let from = std::mem::replace(&mut self.read_to, end);
        let read = log.each_batch(from, end, |batch, marker| {
            self.aborted.extend(self.scan.note(batch.header(), marker));
        });
        read.await
    }

    /// Marks every index file for rewriting: after a compaction, Kafka's may no longer match its
    /// segment.
    fn into_transactions(self, log: &PartitionLog) -> Transactions {
        let state = log.state();
        let (mut aborted, mut lists) = (self.aborted, BTreeMap::new());
        for (&base, segment) in state.segments().iter().rev() {
            let entries = aborted.split_off(aborted.partition_point(|it| it.last_offset < base));
            if !entries.is_empty() || self.files.binary_search(&base).is_ok() {
                let list = TransactionIndex::new(segment.path(), Summary::default());
                list.rebuilt(entries);
                lists.insert(base, list);
            }
        }
        Transactions::new(self.scan.end(), lists)
    }
}

/// Waits until a checkpoint completes or finds the disk full. The latter is also safe, because
/// appends are then rejected until a checkpoint succeeds.
async fn checkpoint_or_disk_full(shard: &ShardLog) -> Result<(), LogError> {
    let disk_space = &shard.resources().disk_space;
    let rejection = async {
        loop {
            let appends = disk_space.rejected();
            disk_space.expedited().await;
            if disk_space.rejected() == appends && disk_space.blocked_checkpoint_path().is_some() {
                return;
            }
        }
    };
    match select(pin!(shard.checkpoint_now()), pin!(rejection)).await {
        Either::Left((written, _)) => written,
        Either::Right(_) => Ok(()),
    }
}

/// A retriable error: the partition is opened again once there is free space.
fn disk_full(log: &PartitionLog) -> LogError {
    LogError::io("record the transactions of", log.dir())(io::ErrorKind::StorageFull.into())
}

/// A non-retriable error: the log may have grown, so its recovered state is stale.
fn until_restart(log: &PartitionLog, error: &dyn std::error::Error) -> LogError {
    let source = io::Error::other(format!("{error}; fix that and restart the broker"));
    LogError::io("abort the open transactions of", log.dir())(source)
}
