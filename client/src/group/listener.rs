//! Rebalance callbacks.

use std::future::Future;
use std::pin::Pin;

use corelog_protocol::Offset;

use super::member::Member;
use super::offsets::CommittedOffset;
use super::transactional::GroupOffsets;
use crate::consumer::SeekTo;
use crate::error::GroupError;
use crate::record::TopicPartition;

/// What a [`RebalanceListener`] returns: `Box::pin(async move { … })`.
pub type Listening<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// Callbacks for assigned, revoked and lost partitions. They run inside
/// [`GroupConsumer::poll`](crate::GroupConsumer::poll) and [`close`](crate::GroupConsumer::close),
/// never concurrently with the caller's record processing. If a poll is cancelled during a
/// callback, the next poll repeats that callback.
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
    pub(super) member: &'a mut Member,
}

impl Rebalance<'_> {
    /// The offset of the next record that `poll` would return; `None` while it is being looked up.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn position(&self, partition: &TopicPartition) -> Result<Option<Offset>, GroupError> {
        self.member.position(partition)
    }

    /// Sets a partition's position.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub async fn seek(&mut self, partition: &TopicPartition, to: SeekTo) -> Result<(), GroupError> {
        self.member.seek(partition, to).await
    }

    /// The positions for a transaction, as
    /// [`GroupConsumer::offsets`](crate::GroupConsumer::offsets).
    #[must_use]
    pub fn offsets(&self) -> GroupOffsets {
        self.member.offsets()
    }

    /// Commits, as [`GroupConsumer::commit`](crate::GroupConsumer::commit).
    ///
    /// # Errors
    /// The same as for that method.
    pub async fn commit(&mut self) -> Result<(), GroupError> {
        self.member.commit().await
    }

    /// Commits, as [`GroupConsumer::commit_offsets`](crate::GroupConsumer::commit_offsets).
    ///
    /// # Errors
    /// The same as for that method.
    pub async fn commit_offsets(
        &mut self,
        offsets: &[(TopicPartition, CommittedOffset)],
    ) -> Result<(), GroupError> {
        self.member.commit_offsets(offsets).await
    }
}
