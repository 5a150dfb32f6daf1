//! Cutting a log back, so that it ends earlier: what a follower does after a change of leader.
//!
//! A cut is made durable by a checkpoint, not by an entry of the journal: a replay that began before the
//! cut would need blocks that were cut off (`broker/docs/decisions/0003-a-truncation-is-a-checkpoint.md`).

mod anew;
mod lost_producers;

use std::io;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{AppendBuffer, BLOCK, now};
use futures_util::future::LocalBoxFuture;

use super::partition::{Cut, CutPlace, LogState, PartitionLog, first_dirty};
use super::segments::{COMPANIONS, Segment};
use super::transactions::Aborted;
use super::{LogFailure, ReadError, RearrangeError};

impl PartitionLog {
    /// Cuts the log back, so that it ends at `to`, or before the batch that holds `to`. A transaction whose
    /// marker is cut off is open again. The high watermark, and a log start within that batch, move back to
    /// the new end; an epoch that begins at `to` is forgotten, also if the log ends there. Only between appends.
    /// When this returns the cut is durable; until then a crash leaves the log whole.
    ///
    /// # Errors
    /// The log directory has stopped, the partition was deleted, `to` is below the log start, or the
    /// place could not be read.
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

    /// Writes Kafka's file of epochs anew. It is a cache, so nothing depends on this.
    pub(crate) async fn rewrite_epochs_file(&self) {
        let file = vec![self.epochs_file()];
        if let Err(error) = self.resources.storage.write_caches(file).await {
            tracing::warn!(partition = %self.id(), "its leader epochs are not written: {error}");
        }
    }

    async fn cut_back(&self, to: Offset) -> Result<Offset, RearrangeError> {
        let first_segment = self.segments()[0].base_offset;
        if !(self.log_start_offset()..first_segment).contains(&to) {
            return self.cut_segments_back(to).await;
        }
        // Offsets were left out before its first segment, which cannot hold lower ones.
        self.cut_segments_back(first_segment).await?;
        self.compacted_only_below(to).await?;
        self.go_on_at(to, LogState::forget_behind_end).await?;
        Ok(to)
    }

    async fn cut_segments_back(&self, to: Offset) -> Result<Offset, RearrangeError> {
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
        // Nothing of the log is on its way any more, and nothing new comes: between appends.
        self.flush().await?;
        let (base, end) = {
            let cut = self.find_cut(to).await?;
            (cut.segment.base_offset(), cut.next_offset)
        };
        let producers = self.producers_before_cut(end).await?;
        let aborted = self.aborted_before_cut(base, end).await?;
        let buffer = AppendBuffer::unpooled(BLOCK);
        // A checkpoint under way has looked at the log as it was.
        let no_checkpoint = resources.checkpoints.turn().await;
        let writing = self.writing.acquire(1).await;
        let cut = self.find_cut(to).await?;
        // What its last batches are only the memory knows, until the checkpoint wrote them.
        let index_rests = match cut.place {
            CutPlace::InMemory { .. } => Some(cut.segment.keep_from_loading().await),
            CutPlace::InFile { .. } => None,
        };
        let lists = self.hold_lists().await;
        self.remove_companions(&cut.segment).await?;
        self.compacted_only_below(cut.segment.base_offset()).await?;
        // From here on there is no way back but a start: in memory the log ends at the cut.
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
        // The names must be free, durably, before the log grows into them again.
        let removed = self.remove_cut_off(&cut.segment, cut_off).await;
        if let Err(failure) = removed {
            resources.fail(failure.clone());
            return Err(failure.into());
        }
        self.rewrite_epochs_file().await;
        Ok(cut.next_offset)
    }

    /// What a cut to `end` leaves of the list of the segment that begins at `base`.
    async fn aborted_before_cut(
        &self,
        base: Offset,
        end: Offset,
    ) -> Result<Vec<Aborted>, ReadError> {
        let mut aborted = self.aborted_within(base, end).await?;
        aborted.retain(|it| it.last_offset < end);
        Ok(aborted)
    }

    /// The log is cut back into the segment that begins at `base`; what grows there then was not
    /// compacted. Durably, before the cut is. By whoever holds `rearranging`.
    async fn compacted_only_below(&self, base: Offset) -> Result<(), LogFailure> {
        if base >= self.compaction.first_dirty() {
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
        written.map_err(|error| LogFailure::new("write", folder, &error))
    }

    /// Removes the files beside a segment that is to be cut back: the log will grow again,
    /// and they would pass for its own. Durably, before the cut is.
    async fn remove_companions(&self, segment: &Segment) -> Result<(), LogFailure> {
        let storage = &self.resources.storage;
        for extension in COMPANIONS {
            let path = segment.path().with_extension(extension);
            match storage.remove_file(&path).await {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(LogFailure::new("removal", &path, &error));
                }
                _ => {}
            }
        }
        let synced = storage.sync_dir(self.folder()).await;
        synced.map_err(|error| LogFailure::new("sync", self.folder(), &error))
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

    /// Where the log is cut to end at `to`.
    async fn find_cut(&self, to: Offset) -> Result<Cut, ReadError> {
        let in_memory = self.state().find_cut(to);
        if let Some(cut) = in_memory {
            return Ok(cut);
        }
        let in_file = self.find_cut_in_file(to).await?;
        // Behind a gap the file may end within the header of the next batch.
        let is_earlier = |cut: &Cut| {
            Rc::ptr_eq(&cut.segment, &in_file.segment) && cut.position < in_file.position
        };
        let in_memory = self.state().cut_before_tail_from(to).filter(is_earlier);
        Ok(in_memory.unwrap_or(in_file))
    }

    /// The same, when the tail does not hold it.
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
