//! ElectLeaders (KIP-460). Each partition has one replica, which leads it whenever its broker is live: an election is
//! not needed, or not possible.

use corelog_protocol::kafka::messages::elect_leaders::{PartitionResult, ReplicaElectionResult};
use corelog_protocol::kafka::messages::{ElectLeadersRequest, ElectLeadersResponse};
use corelog_protocol::{ErrorCode, PartitionIndex};

use crate::listener::close::Close;
use crate::listener::kafka::call::{Answer, Call};
use crate::metadata::TopicImage;

/// The kind of election that takes any live replica; the other takes the preferred one.
const UNCLEAN: i8 = 1;

pub(in crate::listener::kafka) fn answer(call: &Call) -> Result<Answer, Close> {
    let request: ElectLeadersRequest<'_> = call.decode()?;
    let image = call.server().router.image();
    let not_possible = match request.election_type {
        UNCLEAN => ErrorCode::EligibleLeadersNotAvailable,
        _ => ErrorCode::PreferredLeaderNotAvailable,
    };
    let result = |topic: Option<&TopicImage>, partition_id: i32| {
        let index = PartitionIndex::from_sentinel(partition_id);
        let partition = topic
            .zip(index)
            .and_then(|(topic, index)| topic.partition(index));
        let (error, message) = match partition.map(|it| it.leader) {
            Some(Some(_)) => (
                ErrorCode::ElectionNotNeeded,
                "the partition is led by its preferred replica",
            ),
            Some(None) => (
                not_possible,
                "the broker with the partition's only replica is not live: start it",
            ),
            None => (
                ErrorCode::UnknownTopicOrPartition,
                "there is no such partition",
            ),
        };
        PartitionResult {
            partition_id,
            error_code: call.code(error),
            error_message: Some(message),
        }
    };
    let results = match &request.topic_partitions {
        Some(asked) => {
            let results = asked.iter().map(|asked| {
                let topic = image.topic(asked.topic).map(|topic| &**topic);
                ReplicaElectionResult {
                    topic: asked.topic,
                    partition_result: asked
                        .partitions
                        .iter()
                        .map(|it| result(topic, *it))
                        .collect(),
                }
            });
            results.collect()
        }
        // Of all partitions, only those are told that were elected for, or should have been.
        None => {
            let results = image.topics().map(|topic| {
                let leaderless = topic
                    .indexed_partitions()
                    .filter(|(_, it)| it.leader.is_none());
                let results = leaderless.map(|(index, _)| result(Some(topic), index.get()));
                ReplicaElectionResult {
                    topic: &topic.name,
                    partition_result: results.collect(),
                }
            });
            results
                .filter(|it| !it.partition_result.is_empty())
                .collect()
        }
    };
    Ok(call.reply(&ElectLeadersResponse {
        replica_election_results: results,
        ..Default::default()
    }))
}
