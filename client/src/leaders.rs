//! Fans per-partition queries out to the partition leaders, and retries while leaders are
//! unavailable.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::native::{DecodeError, EncodeMessage};
use corelog_protocol::{ErrorCode, LeaderEpoch, PartitionIndex, TopicId};
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::backoff::Backoff;
use crate::cluster::{Cluster, ClusterImage, Node};
use crate::connection::Request;
use crate::error::{ConsumeError, message_or_default};
use crate::record::TopicPartition;
use crate::stalls::NO_LEADER;

/// An API that is sent to partition leaders and returns a result per partition.
pub(crate) trait LeaderOperation {
    /// The per-partition argument.
    type Query: Copy;
    /// The per-partition result on success.
    type Found;
    /// The request message.
    type Request: Request;
    /// What is being done, for error messages.
    const ACTION: &'static str;

    /// The request to one leader.
    fn request(&self, asked: Vec<PartitionQuery<Self::Query>>) -> Self::Request;

    /// Extracts the per-partition results.
    fn partition_results(
        response: <Self::Request as Request>::Response,
        payload: &Bytes,
    ) -> Result<Vec<PartitionResult<Self::Found>>, DecodeError>;
}

/// One partition's entry in a request.
#[derive(Clone, Copy)]
pub(crate) struct PartitionQuery<Q> {
    pub(crate) topic_id: TopicId,
    pub(crate) partition: PartitionIndex,
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    pub(crate) query: Q,
}

/// One partition's entry in a response.
pub(crate) struct PartitionResult<F> {
    pub(crate) topic_id: TopicId,
    pub(crate) partition: PartitionIndex,
    pub(crate) error: ErrorCode,
    pub(crate) error_message: Option<String>,
    pub(crate) found: F,
}

/// The result for each partition.
pub(crate) type Found<F> = HashMap<TopicPartition, Result<F, ConsumeError>>;

/// Runs the queries, retrying for up to `within`.
pub(crate) async fn query_leaders<I: LeaderOperation>(
    cluster: &Cluster,
    operation: &I,
    queries: &[(TopicPartition, I::Query)],
    within: Duration,
) -> Found<I::Found> {
    for (partition, _) in queries {
        cluster.track_topic(&partition.topic);
    }
    let start = Instant::now();
    let mut backoff = Backoff::new(cluster.settings().retry_backoff);
    let mut found = Found::with_capacity(queries.len());
    let mut reasons: HashMap<TopicPartition, String> = HashMap::new();
    let mut image = cluster.image();
    loop {
        let left: Vec<&(TopicPartition, I::Query)> = queries
            .iter()
            .filter(|(partition, _)| !found.contains_key(partition))
            .collect();
        if left.is_empty() {
            return found;
        }
        // Skip the backoff if nothing was sent because the topics' metadata was missing.
        let asked = left
            .iter()
            .any(|(partition, _)| image.topics.contains_key(&partition.topic));
        let remaining = within.saturating_sub(start.elapsed());
        for (partition, response) in ask_leaders(cluster, &image, operation, &left, remaining).await
        {
            match response {
                PartitionOutcome::Found(response) => {
                    found.insert(partition, Ok(response));
                }
                PartitionOutcome::Retriable(why) => {
                    reasons.insert(partition, why);
                }
                PartitionOutcome::Fatal(error) => {
                    found.insert(partition, Err(error));
                }
            }
        }
        if found.len() == queries.len() {
            return found;
        }
        let wait = if asked {
            backoff.next_wait()
        } else {
            Duration::ZERO
        };
        if start.elapsed() + wait >= within {
            for (partition, _) in queries {
                found.entry(partition.clone()).or_insert_with(|| {
                    Err(ConsumeError::Timeout {
                        action: I::ACTION,
                        waited: start.elapsed(),
                        reason: reasons.remove(partition).unwrap_or_else(|| {
                            match image.is_leaderless(partition) {
                                true => format!("{partition}: {NO_LEADER}"),
                                false => format!("{partition} has no known leader"),
                            }
                        }),
                    })
                });
            }
            return found;
        }
        tokio::time::sleep(wait).await;
        match cluster.refresh(image.version).await {
            Ok(newer) => {
                for (partition, _) in queries {
                    if let Err(error) = check_exists(&newer, partition) {
                        found.insert(partition.clone(), Err(error));
                    }
                }
                image = newer;
            }
            Err(error) if error.is_access_denied() => {
                for (partition, _) in queries {
                    found
                        .entry(partition.clone())
                        .or_insert_with(|| Err(error.clone().into()));
                }
            }
            Err(error) => {
                for (partition, _) in queries {
                    reasons.insert(partition.clone(), error.to_string());
                }
                tokio::time::sleep(backoff.next_wait()).await;
            }
        }
    }
}

/// Fails if the metadata shows that the topic or partition does not exist, or is forbidden.
pub(crate) fn check_exists(
    image: &ClusterImage,
    partition: &TopicPartition,
) -> Result<(), ConsumeError> {
    image.check_authorized(&partition.topic)?;
    let missing = match image.topics.get(&partition.topic) {
        Some(topic) => topic.partition(partition.partition).is_none(),
        None => image.missing.get(&partition.topic).is_some_and(|code| {
            matches!(
                code,
                ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException
            )
        }),
    };
    if missing {
        return Err(ConsumeError::NoSuchPartition {
            partition: partition.clone(),
        });
    }
    Ok(())
}

enum PartitionOutcome<F> {
    Found(F),
    Retriable(String),
    Fatal(ConsumeError),
}

/// The queries for one leader, and their partitions.
type LeaderQueries<Q> = (Vec<PartitionQuery<Q>>, Vec<TopicPartition>);

async fn ask_leaders<I: LeaderOperation>(
    cluster: &Cluster,
    image: &ClusterImage,
    operation: &I,
    queries: &[&(TopicPartition, I::Query)],
    within: Duration,
) -> Vec<(TopicPartition, PartitionOutcome<I::Found>)> {
    let mut by_node: HashMap<Node, LeaderQueries<I::Query>> = HashMap::new();
    for (partition, query) in queries {
        let Some(topic) = image.topics.get(&partition.topic) else {
            continue;
        };
        let Some(known) = topic.partition(partition.partition) else {
            continue;
        };
        let Some(leader) = known.leader else {
            continue;
        };
        let (asked, names) = by_node.entry(leader).or_default();
        asked.push(PartitionQuery {
            topic_id: topic.id,
            partition: partition.partition,
            leader_epoch: known.leader_epoch,
            query: *query,
        });
        names.push(partition.clone());
    }
    // Time out each leader separately, so that a hung leader does not discard the other responses.
    let asking = by_node.into_iter().map(async |(node, (asked, names))| {
        let unanswered = names.clone();
        let asking = ask_leader(cluster, node, operation, asked, names);
        let answers = tokio::time::timeout(within, asking).await;
        answers.unwrap_or_else(|_elapsed| {
            let again = |name| {
                (
                    name,
                    PartitionOutcome::Retriable(format!("{node} does not respond")),
                )
            };
            unanswered.into_iter().map(again).collect()
        })
    });
    join_all(asking).await.into_iter().flatten().collect()
}

async fn ask_leader<I: LeaderOperation>(
    cluster: &Cluster,
    node: Node,
    operation: &I,
    asked: Vec<PartitionQuery<I::Query>>,
    names: Vec<TopicPartition>,
) -> Vec<(TopicPartition, PartitionOutcome<I::Found>)> {
    let ids: Vec<(TopicId, PartitionIndex)> = asked
        .iter()
        .map(|asked| (asked.topic_id, asked.partition))
        .collect();
    let request = operation.request(asked);
    let asking = async {
        let (connection, api) = (cluster.node(node).await?, I::Request::API);
        let reply = connection.send(&request)?.wait().await?;
        I::partition_results(connection.decode(api, &reply.metadata)?, &reply.payload)
            .map_err(|error| connection.malformed(api, error).into())
    };
    let results = match cluster.while_live(node.broker, asking).await {
        Ok(results) => results,
        Err(error) => {
            return names
                .into_iter()
                .map(|name| {
                    let reply = if error.is_retriable() {
                        PartitionOutcome::Retriable(error.to_string())
                    } else {
                        PartitionOutcome::Fatal(error.clone().into())
                    };
                    (name, reply)
                })
                .collect();
        }
    };
    let mut answers: HashMap<(TopicId, PartitionIndex), PartitionResult<I::Found>> = results
        .into_iter()
        .map(|reply| ((reply.topic_id, reply.partition), reply))
        .collect();
    names
        .into_iter()
        .zip(ids)
        .map(|(name, id)| {
            let reply = match answers.remove(&id) {
                None => PartitionOutcome::Retriable("the broker's response omits it".to_owned()),
                Some(reply) if reply.error == ErrorCode::None => {
                    cluster.stalls().served(&name);
                    PartitionOutcome::Found(reply.found)
                }
                Some(reply) => {
                    let message = message_or_default(reply.error, reply.error_message.as_ref());
                    if reply.error.is_retriable() {
                        let why = format!("{}: {message}", reply.error);
                        cluster.stalls().record_rejection(&name, &why);
                        PartitionOutcome::Retriable(why)
                    } else {
                        PartitionOutcome::Fatal(ConsumeError::Broker {
                            partition: name.clone(),
                            code: reply.error,
                            message,
                        })
                    }
                }
            };
            (name, reply)
        })
        .collect()
}
