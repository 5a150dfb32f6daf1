//! Going on at another offset, in a segment of that name.
//!
//! A checkpoint makes that durable, as it does a truncation: the journal only knows of segments that begin
//! where the one before ends.

use std::rc::Rc;

use corelog_protocol::Offset;

use super::{LogState, PartitionLog};
use crate::LogFailure;

impl PartitionLog {
    /// Moves the log end to `offset`, durably, with whatever else `change` does to the log at that
    /// moment; down only if it has no closed segment. Between appends, by whoever holds `rearranging`.
    pub(crate) async fn go_on_at(
        &self,
        offset: Offset,
        change: impl FnOnce(&mut LogState),
    ) -> Result<(), LogFailure> {
        self.close_active();
        self.flush().await?;
        let checkpoints = &self.resources.checkpoints;
        let no_checkpoint = checkpoints.turn().await;
        if self.state().is_deleted() {
            return Ok(());
        }
        let empty = self.active_segment();
        let next = match empty.base_offset() == offset {
            true => Rc::clone(&empty),
            false => self.state().successor_at(offset),
        };
        // No file without a batch may stay behind: it would pass for a closed segment.
        self.remove_unbegun(&next).await?;
        {
            let mut state = self.state_mut();
            state.skip_to(&next);
            state.not_begun(&empty);
            change(&mut state);
        }
        self.remove_unbegun(&next).await?;
        self.state_mut().begun(&next);
        drop(no_checkpoint);
        self.announce_change();
        checkpoints.anew().await
    }

    /// Closes the active segment if it holds anything, and has the journal say so.
    pub(crate) fn close_active(&self) {
        let mut state = self.state_mut();
        if state.active().size() > 0 && !state.is_deleted() {
            let next = state.successor();
            state.roll(&next);
            self.enter_line(&mut state, 0);
        }
    }
}
