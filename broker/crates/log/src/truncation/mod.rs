//! Log truncation, which a follower performs after a leader change.
//!
//! A truncation is made durable by a checkpoint rather than a journal entry, because a replay from
//! before it would need the truncated blocks
//! (`broker/docs/decisions/0003-a-truncation-is-a-checkpoint.md`).

mod anew;
mod lost_producers;

use std::io;
use std::path::Path;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{AppendBuffer, BLOCK, now};
use futures_util::future::LocalBoxFuture;

use super::partition::{Cut, CutPlace, LogState, PartitionLog, first_dirty};
use super::segments::{COMPANIONS, Segment};
use super::transactions::Aborted;
use super::{LogFailure, ReadError, RearrangeError};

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
            let _permit = self.rearranging.acquire(1).await;
            self.state_mut().set_appending(true);
            let cut = self.cut_back(to).await;
            self.state_mut().set_appending(false);
            self.limit_asked_flush();
            cut
        })
    }

    /// Rewrites `leader-epoch-checkpoint`. Best effort, since the file is only a cache.
    pub(crate) async fn rewrite_epochs_file(&self) {
        let file = vec![self.epochs_file()];
        if let Err(error) = self.resources.storage.write_caches(file).await {
            tracing::warn!(partition = %self.id(), "cannot write the leader epochs: {error}");
        }
    }

    async fn cut_back(&self, to: Offset) -> Result<Offset, RearrangeError> {
        let first_segment = self.segments()[0].base_offset;
        if !(self.log_start_offset()..first_segment).contains(&to) {
            return self.cut_segments_back(to).await;
        }
        // `to` is in a gap before the first segment, which cannot hold lower offsets.
        self.cut_segments_back(first_segment).await?;
        self.compacted_only_below(to).await?;
        self.go_on_at(to, LogState::forget_behind_end).await?;
        Ok(to)
    }

    async fn cut_segments_back(&self, to: Offset) -> Result<Offset, RearrangeError> {
        assert!(
            self.rearranging.available() == 0,
            "the segment list is locked"
        );
        let resources = &self.resources;
        resources.check()?;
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
                state.forget_epochs_from(to);
                return Ok(log_end);
            }
        }
        // Drain the journal. No append is running, so nothing new arrives.
        self.flush().await?;
        let (base, end) = {
            let cut = self.find_cut(to).await?;
            (cut.segment.base_offset(), cut.next_offset)
        };
        let producers = self.producers_before_cut(end).await?;
        let aborted = self.aborted_before_cut(base, end).await?;
        let buffer = AppendBuffer::unpooled(BLOCK);
        // A running checkpoint has a snapshot from before the truncation.
        let no_checkpoint = resources.checkpoints.turn().await;
        let writing = self.writing.acquire(1).await;
        let cut = self.find_cut(to).await?;
        // The file may be stale until the checkpoint writes the tail, so block index loading.
        let index_rests = match cut.place {
            CutPlace::InMemory { .. } => Some(cut.segment.keep_from_loading().await),
            CutPlace::InFile { .. } => None,
        };
        let lists = self.hold_lists().await;
        self.remove_companions(&cut.segment).await?;
        self.compacted_only_below(cut.segment.base_offset()).await?;
        // The point of no return: only a restart undoes the in-memory truncation.
        let cut_off = {
            let mut state = self.state_mut();
            if state.is_deleted() {
                return Err(RearrangeError::Deleted);
            }
            state.cut_back(&cut, buffer, producers, &aborted)
        };
        resources
            .producers
            .add_transactions(self.open_transactions());
        self.read_aheads.clear();
        drop((lists, writing, no_checkpoint));
        self.announce_change();
        resources.checkpoints.anew().await?;
        drop(index_rests);
        // Durably free the file names before the log reaches those offsets again.
        let removed = self.remove_cut_off(&cut.segment, cut_off).await;
        if let Err(failure) = removed {
            resources.fail(failure.clone());
            return Err(failure.into());
        }
        self.rewrite_epochs_file().await;
        Ok(cut.next_offset)
    }

    /// The transaction index entries of the segment at `base` that survive a truncation to `end`.
    async fn aborted_before_cut(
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
    async fn compacted_only_below(&self, base: Offset) -> Result<(), LogFailure> {
        assert!(
            self.rearranging.available() == 0,
            "the segment list is locked"
        );
        let previous = self.compaction.first_dirty();
        if base >= previous {
            return Ok(());
        }
        self.compaction.set_first_dirty(base);
        let (storage, folder) = (&self.resources.storage, self.folder());
        let written = match first_dirty::write(storage, folder, base, false).await {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                first_dirty::forget(storage, folder).await
            }
            written => written,
        };
        written.map_err(|error| {
            // A retry must not skip the write.
            self.compaction.set_first_dirty(previous);
            self.fail_truncation("write", folder, &error)
        })
    }

    /// Durably removes a segment's sidecar files before it is truncated, since they would not match
    /// the data appended afterwards.
    async fn remove_companions(&self, segment: &Segment) -> Result<(), LogFailure> {
        let storage = &self.resources.storage;
        for extension in COMPANIONS {
            let path = segment.path().with_extension(extension);
            match storage.remove_file(&path).await {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(self.fail_truncation("removal", &path, &error));
                }
                _ => {}
            }
        }
        let synced = storage.sync_dir(self.folder()).await;
        synced.map_err(|error| {
            let failure = LogFailure::new("sync", self.folder(), &error);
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

    async fn remove_cut_off(
        &self,
        last: &Segment,
        cut_off: Vec<Rc<Segment>>,
    ) -> Result<(), LogFailure> {
        let (storage, folder) = (&self.resources.storage, self.folder());
        let failed = |error| LogFailure::new("truncation", folder, &error);
        let removal = &self.shard_segments.removal;
        let _at_rest = removal.at_rest().await;
        for segment in cut_off {
            let renamed = removal.rename(&segment, now()).await;
            renamed.map_err(failed)?;
        }
        let synced = storage.sync_dir(folder).await;
        synced.map_err(failed)?;
        last.give_back_blocks(storage).await.map_err(failed)
    }

    /// Finds the truncation point for offset `to`.
    async fn find_cut(&self, to: Offset) -> Result<Cut, ReadError> {
        let in_memory = self.state().find_cut(to);
        if let Some(cut) = in_memory {
            return Ok(cut);
        }
        let in_file = self.find_cut_in_file(to).await?;
        // After a gap, the file may end inside the next batch's header.
        let is_earlier = |cut: &Cut| {
            Rc::ptr_eq(&cut.segment, &in_file.segment) && cut.position < in_file.position
        };
        let in_memory = self.state().cut_before_tail_from(to).filter(is_earlier);
        Ok(in_memory.unwrap_or(in_file))
    }

    /// Finds a truncation point that is not in the tail.
    async fn find_cut_in_file(&self, to: Offset) -> Result<Cut, ReadError> {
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
        Ok(Cut {
            position,
            next_offset: base_offset.min(to),
            place: CutPlace::InFile {
                begun: bytes.to_vec(),
            },
            segment,
        })
    }
}
