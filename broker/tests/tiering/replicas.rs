//! Failovers and new replicas of a tiered partition.

use bytes::Bytes;
use corelog_protocol::kafka::messages::fetch::{FetchPartition, FetchTopic};
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Records};
use corelog_protocol::native::{DescribeReplicasRequest, DescribeReplicasResponse, TopicSelector};
use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{
    Compression, ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp,
};

use super::deleting::alter;
use super::fixture::*;
use crate::harness::{BrokerProcess, Cluster, Connect, values_in};
use crate::kafka::KafkaClient;

/// The ISR, as `asked` knows it.
fn in_sync(cluster: &Cluster, asked: i32) -> Vec<i32> {
    let request = DescribeReplicasRequest {
        topics: Some(vec![TopicSelector::Name("orders".to_owned())]),
        with_logs: false,
    };
    let response: DescribeReplicasResponse = cluster.broker(asked).connect().ask(&request);
    let in_sync = response.topics[0]
        .partitions
        .iter()
        .flat_map(|it| &it.in_sync);
    in_sync.map(|it| it.get()).collect()
}

/// Waits until one of `brokers` serves the partition, and returns it.
fn leader_among(cluster: &Cluster, brokers: &[i32]) -> i32 {
    let mut leader = None;
    wait_until(|| {
        let serves = |id: &&i32| listed(cluster.broker(**id), "orders", -1) >= 0;
        leader = brokers.iter().find(serves).copied();
        leader.is_some()
    });
    leader.unwrap()
}

/// Record 0, from an idempotent producer.
fn idempotent_batch() -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 1024);
    (builder.append(Timestamp::new(FIRST_TIME), None, Some(b"0"), &[])).unwrap();
    builder.finish(Some(ProducerStamp {
        id: ProducerId::new(7),
        epoch: ProducerEpoch::new(0),
        base_sequence: Sequence::ZERO,
        transactional: false,
    }))
}

/// Scenario: the leader dies with its disk. It comes back with only the newest records, and leads
/// again. Then a producer retries a batch that has long been in the store.
fn lose_the_leaders_disk(settings: &str) {
    let store = Store::new();
    let mut cluster = Cluster::replicated(3, &store.settings(settings));
    wait_until(|| cluster.broker(1).connect().metadata(None).brokers.len() == 3);
    let topic = cluster
        .broker(1)
        .connect()
        .create_topic(tiered("orders", 1));
    let first = leader_among(&cluster, &[1, 2, 3]);
    wait_until(|| in_sync(&cluster, first).len() == 3);
    let mut connection = cluster.broker(first).connect();
    assert_eq!(
        connection.produce(topic, 0, &idempotent_batch()).error,
        ErrorCode::None
    );
    fill(&mut connection, topic, 1..100);
    wait_for_local_start(cluster.broker(first), "orders", 50);

    cluster.kill(first);
    cluster.wipe(first);
    let others = Vec::from_iter((1..=3).filter(|id| *id != first));
    let second = leader_among(&cluster, &others);
    let mut connection = cluster.broker(second).connect();
    fill(&mut connection, topic, 100..200);
    wait_for_local_start(cluster.broker(second), "orders", 140);
    assert_reads(&mut connection, topic, 0..200);
    wait_until(|| listed(cluster.broker(second), "orders", EARLIEST_PENDING_UPLOAD) > 180);
    let uploaded_end = listed(cluster.broker(second), "orders", EARLIEST_PENDING_UPLOAD);

    cluster.run(&[first]);
    wait_until(|| in_sync(&cluster, second).len() == 3);
    cluster.stop(second);
    assert_eq!(leader_among(&cluster, &[first]), first);
    let copied_from = listed(cluster.broker(first), "orders", EARLIEST_LOCAL);
    assert!(
        copied_from
            >= if settings.is_empty() {
                140
            } else {
                uploaded_end
            }
    );
    let mut connection = cluster.broker(first).connect();
    let retried = connection.produce(topic, 0, &idempotent_batch());
    assert_eq!(
        (retried.error, retried.base_offset),
        (ErrorCode::None, Offset::ZERO)
    );
    // Kafka's protocol also needs the bounds of the original, which only the store has.
    let mut kafka = KafkaClient::connect(cluster.broker(first).kafka());
    wait_until(|| {
        let retried = kafka.produce(-1, "orders", &idempotent_batch());
        let is_pending = retried.error == ErrorCode::RequestTimedOut;
        assert!(
            is_pending || (retried.error, retried.base_offset) == (ErrorCode::None, 0),
            "{retried:?}"
        );
        !is_pending
    });
    fill(&mut connection, topic, 200..300);
    wait_for_local_start(cluster.broker(first), "orders", 240);
    assert_reads(&mut connection, topic, 0..300);
}

#[test]
fn a_new_replica_copies_only_the_local_records_and_knows_earlier_producers() {
    lose_the_leaders_disk("");
}

#[test]
fn a_new_replica_may_begin_at_the_end_of_the_uploaded_records() {
    lose_the_leaders_disk("follower.fetch.last.tiered.offset.enable = true");
}

/// The preferred replica and the number of records that a consumer in `rack` gets from the leader.
fn fetch_from_rack(leader: &BrokerProcess, rack: &str, fetch_offset: i64) -> (i32, usize) {
    let partitions = vec![FetchPartition {
        fetch_offset,
        partition_max_bytes: 1,
        ..Default::default()
    }];
    let request = FetchRequest {
        min_bytes: 1,
        max_wait_ms: 600_000,
        rack_id: rack,
        topics: vec![FetchTopic {
            topic: "orders",
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    let body = KafkaClient::connect(leader.kafka()).ask(KafkaApi::Fetch, 12, &request);
    let response = FetchResponse::decode(&body, 12).unwrap();
    let fetched = &response.responses[0].partitions[0];
    let Records::Here(batches) = fetched.records else {
        panic!("records are here when they were read");
    };
    (fetched.preferred_read_replica, values_in(batches).len())
}

/// Scenario: a follower that has missed most records is elected uncleanly. If it went on at its own
/// log end, it would reuse offsets that the store serves.
#[test]
fn only_the_leader_reads_the_store_and_an_unclean_one_goes_on_at_its_end() {
    let store = Store::new();
    let mut cluster = Cluster::with_settings(&[1, 2, 3], store.settings(""));
    for id in 1..=3 {
        cluster.spawn(id, &[&format!("CORELOG_BROKER_RACK=r{id}")]);
    }
    cluster.wait_for(&[1, 2, 3]);
    let mut connection = cluster.broker(1).connect();
    wait_until(|| connection.metadata(None).brokers.len() == 3);
    let orders = tiered("orders", 1).config("unclean.leader.election.enable", "true");
    let mut orders = orders.config("min.insync.replicas", "1").build();
    orders.replication_factor = Some(2);
    let topic = connection.create_topics(vec![orders]).remove(0).id;
    let first = leader_among(&cluster, &[1, 2, 3]);
    wait_until(|| in_sync(&cluster, first).len() == 2);
    let second = in_sync(&cluster, first)
        .into_iter()
        .find(|id| *id != first)
        .unwrap();
    let mut connection = cluster.broker(first).connect();
    fill(&mut connection, topic, 0..100);
    wait_for_local_start(cluster.broker(first), "orders", 50);
    let from_rack = |offset| fetch_from_rack(cluster.broker(first), &format!("r{second}"), offset);
    assert_eq!((from_rack(0), from_rack(99)), ((-1, 1), (second, 0)));

    cluster.stop(second);
    fill(&mut connection, topic, 100..200);
    wait_until(|| listed(cluster.broker(first), "orders", EARLIEST_PENDING_UPLOAD) > 180);
    let end = listed(cluster.broker(first), "orders", EARLIEST_PENDING_UPLOAD);
    cluster.kill(first);
    cluster.run(&[second]);
    assert_eq!(leader_among(&cluster, &[second]), second);
    let mut connection = cluster.broker(second).connect();
    fill(&mut connection, topic, end..300);
    wait_until(|| {
        cluster
            .broker(second)
            .stderr_text()
            .contains("are kept at this path")
    });
    wait_for_local_start(cluster.broker(second), "orders", 240);
    assert_reads(&mut connection, topic, 0..300);
    cluster.run(&[first]);
    wait_until(|| in_sync(&cluster, second).len() == 2);
}

/// Scenario: below `min.insync.replicas` no follower confirms a start. If only the metadata had it,
/// it would be forgotten with the remote log.
#[test]
fn expired_records_stay_deleted_when_tiering_is_switched_off() {
    let store = Store::new();
    let mut cluster = Cluster::replicated(3, &store.settings(""));
    let mut connection = cluster.broker(1).connect();
    wait_until(|| connection.metadata(None).brokers.len() == 3);
    let orders = tiered("orders", 1).config("min.insync.replicas", "3");
    let topic = connection.create_topic(orders);
    let leader = leader_among(&cluster, &[1, 2, 3]);
    wait_until(|| in_sync(&cluster, leader).len() == 3);
    let mut connection = cluster.broker(leader).connect();
    fill(&mut connection, topic, 0..30);
    wait_until(|| listed(cluster.broker(leader), "orders", EARLIEST_PENDING_UPLOAD) == 19);
    cluster.stop(leader % 3 + 1);
    wait_until(|| in_sync(&cluster, leader).len() == 2);

    alter(&mut connection, &[("retention.ms", "1000")]);
    wait_until(|| listed(cluster.broker(leader), "orders", -2) == 30);
    let off = [
        ("retention.ms", "-1"),
        ("remote.storage.enable", "false"),
        ("remote.log.delete.on.disable", "true"),
    ];
    alter(&mut connection, &off);
    wait_until(|| store.files_of_logs().is_empty());
    let (_, batches) = connection.fetch(topic, 0, Offset::ZERO, std::time::Duration::ZERO);
    assert!(batches.is_empty());
}

/// Scenario: tiering is switched on while a follower starts later than its leader. If the range
/// began below that start, a failover would leave offsets that no object holds.
#[test]
fn a_remote_log_begins_at_the_highest_start_in_the_isr() {
    let store = Store::new();
    let settings = store.settings("follower.fetch.last.tiered.offset.enable = true");
    let mut cluster = Cluster::replicated(3, &settings);
    let mut connection = cluster.broker(1).connect();
    wait_until(|| connection.metadata(None).brokers.len() == 3);
    let topic = connection.create_topic(tiered("orders", 1));
    let leader = leader_among(&cluster, &[1, 2, 3]);
    wait_until(|| in_sync(&cluster, leader).len() == 3);
    let mut connection = cluster.broker(leader).connect();
    let follower = leader % 3 + 1;
    cluster.kill(follower);
    cluster.wipe(follower);
    fill(&mut connection, topic, 0..100);
    wait_until(|| listed(cluster.broker(leader), "orders", EARLIEST_PENDING_UPLOAD) == 95);
    cluster.run(&[follower]);
    wait_until(|| in_sync(&cluster, leader).len() == 3);

    let off = [
        ("remote.storage.enable", "false"),
        ("remote.log.delete.on.disable", "true"),
    ];
    alter(&mut connection, &off);
    wait_until(|| store.files_of_logs().is_empty());
    alter(&mut connection, &[("remote.storage.enable", "true")]);
    wait_until(|| listed(cluster.broker(leader), "orders", -2) == 95);
}
