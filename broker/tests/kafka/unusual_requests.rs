//! Requests that look like mistakes or are very large, but that real clients send and Kafka serves.

use std::collections::HashSet;

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::describe_configs::DescribeConfigsResource;
use corelog_protocol::kafka::messages::offset_delete::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use corelog_protocol::kafka::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, InitProducerIdRequest, InitProducerIdResponse,
    OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use tempfile::TempDir;

use super::KafkaClient;
use super::administration::{TOPIC, alter, create, described, topic};
use super::groups::{GROUP, commit_error, commit_of, committed};
use crate::harness::{BrokerProcess, until};

const SET: i8 = 0;
const DELETE: i8 = 1;

/// Runs `test` against a broker with the topic `orders`.
fn with_client(test: impl FnOnce(&mut KafkaClient)) {
    let dir = TempDir::new().unwrap();
    let settings = "offsets.topic.num.partitions = 1\noffsets.retention.check.interval.ms = 20";
    let broker = BrokerProcess::start_with(dir.path(), 1, settings);
    let mut client = KafkaClient::connect(broker.kafka());
    client.topic("orders");
    test(&mut client);
}

/// @platformatic/kafka names id 0 in its first request. Producers that shared that id would have
/// their batches acknowledged as each other's duplicates.
#[test]
fn idempotent_producers_that_name_one_id_get_different_ones() {
    with_client(|client| {
        let request = InitProducerIdRequest {
            producer_id: 0,
            producer_epoch: 0,
            ..Default::default()
        };
        let ids = (0..3).map(|_| {
            let response: InitProducerIdResponse =
                client.call(KafkaApi::InitProducerId, 4, &request);
            assert_eq!((response.error_code, response.producer_epoch), (0, 0));
            response.producer_id
        });
        assert_eq!(ids.collect::<HashSet<_>>().len(), 3);
    });
}

#[test]
fn the_last_of_a_partitions_offsets_in_a_commit_counts() {
    with_client(|client| {
        let mut request = commit_of(None, 9);
        request.topics.extend(commit_of(None, 5).topics);
        let asked = client.send(KafkaApi::OffsetCommit, 8, &request);
        assert_eq!(commit_error(client, asked), ErrorCode::None);
        assert_eq!(committed(client).0, 5);
    });
}

#[test]
fn an_offset_expires_after_the_retention_in_its_commit() {
    with_client(|client| {
        let mut request = commit_of(None, 9);
        request.retention_time_ms = 1;
        let response: OffsetCommitResponse<'_> = client.call(KafkaApi::OffsetCommit, 2, &request);
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
        until(|| committed(client).0 == -1);
    });
}

#[test]
fn one_request_deletes_as_many_offsets_as_fit_in_a_batch() {
    with_client(|client| {
        let asked = client.send(KafkaApi::OffsetCommit, 8, &commit_of(None, 9));
        assert_eq!(commit_error(client, asked), ErrorCode::None);
        for (count, error, left) in [
            (100_000, ErrorCode::InvalidRequest, 9),
            (30_000, ErrorCode::None, -1),
        ] {
            let partitions =
                (0..count).map(|partition_index| OffsetDeleteRequestPartition { partition_index });
            let request = OffsetDeleteRequest {
                group_id: GROUP,
                topics: vec![OffsetDeleteRequestTopic {
                    name: "orders",
                    partitions: partitions.collect(),
                }],
            };
            let response: OffsetDeleteResponse<'_> =
                client.call(KafkaApi::OffsetDelete, 0, &request);
            assert_eq!(
                (response.error_code, committed(client).0),
                (error.code(), left)
            );
        }
    });
}

/// Asks with an empty list of keys. Returns each topic's error, and whether it has configs.
fn describe_all(client: &mut KafkaClient, version: i16, topics: &[&str]) -> Vec<(ErrorCode, bool)> {
    let resources = topics.iter().map(|resource_name| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name,
        configuration_keys: Some(Vec::new()),
    });
    let request = DescribeConfigsRequest {
        resources: resources.collect(),
        include_synonyms: true,
        ..Default::default()
    };
    let body = client.ask(KafkaApi::DescribeConfigs, version, &request);
    let response = DescribeConfigsResponse::decode(&body, version).unwrap();
    assert!(response.to_bytes(version).unwrap() == body);
    let results = response.results.iter();
    results
        .map(|it| {
            (
                ErrorCode::from_code(it.error_code).unwrap(),
                !it.configs.is_empty(),
            )
        })
        .collect()
}

#[test]
fn one_request_describes_the_configs_of_thousands_of_topics() {
    with_client(|client| {
        let names: Vec<_> = (0..5000).map(|it| format!("topic-{it}")).collect();
        let names: Vec<_> = names.iter().map(String::as_str).chain(["orders"]).collect();
        for version in DescribeConfigsRequest::VERSIONS {
            let expected = [
                (ErrorCode::UnknownTopicOrPartition, false),
                (ErrorCode::None, true),
            ];
            assert_eq!(describe_all(client, version, &names)[4999..], expected);
        }
    });
}

#[test]
fn duplicates_fill_only_their_part_of_a_response() {
    with_client(|client| {
        client.topic("payments");
        let replicas = ["1000000000:1000000000"; 1400].join(",");
        let long = (
            "leader.replication.throttled.replicas",
            SET,
            Some(&*replicas),
        );
        assert_eq!(alter(client, TOPIC, "orders", &[long]), ErrorCode::None);
        let results = describe_all(client, 4, &[&["orders"; 500][..], &["payments"]].concat());
        let (served, refused) = ((ErrorCode::None, true), (ErrorCode::InvalidRequest, false));
        assert_eq!(
            [results[1], results[499], results[500]],
            [served, refused, served]
        );
    });
}

/// MirrorMaker sends this for a source cluster of Kafka 3.
#[test]
fn deleting_an_unknown_config_does_not_fail_the_other_changes() {
    with_client(|client| {
        let changes = [
            ("message.format.version", DELETE, None),
            ("retention.ms", SET, Some("-1")),
        ];
        assert_eq!(alter(client, TOPIC, "orders", &changes), ErrorCode::None);
        assert_eq!(described(client, TOPIC, "orders", "retention.ms").0, "-1");
    });
}

#[test]
fn tools_can_auto_create_and_configure_the_offsets_topic() {
    const OFFSETS: &str = "__consumer_offsets";
    with_client(|client| {
        client.topic(OFFSETS);
        assert_eq!(
            create(client, vec![topic(OFFSETS, 1)]),
            [ErrorCode::TopicAlreadyExists]
        );
        for (name, value, error) in [
            ("max.message.bytes", "20000000", ErrorCode::None),
            ("cleanup.policy", "compact", ErrorCode::None),
            ("cleanup.policy", "delete", ErrorCode::InvalidTopicException),
        ] {
            assert_eq!(
                alter(client, TOPIC, OFFSETS, &[(name, SET, Some(value))]),
                error
            );
        }
    });
}
