//! Describes partitions. Placement comes from any broker's metadata; offsets and sizes come from
//! the leaders.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use corelog_protocol::native::{DescribeTopicsRequest, DescribeTopicsResponse, MetadataRequest};
use corelog_protocol::{BrokerId, PartitionIndex, TopicId};
use futures_util::future::join_all;
use tracing::debug;

use super::calls::{Destination, OneBroker, Repeat};
use super::{
    Admin, PartitionDescription, TopicDescription, accept, missing, selectors, take_first,
};
use crate::cluster::{Cluster, Topic};
use crate::error::{AdminError, RequestError};
use crate::metadata::PartitionInfo;

/// A leader may learn of a new partition slightly later than the broker that listed it.
const LOOKS: usize = 5;

/// Partition descriptions, as reported by their leaders.
type Told = HashMap<(TopicId, PartitionIndex), PartitionDescription>;

impl Admin {
    /// Lists the partitions of topics and their leaders. Uses metadata only, so an offline leader
    /// causes no delay.
    ///
    /// # Errors
    /// The whole request is rejected, or `default.api.timeout.ms` expires.
    pub async fn list_partitions(
        &self,
        topics: &[&str],
    ) -> Result<Vec<Result<Vec<PartitionInfo>, AdminError>>, AdminError> {
        const ACTION: &str = "listing partitions";
        let request = MetadataRequest {
            topics: Some(selectors(topics)),
        };
        let mut listed = self.call(ACTION, &request, Repeat::Harmless).await?.topics;
        let partitions = topics.iter().map(|topic| {
            let answer = take_first(&mut listed, |listed| listed.name == *topic)
                .ok_or_else(|| missing(ACTION, topic))?;
            let accepted = accept(answer.error, &None, topic);
            Ok(accepted.map(|()| PartitionInfo::list(&Topic::read((*topic).into(), answer, None))))
        });
        partitions.collect()
    }

    /// Describes the partitions, offsets and configs of topics. Offsets and sizes come from each
    /// partition's leader. If it is unreachable, the partition is reported with no leader and zero
    /// offsets and size.
    ///
    /// # Errors
    /// The whole request is rejected, or `default.api.timeout.ms` expires.
    pub async fn describe_topics(
        &self,
        topics: &[&str],
    ) -> Result<Vec<Result<TopicDescription, AdminError>>, AdminError> {
        const ACTION: &str = "describing topics";
        let request = DescribeTopicsRequest {
            topics: Some(selectors(topics)),
        };
        let response = self.call_at(&Leaders, ACTION, &request, Repeat::Harmless);
        let mut described = response.await?.topics;
        let described = topics.iter().map(|topic| {
            let answer = take_first(&mut described, |described| described.name == *topic)
                .ok_or_else(|| missing(ACTION, topic))?;
            Ok(accept(answer.error, &answer.error_message, topic).map(|()| answer))
        });
        described.collect()
    }
}

/// Queries any broker, then the other leaders in its response.
struct Leaders;

impl Destination<DescribeTopicsRequest> for Leaders {
    async fn ask(
        &self,
        cluster: &Cluster,
        request: &DescribeTopicsRequest,
        sent: &mut bool,
    ) -> Result<DescribeTopicsResponse, RequestError> {
        cluster.any().await?;
        *sent = true;
        let (mut response, asked) = cluster.ask_any(request).await?;
        let mut elsewhere: BTreeMap<BrokerId, (BTreeSet<&str>, usize)> = BTreeMap::new();
        for topic in &response.topics {
            let leaders = topic.partitions.iter().filter_map(|it| it.leader);
            for leader in leaders.filter(|leader| *leader != asked) {
                let (topics, partitions) = elsewhere.entry(leader).or_default();
                topics.insert(&topic.name);
                *partitions += 1;
            }
        }
        let mut asking = Vec::new();
        for (leader, (topics, partitions)) in elsewhere {
            let request = DescribeTopicsRequest {
                topics: Some(selectors(&Vec::from_iter(topics))),
            };
            asking.push(ask_leader(cluster, leader, request, partitions));
        }
        let told: Told = join_all(asking).await.into_iter().flatten().collect();
        for topic in &mut response.topics {
            let partitions = topic.partitions.iter_mut();
            for partition in partitions.filter(|it| it.leader != Some(asked)) {
                match told.get(&(topic.id, partition.index)) {
                    Some(told) => partition.clone_from(told),
                    None => partition.leader = None,
                }
            }
        }
        Ok(response)
    }
}

/// Describes the partitions that `leader` leads, retrying until it reports `expected` of them.
/// Empty if it is unreachable.
async fn ask_leader(
    cluster: &Cluster,
    leader: BrokerId,
    request: DescribeTopicsRequest,
    expected: usize,
) -> Told {
    let mut told = Told::new();
    if !cluster.answers(leader).await {
        return told;
    }
    for _ in 0..LOOKS {
        match OneBroker(leader).ask(cluster, &request, &mut false).await {
            Ok(response) => told = led_by(leader, response),
            Err(error) => {
                debug!(%leader, %error, "a leader does not describe its partitions");
                break;
            }
        }
        if told.len() >= expected {
            break;
        }
        tokio::time::sleep(cluster.settings().retry_backoff.first).await;
    }
    told
}

fn led_by(leader: BrokerId, response: DescribeTopicsResponse) -> Told {
    let mut told = Told::new();
    for topic in response.topics {
        let led = topic.partitions.into_iter();
        let led = led.filter(|partition| partition.leader == Some(leader));
        told.extend(led.map(|partition| ((topic.id, partition.index), partition)));
    }
    told
}
