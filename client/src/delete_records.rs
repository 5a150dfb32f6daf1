//! Sends DeleteRecords to partition leaders.

use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::Offset;
use corelog_protocol::native::{
    DecodeError, DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteUntil,
};

use crate::cluster::Cluster;
use crate::leaders::{Found, LeaderOperation, PartitionQuery, PartitionResult, query_leaders};
use crate::record::TopicPartition;

/// Deletes records, retrying for up to `within` while leaders are unavailable. Returns the new log
/// start offsets.
pub(crate) async fn delete_records(
    cluster: &Cluster,
    deletions: &[(TopicPartition, DeleteUntil)],
    timeout_ms: u32,
    within: Duration,
) -> Found<Offset> {
    query_leaders(cluster, &Deletion { timeout_ms }, deletions, within).await
}

struct Deletion {
    timeout_ms: u32,
}

impl LeaderOperation for Deletion {
    type Query = DeleteUntil;
    type Found = Offset;
    type Request = DeleteRecordsRequest;
    const ACTION: &'static str = "deleting records";

    fn request(&self, asked: Vec<PartitionQuery<DeleteUntil>>) -> DeleteRecordsRequest {
        let partitions = asked.into_iter().map(|asked| DeleteRecordsPartition {
            topic_id: asked.topic_id,
            partition: asked.partition,
            leader_epoch: asked.leader_epoch,
            until: asked.query,
        });
        DeleteRecordsRequest {
            timeout_ms: self.timeout_ms,
            partitions: partitions.collect(),
        }
    }

    fn partition_results(
        response: DeleteRecordsResponse,
        _payload: &Bytes,
    ) -> Result<Vec<PartitionResult<Offset>>, DecodeError> {
        let answered = response
            .partitions
            .into_iter()
            .map(|reply| PartitionResult {
                topic_id: reply.topic_id,
                partition: reply.partition,
                error: reply.error,
                error_message: reply.error_message,
                // Always present on success.
                found: reply.log_start_offset.unwrap_or(Offset::ZERO),
            });
        Ok(answered.collect())
    }
}
