//! Metadata, served from this shard's image. Missing topics are auto-created if both the client and
//! the broker allow it.

use std::collections::{BTreeMap, HashSet};

use corelog_collections::InsertAll;
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::NewTopic;
use corelog_metadata::topic_name::check_name;
use corelog_metadata::{MetadataImage, OFFSETS_TOPIC, PartitionImage, TopicImage, is_internal};
use corelog_protocol::kafka::messages::metadata::{
    MetadataRequestTopic, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use corelog_protocol::kafka::messages::{MetadataRequest, MetadataResponse};
use corelog_protocol::{ErrorCode, PartitionIndex, TopicId};
use corelog_security::Operation;
use corelog_shard::UnprovenLeaderships;

use super::authorized_operations;
use super::context::{RequestContext, Response};
use super::nodes::NodeMap;
use crate::close::CloseReason;

/// Before this version an empty list asks for all topics, as there was no null.
const FIRST_WITH_NULL: i16 = 1;

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: MetadataRequest<'_> = context.decode()?;
    let server = context.server();
    let access = context.access();
    let mut asked = match request.topics {
        Some(topics) if topics.is_empty() && context.version < FIRST_WITH_NULL => None,
        asked => asked.map(each_once),
    };
    let denied = asked.as_mut().map(|it| remove_denied(context, it));
    let mut rejected = BTreeMap::new();
    if let Some(asked) = &asked
        && request.allow_auto_topic_creation
        && server.config.auto_create_topics_enable
    {
        rejected = create_missing(context, asked).await;
        if asked.iter().any(|it| it.name == Some(OFFSETS_TOPIC))
            && let Err(code) = create_offsets_topic(context).await
        {
            rejected.insert(OFFSETS_TOPIC.to_owned(), code);
        }
    }
    if let Some(asked) = &asked {
        reject_if_behind(context, asked, &mut rejected).await;
        // Wait for a failover in progress: librdkafka refreshes once when the leader's connection
        // closes, then not again for up to a second.
        let leads = |image: &MetadataImage, broker| {
            let topics = asked.iter().filter_map(|asked| find(image, asked));
            let mut partitions = topics.flat_map(|topic| topic.partitions.iter());
            partitions.any(|it| it.leader == Some(broker))
        };
        server.router.wait_for_successors(leads).await;
    }
    let image = server.router.image();
    let nodes = context.nodes(&image);
    let unproven = match &asked {
        None => {
            let all = image.topics().map(|topic| &**topic);
            server.router.unproven_leaderships(all).await
        }
        Some(asked) => {
            let found = asked.iter().filter_map(|asked| find(&image, asked));
            server.router.unproven_leaderships(found).await
        }
    };
    let topics = match &asked {
        None => image
            .topics()
            .filter(|topic| access.may_describe_topic(&topic.name))
            .map(|topic| describe(nodes, topic, context.version, &unproven))
            .collect(),
        Some(asked) => asked
            .iter()
            .map(|asked| match find(&image, asked) {
                Some(topic) => describe(nodes, topic, context.version, &unproven),
                None => missing(context, asked, &rejected),
            })
            .collect(),
    };
    // librdkafka forgets a partition's new leader if the same response drops the old one from the
    // broker list.
    let stays_listed = |node| {
        let is_its = |broker| nodes.broker(node) == Some(broker);
        asked.as_ref().is_some_and(|it| !it.is_empty())
            && server.router.has_recently_lost_leader(is_its)
    };
    let mut response = MetadataResponse {
        brokers: nodes
            .all()
            .filter(|node| !node.is_fenced || stays_listed(node.id))
            .map(|node| MetadataResponseBroker {
                node_id: node.id,
                host: node.host,
                port: node.port.into(),
                rack: node.rack,
            })
            .collect(),
        cluster_id: Some(&image.cluster_id),
        controller_id: nodes.controller(server.router.is_outdated()),
        topics,
        cluster_authorized_operations: authorized_operations::of_cluster(
            access,
            request.include_cluster_authorized_operations,
        ),
        ..Default::default()
    };
    for topic in &mut response.topics {
        topic.topic_authorized_operations = authorized_operations::of_topic(
            access,
            topic.name.unwrap_or_default(),
            request.include_topic_authorized_operations,
        );
    }
    response.topics.extend(denied.into_iter().flatten());
    Ok(context.reply_to_lookup(&response, !unproven.is_empty()))
}

/// Removes duplicate topics.
fn each_once(mut topics: Vec<MetadataRequestTopic<'_>>) -> Vec<MetadataRequestTopic<'_>> {
    let mut seen = HashSet::new();
    topics.retain(|topic| {
        // The lookup ignores the name if there is an id.
        let name = topic.name.filter(|_| topic.topic_id == TopicId::ZERO);
        seen.insert((topic.topic_id, name))
    });
    topics
}

/// Removes the topics that the client may not describe, and returns their responses.
fn remove_denied<'a>(
    context: &RequestContext,
    asked: &mut Vec<MetadataRequestTopic<'a>>,
) -> Vec<MetadataResponseTopic<'a>> {
    let (access, mut denied) = (context.access(), Vec::new());
    asked.retain_mut(|topic| {
        let checked = match topic.topic_id {
            TopicId::ZERO => {
                access.check_topic(Operation::Describe, topic.name.unwrap_or_default())
            }
            id => {
                // The id decides, so the unchecked name must have no effect.
                topic.name = None;
                access.check_topic_id(Operation::Describe, id)
            }
        };
        let Err(denial) = checked else { return true };
        denied.push(failed(context, topic, denial.code));
        false
    });
    denied
}

/// Lag monitors such as Burrow read this topic, and may start before the first group.
async fn create_offsets_topic(context: &RequestContext) -> Result<(), ErrorCode> {
    let router = &context.server().router;
    if router.image().topic(OFFSETS_TOPIC).is_some() {
        return Ok(());
    }
    context
        .access()
        .check_topic_creation(OFFSETS_TOPIC)
        .map_err(|it| it.code)?;
    router
        .ensure_offsets_topic()
        .await
        .map_err(|_| ErrorCode::LeaderNotAvailable)
}

/// Auto-creates missing topics. Returns the errors by name.
async fn create_missing(
    context: &RequestContext,
    asked: &[MetadataRequestTopic<'_>],
) -> BTreeMap<String, ErrorCode> {
    let router = &context.server().router;
    let image = router.image();
    let names = asked.iter().filter_map(|topic| topic.name);
    let names = names.filter(|name| image.topic(name).is_none() && !is_internal(name));
    // Kafka reports it as unknown, and not with the controller's refusal.
    let names = names.filter(|name| *name != corelog_config::METADATA_TOPIC);
    // Kafka takes these from the broker, so a dedicated controller's file need not have them.
    let config = &context.server().config;
    let is_own = |name| config.listed_controllers() > 0 && config.is_chosen(name);
    let (partitions, factor) = (config.num_partitions, config.default_replication_factor);
    let topics: Vec<_> = names
        .map(|name| NewTopic {
            name: name.to_owned(),
            partitions: is_own("num.partitions").then_some(partitions.cast_signed()),
            replication_factor: is_own("default.replication.factor")
                .then_some(factor.cast_signed()),
            ..NewTopic::default()
        })
        .collect();
    if topics.is_empty() {
        return BTreeMap::new();
    }
    let named: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
    let admin = &context.server().shared.admin;
    match admin.create_topics(context.access(), topics).await {
        Ok(results) => named
            .into_iter()
            .zip(results)
            .filter_map(|(name, result)| Some((name, result.err()?.code)))
            // The topic was created concurrently.
            .filter(|(_, code)| *code != ErrorCode::TopicAlreadyExists)
            .insert_all(),
        Err(error) => {
            let code = match error {
                // Clients take this to mean that the topic is being created, and retry.
                ControllerError::NoController
                | ControllerError::Unanswered
                | ControllerError::Refused {
                    code: ErrorCode::NotController,
                    ..
                } => ErrorCode::LeaderNotAvailable,
                error => error.code(),
            };
            named.into_iter().map(|name| (name, code)).insert_all()
        }
    }
}

/// A broker with stale metadata cannot know that a topic does not exist, so it returns the
/// retriable LEADER_NOT_AVAILABLE.
async fn reject_if_behind(
    context: &RequestContext,
    asked: &[MetadataRequestTopic<'_>],
    rejected: &mut BTreeMap<String, ErrorCode>,
) {
    let router = &context.server().router;
    let image = router.image();
    let names = asked.iter().filter_map(|topic| topic.name);
    let unknown: Vec<&str> = names
        .filter(|name| image.topic(name).is_none() && check_name(name).is_ok())
        .filter(|name| !rejected.contains_key(*name))
        .collect();
    if !unknown.is_empty() && !router.catch_up_with_metadata().await {
        for name in unknown {
            rejected.insert(name.to_owned(), ErrorCode::LeaderNotAvailable);
        }
    }
}

/// Looks up a topic by id if given, else by name.
fn find<'a>(image: &'a MetadataImage, asked: &MetadataRequestTopic<'_>) -> Option<&'a TopicImage> {
    let topic = match asked.topic_id {
        TopicId::ZERO => image.topic(asked.name?),
        id => image.topic_by_id(id),
    };
    topic.map(|topic| &**topic)
}

fn missing<'a>(
    context: &RequestContext,
    asked: &MetadataRequestTopic<'a>,
    rejected: &BTreeMap<String, ErrorCode>,
) -> MetadataResponseTopic<'a> {
    let name = asked.name.unwrap_or_default();
    let code = match rejected.get(name) {
        _ if asked.topic_id != TopicId::ZERO => ErrorCode::UnknownTopicId,
        Some(code) => *code,
        None if check_name(name).is_ok() => ErrorCode::UnknownTopicOrPartition,
        None => ErrorCode::InvalidTopicException,
    };
    failed(context, asked, code)
}

fn failed<'a>(
    context: &RequestContext,
    asked: &MetadataRequestTopic<'a>,
    code: ErrorCode,
) -> MetadataResponseTopic<'a> {
    /// The first version with a nullable topic name, used for unknown topic ids.
    const FIRST_WITHOUT_NAME: i16 = 12;
    let name = match asked.topic_id {
        TopicId::ZERO => Some(asked.name.unwrap_or_default()),
        _ => (context.version < FIRST_WITHOUT_NAME).then_some(""),
    };
    MetadataResponseTopic {
        error_code: context.record_error(code),
        name,
        topic_id: asked.topic_id,
        ..Default::default()
    }
}

fn describe<'a>(
    nodes: NodeMap<'_>,
    topic: &'a TopicImage,
    version: i16,
    unproven: &UnprovenLeaderships,
) -> MetadataResponseTopic<'a> {
    let partition = |(index, partition): (PartitionIndex, &PartitionImage)| {
        let mut nodes = nodes.of_partition(topic.id, index, partition);
        nodes.leader.take_if(|_| unproven.contains(topic.id, index));
        MetadataResponsePartition {
            error_code: nodes.metadata_error(version).code(),
            partition_index: index.get(),
            leader_id: nodes.leader.unwrap_or(-1),
            leader_epoch: partition.leader_epoch.get(),
            replica_nodes: nodes.replicas,
            isr_nodes: nodes.in_sync,
            offline_replicas: nodes.offline,
        }
    };
    MetadataResponseTopic {
        name: Some(&topic.name),
        topic_id: topic.id,
        is_internal: topic.internal,
        partitions: topic.indexed_partitions().map(partition).collect(),
        ..Default::default()
    }
}
