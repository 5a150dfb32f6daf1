//! A consumer that names its rack reads from a follower there (KIP-392), and a debugging tool from
//! any replica.

use std::fs::File;
use std::os::unix::fs::FileExt;

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic,
};
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse, ListOffsetsResponse};

use super::{SETTINGS, code, connect, create, until_all_know};
use crate::harness::{Cluster, batch_of, until, values_in};
use crate::kafka::client::fetch_of;
use crate::kafka::offsets::list_of;

const WEST: &[&str] = &["--set", "broker.rack=west"];

/// Broker 1 in the east leads `orders`, with this many batches, and 2 in the west follows.
pub(super) fn east_and_west(batches: usize, value: &str) -> Cluster {
    let mut cluster = Cluster::plan(&[1, 2], SETTINGS);
    cluster.spawn(1, &["--set", "broker.rack=east"]);
    cluster.spawn(2, WEST);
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
    for _ in 0..batches {
        until(|| leader.produce(-1, "orders", &batch_of([value])).error == ErrorCode::None);
    }
    cluster
}

/// The error, the replica that is named, and the number of records.
fn fetch(cluster: &Cluster, broker: i32, rack_id: &str, offset: i64) -> (ErrorCode, i32, usize) {
    let mut client = connect(cluster, broker);
    let request = FetchRequest {
        rack_id,
        ..fetch_of("orders", client.topic("orders"), offset)
    };
    let response: FetchResponse<'_> = client.call(KafkaApi::Fetch, 11, &request);
    let reported = &response.responses[0].partitions[0];
    let records = values_in(&client.fetch_in(11, &request).1).len();
    (
        code(reported.error_code),
        reported.preferred_read_replica,
        records,
    )
}

#[test]
fn the_leader_names_a_follower_in_the_rack_and_keeps_the_word_on_positions() {
    let cluster = east_and_west(1, "value");
    let fetch = |broker, rack, offset| fetch(&cluster, broker, rack, offset);
    let (served, not_here) = ((ErrorCode::None, -1, 1), ErrorCode::NotLeaderOrFollower);
    until(|| fetch(1, "west", 0) == (ErrorCode::None, 2, 0));
    until(|| fetch(2, "west", 0) == served);
    for rack in ["", "east", "north"] {
        assert_eq!(fetch(1, rack, 0), served, "{rack:?}");
        assert_eq!(fetch(2, rack, 0), (not_here, -1, 0), "{rack:?}");
    }
    assert_eq!(fetch(2, "west", 9), (not_here, 1, 0));
    until(|| fetch(1, "west", 9) == (ErrorCode::OffsetOutOfRange, -1, 0));
}

#[test]
fn every_replica_serves_the_debugging_replica_id() {
    const DEBUGGING: i32 = -2;
    let cluster = east_and_west(3, "value");
    // Consecutive connections are served by different shards.
    for broker in [1, 2, 2] {
        let mut client = connect(&cluster, broker);
        let mut old = fetch_of("orders", client.topic("orders"), 0);
        let mut new = old.clone();
        old.replica_id = DEBUGGING;
        new.replica_state.replica_id = DEBUGGING;
        for (version, request) in [(11, old), (15, new)] {
            until(|| values_in(&client.fetch_in(version, &request).1).len() == 3);
        }
        let mut list = |replica_id, timestamp| {
            let mut request = list_of(timestamp);
            request.replica_id = replica_id;
            let response: ListOffsetsResponse<'_> = client.call(KafkaApi::ListOffsets, 7, &request);
            let listed = &response.topics[0].partitions[0];
            (code(listed.error_code), listed.offset)
        };
        for (timestamp, offset) in [(-1, 3), (-2, 0), (0, 0)] {
            assert_eq!(list(DEBUGGING, timestamp), (ErrorCode::None, offset));
        }
        if broker == 2 {
            assert_eq!(list(-1, -1), (ErrorCode::NotLeaderOrFollower, -1));
        }
    }
}

/// Scenario: the leader knows nothing of the damage, and would send the reader there forever.
#[test]
fn a_follower_that_meets_damage_for_a_reader_is_repaired() {
    const BATCHES: usize = 100;
    const LENGTH_OF_THE_FIRST: u64 = 8;
    let mut cluster = east_and_west(BATCHES, &"x".repeat(1_000));
    cluster.stop(2);
    let segment = cluster
        .data_dir(2)
        .join("data/orders-0/00000000000000000000.log");
    let file = File::options().write(true).open(&segment).unwrap();
    file.write_all_at(&[0xff; 4], LENGTH_OF_THE_FIRST).unwrap();
    cluster.spawn(2, WEST);
    cluster.wait_for(&[2]);
    let last = BATCHES as i64 - 1;
    until(|| matches!(fetch(&cluster, 2, "west", last), (ErrorCode::None, -1, 1..)));
    let mut length = [0; 4];
    let file = File::open(&segment).unwrap();
    file.read_exact_at(&mut length, LENGTH_OF_THE_FIRST)
        .unwrap();
    assert_eq!(length, [0xff; 4], "a start does not look there");

    until(|| {
        let (error, _, records) = fetch(&cluster, 2, "west", 0);
        assert_ne!(error, ErrorCode::CorruptMessage);
        records >= BATCHES
    });
}
