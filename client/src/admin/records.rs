//! Random access to records: one Fetch per call, without positions or prefetching.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use corelog_protocol::native::{
    AbortedTransaction, DecodeError, FetchPartition, FetchRequest, FetchResponse, OffsetQuery,
};
use corelog_protocol::record::split_batches;
use corelog_protocol::{IsolationLevel, Offset};

use super::Admin;
use crate::consumer::{BatchFilter, ConsumerBatch, check_batches};
use crate::error::ConsumeError;
use crate::leaders::{LeaderOperation, PartitionQuery, PartitionResult, query_leaders};
use crate::offsets::{self, ListedOffset};
use crate::record::TopicPartition;

/// Not zero, since it also limits the broker's wait for memory to read into.
const MAX_WAIT_MS: u32 = 100;

/// The result of [`Admin::fetch_batches`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FetchedBatches {
    /// The batches, without markers and, with `read_committed`, without aborted ones.
    pub batches: Vec<ConsumerBatch>,
    /// Where to continue. It equals the fetch offset if nothing was read.
    pub next_offset: Offset,
    /// The bytes that the broker sent, including those of omitted batches.
    pub bytes: usize,
}

impl Admin {
    /// Reads whole batches from `offset` on: up to `max_bytes`, or one larger batch. Waits up to
    /// 100 ms for the first. To read sequentially, a [`Consumer`](crate::Consumer) is faster.
    ///
    /// # Errors
    /// The partition does not exist or may not be read, the offset is not in the log
    /// ([`ConsumeError::Broker`]), the first batch is corrupt, or `default.api.timeout.ms` expires.
    pub async fn fetch_batches(
        &self,
        partition: &TopicPartition,
        offset: Offset,
        max_bytes: u32,
        isolation: IsolationLevel,
    ) -> Result<FetchedBatches, ConsumeError> {
        let operation = Fetch {
            max_bytes,
            isolation,
        };
        let (queries, within) = ([(partition.clone(), offset)], self.settings.api_timeout);
        let mut found = query_leaders(&self.cluster, &operation, &queries, within).await;
        let (bytes, aborted) = found.remove(partition).expect("each query has a result")?;
        let checked = check_batches(&bytes, offset, true);
        if let (0, Some(reason)) = (checked.bytes, checked.corruption) {
            return Err(ConsumeError::Corrupt {
                partition: partition.clone(),
                offset,
                reason,
            });
        }
        let mut filter = BatchFilter::new(aborted);
        let batches = split_batches(&bytes[..checked.bytes])
            .flatten()
            .filter(|batch| !filter.skips(batch))
            .map(|batch| ConsumerBatch {
                topic: Arc::clone(&partition.topic),
                partition: partition.partition,
                bytes: bytes.slice_ref(batch.bytes()),
                position: offset,
            });
        Ok(FetchedBatches {
            batches: batches.collect(),
            next_offset: checked.next_offset,
            bytes: bytes.len(),
        })
    }

    /// Like [`list_offsets_each`](Self::list_offsets_each), as seen at this isolation level.
    pub async fn list_offsets_with_isolation(
        &self,
        queries: &[(TopicPartition, OffsetQuery)],
        isolation: IsolationLevel,
    ) -> HashMap<TopicPartition, Result<Option<ListedOffset>, ConsumeError>> {
        offsets::list_offsets_each(&self.cluster, queries, isolation, self.settings.api_timeout)
            .await
    }
}

struct Fetch {
    max_bytes: u32,
    isolation: IsolationLevel,
}

impl LeaderOperation for Fetch {
    type Query = Offset;
    type Found = (Bytes, Vec<AbortedTransaction>);
    type Request = FetchRequest;
    const ACTION: &'static str = "fetching records";

    fn request(&self, asked: Vec<PartitionQuery<Offset>>) -> FetchRequest {
        let partitions = asked.into_iter().map(|asked| FetchPartition {
            topic_id: asked.topic_id,
            partition: asked.partition,
            leader_epoch: asked.leader_epoch,
            last_fetched_epoch: None,
            fetch_offset: asked.query,
            max_bytes: self.max_bytes,
        });
        FetchRequest {
            max_wait_ms: MAX_WAIT_MS,
            min_bytes: 1,
            max_bytes: self.max_bytes,
            isolation: self.isolation,
            partitions: partitions.collect(),
        }
    }

    fn partition_results(
        response: FetchResponse,
        payload: &Bytes,
    ) -> Result<Vec<PartitionResult<Self::Found>>, DecodeError> {
        let parts = response.split_payload(payload)?;
        let results = parts.map(|(reply, bytes)| PartitionResult {
            topic_id: reply.topic_id,
            partition: reply.partition,
            error: reply.error,
            error_message: reply.error_message.clone(),
            found: (bytes, reply.aborted.clone()),
        });
        Ok(results.collect())
    }
}
