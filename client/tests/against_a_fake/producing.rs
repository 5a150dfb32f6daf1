//! Producer batching, partitioning and delivery.

use std::time::Duration;

use corelog_client::{
    Deliveries, Delivery, DeliveryLatency, Offset, PartitionIndex, ProduceError, Producer,
    ProducerRecord, RecordMetadata, ShardId, Timestamp,
};
use corelog_protocol::partition_for_key;
use futures_util::future::try_join_all;

use crate::async_consumers::single_threaded;
use crate::fake::FakeBroker;
use crate::log::Topic;

/// A broker with this many partitions of `orders`, and its producer.
pub(crate) async fn start(partitions: i32, settings: &[(&str, &str)]) -> (FakeBroker, Producer) {
    let broker = FakeBroker::start(&[("orders", partitions)]).await;
    let producer = producer_with(&broker, settings).await;
    (broker, producer)
}

pub(crate) async fn producer_with(broker: &FakeBroker, settings: &[(&str, &str)]) -> Producer {
    let mut config = broker.config();
    for (name, value) in settings {
        config = config.set(*name, value);
    }
    Producer::new(&config).await.unwrap()
}

/// An empty record for this partition of `orders`.
pub(crate) fn to<'a>(partition: i32) -> ProducerRecord<'a> {
    ProducerRecord::to("orders").partition(PartitionIndex::new(partition))
}

/// Sends the values to partition 0.
pub(crate) async fn send_all(producer: &Producer, values: &[String]) -> Vec<Delivery> {
    send_as(producer, to(0), values).await
}

/// Sends `record` once with each of the values.
async fn send_as(
    producer: &Producer,
    record: ProducerRecord<'_>,
    values: &[String],
) -> Vec<Delivery> {
    let mut deliveries = Vec::new();
    for value in values {
        deliveries.push(producer.send(record.value(value)).await.unwrap());
    }
    deliveries
}

/// Sends the values to partition 0, and waits for their acknowledgements.
pub(crate) async fn write_all(
    producer: &Producer,
    values: &[String],
) -> Result<Vec<RecordMetadata>, ProduceError> {
    try_join_all(send_all(producer, values).await).await
}

pub(crate) fn numbered(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("value {number}")).collect()
}

pub(crate) fn offsets(acknowledged: &[RecordMetadata]) -> Vec<i64> {
    acknowledged
        .iter()
        .map(|record| record.offset.unwrap().get())
        .collect()
}

#[tokio::test]
async fn every_record_is_acknowledged_with_its_own_offset_and_in_order() {
    let (broker, producer) = start(1, &[("batch.size", "1000")]).await;
    let values = numbered(500);
    let acknowledged = write_all(&producer, &values).await.unwrap();
    assert_eq!(offsets(&acknowledged), (0..500).collect::<Vec<i64>>());
    assert_eq!(broker.values("orders", 0), values);
    let metrics = producer.metrics();
    assert_eq!(
        (metrics.records, metrics.errors, metrics.retries),
        (500, 0, 0)
    );
    assert!(
        metrics.batches > 5,
        "batch.size ended {} batches",
        metrics.batches
    );
    assert_eq!(metrics.buffered_bytes, 0, "memory is given back");
}

#[tokio::test]
async fn records_of_one_key_go_to_kafkas_partition_over_the_owning_cores_connection() {
    let (broker, producer) = start(8, &[]).await;
    let mut deliveries = Vec::new();
    for number in 0..200 {
        let key = format!("key {}", number % 20);
        let record = ProducerRecord::to("orders").key(&key).value("v");
        let delivery = producer.send(record).await.unwrap();
        assert_eq!(
            delivery.partition().partition,
            partition_for_key(key.as_bytes(), 8)
        );
        deliveries.push(delivery);
    }
    try_join_all(deliveries).await.unwrap();
    let state = broker.state();
    assert_eq!(state.seen.misrouted, 0);
    for shard in 0..2 {
        let dialled = state.seen.hellos.iter();
        let wanted = Some(ShardId::new(shard));
        assert_eq!(
            dialled.filter(|hello| **hello == wanted).count(),
            1,
            "one connection to shard {shard}"
        );
    }
}

#[tokio::test]
async fn records_without_a_key_stick_to_a_partition_per_batch_and_reach_all() {
    let (broker, producer) = start(4, &[("batch.size", "500")]).await;
    let deliveries = send_as(&producer, ProducerRecord::to("orders"), &numbered(2000)).await;
    let changes = deliveries
        .windows(2)
        .filter(|pair| pair[0].partition() != pair[1].partition())
        .count();
    try_join_all(deliveries).await.unwrap();
    assert!(
        changes < 200,
        "{changes} changes of partition in 2000 records"
    );
    for partition in 0..4 {
        assert!(
            broker.values("orders", partition).len() > 100,
            "partition {partition} got {}",
            broker.values("orders", partition).len()
        );
    }
}

#[tokio::test]
async fn round_robin_spreads_single_records() {
    let (broker, producer) = start(4, &[("partitioner", "round_robin")]).await;
    let deliveries = send_as(&producer, ProducerRecord::to("orders"), &numbered(40)).await;
    try_join_all(deliveries).await.unwrap();
    for partition in 0..4 {
        assert_eq!(broker.values("orders", partition).len(), 10);
    }
}

#[tokio::test]
async fn round_robin_leaves_out_nobody_while_records_wait_for_memory() {
    let settings = [
        ("partitioner", "round_robin"),
        ("buffer.memory", "32768"),
        ("batch.size", "1024"),
    ];
    let (broker, producer) = start(4, &settings).await;
    let values = vec!["x".repeat(900); 400];
    let deliveries = send_as(&producer, ProducerRecord::to("orders"), &values).await;
    try_join_all(deliveries).await.unwrap();
    for partition in 0..4 {
        assert_eq!(broker.values("orders", partition).len(), 100);
    }
}

#[tokio::test]
async fn a_custom_partitioner_places_what_names_no_partition() {
    let broker = FakeBroker::start(&[("orders", 4)]).await;
    let producer = Producer::with_partitioner(&broker.config(), |record, partitions| {
        assert_eq!(partitions, 4);
        let key = std::str::from_utf8(record.key.unwrap()).unwrap();
        PartitionIndex::new(key.parse().unwrap())
    })
    .await
    .unwrap();
    for (key, partition) in [("3", 3), ("0", 0)] {
        let record = ProducerRecord::to("orders").key(key).value(key);
        producer.send(record).await.unwrap().await.unwrap();
        assert_eq!(broker.values("orders", partition), [key]);
    }
    let named = to(1).value("named");
    producer.send(named).await.unwrap().await.unwrap();
    assert_eq!(broker.values("orders", 1), ["named"]);
    let beyond = producer.send(ProducerRecord::to("orders").key("4")).await;
    assert!(matches!(
        beyond,
        Err(ProduceError::NoSuchPartition { partitions: 4, .. })
    ));
}

#[tokio::test]
async fn an_owning_record_is_sent_as_a_borrowing_one() {
    let (broker, producer) = start(1, &[]).await;
    // The first waits for the topic's metadata, the second does not.
    for number in 0..2 {
        let record = ProducerRecord::to("orders")
            .key(vec![number])
            .value(format!("order {number}"));
        producer.send(record).await.unwrap().await.unwrap();
    }
    let kept = ProducerRecord::to("orders").value(String::from("kept"));
    let sending = tokio::spawn(async move { producer.send(kept).await.unwrap().await });
    sending.await.unwrap().unwrap();
    assert_eq!(broker.values("orders", 0), ["order 0", "order 1", "kept"]);
}

#[tokio::test]
async fn latencies_are_those_of_what_was_acknowledged() {
    let (_broker, producer) = start(1, &[("linger.ms", "20")]).await;
    assert_eq!(producer.metrics().latency, DeliveryLatency::default());
    let start = std::time::Instant::now();
    let record = ProducerRecord::to("orders").value("v");
    producer.send(record).await.unwrap().await.unwrap();
    let latency = producer.metrics().latency;
    assert!(latency.p50 >= Duration::from_millis(19), "{latency}");
    assert!(latency.max <= start.elapsed() * 2, "{latency}");
}

#[tokio::test]
async fn a_full_memory_makes_send_wait_and_then_fail() {
    let broker = FakeBroker::start(&[("orders", 1)]).await;
    broker.change(|state| state.script.hold_produce = true);
    let settings = [
        ("buffer.memory", "32768"),
        ("batch.size", "8192"),
        ("max.block.ms", "50"),
    ];
    let producer = producer_with(&broker, &settings).await;
    let value = "x".repeat(7 << 10);
    let record = ProducerRecord::to("orders").value(&value);
    let mut deliveries = Vec::new();
    let error = loop {
        match producer.send(record).await {
            Ok(delivery) => deliveries.push(delivery),
            Err(error) => break error,
        }
    };
    assert!(
        matches!(error, ProduceError::BufferFull { limit: 32768, .. }),
        "{error}"
    );
    assert!(deliveries.len() >= 2, "{} records fitted", deliveries.len());
    broker.change(|state| state.script.hold_produce = false);
    let sent = deliveries.len();
    assert_eq!(try_join_all(deliveries).await.unwrap().len(), sent);
    producer.send(record).await.unwrap().await.unwrap();
}

#[tokio::test]
async fn batches_that_wait_for_the_same_partition_go_in_one_request() {
    let (broker, producer) = start(1, &[("batch.size", "200"), ("linger.ms", "0")]).await;
    broker.change(|state| state.script.hold_produce = true);
    // Behind the first request of all none is sent before its answer.
    let first = send_all(&producer, &numbered(1)).await;
    broker.until(|state| state.seen.produce_waiting == 1).await;
    let values = numbered(200);
    let deliveries = send_all(&producer, &values).await;
    broker.change(|state| state.script.hold_produce = false);
    try_join_all(first).await.unwrap();
    let acknowledged = try_join_all(deliveries).await.unwrap();
    assert_eq!(offsets(&acknowledged), (1..201).collect::<Vec<i64>>());
    assert_eq!(broker.values("orders", 0)[1..], values);
    // One for the first batch, one for those that waited, and one for what was still being filled.
    assert!(broker.state().seen.produce_requests <= 3);
    assert!(producer.metrics().batches > 10);
}

#[tokio::test]
async fn no_more_requests_are_under_way_than_allowed() {
    let settings = [
        ("max.in.flight.requests.per.connection", "3"),
        ("batch.size", "200"),
    ];
    let (broker, producer) = start(1, &settings).await;
    // Behind the first batch of all none is sent before the answer.
    write_all(&producer, &numbered(1)).await.unwrap();
    broker.change(|state| state.script.hold_produce = true);
    let values = numbered(200);
    let deliveries = send_all(&producer, &values).await;
    broker.until(|state| state.seen.produce_waiting >= 3).await;
    broker.change(|state| state.script.hold_produce = false);
    try_join_all(deliveries).await.unwrap();
    assert_eq!(broker.state().seen.most_produce_waiting, 3);
}

#[tokio::test]
async fn what_try_send_did_not_take_is_for_send() {
    let (broker, producer) = start(1, &[("batch.size", "100000")]).await;
    let values = numbered(500);
    let mut deliveries = Vec::new();
    let mut not_taken = Vec::new();
    for (number, value) in values.iter().enumerate() {
        let record = ProducerRecord::to("orders").value(value);
        deliveries.push(match producer.try_send(&record) {
            Some(delivery) => delivery,
            None => {
                not_taken.push(number);
                producer.send(record).await.unwrap()
            }
        });
    }
    assert_eq!(not_taken, [0], "nothing was known of the topic");
    let acknowledged = try_join_all(deliveries).await.unwrap();
    assert_eq!(offsets(&acknowledged), (0..500).collect::<Vec<i64>>());
    assert_eq!(broker.values("orders", 0), values);
    producer.close(Duration::from_secs(10)).await.unwrap();
    let late = ProducerRecord::to("orders").value("late");
    assert!(producer.try_send(&late).is_none());
    let rejected = producer.send(late).await.unwrap_err();
    assert!(matches!(rejected, ProduceError::Closed), "{rejected}");
}

/// Keyed records, records for a partition, and others, some of them larger than what is left of a batch.
#[tokio::test]
async fn records_sent_together_go_where_each_alone_would_go() {
    const PARTITIONS: i32 = 4;
    let (broker, producer) = start(PARTITIONS, &[("batch.size", "1000")]).await;
    let values: Vec<String> = (0..3000)
        .map(|number| format!("{number} {}", "x".repeat(number * 37 % 400)))
        .collect();
    let keys: Vec<String> = (0..7).map(|key| format!("key {key}")).collect();
    let records: Vec<_> = (0..values.len())
        .map(|number| {
            let record = ProducerRecord::to("orders").value(&values[number]);
            match number / 5 % 3 {
                0 => record,
                1 => record.partition(PartitionIndex::new(number as i32 % PARTITIONS)),
                _ => record.key(&keys[number % keys.len()]),
            }
        })
        .collect();
    let (mut deliveries, mut left) = (Deliveries::new(), &records[..]);
    while let Some(next) = left.first() {
        let taken = producer.try_send_all(left, &mut deliveries);
        if taken == 0 {
            deliveries.push(producer.send(*next).await.unwrap());
        }
        left = &left[taken.max(1)..];
    }
    assert_eq!(deliveries.len(), values.len());
    let mut acknowledged = 0;
    while let Some(settled) = deliveries.next().await {
        settled.result.unwrap();
        acknowledged += settled.records;
    }
    assert_eq!(acknowledged, values.len());
    let mut found = 0;
    for partition in 0..PARTITIONS {
        let mut last = None;
        for value in broker.values("orders", partition as usize) {
            let number: usize = value.split(' ').next().unwrap().parse().unwrap();
            assert!(last < Some(number), "in the order of sending");
            assert_eq!(value, values[number]);
            (last, found) = (Some(number), found + 1);
            let record = &records[number];
            let wanted = record
                .partition
                .or_else(|| record.key.map(|key| partition_for_key(key, PARTITIONS)));
            assert!(wanted.is_none_or(|wanted| wanted.get() == partition));
        }
    }
    assert_eq!(found, values.len());
}

/// A program that lets the producer's tasks run, and asks no more than that of them.
#[tokio::test]
async fn try_send_alone_fills_batch_after_batch() {
    let (broker, producer) = start(1, &[("batch.size", "1000")]).await;
    producer.partitions_for("orders").await.unwrap();
    let values = numbered(500);
    let mut deliveries = Vec::new();
    for value in &values {
        let record = ProducerRecord::to("orders").value(value);
        let delivery = loop {
            match producer.try_send(&record) {
                Some(delivery) => break delivery,
                None => tokio::task::yield_now().await,
            }
        };
        deliveries.push(delivery);
    }
    try_join_all(deliveries).await.unwrap();
    assert_eq!(broker.values("orders", 0), values);
}

#[tokio::test]
async fn a_record_that_can_never_be_sent_is_rejected_at_once() {
    let (_broker, producer) = start(1, &[("max.request.size", "2000")]).await;
    let value = "x".repeat(2000);
    let error = producer
        .send(ProducerRecord::to("orders").value(&value))
        .await
        .unwrap_err();
    assert!(
        matches!(error, ProduceError::RecordTooLarge { setting: "max.request.size", limit: 2000, size } if size > 2000),
        "{error}"
    );
    let error = producer.send(to(1)).await.unwrap_err();
    assert!(
        matches!(error, ProduceError::NoSuchPartition { partitions: 1, .. }),
        "{error}"
    );
}

/// The cached metadata has not expired, but lacks the new partition.
#[tokio::test]
async fn a_partition_that_was_just_added_is_sent_to_at_once() {
    let (broker, producer) = start(1, &[]).await;
    producer.send(to(0)).await.unwrap().await.unwrap();
    broker.change(|state| assert!(state.topics.get_mut("orders").unwrap().grow(3)));
    let sent = producer.send(to(2)).await.unwrap().await.unwrap();
    assert_eq!(sent.partition, PartitionIndex::new(2));
    let error = producer.send(to(3)).await.unwrap_err();
    assert!(
        matches!(error, ProduceError::NoSuchPartition { partitions: 3, .. }),
        "{error}"
    );
}

#[tokio::test]
async fn an_unknown_topic_is_waited_for_and_then_named() {
    let broker = FakeBroker::start(&[]).await;
    let producer = producer_with(&broker, &[("max.block.ms", "60")]).await;
    let error = producer
        .send(ProducerRecord::to("orders").value("v"))
        .await
        .unwrap_err();
    assert!(
        matches!(&error, ProduceError::NoMetadata { topic, reason, .. }
            if topic == "orders" && reason.contains("UNKNOWN_TOPIC_OR_PARTITION")),
        "{error}"
    );
}

#[tokio::test]
async fn a_wrong_shard_is_left_after_the_first_hint() {
    let broker = FakeBroker::start(&[("orders", 2)]).await;
    broker.change(|state| state.script.all_on_shard_0 = true);
    let producer = producer_with(&broker, &[]).await;
    let record = to(1).value("v");
    producer.send(record).await.unwrap().await.unwrap();
    broker.change(|state| {
        assert_eq!(state.seen.misrouted, 1);
        state.script.all_on_shard_0 = false;
    });
    producer.send(record).await.unwrap().await.unwrap();
    assert_eq!(broker.state().seen.misrouted, 1);
}

#[tokio::test]
async fn acks_0_resolves_without_an_offset() {
    let (broker, producer) = start(1, &[("acks", "0")]).await;
    let sent = write_all(&producer, &numbered(3)).await.unwrap();
    assert!(sent.iter().all(|record| record.offset.is_none()));
    broker
        .until(|state| state.topics["orders"].partitions[0].end == Offset::new(3))
        .await;
}

#[tokio::test]
async fn acks_0_keeps_the_order_when_a_partition_moves_to_another_shard() {
    let broker = FakeBroker::start(&[("orders", 2)]).await;
    broker.change(|state| (state.script.all_on_shard_0, state.script.stall_shard_0) = (true, true));
    let producer = producer_with(&broker, &[("acks", "0"), ("metadata.max.age.ms", "100")]).await;
    let record = to(1);
    let first = producer.send(record.value("first")).await.unwrap();
    first.await.unwrap();
    broker.change(|state| state.script.all_on_shard_0 = false);
    broker.until_metadata_is_fresh().await;
    let second = producer.send(record.value("second")).await.unwrap();
    broker
        .until(|state| state.seen.hellos.contains(&Some(ShardId::new(1))))
        .await;
    broker.until_metadata_is_fresh().await;
    broker.change(|state| state.script.stall_shard_0 = false);
    second.await.unwrap();
    broker
        .until(|state| state.topics["orders"].partitions[1].end == Offset::new(2))
        .await;
    assert_eq!(broker.values("orders", 1), ["first", "second"]);
    assert_eq!(broker.state().seen.misrouted, 1);
}

#[tokio::test]
async fn every_codec_is_read_back() {
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let (broker, producer) = start(1, &[("compression.type", codec)]).await;
        write_all(&producer, &numbered(100)).await.unwrap();
        assert_eq!(broker.values("orders", 0), numbered(100), "{codec}");
    }
}

#[tokio::test]
async fn flush_does_not_wait_for_the_linger_and_close_rejects_what_comes_later() {
    let settings = [("linger.ms", "600000"), ("delivery.timeout.ms", "900000")];
    let (broker, producer) = start(1, &settings).await;
    let deliveries = send_all(&producer, &numbered(10)).await;
    producer.flush().await.unwrap();
    assert_eq!(broker.values("orders", 0).len(), 10);
    try_join_all(deliveries).await.unwrap();
    let late = send_all(&producer, &numbered(1)).await;
    producer.close(Duration::from_secs(10)).await.unwrap();
    try_join_all(late).await.unwrap();
    let error = producer
        .send(ProducerRecord::to("orders").value("v"))
        .await
        .unwrap_err();
    assert!(matches!(error, ProduceError::Closed), "{error}");
}

#[tokio::test]
async fn close_fails_what_is_not_acknowledged_in_time() {
    let broker = FakeBroker::start(&[("orders", 1)]).await;
    broker.change(|state| state.script.hold_produce = true);
    let producer = producer_with(&broker, &[]).await;
    let deliveries = send_all(&producer, &numbered(1)).await;
    let error = producer.close(Duration::from_millis(30)).await.unwrap_err();
    assert!(
        matches!(error, ProduceError::FlushTimeout { batches: 1, .. }),
        "{error}"
    );
    let error = try_join_all(deliveries).await.unwrap_err();
    assert!(matches!(error, ProduceError::Closed), "{error}");
}

#[tokio::test]
async fn a_records_own_time_is_kept() {
    let (broker, producer) = start(1, &[]).await;
    let record = ProducerRecord::to("orders").value("v");
    let record = record.timestamp(Timestamp::new(1234));
    let acknowledged = producer.send(record).await.unwrap().await.unwrap();
    assert_eq!(acknowledged.timestamp, Timestamp::new(1234));
    let state = broker.state();
    let records = state.topics["orders"].partitions[0].records();
    assert_eq!(records[0].1, Timestamp::new(1234));
}

#[tokio::test]
async fn a_caller_whose_runtime_ends_takes_none_of_the_producers_tasks_with_it() {
    let settings = [
        ("request.timeout.ms", "500"),
        ("delivery.timeout.ms", "2000"),
    ];
    let (broker, producer) = start(1, &settings).await;
    let caller = {
        let producer = producer.clone();
        // The first to send starts the task of the partition's node.
        tokio::task::spawn_blocking(move || {
            let runtime = single_threaded();
            drop(runtime.block_on(send_all(&producer, &numbered(1))));
        })
    };
    caller.await.unwrap();
    write_all(&producer, &numbered(1)).await.unwrap();
    assert_eq!(broker.values("orders", 0).len(), 2);
}

#[tokio::test]
async fn a_topic_that_was_made_again_with_fewer_partitions_has_no_others() {
    // The in-flight batch is rejected, or would have to be split.
    for max_batch_bytes in [None, Some(100)] {
        loses_partitions(max_batch_bytes).await;
    }
}

async fn loses_partitions(max_batch_bytes: Option<usize>) {
    let (broker, producer) = start(4, &[("metadata.max.age.ms", "100")]).await;
    let record = |partition| to(partition).value("v");
    producer.send(record(3)).await.unwrap().await.unwrap();
    broker.change(|state| state.script.hold_produce = true);
    let under_way = [
        producer.send(record(3)).await.unwrap(),
        producer.send(record(3)).await.unwrap(),
    ];
    broker.until(|state| state.seen.produce_waiting == 1).await;
    broker.change(|state| {
        state.topics.insert("orders".to_owned(), Topic::new(2));
    });
    broker.until_metadata_is_fresh().await;
    broker.change(|state| {
        state.script.hold_produce = false;
        state.script.max_batch_bytes = max_batch_bytes;
    });
    let has_gone = |error: ProduceError| {
        matches!(
            error,
            ProduceError::NoSuchPartition { partitions: 2, partition, .. } if partition.get() == 3
        )
    };
    for delivery in under_way {
        assert!(has_gone(delivery.await.unwrap_err()));
    }
    broker.change(|state| state.script.max_batch_bytes = None);
    assert!(has_gone(producer.send(record(3)).await.unwrap_err()));
    producer.send(record(1)).await.unwrap().await.unwrap();
    producer.flush().await.unwrap();
    assert_eq!(producer.metrics().buffered_bytes, 0);
    // Keys go where other producers send them.
    for key in ["a", "b", "c", "d", "e", "f"] {
        let record = ProducerRecord::to("orders").key(key).value(key);
        let written = producer.send(record).await.unwrap().await.unwrap();
        assert_eq!(written.partition, partition_for_key(key.as_bytes(), 2));
    }
}

#[tokio::test]
async fn nothing_overtakes_what_went_to_the_partitions_last_leader() {
    let broker = FakeBroker::start(&[("orders", 2)]).await;
    let config = broker
        .config()
        .set("enable.idempotence", false)
        .set("max.in.flight.requests.per.connection", 1)
        .set("linger.ms", 0)
        .set("metadata.max.age.ms", 100);
    broker.change(|state| {
        state.script.all_on_shard_0 = true;
        state.script.hold_produce = true;
    });
    let producer = Producer::new(&config).await.unwrap();
    let second = |value| to(1).value(value);
    let one = producer.send(second("one")).await.unwrap();
    broker.until(|state| state.seen.produce_waiting == 1).await;
    broker.change(|state| state.script.all_on_shard_0 = false);
    broker.until_metadata_is_fresh().await;
    let two = producer.send(second("two")).await.unwrap();
    broker.until_metadata_is_fresh().await;
    assert_eq!(broker.state().seen.most_produce_waiting, 1);
    broker.change(|state| state.script.hold_produce = false);
    one.await.unwrap();
    two.await.unwrap();
    assert_eq!(broker.values("orders", 1), ["one", "two"]);
}

#[tokio::test]
async fn a_topic_that_is_deleted_holds_up_no_other() {
    let broker = FakeBroker::start(&[("orders", 1), ("payments", 1)]).await;
    let settings = [
        ("linger.ms", "0"),
        ("request.timeout.ms", "200"),
        ("delivery.timeout.ms", "400"),
    ];
    let producer = producer_with(&broker, &settings).await;
    let order = ProducerRecord::to("orders").value("apples");
    let payment = ProducerRecord::to("payments").value("2");
    producer.send(order).await.unwrap().await.unwrap();
    broker.change(|state| {
        state.topics.remove("orders");
    });
    let lost = producer.send(order).await.unwrap();
    broker.until_metadata_is_fresh().await;
    let going_on = async {
        producer.send(payment).await.unwrap().await.unwrap();
        lost.await.unwrap_err()
    };
    let error = tokio::time::timeout(Duration::from_secs(20), going_on)
        .await
        .unwrap();
    assert!(
        matches!(error, ProduceError::DeliveryTimeout { .. }),
        "{error}"
    );
    // It may come back.
    broker.change(|state| {
        state.topics.insert("orders".to_owned(), Topic::new(1));
    });
    producer.send(order).await.unwrap().await.unwrap();
}

#[tokio::test]
async fn records_of_one_thread_reach_the_producer_and_the_topic_that_they_were_given_to() {
    let topics = [("orders", 1), ("bills", 1)];
    let brokers = [
        FakeBroker::start(&topics).await,
        FakeBroker::start(&topics).await,
    ];
    let mut producers = Vec::new();
    for broker in &brokers {
        producers.push(Producer::new(&broker.config()).await.unwrap());
    }
    let mut deliveries = Vec::new();
    // All in batches that are open already, and every record elsewhere than the one before.
    for round in 0..3 {
        for (number, producer) in producers.iter().enumerate() {
            for (topic, _) in topics {
                let value = format!("{topic} {number} {round}");
                let record = ProducerRecord::to(topic).value(&value);
                deliveries.push(producer.send(record).await.unwrap());
            }
        }
    }
    try_join_all(deliveries).await.unwrap();
    for (number, broker) in brokers.iter().enumerate() {
        for (topic, _) in topics {
            let expected: Vec<String> = (0..3)
                .map(|round| format!("{topic} {number} {round}"))
                .collect();
            assert_eq!(broker.values(topic, 0), expected);
        }
    }
}
