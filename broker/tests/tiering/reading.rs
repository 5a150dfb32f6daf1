//! Clients see one log, wherever its records are.

use std::fs;
use std::time::Duration;

use corelog_client::{
    Admin, ClientConfig, Consumer, PartitionIndex, Producer, ProducerRecord, TopicPartition,
};
use corelog_protocol::kafka::messages::fetch::{FetchPartition, FetchTopic};
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
use corelog_protocol::kafka::{KafkaApi, Records};
use corelog_protocol::native::{RemotePartition, RestoreTopicRequest};
use corelog_protocol::{ErrorCode, LeaderEpoch, Offset};
use tempfile::TempDir;

use super::fixture::*;
use crate::harness::{BrokerProcess, Connect, NewTopicBuilder, eventually, values_in};
use crate::kafka::KafkaClient;

#[test]
fn records_that_left_the_disk_are_read_and_found_also_after_a_crash() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start_with(dir.path(), 2, SETTINGS);
    let mut connection = broker.connect();
    let topic = connection.create_topic(tiered("orders", 1));
    fill(&mut connection, topic, 0..200);
    wait_for_local_start(&broker, "orders", 150);
    let segments = dir.path().join("data/data/orders-0");
    wait_until(|| !segments.join("00000000000000000000.log").exists());
    assert!(files_in(&dir.path().join("data/remote")).len() > 1);
    broker.kill();

    let broker = BrokerProcess::start_with(dir.path(), 2, SETTINGS);
    for shard in 0..2 {
        assert_reads(&mut broker.connect_to_shard(shard), topic, 0..200);
    }
    let produced = broker.connect().produce(topic, 0, &batch_at(200, 1000));
    assert_eq!(produced.log_start_offset, Offset::ZERO);
    assert_eq!(broker.connect().log_start(topic, 0), Offset::ZERO);
    assert_eq!(
        broker.metrics().total("corelog_partition_log_start_offset"),
        0.0
    );

    let list = |timestamp| listed(&broker, "orders", timestamp);
    wait_until(|| list(EARLIEST_PENDING_UPLOAD) == 190);
    assert_eq!((list(LATEST_TIERED), list(LARGEST_TIMESTAMP)), (189, 200));
    for offset in [0, 7, 19, 149, 195] {
        assert_eq!(list(FIRST_TIME + offset), offset);
    }
    assert_eq!(list(FIRST_TIME + 201), -1);
    broker.stop_cleanly();
}

#[test]
fn a_log_larger_than_the_memory_for_it_is_read_ahead_through_kafkas_protocol() {
    const RECORDS: i64 = 80;
    const RECORD_BYTES: usize = 300_000;
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let settings = store.settings("remote.log.memory.bytes = \"16 MiB\"");
    let broker = BrokerProcess::start_with(dir.path(), 1, &settings);
    let mut connection = broker.connect();
    let large = NewTopicBuilder::new("large", 1)
        .config("remote.storage.enable", "true")
        .config("segment.bytes", "5 MiB")
        .config("local.retention.ms", "0")
        .config("retention.ms", "-1");
    let topic = connection.create_topic(large);
    for offset in 0..RECORDS {
        let response = connection.produce(topic, 0, &batch_at(offset, RECORD_BYTES));
        assert_eq!(response.error, ErrorCode::None);
    }
    wait_for_local_start(&broker, "large", RECORDS);

    let (mut client, mut next) = (KafkaClient::connect(broker.kafka()), 0);
    while next < RECORDS {
        let partitions = vec![FetchPartition {
            fetch_offset: next,
            last_fetched_epoch: if next > 0 { 0 } else { -1 },
            partition_max_bytes: 1 << 20,
            ..Default::default()
        }];
        let request = FetchRequest {
            min_bytes: 1,
            max_wait_ms: 600_000,
            topics: vec![FetchTopic {
                topic: "large",
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        let response: FetchResponse<'_> = client.call(KafkaApi::Fetch, 12, &request);
        let fetched = &response.responses[0].partitions[0];
        assert_eq!((fetched.error_code, fetched.log_start_offset), (0, 0));
        let Records::Here(batches @ [_, ..]) = fetched.records else {
            panic!("no records at {next}");
        };
        for (offset, value) in values_in(batches) {
            assert_eq!(
                (offset.get(), value[..9].trim_end()),
                (next, &*next.to_string())
            );
            next += 1;
        }
    }
    let metrics = broker.metrics();
    assert!(metrics.total("corelog_remote_read_memory_bytes") <= f64::from(8 << 20));
    let downloads = metrics.total("corelog_remote_fetch_bytes_total") / RECORD_BYTES as f64;
    assert!(
        downloads < 1.2 * RECORDS as f64,
        "what is read ahead is served: {downloads}"
    );
}

/// Scenario: the abort marker lies in a later object than the records that it aborts.
#[tokio::test(flavor = "multi_thread")]
async fn a_committed_reader_gets_no_aborted_record_from_the_store() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let settings = store.settings("remote.log.memory.bytes = \"16 MiB\"");
    let broker = BrokerProcess::start_with(dir.path(), 1, &settings);
    let ledger = NewTopicBuilder::new("ledger", 1)
        .config("remote.storage.enable", "true")
        .config("local.retention.ms", "0");
    broker.connect().create_topic(ledger);
    let config = || ClientConfig::new().set("bootstrap.servers", broker.native().to_string());
    let producer = config().set("transactional.id", "writer");
    let producer = Producer::new(&producer.set("compression.type", "none"))
        .await
        .unwrap();
    let aborted = "a".repeat(500_000);
    for (values, commits) in [
        (vec!["first"], true),
        (vec![&*aborted; 6], false),
        (vec!["last"], true),
    ] {
        producer.begin().unwrap();
        for value in values {
            let sent = producer
                .send(ProducerRecord::to("ledger").value(value))
                .await;
            sent.unwrap().await.unwrap();
        }
        match commits {
            true => producer.commit().await.unwrap(),
            false => producer.abort().await.unwrap(),
        }
    }
    wait_for_local_start(&broker, "ledger", 11);
    assert!(
        store
            .objects()
            .iter()
            .any(|it| (3..8).contains(&offsets_of(it).end))
    );

    for (isolation, expected) in [
        ("read_committed", &[0, 9][..]),
        ("read_uncommitted", &[0, 2, 3, 4, 5, 6, 7, 9]),
    ] {
        let config = config().set("isolation.level", isolation);
        let mut consumer = Consumer::new(&config.set("auto.offset.reset", "earliest"))
            .await
            .unwrap();
        let partition = TopicPartition::new("ledger", PartitionIndex::new(0));
        consumer.assign(&[partition]).await.unwrap();
        let mut offsets = Vec::new();
        eventually("the last record", async || {
            let polled = consumer.poll(Duration::from_millis(20)).await.unwrap();
            offsets.extend(polled.into_iter().map(|it| it.offset.get()));
            offsets.last() == Some(&9)
        })
        .await;
        assert_eq!(offsets, expected, "{isolation}");
    }
}

#[test]
fn records_of_the_active_segment_are_uploaded_after_the_longest_lag() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let settings = store
        .settings("")
        .replace("max.lag.ms = -1", "max.lag.ms = 50");
    let broker = BrokerProcess::start_with(dir.path(), 1, &settings);
    let mut connection = broker.connect();
    let topic = connection.create_topic(tiered("orders", 1));
    for offsets in [0..3, 3..5] {
        fill(&mut connection, topic, offsets.clone());
        wait_until(|| listed(&broker, "orders", LATEST_TIERED) == offsets.end - 1);
    }
    assert_eq!(listed(&broker, "orders", EARLIEST_LOCAL), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_topic_is_read_from_its_objects_and_goes_on_at_their_end() {
    let (dir, store) = (TempDir::new().unwrap(), Store::new());
    let broker = BrokerProcess::start_with(dir.path(), 1, &store.settings(""));
    let mut connection = broker.connect();
    let original = connection.create_topic(tiered("orders", 1));
    fill(&mut connection, original, 0..60);
    wait_until(|| listed(&broker, "orders", LATEST_TIERED) == 56);
    let objects = store.objects();
    let from = objects[0].parent().unwrap().parent().unwrap();
    let to = from.with_file_name("copy.0000000000000007");
    fs::create_dir_all(to.join("0")).unwrap();
    for object in &objects {
        fs::copy(object, to.join("0").join(object.file_name().unwrap())).unwrap();
    }
    let file = fs::read_to_string(from.join("topic.json")).unwrap();
    let file = file.replace(
        from.extension().unwrap().to_str().unwrap(),
        "0000000000000007",
    );
    // A restore learns the topic's id only afterwards.
    let (_, id) = file.split_once("\"topic_id\":\"").unwrap();
    let file = file.replace(
        id.split_once('"').unwrap().0,
        &corelog_protocol::TopicId::ZERO.to_string(),
    );
    fs::write(
        to.join("topic.json"),
        file.replace("\"orders\"", "\"copy\""),
    )
    .unwrap();

    let mut partition = RemotePartition::default();
    (partition.start_offset, partition.end_offset) = (Offset::new(4), Offset::new(57));
    let mut request = RestoreTopicRequest::default();
    request.topic = tiered("copy", 1).build();
    (request.log_id, request.leader_epoch) = (7, LeaderEpoch::new(3));
    request.partitions = vec![partition];
    let config = ClientConfig::new().set("bootstrap.servers", broker.native().to_string());
    let admin = Admin::new(&config).await.unwrap();
    let copy = admin.restore_topic(&request).await.unwrap();
    let logs = admin.describe_remote_logs(&["copy"]).await.unwrap();
    assert_eq!(logs.topics[0].partitions, [partition]);
    fill(&mut connection, copy, 57..150);
    wait_for_local_start(&broker, "copy", 90);
    assert_eq!(connection.log_start(copy, 0), Offset::new(4));
    assert_reads(&mut connection, copy, 4..150);
}
