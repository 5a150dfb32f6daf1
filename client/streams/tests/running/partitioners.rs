//! Topics whose keys are not placed by murmur2.

use corelog_client::{Consumer, ProducerRecord, TopicPartition};
use corelog_streams::StreamPartitioner::{Crc32, Murmur2};
use corelog_streams::{
    PartitionIndex, QueryError, Repartition, StreamPartitioner, Streams, StreamsBuilder, Text,
    Topology,
};

use super::harness::{Cluster, TIMEOUT, assert_mentions, failure, start, until, until_running};
use super::warnings::Warnings;

const PARTITIONS: usize = 3;
const KEYS: usize = 30;

/// Each key `c0`, `c1`, … has itself as its value, under the key `prefix` + `c0`, …
async fn write(cluster: &Cluster, topic: &str, prefix: &str, partitioner: &StreamPartitioner) {
    let sent = (0..KEYS).map(async |it| {
        let (key, value) = (format!("{prefix}c{it}"), format!("c{it}"));
        let partition = partitioner.partition(key.as_bytes(), PARTITIONS);
        let record = ProducerRecord::to(topic).key(&key).value(&value);
        cluster.send(record.partition(partition)).await;
    });
    futures_util::future::join_all(sent).await;
}

async fn cluster_with(topics: &[&str]) -> Cluster {
    let topics = Vec::from_iter(topics.iter().map(|it| (*it, PARTITIONS as i32)));
    Cluster::with_topics(&topics).await
}

async fn until_processed(streams: &Streams, records: usize) {
    let processed = || {
        streams
            .metrics()
            .tasks
            .iter()
            .map(|it| it.processed)
            .sum::<u64>()
    };
    until(async || processed() >= records as u64).await;
}

fn misplaced(streams: &Streams) -> u64 {
    let tasks = streams.metrics().tasks;
    tasks.iter().map(|it| it.misplaced_keys).sum()
}

fn enriching(declare: impl FnOnce(&StreamsBuilder)) -> Topology {
    let builder = StreamsBuilder::new();
    declare(&builder);
    let customers = builder.table::<String, String>("customers", Text, "names");
    builder
        .stream::<String, String>("orders", Text)
        .map(|order, customer| (customer, order))
        .repartition("by-customer")
        .join_table(&customers, |_, order, _| order)
        .to("out", Text);
    builder.build().unwrap()
}

#[tokio::test]
async fn joins_sinks_and_queries_follow_the_declared_partitioners() {
    let cluster = cluster_with(&["customers", "orders", "out"]).await;
    let by_digit = StreamPartitioner::custom("digit", |key, _| usize::from(key[1]));
    write(&cluster, "customers", "", &Crc32).await;
    write(&cluster, "orders", "o", &Murmur2).await;
    let topology = enriching(|builder| {
        builder.set_partitioner("customers", Crc32);
        builder.set_partitioner("out", by_digit.clone());
    });
    let streams = start(&topology, &cluster.config("a")).await;

    let config = (cluster.connection.clone())
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "earliest");
    let mut consumer = Consumer::new(&config).await.unwrap();
    let out = [0, 1, 2].map(|it| TopicPartition::new("out", PartitionIndex::new(it)));
    consumer.assign(&out).await.unwrap();
    let mut joined = 0;
    while joined < KEYS {
        let polled = consumer.poll(TIMEOUT).await.unwrap();
        assert!(!polled.is_empty(), "only {joined} orders were joined");
        for record in polled {
            let expected = by_digit.partition(&record.key.unwrap(), PARTITIONS);
            assert_eq!(record.partition, expected);
            joined += 1;
        }
    }
    let names = streams.store::<String, String>("names").unwrap();
    for key in (0..KEYS).map(|it| format!("c{it}")) {
        assert_eq!(names.get(&key).await.unwrap(), Some(key));
    }
    assert_eq!(names.get(&"absent".to_owned()).await.unwrap(), None);
    assert_eq!(misplaced(&streams), 0);
}

#[tokio::test]
async fn a_foreign_key_join_follows_the_partitioner_of_each_table() {
    let cluster = cluster_with(&["customers", "orders"]).await;
    write(&cluster, "customers", "", &Crc32).await;
    let by_digit = StreamPartitioner::custom("digit", |key, _| usize::from(key[2]));
    write(&cluster, "orders", "o", &by_digit).await;
    let builder = StreamsBuilder::new();
    builder.set_partitioner("customers", Crc32);
    builder.set_partitioner("orders", by_digit);
    let table = |name| builder.table::<String, String>(name, Text, name);
    let customer_of = |_: &String, it: &String| Some(it.clone());
    table("orders").join_on(table("customers"), "joined", customer_of, |_, _, it| {
        it.clone()
    });
    let streams = start(&builder.build().unwrap(), &cluster.config("a")).await;
    until_running(&streams, 2 * PARTITIONS).await;
    let joined = streams.store::<String, String>("joined").unwrap();
    for it in 0..KEYS {
        let (order, customer) = (format!("oc{it}"), Some(format!("c{it}")));
        until(async || joined.get(&order).await.unwrap() == customer).await;
    }
    assert_eq!(misplaced(&streams), 0);
}

#[tokio::test]
async fn misplaced_keys_are_reported_also_after_a_restart_and_their_state_is_not_reused() {
    let cluster = cluster_with(&["customers", "orders", "out"]).await;
    write(&cluster, "customers", "", &Crc32).await;
    let (warnings, config) = (Warnings::record(), cluster.config("a"));
    let streams = start(&enriching(|_| ()), &config).await;
    let remedy = "set_partitioner";
    let parts = ["topic customers", "app-by-customer-repartition", remedy];
    warnings.until_one_mentions(&parts).await;
    until_processed(&streams, KEYS).await;
    let keys = Vec::from_iter((0..KEYS).map(|it| format!("c{it}")));
    let differs = |key: &&String| {
        Crc32.partition(key.as_bytes(), PARTITIONS) != Murmur2.partition(key.as_bytes(), PARTITIONS)
    };
    let elsewhere = Vec::from_iter(keys.iter().filter(differs));
    assert_eq!(misplaced(&streams), elsewhere.len() as u64);
    streams.close(TIMEOUT).await.unwrap();

    let streams = start(&enriching(|_| ()), &config).await;
    warnings.until_one_mentions(&["store names", remedy]).await;
    until_running(&streams, 2 * PARTITIONS).await;
    let names = streams.store::<String, String>("names").unwrap();
    let error = names.get(elsewhere[0]).await.unwrap_err();
    assert!(matches!(error, QueryError::WrongPartitioner { .. }));
    let found = names.with_partitioner(Crc32).get(elsewhere[0]).await;
    assert_eq!(found.unwrap().as_ref(), Some(elsewhere[0]));
    streams.close(TIMEOUT).await.unwrap();

    let declared = enriching(|builder| builder.set_partitioner("customers", Crc32));
    let message = failure(&declared, &config).await;
    assert_mentions(&message, &["partitioner", "corelog streams reset"]);
}

#[tokio::test]
async fn undeclared_sources_are_reported_only_if_they_disagree() {
    let cluster = cluster_with(&["left", "right", "out"]).await;
    write(&cluster, "left", "", &Crc32).await;
    write(&cluster, "right", "", &Crc32).await;
    let builder = StreamsBuilder::new();
    let right = builder.table::<String, String>("right", Text, "right");
    let left = builder.stream::<String, String>("left", Text);
    left.join_table(&right, |_, it, _| it).to("out", Text);
    let streams = start(&builder.build().unwrap(), &cluster.config("a")).await;
    until_processed(&streams, 2 * KEYS).await;
    assert_eq!(misplaced(&streams), 0);
    write(&cluster, "left", "", &Murmur2).await;
    until(async || misplaced(&streams) > 0).await;
}

#[test]
fn partitioners_that_cannot_be_meant_are_refused() {
    let refusal = |declared: &str| {
        let builder = StreamsBuilder::new();
        builder.set_partitioner(declared, Crc32);
        let customers = builder.table::<String, String>("customers", Text, "names");
        builder
            .stream::<String, String>("orders", Text)
            .repartition(Repartition::named("moved").partitioner(Murmur2))
            .join_table(&customers, |_, order, _| order)
            .to("out", Text);
        builder.build().err().map(|it| it.to_string())
    };
    assert_eq!(refusal("orders"), None);
    assert_mentions(
        &refusal("customers").unwrap(),
        &["Crc32", "moved", "Murmur2"],
    );
    assert_mentions(
        &refusal("costumers").unwrap(),
        &["costumers", "neither read"],
    );
}
