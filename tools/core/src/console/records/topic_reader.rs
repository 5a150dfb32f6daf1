//! The requests that reading one topic takes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use corelog_client::{
    Admin, AdminError, ConsumeError, ErrorCode, IsolationLevel, ListedOffset, Offset, OffsetQuery,
    PartitionIndex, PartitionReplicas, TopicPartition,
};
use corelog_collections::InsertAll;

use super::outcome;
use super::row::RecordRow;

/// A fetch gets so many timeouts, to outlast a failover and to carry a large batch.
const FETCH_TIMEOUTS: u32 = 3;

pub(super) struct Client {
    pub(super) admin: Admin,
    /// After this time a view goes on without the partitions of a silent broker.
    pub(super) timeout: Duration,
}

/// Where a scan gets its batches from.
pub(super) trait BatchSource: Sync {
    /// Reads up to `max_bytes`, or one larger batch.
    fn fetch(
        &self,
        partition: &TopicPartition,
        offset: i64,
        max_bytes: u32,
    ) -> impl Future<Output = Result<Fetched, ConsumeError>> + Send;

    /// Sets the outcomes of the transactional ones among `rows`, which ascend by offset. Returns
    /// the bytes fetched.
    fn add_outcomes(
        &self,
        partition: &TopicPartition,
        rows: Vec<&mut RecordRow>,
    ) -> impl Future<Output = usize> + Send;
}

pub(super) enum Fetched {
    Batches {
        /// With valid headers and CRCs. The first may start before the fetch offset.
        batches: Vec<Bytes>,
        next_offset: i64,
        /// Includes markers and aborted batches.
        bytes: usize,
    },
    /// The fetch offset is below the log's start.
    Deleted { log_start_offset: i64 },
}

pub(super) struct TopicReader {
    pub(super) topic: Arc<str>,
    pub(super) isolation: IsolationLevel,
    pub(super) lookups: Admin,
    fetches: Admin,
}

impl TopicReader {
    pub(super) fn new(client: &Client, topic: Arc<str>, isolation: IsolationLevel) -> Self {
        let within = |timeout| client.admin.with_timeouts(timeout, timeout);
        Self {
            topic,
            isolation,
            lookups: within(client.timeout),
            fetches: within(client.timeout * FETCH_TIMEOUTS),
        }
    }

    pub(super) fn partition(&self, index: PartitionIndex) -> TopicPartition {
        TopicPartition::new(Arc::clone(&self.topic), index)
    }

    /// Call this before reading a topic that may not exist: the client never forgets a name that
    /// it has looked for a leader of.
    pub(super) async fn describe(&self) -> Result<Vec<PartitionReplicas>, AdminError> {
        let mut replicas = self.lookups.describe_replicas(Some(&[&self.topic])).await?;
        Ok(replicas.topics.pop().map_or(Vec::new(), |it| it.partitions))
    }

    /// `None` if the topic cannot be described now.
    pub(super) async fn topic_id(&self) -> Option<corelog_client::TopicId> {
        let replicas = self.lookups.describe_replicas(Some(&[&self.topic])).await;
        Some(replicas.ok()?.topics.pop()?.id)
    }

    pub(super) async fn list_offsets(
        &self,
        queries: Vec<(PartitionIndex, OffsetQuery)>,
    ) -> BTreeMap<PartitionIndex, Result<Option<ListedOffset>, ConsumeError>> {
        let queries = Vec::from_iter(
            queries
                .into_iter()
                .map(|(it, query)| (self.partition(it), query)),
        );
        let listed = self
            .lookups
            .list_offsets_with_isolation(&queries, self.isolation)
            .await;
        listed
            .into_iter()
            .map(|(it, found)| (it.partition, found))
            .insert_all()
    }
}

impl BatchSource for TopicReader {
    async fn add_outcomes(&self, partition: &TopicPartition, rows: Vec<&mut RecordRow>) -> usize {
        outcome::add(self, partition, rows).await
    }

    async fn fetch(
        &self,
        partition: &TopicPartition,
        offset: i64,
        max_bytes: u32,
    ) -> Result<Fetched, ConsumeError> {
        let offset = Offset::new(offset);
        match self
            .fetches
            .fetch_batches(partition, offset, max_bytes, self.isolation)
            .await
        {
            Ok(fetched) => Ok(Fetched::Batches {
                batches: fetched.batches.into_iter().map(|it| it.bytes).collect(),
                next_offset: fetched.next_offset.get(),
                bytes: fetched.bytes,
            }),
            Err(
                error @ ConsumeError::Broker {
                    code: ErrorCode::OffsetOutOfRange,
                    ..
                },
            ) => {
                let queries = vec![(partition.partition, OffsetQuery::Earliest)];
                match self
                    .list_offsets(queries)
                    .await
                    .remove(&partition.partition)
                {
                    Some(Ok(Some(start))) if start.offset > offset => Ok(Fetched::Deleted {
                        log_start_offset: start.offset.get(),
                    }),
                    _ => Err(error),
                }
            }
            Err(error) => Err(error),
        }
    }
}
