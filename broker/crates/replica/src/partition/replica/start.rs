//! Keeps the log start offset that clients see from moving backwards across failovers.
//!
//! Followers delete first and the leader last. If the leader fails in between, the replicas are
//! left with different log start offsets. So one is exposed only when it is *settled*: every
//! electable replica has reached it. The leader replicates the settled offset, so a new leader
//! rarely has to wait.
//!
//! A tiered partition's start is in the metadata instead, and so is always settled.

use corelog_metadata::RemoteRange;
use corelog_protocol::{Durability, ErrorCode, Offset};
use corelog_types::ApiError;

use super::Replica;

impl<P> Replica<P> {
    /// The offsets that the store serves.
    #[inline]
    pub(crate) fn remote(&self) -> Option<RemoteRange> {
        self.remote.as_deref().copied()
    }

    /// The caller must follow up with `advance`.
    pub(crate) fn set_remote(&mut self, remote: Option<RemoteRange>) {
        self.remote = remote.map(Box::new);
    }

    /// The end of the records that the whole ISR has fsynced, as far as the leader knows.
    pub(crate) fn flushed_end_in_isr(&self) -> Offset {
        match self.durability() {
            // It holds below `min.insync.replicas` too, where a new leader learns of no fsync.
            Durability::Sync => self.high_watermark,
            _ => self.isr_flushed_end_offset,
        }
    }

    /// The log start offset that clients see.
    #[inline]
    pub(super) fn readable_start(&self) -> Offset {
        match &self.remote {
            None => self.log_start_offset,
            Some(remote) => remote.start.min(self.high_watermark),
        }
    }

    /// Fails while a new leader's log may still be moved to the end of the remote one, or be
    /// truncated for a reversal. Until then, a valid offset could seem to be out of range.
    pub(super) fn check_log_end_settled(&self) -> Result<(), ApiError> {
        match self.knows_its_log_end() || self.remote.is_none() && !self.leads_mirror() {
            true => Ok(()),
            false => Err(ApiError::new(
                ErrorCode::NotLeaderOrFollower,
                "the leader is new, and is not ready yet: try again",
            )),
        }
    }

    /// A lower bound on the log start offset of every future leader.
    pub(crate) fn settled_start(&self) -> Offset {
        self.settled_start
            .min(self.log_start_offset)
            .min(self.readable_start())
    }

    /// Records that all other electable replicas have deleted the records below `start`.
    pub(crate) fn settle_start(&mut self, start: Offset) {
        self.settled_start = self.settled_start.max(start);
    }

    pub(super) fn settle_start_by_followers(&mut self) {
        let lowest = match self.isr_tracker() {
            _ if self.is_single_replica => self.log_start_offset,
            Some(in_sync) if in_sync.is_start_in_doubt => return,
            Some(in_sync) => in_sync.lowest_log_start().min(self.log_start_offset),
            None => return,
        };
        self.settle_start(lowest);
    }

    /// Fails with `code`, which the client must treat as retriable, until the log start offset is
    /// settled.
    pub(crate) fn check_start_is_settled(&self, code: ErrorCode) -> Result<(), ApiError> {
        let is_recorded = self.remote.is_some();
        match self.is_single_replica || is_recorded || self.settled_start >= self.log_start_offset {
            true => Ok(()),
            false => Err(ApiError::new(
                code,
                "the leader is new, and `min.insync.replicas` replicas have not confirmed its log \
                 start offset yet: try again",
            )),
        }
    }
}
