//! Sends ListOffsets to partition leaders, for the earliest offset, the latest, or a timestamp.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::native::{
    DecodeError, ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, OffsetQuery,
};
use corelog_protocol::{IsolationLevel, LeaderEpoch, Offset, Timestamp};
use futures_util::future::BoxFuture;

use crate::cluster::Cluster;
use crate::error::ConsumeError;
use crate::leaders::{Found, LeaderOperation, PartitionQuery, PartitionResult, query_leaders};
use crate::record::TopicPartition;

/// The result of ListOffsets for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset. For a timestamp query, that of the first record at or after the timestamp.
    pub offset: Offset,
    /// That record's timestamp, for a timestamp query.
    pub timestamp: Option<Timestamp>,
}

/// Looks up one offset per partition. Any partition's error fails the call.
pub(crate) async fn list_offsets(
    cluster: &Cluster,
    queries: &[(TopicPartition, OffsetQuery)],
    isolation: IsolationLevel,
    within: Duration,
) -> Result<HashMap<TopicPartition, Option<ListedOffset>>, ConsumeError> {
    list_offsets_each(cluster, queries, isolation, within)
        .await
        .into_iter()
        .map(|(partition, found)| found.map(|offset| (partition, offset)))
        .collect()
}

/// Looks up one offset per partition, retrying for up to `within` while leaders are unavailable.
pub(crate) async fn list_offsets_each(
    cluster: &Cluster,
    queries: &[(TopicPartition, OffsetQuery)],
    isolation: IsolationLevel,
    within: Duration,
) -> Found<Option<ListedOffset>> {
    positions_each(cluster, queries, isolation, within)
        .await
        .into_iter()
        .map(|(partition, found)| {
            let listed = found.map(|found| found.map(|(listed, _)| listed));
            (partition, listed)
        })
        .collect()
}

/// Like [`list_offsets_each`], but also returns the leader epoch, which lets a later leader detect
/// truncation.
pub(crate) fn positions_each<'a>(
    cluster: &'a Cluster,
    queries: &'a [(TopicPartition, OffsetQuery)],
    isolation: IsolationLevel,
    within: Duration,
) -> BoxFuture<'a, Found<Option<(ListedOffset, LeaderEpoch)>>> {
    Box::pin(async move { query_leaders(cluster, &OffsetsAt { isolation }, queries, within).await })
}

struct OffsetsAt {
    isolation: IsolationLevel,
}

impl LeaderOperation for OffsetsAt {
    type Query = OffsetQuery;
    /// `None` means that no record is at or after the time asked for.
    type Found = Option<(ListedOffset, LeaderEpoch)>;
    type Request = ListOffsetsRequest;
    const ACTION: &'static str = "asking for offsets";

    fn request(&self, asked: Vec<PartitionQuery<OffsetQuery>>) -> ListOffsetsRequest {
        let partitions = asked.into_iter().map(|asked| ListOffsetsPartition {
            topic_id: asked.topic_id,
            partition: asked.partition,
            leader_epoch: asked.leader_epoch,
            query: asked.query,
        });
        ListOffsetsRequest {
            isolation: self.isolation,
            partitions: partitions.collect(),
        }
    }

    fn partition_results(
        response: ListOffsetsResponse,
        _payload: &Bytes,
    ) -> Result<Vec<PartitionResult<Self::Found>>, DecodeError> {
        let answered = response
            .partitions
            .into_iter()
            .map(|reply| PartitionResult {
                topic_id: reply.topic_id,
                partition: reply.partition,
                error: reply.error,
                error_message: reply.error_message,
                found: reply.offset.map(|offset| {
                    let timestamp = reply.timestamp;
                    (ListedOffset { offset, timestamp }, reply.leader_epoch)
                }),
            });
        Ok(answered.collect())
    }
}

/// Builds one query per distinct partition.
pub(crate) fn each_once(
    partitions: &[TopicPartition],
    query: OffsetQuery,
) -> Vec<(TopicPartition, OffsetQuery)> {
    let mut seen = HashSet::with_capacity(partitions.len());
    let distinct = partitions.iter().filter(|it| seen.insert(*it));
    distinct.map(|it| (it.clone(), query)).collect()
}
