//! The first opening of a log that a checkpoint of format 3 spoke of. Clients could write no transactions then,
//! but a folder that was taken over may hold Kafka's: aborted ones that no checkpoint names, and open ones
//! that nobody will end.
//!
//! Checkpoints call them unknown until one names the lists, and only then is the log served. A start that is
//! cut short begins anew, and reads the markers that were appended like the rest.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use corelog_protocol::{LeaderEpoch, Offset};

use crate::log::partition::{PartitionLog, PartitionStart};
use crate::log::recovery::adoption::markers_for_open;
use crate::log::transactions::{Aborted, AbortedList, EXTENSION, Scan, Summary, Transactions};
use crate::log::{AppendError, LogError, ReadError};
use crate::metadata::OFFSETS_TOPIC;
use crate::runtime::DirEntry;

/// Of the file in which Kafka keeps its producers, whenever it closes a segment or stops.
const SNAPSHOT_EXTENSION: &str = "snapshot";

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
    /// Reads the whole log, and changes nothing.
    pub(super) async fn read(log: &PartitionLog, files: Vec<Offset>) -> Result<Learning, LogError> {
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
        learning.read_on(log).await?;
        Ok(learning)
    }

    /// Aborts what is open, durably, and gives the log its lists. It is one of its shard's by now.
    pub(super) async fn finish(mut self, log: &PartitionLog) -> Result<(), LogError> {
        let last_epoch = log.with_epochs(|epochs| epochs.last().map(|(epoch, _)| *epoch));
        let (epoch, end) = (last_epoch.unwrap_or(LeaderEpoch::ZERO), self.read_to);
        let markers = markers_for_open(&self.scan, log.folder(), end, epoch);
        if !markers.is_empty() {
            match log.append(&markers, end, epoch, None).await {
                Ok(_) => log.flush().await?,
                Err(AppendError::Stopped(failure)) => return Err(failure.into()),
                Err(error) => return Err(until_restart(log, &error)),
            }
            let read = self.read_on(log).await;
            read.map_err(|error| until_restart(log, &error))?;
        }
        let transactions = self.into_transactions(log);
        log.state_mut().learn_transactions(transactions);
        Ok(())
    }

    async fn read_on(&mut self, log: &PartitionLog) -> Result<(), LogError> {
        let end = log.log_end_offset();
        let read = log.each_batch(self.read_to, end, |batch, marker| {
            self.aborted.extend(self.scan.note(batch.header(), marker));
        });
        read.await.map_err(|error| match error {
            ReadError::Io { path, source } => LogError::io("read", &path)(source),
            error => LogError::Suspect {
                topic_partition: log.id(),
                reason: format!("its transactions cannot be told: {error}"),
            },
        })?;
        self.read_to = end;
        Ok(())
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

/// No error that may pass: the log may have grown, so it cannot be opened again from what recovery found.
fn until_restart(log: &PartitionLog, error: &dyn std::error::Error) -> LogError {
    let source = io::Error::other(format!("{error}; restart the broker when that is mended"));
    LogError::io("abort the open transactions of", log.folder())(source)
}
