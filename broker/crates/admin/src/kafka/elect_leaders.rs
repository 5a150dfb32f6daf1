//! ElectLeaders (KIP-460). Kafka clients take success to mean that the new leader is active, so the
//! response waits for the leader transfers.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_listener::kafka::{RequestContext, Response};
use corelog_listener::{CloseReason, MAX_TIMEOUT};
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Elected, Election, NamedPartition, TopicError};
use corelog_metadata::{MetadataImage, PartitionImage};
use corelog_protocol::kafka::messages::elect_leaders::{
    PartitionResult, ReplicaElectionResult, TopicPartitions,
};
use corelog_protocol::kafka::messages::{ElectLeadersRequest, ElectLeadersResponse};
use corelog_protocol::{BrokerId, ErrorCode};
use corelog_runtime::{Instant, timeout};
use corelog_shard::Router;
use corelog_types::ApiError;

use super::items::{execute_valid, named_partition};
use crate::errors::{command_error, item_error};
use crate::operations::cluster::ClusterAdmin;

/// Kafka's `ElectionType`.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// A topic name, and the election result for each partition.
type Decided<'a> = (Cow<'a, str>, Vec<(i32, Result<BrokerId, ApiError>)>);

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: ElectLeadersRequest<'_> = context.decode()?;
    let admin = match ClusterAdmin::new(context.access()) {
        Ok(admin) => admin,
        Err(denial) => return Ok(denied(context, &request, denial.code)),
    };
    let deadline = corelog_runtime::now() + max_wait(request.timeout_ms);
    let router = context.router();
    let decided = match &request.topic_partitions {
        Some(asked) => Ok(elect_named(&admin, router, asked, request.election_type).await),
        None => elect_all(&admin, request.election_type).await,
    };
    let mut decided = match decided {
        Ok(decided) => decided,
        Err(rejection) => {
            return Ok(context.reply(&ElectLeadersResponse {
                error_code: context.record_error(rejection.code),
                ..Default::default()
            }));
        }
    };
    await_leaders(router, &mut decided, deadline).await;
    let topics = decided.iter().map(|(topic, partitions)| {
        let results = partitions.iter().map(|(partition_id, result)| {
            let rejection = result.as_ref().err();
            PartitionResult {
                partition_id: *partition_id,
                error_code: context.record_error(rejection.map_or(ErrorCode::None, |it| it.code)),
                error_message: rejection.map(|it| &*it.message),
            }
        });
        ReplicaElectionResult {
            topic,
            partition_result: results.collect(),
        }
    });
    Ok(context.reply(&ElectLeadersResponse {
        replica_election_results: topics.collect(),
        ..Default::default()
    }))
}

/// Repeats the error for each partition, because version 0 has none for the whole request.
fn denied(
    context: &RequestContext,
    request: &ElectLeadersRequest<'_>,
    error: ErrorCode,
) -> Response {
    let error_code = context.record_error(error);
    let result = |partition: &i32| PartitionResult {
        partition_id: *partition,
        error_code,
        error_message: None,
    };
    let topics = request
        .topic_partitions
        .iter()
        .flatten()
        .map(|it| ReplicaElectionResult {
            topic: it.topic,
            partition_result: it.partitions.iter().map(result).collect(),
        });
    context.reply(&ElectLeadersResponse {
        error_code,
        replica_election_results: topics.collect(),
        ..Default::default()
    })
}

/// The admin client sends its own deadline as the timeout, so respond a little earlier.
fn max_wait(timeout_ms: i32) -> Duration {
    let asked = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    (asked - asked / 10).min(MAX_TIMEOUT)
}

async fn elect_named<'a>(
    admin: &ClusterAdmin<'_>,
    router: &Router,
    asked: &[TopicPartitions<'a>],
    kind: i8,
) -> Vec<Decided<'a>> {
    let image = router.image();
    let (mut items, mut named) = (Vec::new(), BTreeSet::new());
    for topic in asked {
        let found = image.topic(topic.topic).map(|it| &**it);
        for index in &topic.partitions {
            let partition = named_partition(found, *index, &mut named);
            items.push(partition.map(|partition| Election {
                partition,
                leader: None,
            }));
        }
    }
    let results = execute_valid(items, async |elections| {
        let results = elect(admin, Some(elections), kind).await?.into_iter();
        Ok(results
            .map(|(_, result)| result.map(|it| it.leader))
            .collect())
    });
    let mut results = results.await.into_iter();
    let mut decided: Vec<Decided<'a>> = Vec::new();
    for topic in asked {
        let partitions = topic.partitions.iter().copied().zip(&mut results);
        decided.push((Cow::Borrowed(topic.topic), partitions.collect()));
    }
    decided
}

/// Reports only the partitions that needed an election.
async fn elect_all(admin: &ClusterAdmin<'_>, kind: i8) -> Result<Vec<Decided<'static>>, ApiError> {
    let mut topics: BTreeMap<Cow<'static, str>, Vec<_>> = BTreeMap::new();
    let results = elect(admin, None, kind).await.map_err(command_error)?;
    for (NamedPartition { topic, partition }, result) in results {
        let result = result.map(|it| it.leader).map_err(item_error);
        topics
            .entry(Cow::Owned(topic))
            .or_default()
            .push((partition.get(), result));
    }
    Ok(topics.into_iter().collect())
}

async fn elect(
    admin: &ClusterAdmin<'_>,
    elections: Option<Vec<Election>>,
    kind: i8,
) -> Result<Vec<(NamedPartition, Result<Elected, TopicError>)>, ControllerError> {
    if !matches!(kind, PREFERRED | UNCLEAN) {
        return Err(ControllerError::refused(
            ErrorCode::InvalidRequest,
            format!(
                "there is no election of type {kind}: preferred is {PREFERRED}, unclean {UNCLEAN}"
            ),
        ));
    }
    admin.elect_leaders(elections, kind == UNCLEAN, false).await
}

/// Waits until the leader transfers complete or are cancelled, and turns incomplete ones into
/// errors.
async fn await_leaders(router: &Router, decided: &mut [Decided<'_>], deadline: Instant) {
    let are_over = |image: &MetadataImage| {
        decided.iter().all(|(topic, partitions)| {
            partitions.iter().all(|(index, result)| {
                let Ok(leader) = result else { return true };
                partition(image, topic, *index).is_none_or(|it| it.successor != Some(*leader))
            })
        })
    };
    let left = deadline.duration_since(corelog_runtime::now());
    let _ = timeout(left, router.wait_for_image(are_over)).await;
    let image = router.image();
    for (topic, partitions) in decided {
        for (index, result) in partitions {
            if let Ok(leader) = *result
                && let Some(partition) = partition(&image, topic, *index)
            {
                *result = led_by(partition, leader);
            }
        }
    }
}

fn led_by(partition: &PartitionImage, leader: BrokerId) -> Result<BrokerId, ApiError> {
    if partition.successor == Some(leader) {
        let message = format!("the leader transfer to broker {leader} is still in progress");
        return Err(ApiError::new(ErrorCode::RequestTimedOut, message));
    }
    if partition.leader != Some(leader) {
        let message =
            format!("broker {leader} fell behind, or went away, before it led the partition");
        return Err(ApiError::new(
            ErrorCode::PreferredLeaderNotAvailable,
            message,
        ));
    }
    Ok(leader)
}

fn partition<'a>(image: &'a MetadataImage, topic: &str, index: i32) -> Option<&'a PartitionImage> {
    image
        .topic(topic)?
        .partitions
        .get(usize::try_from(index).ok()?)
}

#[cfg(test)]
mod tests {
    use super::{Duration, MAX_TIMEOUT, max_wait};

    #[test]
    fn the_wait_for_leader_transfers_ends_before_the_requests_time_is_up() {
        assert_eq!(max_wait(1000), Duration::from_millis(900));
        assert_eq!(max_wait(60_000), Duration::from_secs(54));
        assert_eq!(max_wait(-1), Duration::ZERO);
        assert_eq!(max_wait(i32::MAX), MAX_TIMEOUT);
    }
}
