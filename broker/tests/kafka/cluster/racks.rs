//! A consumer that names its rack reads from a follower there (KIP-392).

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic,
};
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};

use super::{SETTINGS, code, connect, create, until_all_know};
use crate::cluster::Cluster;
use crate::harness::{batch_of, until, values_in};
use crate::kafka::client::fetch_of;

#[test]
fn the_leader_names_a_follower_in_the_rack_and_keeps_the_word_on_positions() {
    let mut cluster = Cluster::plan(&[1, 2], SETTINGS);
    cluster.spawn(1, &["--set", "broker.rack=east"]);
    cluster.spawn(2, &["--set", "broker.rack=west"]);
    cluster.wait_for(&[1, 2]);
    until_all_know(&cluster, &[1, 2], 2);
    let mut leader = connect(&cluster, 1);
    let topic = CreatableTopic {
        name: "orders",
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment {
            partition_index: 0,
            broker_ids: vec![1, 2],
        }],
        ..Default::default()
    };
    assert_eq!(create(&mut leader, topic), ErrorCode::None);
    until(|| leader.produce(-1, "orders", &batch_of(["value"])).error == ErrorCode::None);
    let id = leader.topic("orders");

    // The error, the replica that is named, and the number of records.
    let fetch = |broker, rack_id, offset| {
        let request = FetchRequest {
            rack_id,
            ..fetch_of("orders", id, offset)
        };
        let mut client = connect(&cluster, broker);
        let body = client.ask(KafkaApi::Fetch, 11, &request);
        let response = FetchResponse::decode(&body, 11).unwrap();
        let told = &response.responses[0].partitions[0];
        let records = values_in(&client.fetch_in(11, &request).1).len();
        (code(told.error_code), told.preferred_read_replica, records)
    };
    let (served, not_here) = ((ErrorCode::None, -1, 1), ErrorCode::NotLeaderOrFollower);
    until(|| fetch(1, "west", 0) == (ErrorCode::None, 2, 0));
    until(|| fetch(2, "west", 0) == served);
    for rack in ["", "east", "north"] {
        assert_eq!(fetch(1, rack, 0), served, "{rack:?}");
        assert_eq!(fetch(2, rack, 0), (not_here, -1, 0), "{rack:?}");
    }
    assert_eq!(fetch(2, "west", 9), (not_here, -1, 0));
    until(|| fetch(1, "west", 9) == (ErrorCode::OffsetOutOfRange, -1, 0));
}
