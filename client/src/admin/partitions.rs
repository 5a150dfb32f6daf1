//! Describes partitions. Placement comes from any broker's metadata; offsets and sizes come from
//! the leaders.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use corelog_protocol::native::{DescribeTopicsRequest, DescribeTopicsResponse, MetadataRequest};
use corelog_protocol::{BrokerId, PartitionIndex, TopicId};
use futures_util::future::join_all;
use tracing::debug;

use super::by_topic::ByTopic;
use super::calls::{Destination, OneBroker, RetrySafety};
use super::{Admin, PartitionDescription, TopicDescription, check_error, missing, selectors};
use crate::cluster::{Cluster, Topic};
use crate::error::{AdminError, RequestError};
use crate::metadata::PartitionInfo;

/// A leader may learn of a new partition slightly later than the broker that listed it.
const MAX_ATTEMPTS: usize = 5;

/// Partition descriptions, as reported by their leaders.
type LeaderDescriptions = HashMap<(TopicId, PartitionIndex), PartitionDescription>;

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
        let listed = self
            .call(ACTION, &request, RetrySafety::AlwaysSafe)
            .await?
            .topics;
        let mut listed = ByTopic::new(listed, |it| Some(it.name.clone()));
        let partitions = topics.iter().map(|topic| {
            let response = listed.take(topic).ok_or_else(|| missing(ACTION, topic))?;
            let accepted = check_error(response.error, &None, topic);
            Ok(accepted
                .map(|()| PartitionInfo::list(&Topic::read((*topic).into(), response, None))))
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
        let response = self.call_at(&Leaders, ACTION, &request, RetrySafety::AlwaysSafe);
        let described = response.await?.topics;
        let mut described = ByTopic::new(described, |it| Some(it.name.clone()));
        let described = topics.iter().map(|topic| {
            let reply = described
                .take(topic)
                .ok_or_else(|| missing(ACTION, topic))?;
            Ok(check_error(reply.error, &reply.error_message, topic).map(|()| reply))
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
        let reported: LeaderDescriptions = join_all(asking).await.into_iter().flatten().collect();
        for topic in &mut response.topics {
            let partitions = topic.partitions.iter_mut();
            for partition in partitions.filter(|it| it.leader != Some(asked)) {
                match reported.get(&(topic.id, partition.index)) {
                    Some(reported) => partition.clone_from(reported),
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
) -> LeaderDescriptions {
    let mut reported = LeaderDescriptions::new();
    if !cluster.is_responsive(leader).await {
        return reported;
    }
    for _ in 0..MAX_ATTEMPTS {
        match OneBroker(leader).ask(cluster, &request, &mut false).await {
            Ok(response) => reported = led_by(leader, response),
            Err(error) => {
                debug!(%leader, %error, "a leader does not describe its partitions");
                break;
            }
        }
        if reported.len() >= expected {
            break;
        }
        tokio::time::sleep(cluster.settings().retry_backoff.first).await;
    }
    reported
}

fn led_by(leader: BrokerId, response: DescribeTopicsResponse) -> LeaderDescriptions {
    let mut reported = LeaderDescriptions::new();
    for topic in response.topics {
        let led = topic.partitions.into_iter();
        let led = led.filter(|partition| partition.leader == Some(leader));
        reported.extend(led.map(|partition| ((topic.id, partition.index), partition)));
    }
    reported
}
