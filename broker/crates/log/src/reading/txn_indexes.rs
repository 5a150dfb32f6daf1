//! Loads a transaction index from its file, or rebuilds it from the batches if the file does not
//! match the checkpoint. An unreadable index is never treated as empty.

use std::rc::Rc;

use corelog_protocol::{Durability, Offset};
use futures_util::future::LocalBoxFuture;

use crate::ReadError;
use crate::partition::{PartitionLog, write_txn_indexes};
use crate::transactions::{Aborted, Scan, Summary, TransactionIndex};

/// Loads a log's indexes, oldest first. A rebuild continues the scan of the previous one.
struct TxnIndexLoader<'a> {
    log: &'a PartitionLog,
    began: Offset,
    at: Offset,
    scan: Scan,
}

impl PartitionLog {
    /// Loads all entries of an index, unless it has been retired.
    pub(super) fn load_txn_index<'a>(
        &'a self,
        list: &'a Rc<TransactionIndex>,
    ) -> LocalBoxFuture<'a, Result<(), ReadError>> {
        Box::pin(async move {
            let mut loader = TxnIndexLoader::new(self, Offset::ZERO);
            loader.load_or_rebuild(list, true).await
        })
    }

    /// Verifies or rebuilds indexes while the log is opened, oldest first. The flag says whether
    /// the file may be valid. An index that cannot be rebuilt fails only the reads that need it.
    pub(crate) fn repair_txn_indexes(
        &self,
        lists: Vec<(Rc<TransactionIndex>, bool)>,
    ) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let mut loader = TxnIndexLoader::new(self, Offset::ZERO);
            for (list, may_be_right) in lists {
                if let Err(error) = loader.load_or_rebuild(&list, may_be_right).await {
                    tracing::error!(
                        path = %list.path().display(),
                        "a transaction index cannot be rebuilt, so its records cannot be read at \
                         read_committed: {error}; stop the broker and run `corelog log verify`"
                    );
                    loader = TxnIndexLoader::new(self, Offset::ZERO);
                }
                self.shard_segments.indexes.touch_txn_index(&list);
            }
        })
    }
}

impl<'a> TxnIndexLoader<'a> {
    fn new(log: &'a PartitionLog, from: Offset) -> Self {
        Self {
            log,
            began: from,
            at: from,
            scan: Scan::default(),
        }
    }

    async fn load_or_rebuild(
        &mut self,
        list: &Rc<TransactionIndex>,
        may_be_right: bool,
    ) -> Result<(), ReadError> {
        // Concurrent callers wait here and then find the index loaded.
        let _loading = list.begin_loading().await;
        let Some(evicted) = list.evicted_from(Offset::ZERO) else {
            return Ok(());
        };
        if may_be_right && let Some(entries) = self.read_file(list, evicted).await {
            list.loaded(entries);
            return Ok(());
        }
        if list.is_retired() {
            return Ok(());
        }
        tracing::warn!(
            path = %list.path().display(),
            "the transaction index is missing or invalid: rebuilding it from the batches"
        );
        let entries = self.aborted_in_batches(list, evicted).await?;
        {
            // A checkpoint may be appending to the invalid file.
            let _held = self.log.lock_txn_indexes().await;
            list.rebuilt(entries);
        }
        self.log.state_mut().include_in_checkpoint();
        if self.log.resources.check_running().is_ok()
            && let Err(failure) =
                write_txn_indexes(&[(self.log, self.log.end_offset_at(Durability::Sync))]).await
        {
            self.log.resources.fail(failure);
        }
        Ok(())
    }

    /// Reads the leading entries of the index file, if they match `summary`.
    async fn read_file(&self, list: &TransactionIndex, summary: Summary) -> Option<Vec<Aborted>> {
        let _held = self.log.lock_txn_indexes().await;
        if list.is_retired() {
            return None;
        }
        let length = usize::try_from(summary.bytes()).ok()?;
        let part = (list.path().to_owned(), 0, length);
        let storage = &self.log.resources.storage;
        let read = storage.read_parts(vec![part]).await.pop()?;
        summary.entries_in(&read.ok()?.0)
    }

    /// Rebuilds the entries that `summary` describes from the batches still in the log.
    async fn aborted_in_batches(
        &mut self,
        list: &Rc<TransactionIndex>,
        summary: Summary,
    ) -> Result<Vec<Aborted>, ReadError> {
        let base = {
            let state = self.log.state();
            let mut lists = state.transactions().lists().iter();
            let own = lists.find(|(_, it)| Rc::ptr_eq(it, list));
            *own.expect("a list that is not retired is in its log").0
        };
        let goes_on = (self.began..=self.at).contains(&summary.since);
        if !goes_on || self.at > base {
            *self = Self::new(self.log, summary.since);
        }
        let until = Offset::new(summary.last_offset.get().saturating_add(1));
        let mut entries = Vec::new();
        let read = self.log.each_batch(self.at, until, |batch, marker| {
            let aborted = self.scan.note(batch.header(), marker);
            entries.extend(aborted.filter(|it| it.last_offset >= base));
        });
        read.await?;
        self.at = until;
        Ok(entries)
    }
}
