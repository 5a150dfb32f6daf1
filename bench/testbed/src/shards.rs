//! How many shards a cluster has and how a load was spread over them, as its metadata reports it.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use corelog_client::Admin;
use serde::{Deserialize, Serialize};

/// Zeros if the brokers do not tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShardCounts {
    pub total: usize,
    pub of_largest_broker: usize,
}

impl ShardCounts {
    pub fn of_one_broker(shards: usize) -> Self {
        Self {
            total: shards,
            of_largest_broker: shards,
        }
    }

    pub async fn of_cluster(admin: &Admin) -> Result<Self> {
        let brokers = admin.describe_cluster().await?.brokers;
        let shards = brokers.iter().map(|it| usize::from(it.shards));
        Ok(Self {
            total: shards.clone().sum(),
            of_largest_broker: shards.max().unwrap_or(0),
        })
    }
}

/// The shard whose partitions got the most records. Followers are not counted.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct BusiestShard {
    pub broker: i32,
    pub shard: u16,
    /// How many it led.
    pub partitions: usize,
    /// Its records, divided by the mean of all shards.
    pub times_mean: f64,
    /// The whole cluster's shards, idle ones included.
    pub of_shards: usize,
}

impl BusiestShard {
    /// `records` is by partition index. Partitions can move, so only the metadata knows their shards.
    pub async fn of_topic(admin: &Admin, name: &str, records: &[u64]) -> Result<Option<Self>> {
        let topic = admin.describe_topics(&[name]).await?.pop();
        let topic = topic.context("the topic was not described")??;
        let led = topic.partitions.iter().filter_map(|it| {
            let records = records.get(usize::try_from(it.index.get()).ok()?)?;
            Some((it.leader?.get(), it.leader_shard.get(), *records))
        });
        let shards = ShardCounts::of_cluster(admin).await?.total;
        Ok(Self::among(shards, &Vec::from_iter(led)))
    }

    /// Each partition is a broker, a shard and its records. `None` if there is nothing to compare.
    fn among(of_shards: usize, partitions: &[(i32, u16, u64)]) -> Option<Self> {
        let (mut shards, mut total) = (BTreeMap::<_, (u64, usize)>::new(), 0);
        for &(broker, shard, records) in partitions {
            let (sum, partitions) = shards.entry((broker, shard)).or_default();
            *sum += records;
            *partitions += 1;
            total += records;
        }
        let ((broker, shard), (records, partitions)) = shards.into_iter().max_by_key(|it| it.1)?;
        (of_shards > 1 && total > 0).then(|| Self {
            broker,
            shard,
            partitions,
            times_mean: records as f64 * of_shards as f64 / total as f64,
            of_shards,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_shard_has_the_most_records_and_idle_shards_lower_the_mean() {
        let partitions = [(1, 0, 40), (2, 0, 25), (2, 1, 10), (2, 0, 25)];
        let expected = BusiestShard {
            broker: 2,
            shard: 0,
            partitions: 2,
            times_mean: 3.0,
            of_shards: 6,
        };
        assert_eq!(BusiestShard::among(6, &partitions), Some(expected));
        assert_eq!(BusiestShard::among(1, &[(1, 0, 40)]), None);
        assert_eq!(BusiestShard::among(2, &[(1, 0, 0)]), None);
    }
}
