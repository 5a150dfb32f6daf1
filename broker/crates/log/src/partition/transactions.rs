//! A log's transaction queries, and the writing of its transaction indexes.

use std::io;
use std::path::Path;

use corelog_protocol::{Offset, ProducerId};
use corelog_runtime::Permit;
use futures_util::future::LocalBoxFuture;

use super::PartitionLog;
use crate::LogFailure;
use crate::paths::DATA_FOLDER;

impl PartitionLog {
    /// The first offset of the earliest transaction that is open, or whose marker is not fsynced.
    /// It may lie below the log start. [`PartitionLog::changed`] resolves when an fsync has moved
    /// it.
    #[inline]
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        let state = self.state();
        let unflushed = state.any_transactions()?.stable_before_unflushed();
        unflushed.or_else(|| state.producers().open_transactions().first())
    }

    /// Whether the producer has an open transaction here, or the shard has capacity for another.
    /// Open transactions are limited because their producers cannot be evicted.
    pub fn may_open_transaction(&self, id: ProducerId) -> bool {
        let count = &self.resources.producers;
        if count.has_transaction_capacity() {
            return true;
        }
        let has_one = self.with_producers(|producers| {
            let producer = producers.get(id);
            producer.is_some_and(|producer| producer.open_since().is_some())
        });
        if has_one {
            return true;
        }
        if let Some(logs) = self.open_logs.upgrade() {
            let logs = logs.all();
            let open = logs.iter().map(|log| log.state().open_transactions());
            count.counted_transactions(open.sum());
        }
        count.has_transaction_capacity()
    }

    /// Locks the log's transaction index files. The holder must wait for nothing but disk I/O,
    /// because a checkpoint may be waiting for the lock.
    pub(crate) async fn lock_txn_indexes(&self) -> Permit {
        self.txn_index_lock.acquire(1).await
    }
}

/// Appends each log's pending transaction index entries below the given offset to their files, and
/// fsyncs them together.
///
/// A full disk is not an error, because the checkpoint is needed to free space. The entries stay in
/// memory, and startup rebuilds any index that does not match the checkpoint.
pub(crate) fn write_txn_indexes<'a>(
    logs: &'a [(&PartitionLog, Offset)],
) -> LocalBoxFuture<'a, Result<(), LogFailure>> {
    Box::pin(async move {
        let (mut held, mut ends, mut lists) = (Vec::new(), Vec::new(), Vec::new());
        for &(log, end) in logs {
            if log.state().transactions().lists().is_empty() {
                continue;
            }
            let hold = log.lock_txn_indexes().await;
            let state = log.state();
            let unpersisted = state.transactions().unpersisted(end);
            if unpersisted.is_empty() || state.is_deleted() {
                continue;
            }
            held.push(hold);
            for it in unpersisted {
                ends.push((it.list.path().to_owned(), it.position, it.bytes));
                lists.push((it.list, it.summary));
            }
        }
        let Some((log, _)) = logs.first().filter(|_| !lists.is_empty()) else {
            return Ok(());
        };
        let (storage, data) = (&log.resources.storage, Path::new(DATA_FOLDER));
        let paths: Vec<_> = ends.iter().map(|(path, ..)| path.clone()).collect();
        match storage.write_ends(ends).await {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => return Ok(()),
            written => written.map_err(|error| LogFailure::new("write", data, &error))?,
        }
        let synced = storage.sync_files(&paths).await;
        synced.map_err(|error| LogFailure::new("sync", data, &error))?;
        for (list, summary) in lists {
            list.mark_persisted(summary);
            log.shard_segments.indexes.touch_txn_index(&list);
        }
        Ok(())
    })
}
