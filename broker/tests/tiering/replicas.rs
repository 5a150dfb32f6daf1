//! Failovers and new replicas of a tiered partition.

use std::fs;

use bytes::Bytes;
use corelog_protocol::kafka::messages::alter_partition_reassignments::{
    ReassignablePartition, ReassignableTopic,
};
use corelog_protocol::kafka::messages::fetch::{FetchPartition, FetchTopic};
use corelog_protocol::kafka::messages::{
    AlterPartitionReassignmentsRequest, FetchRequest, FetchResponse,
};
use corelog_protocol::kafka::{KafkaApi, Records};
use corelog_protocol::native::{
    DescribeRemoteLogsRequest, DescribeRemoteLogsResponse, DescribeReplicasRequest,
    DescribeReplicasResponse, TopicSelector,
};
use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{
    Compression, ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicId,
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

/// The record at `offset`, as the first of an idempotent producer.
fn idempotent_batch(offset: i64) -> Bytes {
    padded_idempotent_batch(offset, 0)
}

fn padded_idempotent_batch(offset: i64, bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 1024 + bytes);
    let (time, value) = (
        Timestamp::new(FIRST_TIME + offset),
        format!("{offset:<bytes$}"),
    );
    (builder.append(time, None, Some(value.as_bytes()), &[])).unwrap();
    builder.finish(Some(ProducerStamp {
        id: ProducerId::new(7 + offset),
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
        connection.produce(topic, 0, &idempotent_batch(0)).error,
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
    let retried = connection.produce(topic, 0, &idempotent_batch(0));
    assert_eq!(
        (retried.error, retried.base_offset),
        (ErrorCode::None, Offset::ZERO)
    );
    // Kafka's protocol also needs the bounds of the original, which only the store has.
    let mut kafka = KafkaClient::connect(cluster.broker(first).kafka());
    wait_until(|| {
        let retried = kafka.produce(-1, "orders", &idempotent_batch(0));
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

/// The preferred replica and the number of records that a consumer in `rack` gets from `broker`.
fn fetch_from_rack(broker: &BrokerProcess, rack: &str, fetch_offset: i64) -> (i32, usize) {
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
    let response: FetchResponse<'_> =
        KafkaClient::connect(broker.kafka()).call(KafkaApi::Fetch, 11, &request);
    let fetched = &response.responses[0].partitions[0];
    let Records::Here(batches) = fetched.records else {
        panic!("records are here when they were read");
    };
    (fetched.preferred_read_replica, values_in(batches).len())
}

/// Scenario: a follower that has missed most records is elected uncleanly. If it went on at its own
/// log end, it would reuse offsets that the store serves. Without the producers' state from the
/// store, it would append their retries again. So it waits while that state cannot be read.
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
    let sent_back = fetch_from_rack(cluster.broker(second), &format!("r{second}"), 0);
    assert_eq!(sent_back, (first, 0));

    cluster.stop(second);
    // A snapshot gets the first producer, and only the objects after it have the last.
    for (offset, end) in [(100, 160), (160, 400), (400, 460)] {
        let produced = connection.produce(topic, 0, &idempotent_batch(offset));
        assert_eq!(produced.error, ErrorCode::None);
        fill(&mut connection, topic, offset + 1..end);
        wait_until(|| listed(cluster.broker(first), "orders", EARLIEST_PENDING_UPLOAD) > end - 20);
    }
    let end = listed(cluster.broker(first), "orders", EARLIEST_PENDING_UPLOAD);
    cluster.kill(first);
    let snapshot = store.producer_snapshot();
    let intact = fs::read(&snapshot).unwrap();
    fs::write(&snapshot, "damaged").unwrap();
    cluster.run(&[second]);
    wait_until(|| {
        cluster
            .broker(second)
            .health()
            .body
            .contains("orders-0 is not served")
    });
    fs::write(&snapshot, intact).unwrap();
    assert_eq!(leader_among(&cluster, &[second]), second);
    let mut connection = cluster.broker(second).connect();
    for offset in [100, 160, 400] {
        let retried = connection.produce(topic, 0, &idempotent_batch(offset));
        assert_eq!(
            (retried.error, retried.base_offset.get()),
            (ErrorCode::None, offset)
        );
    }
    fill(&mut connection, topic, end..560);
    wait_until(|| {
        cluster
            .broker(second)
            .stderr_text()
            .contains("are kept at this path")
    });
    wait_for_local_start(cluster.broker(second), "orders", 500);
    assert_reads(&mut connection, topic, 0..560);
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

/// Waits until the metadata has the range of the remote log, and returns its start.
fn recorded_start(broker: &BrokerProcess) -> i64 {
    let (request, mut start) = (DescribeRemoteLogsRequest::default(), None);
    wait_until(|| {
        let logs: DescribeRemoteLogsResponse = broker.connect().ask(&request);
        let first = logs.topics.iter().find_map(|it| it.partitions.first());
        start = first.map(|it| it.start_offset.get());
        start.is_some()
    });
    start.unwrap()
}

/// A topic that is not tiered and ends at 100, its leader, and a follower that starts later, at 95.
fn with_a_later_follower(store: &Store) -> (Cluster, TopicId, i32, i32) {
    let settings = store.settings("follower.fetch.last.tiered.offset.enable = true");
    let mut cluster = Cluster::replicated(3, &settings);
    let mut connection = cluster.broker(1).connect();
    wait_until(|| connection.metadata(None).brokers.len() == 3);
    let topic = connection.create_topic(tiered("orders", 1));
    let leader = leader_among(&cluster, &[1, 2, 3]);
    wait_until(|| in_sync(&cluster, leader).len() == 3);
    let mut connection = cluster.broker(leader).connect();
    let follower = leader % 3 + 1;
    // A controller that is killed earlier may leave a `topic.json` that nobody deletes.
    recorded_start(cluster.broker(leader));
    cluster.kill(follower);
    cluster.wipe(follower);
    wait_until(|| in_sync(&cluster, leader).len() == 2);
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
    (cluster, topic, leader, follower)
}

/// Scenario: tiering is switched on while a follower starts later than its leader. If the range
/// began below that start, a failover would leave offsets that no object holds.
#[test]
fn a_remote_log_begins_at_the_highest_start_in_the_isr() {
    let store = Store::new();
    let (cluster, _, leader, _) = with_a_later_follower(&store);
    alter(
        &mut cluster.broker(leader).connect(),
        &[("remote.storage.enable", "true")],
    );
    wait_until(|| listed(cluster.broker(leader), "orders", -2) == 95);
}

/// Scenario: that follower is away when tiering is switched on. It returns, and leads before anything
/// is uploaded.
#[test]
fn a_replica_joins_the_isr_only_with_all_records_that_await_their_upload() {
    let store = Store::new();
    let (mut cluster, topic, leader, follower) = with_a_later_follower(&store);
    cluster.stop(follower);
    wait_until(|| in_sync(&cluster, leader).len() == 2);
    let without_uploads = [
        ("remote.storage.enable", "true"),
        ("remote.log.copy.disable", "true"),
        ("local.retention.bytes", "-2"),
    ];
    alter(&mut cluster.broker(leader).connect(), &without_uploads);
    let start = recorded_start(cluster.broker(leader));
    assert!(start < 95);
    cluster.run(&[follower]);
    wait_until(|| in_sync(&cluster, leader).len() == 3);

    let mut request = AlterPartitionReassignmentsRequest::default();
    request.topics.push(ReassignableTopic {
        name: "orders",
        partitions: vec![ReassignablePartition {
            partition_index: 0,
            replicas: Some(vec![follower]),
        }],
    });
    let mut kafka = KafkaClient::connect(cluster.broker(leader).kafka());
    wait_until(|| {
        kafka.ask(KafkaApi::AlterPartitionReassignments, 0, &request);
        in_sync(&cluster, follower) == [follower]
    });
    leader_among(&cluster, &[follower]);
    assert_reads(&mut cluster.broker(follower).connect(), topic, start..100);
}

/// Scenario: that follower leaves an ISR of the minimum size. It stays electable, and so is never
/// copied again.
#[test]
fn a_remote_log_waits_for_the_start_of_an_eligible_replica() {
    let store = Store::new();
    let (mut cluster, _, leader, follower) = with_a_later_follower(&store);
    alter(
        &mut cluster.broker(leader).connect(),
        &[("min.insync.replicas", "3")],
    );
    cluster.stop(follower);
    wait_until(|| in_sync(&cluster, leader).len() == 2);
    alter(
        &mut cluster.broker(leader).connect(),
        &[("remote.storage.enable", "true")],
    );
    let finding = format!("wait for broker {follower}");
    wait_until(|| cluster.broker(leader).health().body.contains(&finding));
    cluster.run(&[follower]);
    wait_until(|| listed(cluster.broker(leader), "orders", -2) == 95);
}

/// Scenario: all nodes return to a backup. The takeover gives a running leader a new epoch.
#[test]
fn a_cluster_that_returns_to_a_backup_takes_over_and_goes_on_replicating() {
    let (store, all) = (Store::new(), [1, 2, 3]);
    let mut cluster = Cluster::replicated(3, &store.settings(""));
    wait_until(|| cluster.broker(1).connect().metadata(None).brokers.len() == 3);
    let topic = (cluster.broker(1).connect()).create_topic(tiered("orders", 1));
    let upload = |cluster: &Cluster, from: i64| {
        wait_until(|| in_sync(cluster, 1).len() == 3);
        // After a restart or a takeover, the leader and its epoch may still change.
        let leader = || cluster.broker(leader_among(cluster, &all));
        let mut connection = leader().connect();
        for batch in (from..from + 100).map(|offset| padded_idempotent_batch(offset, 1000)) {
            wait_until(|| {
                let error = connection.produce(topic, 0, &batch).error;
                if error != ErrorCode::None {
                    assert!(error.is_retriable(), "{error:?}");
                    connection = leader().connect();
                }
                error == ErrorCode::None
            });
        }
        wait_until(|| listed(leader(), "orders", EARLIEST_LOCAL) >= from + 30);
        assert_reads(&mut leader().connect(), topic, 0..from + 100);
    };
    let backups = tempfile::tempdir().unwrap();
    let backup = |id: i32| backups.path().join(id.to_string());
    upload(&cluster, 0);
    for id in all {
        cluster.kill(id);
        copy_folder(&cluster.data_dir(id), &backup(id));
    }
    cluster.run(&all);
    upload(&cluster, 100);
    for id in all {
        cluster.kill(id);
        cluster.wipe(id);
        copy_folder(&backup(id), &cluster.data_dir(id));
    }
    cluster.run(&all);
    let all_say =
        |text: &str| (all.iter()).all(|id| cluster.broker(*id).health().body.contains(text));
    wait_until(|| all_say("another cluster"));
    let epoch =
        |id: i32| cluster.broker(id).connect().metadata(None).topics[0].partitions[0].leader_epoch;
    take_over(cluster.broker(1));
    wait_until(|| all_say("\"ok\"") && all.iter().all(|id| epoch(*id) == epoch(1)));
    upload(&cluster, 100);
}
