//! Collects the metrics of all shards.

use std::collections::BTreeMap;

use corelog_collections::InsertAll;
use corelog_protocol::native::DescribeShardRequest;
use corelog_protocol::{BrokerId, ShardId};
use futures_util::future::join_all;

use super::calls::RetrySafety;
use super::{Admin, ShardDescription};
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
        let mut asking = Vec::new();
        for broker in self.describe_cluster().await?.brokers {
            for shard in (0..broker.shards).map(ShardId::new) {
                let broker = broker.id;
                asking.push(async move {
                    let (node, request) = (Node { broker, shard }, DescribeShardRequest::default());
                    let call = self.call_at(
                        &node,
                        "describing a shard",
                        &request,
                        RetrySafety::AlwaysSafe,
                    );
                    ((broker, shard), call.await)
                });
            }
        }
        Ok(join_all(asking).await.into_iter().insert_all())
    }
}
