//! Moves logs to another shard of the same run, without a copy. Decision 38 has the reasons.
//!
//! The old shard [releases](ShardLog::release_logs) them, the new one [accepts](ShardLog::accept_logs)
//! them, and the old one [forgets](ShardLog::forget_logs) them. Only then does the new shard open
//! them. So a checkpoint always lists a log, and it does not change while two list it.

use corelog_types::TopicPartition;
use futures_util::future::{LocalBoxFuture, join_all};

use crate::canary::{Canary, is_planted};
use crate::partition::directory;
use crate::{LogFailure, PartitionStart, ShardLog};

/// A partition's entry in the checkpoints.
#[derive(Clone, Debug)]
pub struct MovedLog {
    pub id: TopicPartition,
    start: PartitionStart,
    /// Otherwise the entry only says that the replica has left this broker.
    was_open: bool,
}

impl MovedLog {
    /// The state to open the log with.
    pub fn into_start(self) -> Option<PartitionStart> {
        self.was_open.then_some(self.start)
    }
}

impl ShardLog {
    /// Does the slow part of a move beforehand: it hurries a running checkpoint, and for `ids` it
    /// aborts compactions and loads the active indexes. Returns false if no log can be released or accepted now.
    #[doc(hidden)]
    pub fn prepare_move<'a>(&'a self, ids: &'a [TopicPartition]) -> LocalBoxFuture<'a, bool> {
        Box::pin(async move {
            let resources = self.resources();
            if self.is_disk_full().await {
                return false;
            }
            for log in ids.iter().filter_map(|id| self.logs().get(*id)) {
                drop(log.compaction.interrupt().await);
                log.active_segment().load_index(&resources.storage).await;
            }
            drop(resources.checkpoints.lock().await);
            !self.is_closing() && resources.check_running().is_ok()
        })
    }

    /// Closes the logs of `ids`, to which nothing may be appended. Returns the entries that this
    /// shard's checkpoints have for `ids`.
    #[doc(hidden)]
    pub fn release_logs<'a>(
        &'a self,
        ids: &'a [TopicPartition],
    ) -> LocalBoxFuture<'a, Result<Vec<MovedLog>, LogFailure>> {
        Box::pin(async move {
            let _under_way = self.begin_deletion()?.ok_or_else(LogFailure::closed)?;
            let logs = Vec::from_iter(ids.iter().filter_map(|id| self.logs().get(*id)));
            let mut locks = Vec::new();
            for log in &logs {
                // Their holders rely on checkpoints that would no longer include the log.
                locks.push(log.compaction.interrupt().await);
                locks.push(log.segments_lock.acquire(1).await);
            }
            self.parts.checkpointer.detach(logs.clone()).await?;
            drop(locks);
            join_all(
                logs.iter()
                    .map(async |log| drop(directory::release(log).await)),
            )
            .await;
            let moved = ids.iter().filter_map(|&id| {
                Some(MovedLog {
                    id,
                    start: self.logs().removed(id)?,
                    was_open: logs.iter().any(|log| log.id() == id),
                })
            });
            Ok(moved.collect())
        })
    }

    /// Durably lists another shard's released logs.
    #[doc(hidden)]
    pub fn accept_logs<'a>(
        &'a self,
        logs: &'a mut [MovedLog],
    ) -> LocalBoxFuture<'a, Result<(), LogFailure>> {
        Box::pin(async move {
            let _under_way = self.begin_deletion()?.ok_or_else(LogFailure::closed)?;
            for log in logs.iter_mut() {
                // This journal may have entries from an earlier stay.
                log.start.applied_sequence = self.resources().commit_queue.formed_or_skipped();
                self.logs().set_removed(log.id, Some(log.start.clone()));
            }
            match logs.is_empty() || is_planted(Canary::MovedLogNotListed) {
                true => Ok(()),
                false => self.parts.checkpointer.rewrite().await,
            }
        })
    }

    /// Durably omits released logs that another shard has accepted.
    #[doc(hidden)]
    pub fn forget_logs<'a>(
        &'a self,
        logs: &'a [MovedLog],
    ) -> LocalBoxFuture<'a, Result<(), LogFailure>> {
        Box::pin(async move {
            let _under_way = self.begin_deletion()?.ok_or_else(LogFailure::closed)?;
            for log in logs {
                self.logs().set_removed(log.id, None);
            }
            match logs.is_empty() {
                true => Ok(()),
                false => self.parts.checkpointer.rewrite().await,
            }
        })
    }
}
