//! Truncates the log of a topic that has become the mirror of its own promoted mirror.
//!
//! The metadata says where the batches from before the reversal end. Each replica removes the rest
//! by itself, before it leads or follows, so no leader change or crash brings them back.

use corelog_protocol::Offset;
use corelog_types::ApiError;

use super::PartitionInner;
use super::canary::{Canary, is_planted};
use super::delete_records::reject_rearrangement;

impl PartitionInner {
    /// `None` unless the log is from before a reversal, and ends beyond it.
    pub(super) fn end_to_truncate_to(&self) -> Option<Offset> {
        let (end, mirror) = (self.reversed_end.get()?, self.mirror.get()?);
        let log_end = self.log.log_end_offset();
        let is_older = match self.log.with_epochs(|it| Some(it.last()?.0)) {
            Some(latest) => latest < mirror.first,
            // An empty log without epochs has begun at its leader's log start offset.
            None => self.log.log_start_offset() < log_end,
        };
        (is_older && log_end > end && !is_planted(Canary::ReversalKeepsRecords)).then_some(end)
    }

    /// The writer's work before a leader's epoch.
    pub(super) async fn truncate_before_leading(&self) {
        if let Err(rejection) = self.truncate_for_reversal().await {
            let (partition, error) = (self.log.id(), &rejection.message);
            tracing::error!(%partition, "the partition is not served until a restart: {error}");
            self.reject_all_requests(rejection);
        }
    }

    pub(super) async fn truncate_for_reversal(&self) -> Result<(), ApiError> {
        let Some(end) = self.end_to_truncate_to() else {
            return Ok(());
        };
        let (partition, log_end) = (self.log.id(), self.log.log_end_offset());
        tracing::info!(%partition, "the log is cut from {log_end} to {end}: the topic has become a mirror");
        let truncated = match end > self.log.log_start_offset() {
            true => self.log.truncate(end).await.map(drop),
            false => self.log.start_anew_at(end).await,
        };
        self.advance();
        truncated.map_err(|it| reject_rearrangement(&it))
    }
}
