//! Rebalance callbacks.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use corelog_protocol::Offset;

use super::commits::wait_for;
use super::offsets::CommittedOffset;
use super::shared::Shared;
use super::transactional::GroupOffsets;
use crate::consumer::SeekTo;
use crate::error::GroupError;
use crate::record::TopicPartition;

/// What a [`RebalanceListener`] returns: `Box::pin(async move { … })`.
pub type Listening<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// Callbacks for assigned, revoked and lost partitions. They run inside
/// [`GroupConsumer::poll`](crate::GroupConsumer::poll) and [`close`](crate::GroupConsumer::close),
/// never concurrently with the caller's record processing. If a poll is cancelled during a
/// callback, as by a timer in `select!`, that callback goes on in a task of its own, and the next
/// poll waits for it.
pub trait RebalanceListener: Send {
    /// Called for newly assigned partitions before any of their records is returned. Seek here to
    /// choose where they start.
    fn assigned<'a>(
        &'a mut self,
        rebalance: Rebalance<'a>,
        partitions: &'a [TopicPartition],
    ) -> Listening<'a> {
        let _ = (rebalance, partitions);
        Box::pin(std::future::ready(()))
    }

    /// Called before partitions are revoked. This is the last chance to commit their offsets; with
    /// `enable.auto.commit` that has already been done.
    fn revoked<'a>(
        &'a mut self,
        rebalance: Rebalance<'a>,
        partitions: &'a [TopicPartition],
    ) -> Listening<'a> {
        let _ = (rebalance, partitions);
        Box::pin(std::future::ready(()))
    }

    /// Called for lost partitions. Another member may already own them, so it is too late to
    /// commit.
    fn lost<'a>(&'a mut self, partitions: &'a [TopicPartition]) -> Listening<'a> {
        let _ = partitions;
        Box::pin(std::future::ready(()))
    }
}

/// The consumer operations available to a listener.
pub struct Rebalance<'a> {
    pub(super) shared: &'a Arc<Shared>,
}

impl Rebalance<'_> {
    /// The offset of the next record that `poll` would return; `None` while it is being looked up.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn position(&self, partition: &TopicPartition) -> Result<Option<Offset>, GroupError> {
        Ok(self.shared.positions.position(partition)?)
    }

    /// Sets a partition's position.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub async fn seek(&mut self, partition: &TopicPartition, to: SeekTo) -> Result<(), GroupError> {
        Ok(self.shared.positions.seek(partition, to)?)
    }

    /// The positions for a transaction, as
    /// [`GroupConsumer::offsets`](crate::GroupConsumer::offsets).
    #[must_use]
    pub fn offsets(&self) -> GroupOffsets {
        self.shared.offsets(BTreeMap::new())
    }

    /// Commits, as [`GroupConsumer::commit`](crate::GroupConsumer::commit).
    ///
    /// # Errors
    /// The same as for that method.
    pub async fn commit(&mut self) -> Result<(), GroupError> {
        wait_for(self.shared.commit_processed(|_| ())).await
    }

    /// Commits, as [`GroupConsumer::commit_offsets`](crate::GroupConsumer::commit_offsets).
    ///
    /// # Errors
    /// The same as for that method.
    pub async fn commit_offsets(
        &mut self,
        offsets: &[(TopicPartition, CommittedOffset)],
    ) -> Result<(), GroupError> {
        wait_for(self.shared.commit_offsets(offsets)?).await
    }
}
