//! Log truncation, which a follower performs after a leader change.
//!
//! A truncation is made durable by a checkpoint rather than a journal entry, because a replay from
//! before it would need the truncated blocks
//! (`broker/docs/decisions/0003-a-truncation-is-a-checkpoint.md`).

mod full;
mod history;
mod lost_producers;
mod quarantine;

use std::io;
use std::path::Path;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{AppendBuffer, BLOCK, now};
use futures_util::future::LocalBoxFuture;

use super::partition::{LogState, PartitionLog, TruncationLocation, TruncationPoint, first_dirty};
use super::segments::{SIDECAR_EXTENSIONS, Segment};
use super::transactions::Aborted;
use super::{LogFailure, ReadError, RearrangeError};

pub use history::{LogHistory, ProducerReplay};

impl PartitionLog {
    /// Truncates the log to `to`, or to the start of the batch that contains it. No append may be
    /// running.
    ///
    /// A transaction whose marker is removed is open again. The high watermark, and a log start
    /// offset inside that batch, move back to the new end. An epoch that starts at `to` is removed
    /// even if the log already ends there. The truncation is atomic, and durable on return.
    ///
    /// # Errors
    /// The log directory has stopped, the partition was deleted, `to` is below the log start
    /// offset, or the truncation point could not be read.
    pub fn truncate(&self, to: Offset) -> LocalBoxFuture<'_, Result<Offset, RearrangeError>> {
        Box::pin(async move {
            let _permit = self.segments_lock.acquire(1).await;
            self.state_mut().set_appending(true);
            let point = self.truncate_to(to).await;
            self.state_mut().set_appending(false);
            self.clamp_requested_fsync();
            if let Err(RearrangeError::Read(error)) = &point {
                self.report_corruption(error);
            }
            point
        })
    }

    /// Rewrites `leader-epoch-checkpoint`. Best effort, since the file is only a cache.
    pub(crate) async fn rewrite_epochs_file(&self) {
        let Some(_in_use) = self.use_directory() else {
            return;
        };
        let file = vec![self.epochs_file()];
        if let Err(error) = self.resources.storage.write_caches(file).await {
            tracing::warn!(partition = %self.id(), "cannot write the leader epochs: {error}");
        }
    }

    async fn truncate_to(&self, to: Offset) -> Result<Offset, RearrangeError> {
        let first_segment = self.segments()[0].base_offset;
        if !(self.log_start_offset()..first_segment).contains(&to) {
            return self.truncate_segments(to).await;
        }
        // `to` is in a gap before the first segment, which cannot hold lower offsets.
        self.truncate_segments(first_segment).await?;
        self.compacted_only_below(to).await?;
        self.skip_to_offset(to, LogState::clear_after_end).await?;
        Ok(to)
    }

    async fn truncate_segments(&self, to: Offset) -> Result<Offset, RearrangeError> {
        assert!(
            self.segments_lock.available() == 0,
            "the segment list is locked"
        );
        let resources = &self.resources;
        resources.check_running()?;
        {
            let mut state = self.state_mut();
            let (log_start, log_end) = (state.log_start(), state.log_end());
            if to < log_start {
                return Err(RearrangeError::OutOfRange {
                    asked: to,
                    log_start,
                    log_end,
                });
            }
            if to >= log_end {
                state.truncate_epochs_from(to);
                return Ok(log_end);
            }
        }
        // Drain the journal. No append is running, so nothing new arrives.
        self.flush().await?;
        let (base, end) = {
            let point = self.find_truncation_point(to).await?;
            (point.segment.base_offset(), point.next_offset)
        };
        // These read whole batches, and may need the memory of this log's own tail.
        self.state_mut().set_waits_for_memory(true);
        let producers = self.producers_after_truncation(end).await?;
        let aborted = self.aborted_after_truncation(base, end).await?;
        self.state_mut().set_waits_for_memory(false);
        let buffer = AppendBuffer::unpooled(BLOCK);
        // A running checkpoint has a snapshot from before the truncation.
        let no_checkpoint = resources.checkpoints.lock().await;
        if self.writing.available() == 0 {
            // This ends the pacing of the write-out that holds the lock.
            resources.checkpoints.request_urgently();
        }
        let writing = self.writing.acquire(1).await;
        let point = self.find_truncation_point(to).await?;
        // The file may be stale until the checkpoint writes the tail, so block index loading.
        let index_load_guard = match point.place {
            TruncationLocation::InMemory { .. } => Some(point.segment.block_index_load().await),
            TruncationLocation::InFile { .. } => None,
        };
        let lists = self.lock_txn_indexes().await;
        self.remove_sidecars(&point.segment).await?;
        self.compacted_only_below(point.segment.base_offset())
            .await?;
        // The point of no return: only a restart undoes the in-memory truncation.
        let truncated_segments = {
            let mut state = self.state_mut();
            if state.is_deleted() {
                return Err(RearrangeError::Deleted);
            }
            state.truncate_to(&point, buffer, producers, &aborted)
        };
        resources
            .producers
            .add_transactions(self.state().open_transactions());
        self.read_aheads.clear();
        drop((lists, writing, no_checkpoint));
        self.notify_changed();
        resources.checkpoints.force().await?;
        drop(index_load_guard);
        // Durably free the file names before the log reaches those offsets again.
        let removed = self
            .remove_truncated(&point.segment, truncated_segments)
            .await;
        if let Err(failure) = removed {
            resources.fail(failure.clone());
            return Err(failure.into());
        }
        self.rewrite_epochs_file().await;
        Ok(point.next_offset)
    }

    /// The transaction index entries of the segment at `base` that survive a truncation to `end`.
    async fn aborted_after_truncation(
        &self,
        base: Offset,
        end: Offset,
    ) -> Result<Vec<Aborted>, ReadError> {
        let mut aborted = self.aborted_within(base, end).await?;
        aborted.retain(|it| it.last_offset < end);
        Ok(aborted)
    }

    /// Durably lowers the first dirty offset to `base` before a truncation, because data appended
    /// afterwards is dirty. The caller holds `segments_lock`.
    pub(crate) fn compacted_only_below(
        &self,
        base: Offset,
    ) -> LocalBoxFuture<'_, Result<(), LogFailure>> {
        Box::pin(async move {
            assert!(
                self.segments_lock.available() == 0,
                "the segment list is locked"
            );
            let previous = self.compaction.first_dirty();
            if base >= previous {
                return Ok(());
            }
            let Some(_in_use) = self.use_directory() else {
                return Ok(());
            };
            self.compaction.set_first_dirty(base);
            let (storage, dir) = (&self.resources.storage, self.dir());
            // The file would make the log look compacted, which excuses its gaps.
            let file = dir.join(first_dirty::FILE_NAME);
            if !self.may_be_compacted() && matches!(storage.exists(&file).await, Ok(false)) {
                return Ok(());
            }
            let written = match first_dirty::write(storage, dir, base, false).await {
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                    first_dirty::forget(storage, dir).await
                }
                written => written,
            };
            written.map_err(|error| {
                // A retry must not skip the write.
                self.compaction.set_first_dirty(previous);
                self.fail_truncation("write", dir, &error)
            })
        })
    }

    /// Durably removes a segment's sidecar files before it is truncated, since they would not match
    /// the data appended afterwards.
    async fn remove_sidecars(&self, segment: &Segment) -> Result<(), LogFailure> {
        let Some(_in_use) = self.use_directory() else {
            return Ok(());
        };
        let storage = &self.resources.storage;
        for extension in SIDECAR_EXTENSIONS {
            let path = segment.path().with_extension(extension);
            match storage.remove_file(&path).await {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(self.fail_truncation("removal", &path, &error));
                }
                _ => {}
            }
        }
        let synced = storage.sync_dir(self.dir()).await;
        synced.map_err(|error| {
            let failure = LogFailure::new("sync", self.dir(), &error);
            // A failed fsync is final even on a full disk. A deleted partition has no directory.
            if error.kind() != io::ErrorKind::NotFound {
                self.resources.fail(failure.clone());
            }
            failure
        })
    }

    /// Takes the log directory offline, because an fsync that is retried can succeed although the
    /// data is lost. A full disk, or a partition deleted meanwhile, fails only the truncation.
    fn fail_truncation(
        &self,
        operation: &'static str,
        path: &Path,
        error: &io::Error,
    ) -> LogFailure {
        let failure = LogFailure::new(operation, path, error);
        if !matches!(
            error.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::NotFound
        ) {
            self.resources.fail(failure.clone());
        }
        failure
    }

    async fn remove_truncated(
        &self,
        last: &Segment,
        truncated_segments: Vec<Rc<Segment>>,
    ) -> Result<(), LogFailure> {
        let (storage, dir) = (&self.resources.storage, self.dir());
        let failed = |error| LogFailure::new("truncation", dir, &error);
        let removal = &self.shard_segments.removal;
        let Some(_in_use) = self.use_directory() else {
            return Ok(());
        };
        let _paused = removal.pause_deletions().await;
        for segment in truncated_segments {
            let renamed = removal.rename(&segment, now()).await;
            renamed.map_err(failed)?;
        }
        let synced = storage.sync_dir(dir).await;
        synced.map_err(failed)?;
        last.release_unused_blocks(storage).await.map_err(failed)
    }

    /// Finds the truncation point for offset `to`.
    async fn find_truncation_point(&self, to: Offset) -> Result<TruncationPoint, ReadError> {
        let in_memory = self.state().find_truncation_point(to);
        if let Some(point) = in_memory {
            return Ok(point);
        }
        let in_file = self.find_truncation_point_in_file(to).await?;
        // After a gap, the file may end inside the next batch's header.
        let is_earlier = |point: &TruncationPoint| {
            Rc::ptr_eq(&point.segment, &in_file.segment) && point.position < in_file.position
        };
        let in_memory = self.state().truncation_point_in_tail(to).filter(is_earlier);
        Ok(in_memory.unwrap_or(in_file))
    }

    /// Finds a truncation point that is not in the tail.
    async fn find_truncation_point_in_file(
        &self,
        to: Offset,
    ) -> Result<TruncationPoint, ReadError> {
        let (segment, position, base_offset) = self.place_in_file(to).await?;
        let begun = usize::try_from(position % BLOCK as u64).expect("less than a block");
        let failed = |source| ReadError::Io {
            path: segment.path().to_owned(),
            source,
        };
        let read = async {
            let file = segment.file(&self.resources.storage).await?;
            file.read_at(position - begun as u64, begun).await
        };
        let bytes = read.await.map_err(failed)?;
        if bytes.len() < begun {
            return Err(failed(io::ErrorKind::UnexpectedEof.into()));
        }
        Ok(TruncationPoint {
            position,
            next_offset: base_offset.min(to),
            place: TruncationLocation::InFile {
                begun: bytes.to_vec(),
            },
            segment,
        })
    }
}
