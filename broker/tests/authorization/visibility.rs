//! A client with rights to some topics learns nothing about the others, and is not held up by them.

use corelog_protocol::kafka::{KafkaApi, KafkaMessage, messages as kafka};
use corelog_protocol::native::*;
use corelog_protocol::security::CLUSTER_NAME;
use corelog_protocol::security::Operation::{ClusterAction, Create, Describe, Read, Write};
use corelog_protocol::security::ResourceType::{Cluster, Group, Topic};
use corelog_protocol::{ErrorCode, TopicId};

use super::every_api::{GROUP, first_error};
use super::fixture::{Enforcing, allow};
use super::native_apis::{commit, fetch, join};
use crate::harness::{Connect, Connection, NewTopicBuilder, batch_of, until, values_in};
use crate::kafka::KafkaClient;

const DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

/// The `Debug` text of the response to a Kafka request.
macro_rules! ask_kafka {
    ($fixture:expr, $api:ident, $version:expr, $response:ident, $request:expr) => {{
        let mut client = KafkaClient::connect($fixture.broker.kafka());
        let body = client.ask(KafkaApi::$api, $version, &$request);
        format!("{:?}", kafka::$response::decode(&body, $version).unwrap())
    }};
}

/// The client may use all groups, and read `public` but not `secret`.
fn two_topics() -> (Enforcing, Connection, [TopicId; 2]) {
    let fixture = Enforcing::start("auto.create.topics.enable = true");
    let mut client = fixture.broker.connect();
    let ids = ["public", "secret"].map(|name| {
        let id = client.create_topic(NewTopicBuilder::new(name, 1));
        client.produce(id, 0, &batch_of([name]));
        id
    });
    until(|| client.ask::<_, OffsetCommitResponse>(&commit(&ids)).error == ErrorCode::None);
    fixture.set_acls(&[allow(Read, Topic, "public"), allow(Read, Group, "*")]);
    (fixture, client, ids)
}

fn kafka_metadata(fixture: &Enforcing, name: Option<&str>, topic_id: TopicId) -> String {
    let request = kafka::MetadataRequest {
        topics: Some(vec![kafka::metadata::MetadataRequestTopic {
            name,
            topic_id,
        }]),
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    ask_kafka!(fixture, Metadata, 12, MetadataResponse, request)
}

#[test]
fn no_response_reveals_a_topic_that_the_client_may_not_describe() {
    let (fixture, mut client, [public, secret]) = two_topics();
    let described: DescribeTopicsResponse = client.ask(&DescribeTopicsRequest::default());
    let replicas: DescribeReplicasResponse = client.ask(&DescribeReplicasRequest::default());
    assert_eq!((replicas.brokers.len(), replicas.disk_bytes), (0, None));
    let offsets: OffsetFetchResponse = client.ask(&OffsetFetchRequest {
        group: GROUP.into(),
        ..Default::default()
    });
    let all_offsets = kafka::OffsetFetchRequest {
        group_id: GROUP,
        ..Default::default()
    };
    for list in [
        format!("{:?}", client.metadata(None)),
        format!("{described:?}"),
        format!("{replicas:?}"),
        format!("{offsets:?}"),
        ask_kafka!(
            fixture,
            Metadata,
            12,
            MetadataResponse,
            kafka::MetadataRequest::default()
        ),
        ask_kafka!(
            fixture,
            DescribeTopicPartitions,
            0,
            DescribeTopicPartitionsResponse,
            kafka::DescribeTopicPartitionsRequest::default()
        ),
        ask_kafka!(fixture, OffsetFetch, 7, OffsetFetchResponse, all_offsets),
    ] {
        assert!(
            list.contains("public") && !list.contains("secret"),
            "{list}"
        );
    }

    let topics = vec![TopicSelector::Id(secret)];
    for by_id in [
        format!("{:?}", client.metadata(Some(topics.clone()))),
        format!("{:?}", client.produce(secret, 7, &batch_of(["value"]))),
        format!(
            "{:?}",
            client.ask::<_, DeleteTopicsResponse>(&DeleteTopicsRequest {
                timeout_ms: 10_000,
                topics
            })
        ),
        kafka_metadata(&fixture, Some("public"), secret),
    ] {
        assert_eq!(first_error(&by_id), DENIED, "{by_id}");
        assert!(!by_id.contains("secret"), "{by_id}");
    }

    let [existing, absent] = ["secret", "absent"].map(|name| {
        let kafka = kafka_metadata(&fixture, Some(name), TopicId::ZERO);
        format!("{kafka} {:?}", client.topic(name)).replace(name, "")
    });
    assert_eq!(existing, absent);

    let operations = (1 << Read.id()) | (1 << Describe.id());
    let described = kafka_metadata(&fixture, None, public);
    assert!(
        described.contains(&format!("topic_authorized_operations: {operations}")),
        "{described}"
    );
}

#[test]
fn the_allowed_parts_of_a_request_are_served() {
    let (fixture, mut client, [public, secret]) = two_topics();
    let (response, records): (FetchResponse, _) = client.exchange(&fetch(&[secret, public]), &[]);
    let errors: Vec<_> = response
        .partitions
        .iter()
        .map(|it| (it.topic_id, it.error))
        .collect();
    assert_eq!(errors, [(secret, DENIED), (public, ErrorCode::None)]);
    let values: Vec<_> = values_in(&records).into_iter().map(|it| it.1).collect();
    assert_eq!(values, ["public"]);

    fixture.set_acls(&[
        allow(Create, Topic, "new").prefixed(),
        allow(Describe, Topic, "*"),
    ]);
    let topics = ["a", "new-1", "secret"].map(|name| NewTopicBuilder::new(name, 1).build());
    let created = client.create_topics(topics.into());
    let created: Vec<_> = created
        .iter()
        .map(|it| (&*it.name, it.error, it.configs.len()))
        .collect();
    assert_eq!(
        created,
        [
            ("a", DENIED, 0),
            ("new-1", ErrorCode::None, 0),
            ("secret", DENIED, 0)
        ]
    );
    for (name, error) in [("b", DENIED), ("new-2", ErrorCode::None)] {
        let auto_created = kafka_metadata(&fixture, Some(name), TopicId::ZERO);
        assert_eq!(first_error(&auto_created), error);
    }
}

#[test]
fn a_pattern_matches_the_topics_that_the_member_may_describe_now() {
    let (fixture, mut client, [public, secret]) = two_topics();
    let mut assigned = || {
        let request = ConsumerGroupHeartbeatRequest {
            topic_pattern: Some(".*".into()),
            ..join()
        };
        let response: ConsumerGroupHeartbeatResponse = client.ask(&request);
        Vec::from_iter(response.assignment.unwrap().iter().map(|it| it.topic_id))
    };
    assert_eq!(assigned(), [public]);
    fixture.set_acls(&[allow(Read, Topic, "secret"), allow(Read, Group, "*")]);
    until(|| assigned() == [secret]);
}

#[test]
fn writing_to_any_topic_allows_a_producer_id_but_no_transactions() {
    let (fixture, ..) = two_topics();
    let request = kafka::InitProducerIdRequest::default();
    let init = || {
        first_error(&ask_kafka!(
            fixture,
            InitProducerId,
            4,
            InitProducerIdResponse,
            request
        ))
    };
    assert_eq!(init(), ErrorCode::ClusterAuthorizationFailed);
    fixture.set_acls(&[allow(Write, Topic, "public")]);
    assert_eq!(init(), ErrorCode::None);
    let request = kafka::FindCoordinatorRequest {
        key: "payments",
        key_type: 1,
        ..Default::default()
    };
    let found = ask_kafka!(
        fixture,
        FindCoordinator,
        3,
        FindCoordinatorResponse,
        request
    );
    assert_eq!(
        first_error(&found),
        ErrorCode::TransactionalIdAuthorizationFailed
    );
}

#[test]
fn allow_everyone_opens_only_the_resources_without_acls() {
    let fixture = Enforcing::start("allow.everyone.if.no.acl.found = true");
    let mut of_alice = allow(Read, Topic, "secret");
    of_alice.principal = "User:alice".into();
    fixture.set_acls(&[of_alice]);
    let mut client = fixture.broker.connect();
    let public = client.create_topic(NewTopicBuilder::new("public", 1));
    assert_eq!(
        client.produce(public, 0, &batch_of(["value"])).error,
        ErrorCode::None
    );
    assert_eq!(client.topic("secret").error, DENIED);
}

#[test]
fn without_describe_configs_only_a_reader_sees_a_config_and_only_that_of_tombstones() {
    let (fixture, mut client, _) = two_topics();
    for (operation, expected) in [(Read, &["delete.retention.ms"][..]), (Describe, &[])] {
        fixture.set_acls(&[allow(operation, Topic, "public")]);
        let described: DescribeTopicsResponse = client.ask(&DescribeTopicsRequest::default());
        let names = described.topics[0].configs.iter().map(|it| &*it.name);
        assert_eq!(Vec::from_iter(names), expected);
    }
}

#[test]
fn only_cluster_action_lets_a_client_act_as_a_broker() {
    let (fixture, _, [public, _]) = two_topics();
    let errors = || {
        let mut old = kafka::FetchRequest {
            topics: vec![kafka::fetch::FetchTopic {
                topic: "public",
                topic_id: public,
                partitions: vec![Default::default()],
            }],
            ..Default::default()
        };
        let mut new = old.clone();
        (old.replica_id, new.replica_state.replica_id) = (0, 0);
        let epochs = kafka::OffsetForLeaderEpochRequest {
            topics: vec![kafka::offset_for_leader_epoch::OffsetForLeaderTopic {
                topic: "secret",
                partitions: vec![Default::default()],
            }],
            ..Default::default()
        };
        [
            ask_kafka!(fixture, Fetch, 11, FetchResponse, old),
            ask_kafka!(fixture, Fetch, 15, FetchResponse, new),
            ask_kafka!(
                fixture,
                OffsetForLeaderEpoch,
                3,
                OffsetForLeaderEpochResponse,
                epochs
            ),
        ]
        .map(|it| first_error(&it))
    };
    assert_eq!(errors(), [DENIED; 3]);
    let as_broker = allow(ClusterAction, Cluster, CLUSTER_NAME).with_host("127.0.0.0/8");
    fixture.set_acls(&[allow(Read, Topic, "public"), as_broker]);
    assert_eq!(errors(), [ErrorCode::None; 3]);
}
