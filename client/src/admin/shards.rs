//! Collects the metrics and the traffic of all shards.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_protocol::native::{DescribeShardRequest, DescribeTrafficRequest};
use corelog_protocol::{BrokerId, ShardId};
use futures_util::future::join_all;

use super::calls::RetrySafety;
use super::{Admin, ShardDescription, ShardTraffic};
use crate::cluster::Node;
use crate::error::AdminError;

impl Admin {
    /// Returns the metrics of every shard of every live broker.
    ///
    /// # Errors
    /// No broker responds. Per shard: the client lacks Describe on the cluster, the broker is too
    /// old (`UNSUPPORTED_VERSION`), or `default.api.timeout.ms` expires.
    pub async fn describe_shards(
        &self,
    ) -> Result<BTreeMap<(BrokerId, ShardId), Result<ShardDescription, AdminError>>, AdminError>
    {
        let request = &DescribeShardRequest::default();
        let asking = self.all_shards().await?.into_iter().map(|node| async move {
            let call = self.call_at(
                &node,
                "describing a shard",
                request,
                RetrySafety::AlwaysSafe,
            );
            ((node.broker, node.shard), call.await)
        });
        Ok(join_all(asking).await.into_iter().insert_all())
    }

    /// Has every shard of every live broker measure its clients, its topics and the waits of its
    /// produces for `duration`, which is at most 5 s.
    ///
    /// # Errors
    /// As for [`describe_shards`](Self::describe_shards). The timeouts include `duration`.
    pub async fn describe_traffic(
        &self,
        duration: Duration,
    ) -> Result<BTreeMap<(BrokerId, ShardId), Result<ShardTraffic, AdminError>>, AdminError> {
        let mut request = DescribeTrafficRequest::default();
        request.duration_ms = u32::try_from(duration.as_millis()).unwrap_or(u32::MAX);
        let asking = self.all_shards().await?.into_iter().map(|node| async move {
            let call = self.call_at(
                &node,
                "measuring a shard",
                &request,
                RetrySafety::AlwaysSafe,
            );
            ((node.broker, node.shard), call.await)
        });
        Ok(join_all(asking).await.into_iter().insert_all())
    }

    async fn all_shards(&self) -> Result<Vec<Node>, AdminError> {
        let mut nodes = Vec::new();
        for broker in self.describe_cluster().await?.brokers {
            let (shards, broker) = ((0..broker.shards).map(ShardId::new), broker.id);
            nodes.extend(shards.map(|shard| Node { broker, shard }));
        }
        Ok(nodes)
    }
}
