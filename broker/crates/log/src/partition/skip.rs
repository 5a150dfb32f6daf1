//! Moving the log end to another offset, with a new segment at that base offset.
//!
//! Like a truncation, this is made durable by a checkpoint: the journal can only express a segment
//! that starts where the previous one ends.

use std::rc::Rc;

use corelog_protocol::Offset;

use super::{LogState, PartitionLog};
use crate::LogFailure;

impl PartitionLog {
    /// Durably moves the log end offset to `offset`, atomically with `change`. It may move
    /// backwards only if the log has no closed segment. The caller holds `segments_lock`, and no
    /// append is running.
    pub(crate) async fn skip_to_offset(
        &self,
        offset: Offset,
        change: impl FnOnce(&mut LogState),
    ) -> Result<(), LogFailure> {
        assert!(
            self.segments_lock.available() == 0,
            "the segment list is locked"
        );
        self.close_active();
        self.flush().await?;
        let checkpoints = &self.resources.checkpoints;
        let no_checkpoint = checkpoints.lock().await;
        if self.state().is_deleted() {
            return Ok(());
        }
        let empty = self.active_segment();
        let next = match empty.base_offset() == offset {
            true => Rc::clone(&empty),
            false => self.state().successor_at(offset),
        };
        // Leave no file without batches, which would be mistaken for a closed segment.
        self.remove_unused_segment(&next).await?;
        {
            let mut state = self.state_mut();
            state.skip_to(&next);
            state.set_unused_segment(&empty);
            change(&mut state);
        }
        self.remove_unused_segment(&next).await?;
        self.state_mut().begun(&next);
        drop(no_checkpoint);
        self.notify_changed();
        checkpoints.force().await
    }

    /// Rolls the active segment if it is not empty, and queues the journal entry.
    pub(crate) fn close_active(&self) {
        let mut state = self.state_mut();
        if state.active().size() > 0 && !state.is_deleted() {
            let next = state.next_segment();
            state.roll(&next);
            self.enqueue_commit(&mut state, 0);
        }
    }
}
