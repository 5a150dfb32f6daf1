//! What a worker does when a source's log does not hold a task's position.
//!
//! Only the retention of an external topic is expected. Skipping part of a repartition topic would
//! lose processed input, and going back would apply input to the state twice.

use std::sync::Arc;

use corelog_client::{ConsumeError, Offset, OffsetQuery, SeekTo, TopicPartition};
use tracing::warn;

use super::Worker;
use crate::error::{StreamsError, joined, retrying};

impl Worker {
    /// Continues after an error of the consumer, if that is safe.
    pub(super) async fn reset_position(&mut self, error: ConsumeError) -> Result<(), StreamsError> {
        match error {
            ConsumeError::OffsetOutOfRange { partition, offset } => {
                self.skip_deleted(partition, offset).await
            }
            ConsumeError::LogTruncated {
                partition,
                position,
                end_offset,
            } => Err(self.truncated(partition, position, end_offset)),
            error => StreamsError::from(error).back_off().await,
        }
    }

    async fn skip_deleted(
        &mut self,
        partition: TopicPartition,
        offset: Offset,
    ) -> Result<(), StreamsError> {
        let partitions = std::slice::from_ref(&partition);
        let log_start_offset =
            retrying(|| self.consumer.beginning_offsets(partitions)).await?[&partition];
        if offset >= log_start_offset {
            return self.seek_again(partition, offset).await;
        }
        let committed = retrying(|| self.member.committed(partitions)).await?;
        if committed
            .into_values()
            .flatten()
            .any(|it| it.offset > offset)
        {
            // Another worker has taken the task over and purged, as the group will soon tell this one.
            return Ok(());
        }
        let settings = &self.instance.settings;
        if settings.offset_reset.is_none() || self.is_internal(&partition) {
            return Err(StreamsError::InputDeleted {
                application_id: settings.application_id().to_owned(),
                partition,
                offset,
                log_start_offset,
            });
        }
        warn!(
            %partition, %offset, %log_start_offset,
            "records were deleted before they were processed, and are skipped: lengthen the topic's retention"
        );
        Ok(self
            .consumer
            .seek(&partition, SeekTo::Offset(log_start_offset))
            .await?)
    }

    /// A new leader may refuse a position that its log holds a moment later.
    async fn seek_again(
        &mut self,
        partition: TopicPartition,
        offset: Offset,
    ) -> Result<(), StreamsError> {
        warn!(%partition, %offset, "a position is out of range: trying again if the log holds it by now");
        tokio::time::sleep(self.instance.settings.retry_backoff).await;
        // The consumer would list the last stable offset, which an open transaction keeps back.
        let (instance, partitions) = (Arc::clone(&self.instance), [partition.clone()]);
        let listing = self.instance.state_thread.spawn(async move {
            retrying(|| instance.list_offsets(&partitions, OffsetQuery::Latest)).await
        });
        let end = joined(listing.await)?[&partition];
        if offset > end {
            return Err(self.truncated(partition, offset, end));
        }
        // With the leader epoch, the consumer notices a log that was truncated and has grown again.
        let mut sources = self.active.values().flat_map(|it| &it.sources);
        let source = sources.find(|it| it.partition == partition);
        let position = source.map_or(offset.into(), |it| it.position_at(offset).into());
        Ok(self.consumer.seek_committed(&partition, &position).await?)
    }

    fn is_internal(&self, partition: &TopicPartition) -> bool {
        let specs = self.instance.topology.topics().iter();
        let mut topics = specs.zip(&self.instance.topics.by_id);
        topics.any(|(spec, topic)| spec.internal && topic.name == partition.topic)
    }

    fn truncated(
        &self,
        partition: TopicPartition,
        offset: Offset,
        end_offset: Offset,
    ) -> StreamsError {
        StreamsError::InputTruncated {
            application_id: self.instance.settings.application_id().to_owned(),
            partition,
            offset,
            end_offset,
        }
    }
}
