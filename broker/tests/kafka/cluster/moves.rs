//! Reassignments and leader elections over Kafka's protocol, with one node per shard.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::alter_partition_reassignments::{
    ReassignablePartition, ReassignableTopic,
};
use corelog_protocol::kafka::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic,
};
use corelog_protocol::kafka::messages::describe_topic_partitions::{
    DescribeTopicPartitionsResponsePartition, TopicRequest,
};
use corelog_protocol::kafka::messages::elect_leaders::TopicPartitions;
use corelog_protocol::kafka::messages::update_features::FeatureUpdate;
use corelog_protocol::kafka::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, ElectLeadersRequest,
    ElectLeadersResponse, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use corelog_protocol::native::{DescribeTopicsRequest, DescribeTopicsResponse};

use super::{SETTINGS, code, connect, create, until_all_know, with_controller};
use crate::harness::{Cluster, Connect, until};
use crate::kafka::KafkaClient;
use crate::kafka::administration::{TOPIC, alter, described};

const NODES_PER_BROKER: i32 = 1024;
const PREFERRED: i8 = 0;
const THROTTLED: &str = "follower.replication.throttled.replicas";

#[test]
fn replicas_and_leaders_are_moved_by_the_numbers_of_nodes() {
    let settings =
        format!("{SETTINGS}kafka.shard.listeners = true\nauto.leader.rebalance.enable = false\n");
    let mut cluster = Cluster::start(3, &settings);
    until_all_know(&cluster, &[1, 2, 3], 6);
    let mut client = connect(&cluster, 1);
    let topic = CreatableTopic {
        name: "orders",
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment {
            partition_index: 0,
            broker_ids: nodes(&[1, 2]),
        }],
        ..Default::default()
    };
    assert_eq!(create(&mut client, topic), ErrorCode::None);

    bad_moves_change_nothing(&mut client);
    a_long_name_is_not_repeated_for_each_partition(&mut client);
    throttled_replicas_are_kept_by_broker(&cluster, &mut client);
    a_move_waits_for_its_broker_and_an_election_for_the_move(&mut cluster, &mut client);
    who_leaves_below_the_minimum_stays_eligible(&mut cluster, &mut client);
    the_feature_level_never_falls(&mut client);
}

/// The first node of each broker.
fn nodes(brokers: &[i32]) -> Vec<i32> {
    brokers
        .iter()
        .map(|broker| broker * NODES_PER_BROKER)
        .collect()
}

fn brokers(nodes: &[i32]) -> Vec<i32> {
    nodes.iter().map(|node| node / NODES_PER_BROKER).collect()
}

fn partition(client: &mut KafkaClient) -> DescribeTopicPartitionsResponsePartition {
    let request = DescribeTopicPartitionsRequest {
        topics: vec![TopicRequest { name: "orders" }],
        ..Default::default()
    };
    let body = client.ask(KafkaApi::DescribeTopicPartitions, 0, &request);
    DescribeTopicPartitionsResponse::decode(&body, 0)
        .unwrap()
        .topics[0]
        .partitions[0]
        .clone()
}

/// It may not change the replication factor.
fn reassign(
    client: &mut KafkaClient,
    partition_index: i32,
    replicas: Option<Vec<i32>>,
) -> ErrorCode {
    let request = AlterPartitionReassignmentsRequest {
        allow_replication_factor_change: false,
        topics: vec![ReassignableTopic {
            name: "orders",
            partitions: vec![ReassignablePartition {
                partition_index,
                replicas,
            }],
        }],
        ..Default::default()
    };
    with_controller(|| {
        let response: AlterPartitionReassignmentsResponse<'_> =
            client.call(KafkaApi::AlterPartitionReassignments, 1, &request);
        code(response.responses[0].partitions[0].error_code)
    })
}

/// The brokers that hold it, that are added, and that are removed.
fn ongoing(client: &mut KafkaClient) -> Option<[Vec<i32>; 3]> {
    let request = ListPartitionReassignmentsRequest {
        topics: None,
        ..Default::default()
    };
    let response: ListPartitionReassignmentsResponse<'_> =
        client.call(KafkaApi::ListPartitionReassignments, 0, &request);
    let it = &response.topics.first()?.partitions[0];
    Some([&it.replicas, &it.adding_replicas, &it.removing_replicas].map(|nodes| brokers(nodes)))
}

fn elect(client: &mut KafkaClient, election_type: i8) -> ErrorCode {
    let request = ElectLeadersRequest {
        election_type,
        topic_partitions: Some(vec![TopicPartitions {
            topic: "orders",
            partitions: vec![0],
        }]),
        ..Default::default()
    };
    with_controller(|| {
        let response: ElectLeadersResponse<'_> = client.call(KafkaApi::ElectLeaders, 2, &request);
        code(response.replica_election_results[0].partition_result[0].error_code)
    })
}

fn bad_moves_change_nothing(client: &mut KafkaClient) {
    let one_broker_twice = vec![NODES_PER_BROKER, NODES_PER_BROKER + 1];
    for (index, replicas, expected) in [
        (0, Some(nodes(&[1, 7])), ErrorCode::InvalidReplicaAssignment),
        (
            0,
            Some(one_broker_twice),
            ErrorCode::InvalidReplicaAssignment,
        ),
        (0, Some(Vec::new()), ErrorCode::InvalidReplicaAssignment),
        (
            0,
            Some(nodes(&[1, 2, 3])),
            ErrorCode::InvalidReplicationFactor,
        ),
        (0, None, ErrorCode::NoReassignmentInProgress),
        (-1, Some(nodes(&[1, 3])), ErrorCode::UnknownTopicOrPartition),
    ] {
        assert_eq!(
            reassign(client, index, replicas.clone()),
            expected,
            "{replicas:?}"
        );
    }
    assert_eq!(elect(client, PREFERRED), ErrorCode::ElectionNotNeeded);
    assert_eq!(elect(client, 7), ErrorCode::InvalidRequest);
    assert_eq!(brokers(&partition(client).replica_nodes), [1, 2]);
}

fn a_long_name_is_not_repeated_for_each_partition(client: &mut KafkaClient) {
    let name = "x".repeat(30_000);
    let request = ElectLeadersRequest {
        topic_partitions: Some(vec![TopicPartitions {
            topic: &name,
            partitions: (0..1000).collect(),
        }]),
        ..Default::default()
    };
    let body = client.ask(KafkaApi::ElectLeaders, 2, &request);
    assert!(body.len() < 100_000, "{} bytes", body.len());
    let response = ElectLeadersResponse::decode(&body, 2).unwrap();
    let results = &response.replica_election_results[0].partition_result;
    assert_eq!(results.len(), 1000);
    assert_eq!(
        code(results[999].error_code),
        ErrorCode::UnknownTopicOrPartition
    );
}

fn throttled_replicas_are_kept_by_broker(cluster: &Cluster, client: &mut KafkaClient) {
    let shown = format!("0:{}", partition(client).replica_nodes[1]);
    let set = with_controller(|| alter(client, TOPIC, "orders", &[(THROTTLED, 0, Some(&shown))]));
    assert_eq!(set, ErrorCode::None);
    assert_eq!(described(client, TOPIC, "orders", THROTTLED).0, shown);
    let natively: DescribeTopicsResponse = cluster
        .broker(1)
        .connect()
        .ask(&DescribeTopicsRequest::default());
    let kept = natively.topics[0]
        .configs
        .iter()
        .find(|it| it.name == THROTTLED);
    assert_eq!(kept.unwrap().value, "0:2");
}

fn a_move_waits_for_its_broker_and_an_election_for_the_move(
    cluster: &mut Cluster,
    client: &mut KafkaClient,
) {
    cluster.stop(3);
    assert_eq!(reassign(client, 0, Some(nodes(&[3, 1]))), ErrorCode::None);
    assert_eq!(ongoing(client), Some([vec![3, 1, 2], vec![3], vec![2]]));
    assert_eq!(
        elect(client, PREFERRED),
        ErrorCode::PreferredLeaderNotAvailable
    );
    assert_eq!(reassign(client, 0, None), ErrorCode::None);
    assert_eq!(ongoing(client), None);

    assert_eq!(reassign(client, 0, Some(nodes(&[3, 1]))), ErrorCode::None);
    cluster.run(&[3]);
    until(|| ongoing(client).is_none());
    assert_eq!(brokers(&partition(client).replica_nodes), [3, 1]);
    let elected = elect(client, PREFERRED);
    // A slow leader transfer may be requested twice.
    assert!(
        matches!(elected, ErrorCode::None | ErrorCode::ElectionNotNeeded),
        "{elected}"
    );
    assert_eq!(
        brokers(&[partition(client).leader_id]),
        [3],
        "it leads when the answer comes"
    );
    until(|| cluster.broker(3).readiness() == 200);
}

fn who_leaves_below_the_minimum_stays_eligible(cluster: &mut Cluster, client: &mut KafkaClient) {
    let both = [("min.insync.replicas", 0, Some("2"))];
    assert_eq!(
        with_controller(|| alter(client, TOPIC, "orders", &both)),
        ErrorCode::None
    );
    cluster.kill(3);
    until(|| brokers(&[partition(client).leader_id]) == [1]);
    let left = partition(client);
    assert_eq!(brokers(&left.isr_nodes), [1]);
    assert_eq!(brokers(&left.eligible_leader_replicas.unwrap()), [3]);
    let metrics = cluster.broker(1).metrics();
    assert_eq!(
        metrics.sum("corelog_cluster_partitions", "state=\"under_min_isr\""),
        1.0
    );
    assert_eq!(
        cluster.broker(1).readiness(),
        200,
        "its own replica is in sync"
    );
}

fn the_feature_level_never_falls(client: &mut KafkaClient) {
    for (level, expected) in [
        (8, ErrorCode::None),
        (7, ErrorCode::InvalidUpdateVersion),
        (9, ErrorCode::InvalidUpdateVersion),
    ] {
        let request = UpdateFeaturesRequest {
            feature_updates: vec![FeatureUpdate {
                feature: "corelog.version",
                max_version_level: level,
                ..Default::default()
            }],
            ..Default::default()
        };
        let updated = with_controller(|| {
            let body = client.ask(KafkaApi::UpdateFeatures, 2, &request);
            code(UpdateFeaturesResponse::decode(&body, 2).unwrap().error_code)
        });
        assert_eq!(updated, expected, "level {level}");
    }
}
