//! ElectLeaders (KIP-460). Kafka's clients take a success for a leader that leads, so the answer waits for the hand-overs.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_protocol::kafka::messages::elect_leaders::{
    PartitionResult, ReplicaElectionResult, TopicPartitions,
};
use corelog_protocol::kafka::messages::{ElectLeadersRequest, ElectLeadersResponse};
use corelog_protocol::{BrokerId, ErrorCode};

use super::{in_place, named_partition, refusal};
use crate::controller::{Command, Elected, Election, NamedPartition, Outcome, TopicError};
use crate::listener::close::Close;
use crate::listener::kafka::call::{Answer, Call};
use crate::listener::topics::wrong_outcome;
use crate::metadata::{MetadataImage, PartitionImage};
use crate::partition::Refusal;
use crate::runtime::timeout;
use crate::shard::Router;

/// Kafka's `ElectionType`.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// A hand-over takes half a second at most, and is tried again. Clients wait for 30 s.
const HAND_OVER_PATIENCE: Duration = Duration::from_secs(10);

/// A partition as the client names it, and who is to lead it.
type Decided = ((String, i32), Result<BrokerId, Refusal>);

pub(in crate::listener::kafka) async fn answer(call: &Call) -> Result<Answer, Close> {
    let request: ElectLeadersRequest<'_> = call.decode()?;
    let router = &call.server().router;
    let decided = match &request.topic_partitions {
        Some(asked) => Ok(elect_named(router, asked, request.election_type).await),
        None => elect_all(router, request.election_type).await,
    };
    let mut decided = match decided {
        Ok(decided) => decided,
        Err(refusal) => {
            return Ok(call.reply(&ElectLeadersResponse {
                error_code: call.code(refusal.code),
                ..Default::default()
            }));
        }
    };
    await_leaders(router, &mut decided).await;
    let mut topics: BTreeMap<&str, Vec<PartitionResult<'_>>> = BTreeMap::new();
    for ((topic, partition_id), result) in &decided {
        let refusal = result.as_ref().err();
        topics.entry(topic).or_default().push(PartitionResult {
            partition_id: *partition_id,
            error_code: call.code(refusal.map_or(ErrorCode::None, |it| it.code)),
            error_message: refusal.map(|it| &*it.message),
        });
    }
    let topics = topics
        .into_iter()
        .map(|(topic, partition_result)| ReplicaElectionResult {
            topic,
            partition_result,
        });
    Ok(call.reply(&ElectLeadersResponse {
        replica_election_results: topics.collect(),
        ..Default::default()
    }))
}

async fn elect_named(router: &Router, asked: &[TopicPartitions<'_>], kind: i8) -> Vec<Decided> {
    let image = router.image();
    let asked = || {
        asked
            .iter()
            .flat_map(|it| it.partitions.iter().map(|index| (it.topic, *index)))
    };
    let wishes = asked().map(|(topic, index)| {
        Ok(Election {
            partition: named_partition(&image, topic, index)?,
            leader: None,
        })
    });
    let results = in_place(wishes.collect(), async |elections| {
        let results = elect(router, Some(elections), kind).await?.into_iter();
        Ok(results
            .map(|(_, result)| result.map(|it| it.leader))
            .collect())
    });
    let results = results.await;
    asked()
        .map(|(topic, index)| (topic.to_owned(), index))
        .zip(results)
        .collect()
}

/// Only those are told that were elected for, or should have been.
async fn elect_all(router: &Router, kind: i8) -> Result<Vec<Decided>, Refusal> {
    let results = elect(router, None, kind).await?.into_iter();
    let decided = results.map(|(NamedPartition { topic, partition }, result)| {
        let result = result.map(|it| it.leader).map_err(refusal);
        ((topic, partition.get()), result)
    });
    Ok(decided.collect())
}

async fn elect(
    router: &Router,
    elections: Option<Vec<Election>>,
    kind: i8,
) -> Result<Vec<(NamedPartition, Result<Elected, TopicError>)>, Refusal> {
    if !matches!(kind, PREFERRED | UNCLEAN) {
        return Err(Refusal::new(
            ErrorCode::InvalidRequest,
            format!(
                "there is no election of type {kind}: preferred is {PREFERRED}, unclean {UNCLEAN}"
            ),
        ));
    }
    let command = Command::ElectLeaders {
        elections,
        unclean: kind == UNCLEAN,
        validate_only: false,
    };
    match router.control(command).await {
        Ok(Outcome::ElectLeaders(results)) => Ok(results),
        other => Err(wrong_outcome(other)),
    }
}

/// Waits until the hand-overs are made or given up, and takes back the success of those that were not made.
async fn await_leaders(router: &Router, decided: &mut [Decided]) {
    let are_over = |image: &MetadataImage| {
        decided.iter().all(|(name, result)| {
            let wished = result.as_ref().ok().zip(partition(image, name));
            wished.is_none_or(|(leader, it)| it.successor != Some(*leader))
        })
    };
    let _ = timeout(HAND_OVER_PATIENCE, router.image_in_which(are_over)).await;
    let image = router.image();
    for (name, result) in decided {
        let (Ok(leader), Some(partition)) = (&*result, partition(&image, name)) else {
            continue;
        };
        if partition.successor == Some(*leader) {
            let message = format!(
                "the leader has not handed over to broker {leader} yet, and goes on trying"
            );
            *result = Err(Refusal::new(ErrorCode::RequestTimedOut, message));
        } else if partition.leader != Some(*leader) {
            let message =
                format!("broker {leader} fell behind, or went away, before it led the partition");
            *result = Err(Refusal::new(
                ErrorCode::PreferredLeaderNotAvailable,
                message,
            ));
        }
    }
}

fn partition<'a>(
    image: &'a MetadataImage,
    (topic, index): &(String, i32),
) -> Option<&'a PartitionImage> {
    image
        .topic(topic)?
        .partitions
        .get(usize::try_from(*index).ok()?)
}
