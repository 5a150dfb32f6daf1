//! The first opening of a log that a checkpoint of format 3 spoke of. Clients could write no transactions then,
//! but a folder that was taken over may hold Kafka's: aborted ones that no checkpoint names, and open ones
//! that nobody will end.
//!
//! Checkpoints call them unknown until one names the lists, and only then does a log that has transactions take
//! appends. A start that is cut short begins anew, and reads the markers that were appended like the rest.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::pin::pin;

use corelog_config::OFFSETS_TOPIC;
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_runtime::{DirEntry, is_short_of_files};
use futures_util::future::{Either, select};

use crate::partition::{PartitionLog, PartitionStart};
use crate::recovery::adoption::markers_for_open;
use crate::transactions::{Aborted, AbortedList, EXTENSION, Scan, Summary, Transactions};
use crate::{AppendError, LogError, ReadError, ShardLog};

/// Of the file in which Kafka keeps its producers, whenever it closes a segment or stops.
const SNAPSHOT_EXTENSION: &str = "snapshot";
const REPAIR: &str = "stop the broker and run `corelog log repair` on its data folder";

/// The folder has files that only Kafka wrote; taking over left them alone. Committed offsets are read without
/// that sign: every start reads them anyway, and an open transaction there would stop its group for good.
pub(super) fn may_hold_foreign_transactions(
    folder: &Path,
    entries: &[DirEntry],
    start: &PartitionStart,
) -> bool {
    let name = folder.file_name().and_then(|name| name.to_str());
    let topic = name.and_then(|name| Some(name.rsplit_once('-')?.0));
    let is_kafkas = |entry: &DirEntry| {
        let extension = Path::new(&entry.name).extension();
        extension.is_some_and(|it| it == SNAPSHOT_EXTENSION || it == EXTENSION)
    };
    start.next_offset > start.log_start
        && (topic == Some(OFFSETS_TOPIC) || entries.iter().any(is_kafkas))
}

/// What the batches so far tell.
pub(super) struct Learning {
    scan: Scan,
    read_to: Offset,
    aborted: Vec<Aborted>,
    /// Base offsets of the segments that have a list's file.
    files: Vec<Offset>,
}

impl Learning {
    /// Reads the whole log, and changes nothing. Damage, or a disk without room for [`Learning::finish`], is
    /// an error only if the log shows a sign of transactions.
    pub(super) async fn read(
        shard: &ShardLog,
        log: &PartitionLog,
        files: Vec<Offset>,
    ) -> Result<Learning, LogError> {
        tracing::info!(
            folder = %log.folder().display(),
            bytes = log.size_bytes(),
            "reading a log once for transactions that Kafka may have left in it"
        );
        let mut learning = Learning {
            scan: Scan::default(),
            read_to: Offset::ZERO,
            aborted: Vec::new(),
            files,
        };
        let damage = learning.read_segments(log).await?;
        if !learning.has_transactions() {
            if let Some(error) = damage {
                let folder = log.folder().display();
                tracing::warn!(%folder, "{error}; the rest shows no transaction and is served; {REPAIR}");
            }
            return Ok(learning);
        }
        if let Some(error) = damage {
            // Not suspect: the remedy for that accepts a loss.
            let source = io::Error::other(format!("{error}; {REPAIR}"));
            return Err(LogError::io("tell the transactions of", log.folder())(
                source,
            ));
        }
        let room = &shard.resources().disk_room;
        if room.missing_for_checkpoint().is_some()
            || !room.has_some().await
            || !room.may_grow().await
        {
            return Err(no_room(log));
        }
        Ok(learning)
    }

    fn has_transactions(&self) -> bool {
        self.scan.end() > Offset::ZERO || !self.files.is_empty()
    }

    /// Aborts what is open, durably, and gives the log its lists. It is one of its shard's by now.
    pub(super) async fn finish(
        mut self,
        shard: &ShardLog,
        log: &PartitionLog,
    ) -> Result<(), LogError> {
        let last_epoch = log.with_epochs(|epochs| epochs.last().map(|(epoch, _)| *epoch));
        let (epoch, end) = (last_epoch.unwrap_or(LeaderEpoch::ZERO), self.read_to);
        let markers = markers_for_open(&self.scan, log.folder(), end, epoch);
        if !markers.is_empty() {
            match log.append(&markers, end, epoch, None).await {
                Ok(_) => log.flush().await?,
                Err(AppendError::Stopped(failure)) => return Err(failure.into()),
                Err(AppendError::DiskFull { .. }) if log.log_end_offset() == end => {
                    // The room went meanwhile. The log is still what recovery found.
                    shard.logs().remove(log.id());
                    return Err(no_room(log));
                }
                Err(error) => return Err(until_restart(log, &error)),
            }
            let read = self.read_until(log, log.log_end_offset()).await;
            read.map_err(|error| until_restart(log, &error))?;
        }
        let has_transactions = self.has_transactions();
        let transactions = self.into_transactions(log);
        log.state_mut().learn_transactions(transactions);
        if has_transactions {
            checkpoint_or_refusal(shard).await?;
        }
        Ok(())
    }

    /// Goes on with the next segment where one cannot be read. Returns the first such damage.
    async fn read_segments(&mut self, log: &PartitionLog) -> Result<Option<ReadError>, LogError> {
        let mut ends: Vec<Offset> = log.state().segments().keys().skip(1).copied().collect();
        ends.push(log.log_end_offset());
        let mut damage = None;
        for end in ends {
            match self.read_until(log, end).await {
                Ok(()) => {}
                Err(ReadError::Io { path, source }) if is_short_of_files(&source) => {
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

    /// Every file is written anew: compaction may have left Kafka's beside a segment that it does not fit.
    fn into_transactions(self, log: &PartitionLog) -> Transactions {
        let state = log.state();
        let (mut aborted, mut lists) = (self.aborted, BTreeMap::new());
        for (&base, segment) in state.segments().iter().rev() {
            let entries = aborted.split_off(aborted.partition_point(|it| it.last_offset < base));
            if !entries.is_empty() || self.files.binary_search(&base).is_ok() {
                let list = AbortedList::new(segment.path(), Summary::default());
                list.rebuilt(entries);
                lists.insert(base, list);
            }
        }
        Transactions::new(self.scan.end(), lists)
    }
}

/// Waits for a checkpoint, or until one has found the disk full. That is as good: no append is taken from
/// then on until a later one is written.
async fn checkpoint_or_refusal(shard: &ShardLog) -> Result<(), LogError> {
    let room = &shard.resources().disk_room;
    let refusal = async {
        loop {
            let appends = room.refused();
            room.hurried().await;
            if room.refused() == appends && room.missing_for_checkpoint().is_some() {
                return;
            }
        }
    };
    match select(pin!(shard.checkpoint_now()), pin!(refusal)).await {
        Either::Left((written, _)) => written,
        Either::Right(_) => Ok(()),
    }
}

/// An error that may pass: the partition is opened again once there is room.
fn no_room(log: &PartitionLog) -> LogError {
    LogError::io("record the transactions of", log.folder())(io::ErrorKind::StorageFull.into())
}

/// No error that may pass: the log may have grown, so it cannot be opened again from what recovery found.
fn until_restart(log: &PartitionLog, error: &dyn std::error::Error) -> LogError {
    let source = io::Error::other(format!("{error}; restart the broker when that is mended"));
    LogError::io("abort the open transactions of", log.folder())(source)
}
