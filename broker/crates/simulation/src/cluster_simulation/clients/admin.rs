//! The admin client. Creates permanent topics of every durability, and temporary ones that it
//! alters and deletes.

use std::rc::Rc;

use corelog_protocol::ErrorCode;
use corelog_protocol::native::{
    AlterTopic, AlterTopicConfigsRequest, AlterTopicConfigsResponse, ConfigChange,
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    MorePartitions, NewTopic, TopicSelector,
};

use super::super::model::{Change, PartitionId};
use super::super::random::{draw, once_in, pause, pick};
use super::super::waiting::within;
use super::client::{Client, TIMEOUT_MS, Target, UNLIMITED_TRIES};
use super::unchecked;

/// The name prefix of topics that are never deleted or compacted, and do not allow unclean
/// elections.
pub(super) const LASTING: &str = "lasting";
/// The permanent topic with `sync` durability and three replicas.
pub(super) const SAFEST: &str = "lasting-sync";
const DURABILITIES: [&str; 3] = ["sync", "written", "memory"];
/// Longer than any run, so that no record expires.
const RETENTION_MS: u64 = 1_000_000_000;
pub(crate) const COMPACTED: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("segment.ms", "300"),
];

/// A topic whose segments are so small that they roll during a run.
pub(crate) fn topic(
    name: &str,
    partitions: i32,
    replicas: usize,
    configs: &[(&str, &str)],
) -> NewTopic {
    let configs = [configs, &[("segment.bytes", "16384")]].concat();
    plain_topic(name, partitions, replicas, &configs)
}

/// A topic with no other settings than these.
pub(crate) fn plain_topic(
    name: &str,
    partitions: i32,
    replicas: usize,
    configs: &[(&str, &str)],
) -> NewTopic {
    NewTopic {
        name: name.to_owned(),
        partitions: Some(partitions),
        replication_factor: Some(replicas as i16),
        configs: Vec::from_iter(configs.iter().map(|it| (it.0.into(), it.1.into()))),
    }
}

/// Creates the topics as a step of a scenario, and returns the partitions of the first.
pub(crate) async fn set_up(client: &mut Client, topics: Vec<NewTopic>) -> Vec<PartitionId> {
    let (cluster, first) = (Rc::clone(&client.cluster), topics[0].name.clone());
    within(&cluster, "a topic", create(client, UNLIMITED_TRIES, topics)).await;
    cluster.partitions_of(&first)
}

/// Creates the permanent topics, with six to nine partitions in total.
pub(super) async fn create_lasting(client: &mut Client) {
    let most = client.cluster.brokers().count().min(3);
    let (weak, any) = (pick(&DURABILITIES[1..]), pick(&DURABILITIES));
    let minimum = ("min.insync.replicas", pick(&["1", "2", "3"]));
    let mut topics = vec![
        topic(SAFEST, 3, most, &[("durability", "sync")]),
        topic("lasting-weak", 2, most, &[("durability", weak)]),
        topic(
            "lasting-odd",
            1,
            most.min(pick(&[1, 2, 3])),
            &[("durability", any), minimum],
        ),
    ];
    if once_in(3) {
        topics.push(topic("compacted", 1, most, &COMPACTED));
    }
    if once_in(3) {
        let configs = [
            ("durability", any),
            ("unclean.leader.election.enable", "true"),
        ];
        topics.push(topic("unclean", 2, most.min(pick(&[2, 3])), &configs));
    }
    create(client, UNLIMITED_TRIES, topics).await;
}

/// Creates, alters and deletes one topic after another.
pub(super) async fn run(mut client: Client) {
    let mut number = 0;
    loop {
        number += 1;
        let name = format!("passing-{number}");
        // No retries: a delayed duplicate could recreate the topic after its deletion.
        let replicas = client.cluster.brokers().count().min(pick(&[1, 3, 3]));
        let new = topic(&name, 1, replicas, &[("durability", pick(&DURABILITIES))]);
        if !create(&mut client, 1, vec![new]).await {
            continue;
        }
        for step in 0..draw(1..6) {
            pause(10..500).await;
            match step {
                1 => grow(&mut client, &name).await,
                _ => alter(&mut client, &name, RETENTION_MS + number * 10 + step).await,
            }
        }
        delete(&mut client, &name).await;
    }
}

/// Returns false if no attempt got a definite response.
pub(crate) async fn create(client: &mut Client, tries: u32, topics: Vec<NewTopic>) -> bool {
    let request = CreateTopicsRequest {
        timeout_ms: TIMEOUT_MS,
        validate_only: false,
        topics,
    };
    // As in Kafka, too few live brokers cause INVALID_REPLICATION_FACTOR. Treat that as transient.
    let error_of = |it: &CreateTopicsResponse| {
        let mut errors = it.topics.iter().map(|topic| topic.error);
        match errors.find(|it| ![ErrorCode::None, ErrorCode::TopicAlreadyExists].contains(it)) {
            Some(ErrorCode::InvalidReplicationFactor) => ErrorCode::NotController,
            error => error.unwrap_or(ErrorCode::None),
        }
    };
    let Some(response) = client
        .call(tries, (Target::Any, &request, &[]), error_of)
        .await
    else {
        return false;
    };
    let possible = [ErrorCode::TopicAlreadyExists];
    let possible = if tries > 1 { &possible[..] } else { &[] };
    for topic in &response.message.topics {
        if client.expect("the creation of a topic", topic.error, possible) {
            record_response(client, &topic.name, Change::Created(topic.id));
        }
    }
    true
}

async fn alter(client: &mut Client, name: &str, retention: u64) {
    let configs = [
        ("retention.ms", &*retention.to_string()),
        ("durability", pick(&DURABILITIES)),
    ];
    client
        .cluster
        .model()
        .commands
        .asks_for_retention(retention);
    if configure(client, name, &configs).await {
        record_response(client, name, Change::Retention(retention));
    }
}

/// Changes a topic's settings once, and returns whether that was acknowledged.
pub(crate) async fn configure(client: &mut Client, name: &str, configs: &[(&str, &str)]) -> bool {
    let changes = configs.iter().map(|&(name, value)| ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    });
    let request = AlterTopicConfigsRequest {
        validate_only: false,
        topics: vec![AlterTopic {
            name: name.to_owned(),
            changes: changes.collect(),
        }],
    };
    let error_of = |it: &AlterTopicConfigsResponse| it.topics[0].error;
    let response = client.call(1, (Target::Any, &request, &[]), error_of).await;
    response.is_some_and(|it| client.expect("a change of settings", error_of(&it.message), &[]))
}

async fn grow(client: &mut Client, name: &str) {
    let request = CreatePartitionsRequest {
        timeout_ms: TIMEOUT_MS,
        validate_only: false,
        topics: vec![MorePartitions {
            name: name.to_owned(),
            count: 2,
        }],
    };
    let error_of = |it: &CreatePartitionsResponse| it.topics[0].error;
    let possible = [ErrorCode::InvalidReplicationFactor];
    if let Some(response) = client.call(1, (Target::Any, &request, &[]), error_of).await
        && client.expect("a partition more", error_of(&response.message), &possible)
    {
        record_response(client, name, Change::Partitions(2));
    }
}

pub(crate) async fn delete(client: &mut Client, name: &str) {
    client.cluster.model().metadata.may_be_deleted(name);
    let topic = TopicSelector::Name(name.to_owned());
    if let Some(error) = unchecked::delete_topic(client, 2, topic).await
        && client.expect("the deletion of a topic", error, &[])
    {
        record_response(client, name, Change::Deleted);
    }
}

fn record_response(client: &Client, topic: &str, change: Change) {
    client
        .cluster
        .verify(|model| model.record_response(topic, change));
}
