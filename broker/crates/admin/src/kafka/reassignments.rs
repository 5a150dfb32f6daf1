//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455).

use std::collections::{BTreeMap, BTreeSet};

use corelog_listener::CloseReason;
use corelog_listener::kafka::{NodeMap, RequestContext, Response};
use corelog_metadata::command::{PinChange, Reassignment};
use corelog_metadata::{PartitionImage, TopicImage};
use corelog_protocol::kafka::messages::alter_partition_reassignments::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use corelog_protocol::kafka::messages::list_partition_reassignments::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use corelog_protocol::kafka::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use corelog_protocol::{ErrorCode, PartitionIndex};
use corelog_security::Operation;

use super::assignment::brokers_of;
use super::items::{execute_valid, named_partition};
use crate::operations::cluster::ClusterAdmin;

/// Lists ongoing reassignments. Unknown topics and partitions are ignored.
pub(super) fn list(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: ListPartitionReassignmentsRequest<'_> = context.decode()?;
    if let Err(denial) = context.access().check_cluster(Operation::Describe) {
        return Ok(context.reply(&ListPartitionReassignmentsResponse {
            error_code: context.record_error(denial.code),
            error_message: Some(&denial.message),
            ..Default::default()
        }));
    }
    let image = context.router().image();
    let mut asked: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for topic in request.topics.iter().flatten() {
        asked
            .entry(topic.name)
            .or_default()
            .extend(&topic.partition_indexes);
    }
    let is_asked = |topic: &str, index: PartitionIndex| {
        request.topics.is_none() || asked.get(topic).is_some_and(|it| it.contains(&index.get()))
    };
    let topics = image.topics().map(|topic| {
        let moving = topic.indexed_partitions();
        let moving =
            moving.filter(|(index, it)| it.is_reassigning() && is_asked(&topic.name, *index));
        OngoingTopicReassignment {
            name: &topic.name,
            partitions: moving
                .map(|it| ongoing(context.nodes(&image), topic, it))
                .collect(),
        }
    });
    Ok(context.reply(&ListPartitionReassignmentsResponse {
        topics: topics.filter(|it| !it.partitions.is_empty()).collect(),
        ..Default::default()
    }))
}

fn ongoing(
    nodes: NodeMap<'_>,
    topic: &TopicImage,
    (index, partition): (PartitionIndex, &PartitionImage),
) -> OngoingPartitionReassignment {
    // Kafka never lists a replica as both adding and removing.
    let mut adding = partition.adding.clone();
    adding.retain(|it| !partition.removing.contains(it));
    OngoingPartitionReassignment {
        partition_index: index.get(),
        replicas: nodes.of_replicas(topic.id, index, &partition.replicas),
        adding_replicas: nodes.of_replicas(topic.id, index, &adding),
        removing_replicas: nodes.of_replicas(topic.id, index, &partition.removing),
    }
}

pub(super) async fn alter(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: AlterPartitionReassignmentsRequest<'_> = context.decode()?;
    let admin = match ClusterAdmin::new(context.access()) {
        Ok(admin) => admin,
        Err(denial) => {
            return Ok(context.reply(&AlterPartitionReassignmentsResponse {
                error_code: context.record_error(denial.code),
                error_message: Some(&denial.message),
                ..Default::default()
            }));
        }
    };
    let image = context.router().image();
    let (mut items, mut named) = (Vec::new(), BTreeSet::new());
    for topic in &request.topics {
        let found = image.topic(topic.name).map(|it| &**it);
        for asked in &topic.partitions {
            let partition = named_partition(found, asked.partition_index, &mut named);
            items.push(partition.and_then(|partition| {
                let replicas = asked.replicas.as_ref();
                Ok(Reassignment {
                    partition,
                    replicas: replicas
                        .map(|it| brokers_of(context.nodes(&image), it))
                        .transpose()?,
                })
            }));
        }
    }
    let results = execute_valid(items, async |partitions| {
        let may_change_factor = request.allow_replication_factor_change;
        admin
            .reassign(partitions, may_change_factor, PinChange::Pin, false)
            .await
    });
    let results = results.await;
    let mut rejections = results.iter().map(|it| it.as_ref().err());
    let responses = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut rejections);
        let partitions = partitions.map(|(partition, rejection)| ReassignablePartitionResponse {
            partition_index: partition.partition_index,
            error_code: context.record_error(rejection.map_or(ErrorCode::None, |it| it.code)),
            error_message: rejection.map(|it| &*it.message),
        });
        ReassignableTopicResponse {
            name: topic.name,
            partitions: partitions.collect(),
        }
    });
    Ok(context.reply(&AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: request.allow_replication_factor_change,
        responses: responses.collect(),
        ..Default::default()
    }))
}
