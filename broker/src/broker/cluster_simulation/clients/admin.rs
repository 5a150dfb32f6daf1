//! Creates topics of every durability that stay, and others that it changes and deletes.

use corelog_protocol::ErrorCode;
use corelog_protocol::native::{
    AlterTopic, AlterTopicConfigsRequest, AlterTopicConfigsResponse, ConfigChange,
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, MorePartitions, NewTopic, TopicSelector,
};

use super::super::chance::{draw, pause, pick};
use super::super::model::Change;
use super::client::{Client, FOR_EVER, TIMEOUT_MS, Target};

/// How the names of the topics begin that are never deleted.
pub(super) const LASTING: &str = "lasting";
const DURABILITIES: [&str; 3] = ["sync", "written", "memory"];
/// Longer than any story: no record expires.
const RETENTION_MS: u64 = 1_000_000_000;

pub(super) async fn run(mut client: Client) {
    let partitions = client.cluster.brokers().count().min(3) as i32;
    create(
        &mut client,
        FOR_EVER,
        &format!("{LASTING}-1"),
        partitions,
        "sync",
    )
    .await;
    let durability = pick(&DURABILITIES[1..]);
    create(
        &mut client,
        FOR_EVER,
        &format!("{LASTING}-2"),
        2,
        durability,
    )
    .await;
    let mut number = 0;
    loop {
        number += 1;
        let name = format!("passing-{number}");
        // Once only: a request that comes late must not make it again after its deletion.
        if !create(&mut client, 1, &name, 1, pick(&DURABILITIES)).await {
            continue;
        }
        for step in 0..draw(1..6) {
            pause(10..250).await;
            match step {
                1 => grow(&mut client, &name).await,
                _ => alter(&mut client, &name, RETENTION_MS + number * 10 + step).await,
            }
        }
        delete(&mut client, &name).await;
    }
}

async fn create(
    client: &mut Client,
    tries: u32,
    name: &str,
    partitions: i32,
    durability: &str,
) -> bool {
    let configs = [("durability", durability), ("segment.bytes", "16384")];
    let request = CreateTopicsRequest {
        timeout_ms: TIMEOUT_MS,
        validate_only: false,
        topics: vec![NewTopic {
            name: name.to_owned(),
            partitions: Some(partitions),
            replication_factor: None,
            configs: configs
                .map(|(key, value)| (key.into(), value.into()))
                .into(),
        }],
    };
    // As Kafka's does, a cluster without a live broker refuses one replica. That passes too.
    let error_of = |it: &CreateTopicsResponse| match it.topics[0].error {
        ErrorCode::InvalidReplicationFactor => ErrorCode::NotController,
        error => error,
    };
    let Some(answer) = client
        .ask(tries, (Target::Any, &request, &[]), error_of)
        .await
    else {
        return false;
    };
    let topic = &answer.message.topics[0];
    let possible = [ErrorCode::TopicAlreadyExists];
    let possible = if tries > 1 { &possible[..] } else { &[] };
    if client.expect("the creation of a topic", topic.error, possible) {
        answered(client, name, Change::Created(topic.id));
    }
    true
}

async fn alter(client: &mut Client, name: &str, retention: u64) {
    let change = |name: &str, value: String| ConfigChange {
        name: name.to_owned(),
        value: Some(value),
    };
    let changes = vec![
        change("retention.ms", retention.to_string()),
        change("durability", pick(&DURABILITIES).to_owned()),
    ];
    let request = AlterTopicConfigsRequest {
        validate_only: false,
        topics: vec![AlterTopic {
            name: name.to_owned(),
            changes,
        }],
    };
    client
        .cluster
        .model()
        .commands
        .asks_for_retention(retention);
    let error_of = |it: &AlterTopicConfigsResponse| it.topics[0].error;
    if let Some(answer) = client.ask(1, (Target::Any, &request, &[]), error_of).await
        && client.expect("a change of settings", error_of(&answer.message), &[])
    {
        answered(client, name, Change::Retention(retention));
    }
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
    if let Some(answer) = client.ask(1, (Target::Any, &request, &[]), error_of).await
        && client.expect("a partition more", error_of(&answer.message), &possible)
    {
        answered(client, name, Change::Partitions(2));
    }
}

async fn delete(client: &mut Client, name: &str) {
    let request = DeleteTopicsRequest {
        timeout_ms: TIMEOUT_MS,
        topics: vec![TopicSelector::Name(name.to_owned())],
    };
    client.cluster.model().metadata.may_be_deleted(name);
    let error_of = |it: &DeleteTopicsResponse| it.topics[0].error;
    if let Some(answer) = client.ask(2, (Target::Any, &request, &[]), error_of).await
        && client.expect("the deletion of a topic", error_of(&answer.message), &[])
    {
        answered(client, name, Change::Deleted);
    }
}

fn answered(client: &Client, topic: &str, change: Change) {
    let checked = client.cluster.model().answered(topic, change);
    client.cluster.check(checked);
}
