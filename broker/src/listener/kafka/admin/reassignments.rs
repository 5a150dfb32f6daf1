//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455). Replicas do not move so far: whoever asks
//! for the broker that a partition is on gets it, and any other is refused.

use std::iter;

use corelog_protocol::kafka::messages::alter_partition_reassignments::{
    ReassignablePartition, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use corelog_protocol::kafka::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use corelog_protocol::{ErrorCode, PartitionIndex};

use super::assignment::brokers_of;
use crate::listener::close::Close;
use crate::listener::kafka::call::{Answer, Call};
use crate::listener::kafka::nodes::NodeMap;
use crate::metadata::TopicImage;
use crate::partition::Refusal;

/// Nothing is on its way.
pub(in crate::listener::kafka) fn list(call: &Call) -> Result<Answer, Close> {
    let _: ListPartitionReassignmentsRequest<'_> = call.decode()?;
    Ok(call.reply(&ListPartitionReassignmentsResponse::default()))
}

pub(in crate::listener::kafka) fn alter(call: &Call) -> Result<Answer, Close> {
    let request: AlterPartitionReassignmentsRequest<'_> = call.decode()?;
    let image = call.server().router.image();
    let checked = request.topics.iter().map(|topic| {
        let found = image.topic(topic.name).map(|found| &**found);
        let partitions = topic.partitions.iter();
        let checked = partitions.map(|partition| check(call.nodes(&image), found, partition).err());
        checked.collect::<Vec<Option<Refusal>>>()
    });
    let checked: Vec<_> = checked.collect();
    let responses = request.topics.iter().zip(&checked);
    let responses = responses.map(|(topic, refusals)| ReassignableTopicResponse {
        name: topic.name,
        partitions: iter::zip(&topic.partitions, refusals)
            .map(|(partition, refusal)| ReassignablePartitionResponse {
                partition_index: partition.partition_index,
                error_code: call.code(refusal.as_ref().map_or(ErrorCode::None, |it| it.code)),
                error_message: refusal.as_ref().map(|it| &*it.message),
            })
            .collect(),
    });
    Ok(call.reply(&AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: request.allow_replication_factor_change,
        responses: responses.collect(),
        ..Default::default()
    }))
}

/// Whether the partition is where it is wanted.
fn check(
    nodes: NodeMap<'_>,
    topic: Option<&TopicImage>,
    asked: &ReassignablePartition,
) -> Result<(), Refusal> {
    let index = PartitionIndex::from_sentinel(asked.partition_index);
    let Some(partition) = topic
        .zip(index)
        .and_then(|(topic, index)| topic.partition(index))
    else {
        return Err(Refusal::new(
            ErrorCode::UnknownTopicOrPartition,
            "there is no such partition",
        ));
    };
    let Some(replicas) = &asked.replicas else {
        return Err(Refusal::new(
            ErrorCode::NoReassignmentInProgress,
            "no replica of the partition is on its way to another broker",
        ));
    };
    if brokers_of(nodes, replicas)? != *partition.replicas {
        return Err(Refusal::new(
            ErrorCode::InvalidReplicaAssignment,
            "a partition has one replica so far, which stays on the broker where it was made",
        ));
    }
    Ok(())
}
