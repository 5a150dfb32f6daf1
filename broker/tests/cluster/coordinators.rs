//! Groups and transactions whose coordinators and partitions are on different brokers, also while
//! one is dead.

use std::collections::{BTreeMap, BTreeSet};

use corelog_client::{
    AdminError, Consumer, ErrorCode, GroupConsumer, Producer, ProducerRecord, TransactionFilter,
};
use corelog_protocol::native::{
    FindCoordinatorRequest, FindCoordinatorResponse, FindTransactionCoordinatorRequest,
    FindTransactionCoordinatorResponse,
};

use super::users::{ALL, Operator, POLL_INTERVAL, Traffic, config, partition, place, text};
use crate::harness::{Cluster, Connect, eventually, found};

pub(super) const PARTITIONS: usize = 6;

pub(super) const SETTINGS: &str = "
    group.consumer.heartbeat.interval.ms = 100
    group.consumer.min.heartbeat.interval.ms = 100
";

#[tokio::test(flavor = "multi_thread")]
async fn groups_live_on_every_broker_and_read_on_while_another_one_is_dead() {
    let mut cluster = Cluster::start(3, SETTINGS);
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", PARTITIONS).await;
    let groups = one_on_each_broker(|groups| {
        let request = FindCoordinatorRequest { groups };
        let response: FindCoordinatorResponse = cluster.broker(1).connect().ask(&request);
        let known = response
            .coordinators
            .into_iter()
            .filter(|it| !it.error.is_error());
        known.map(|it| (it.broker.get(), it.group)).collect()
    })
    .await;
    for group in groups.values() {
        let mut member = member_of(&cluster, group, "orders").await;
        assert_eq!(read(&mut member, 20 * PARTITIONS).await.len(), PARTITIONS);
        member.commit().await.unwrap();
        member.close().await.unwrap();
    }
    let listed = async || {
        let listed = operator.0.list_groups().await.unwrap().into_iter();
        listed.map(|it| it.group).collect::<BTreeSet<_>>()
    };
    assert_eq!(listed().await, groups.values().cloned().collect());

    cluster.kill(3);
    traffic.flows_without(&[3]).await;
    assert_eq!(
        listed().await,
        [groups[&1].clone(), groups[&2].clone()].into()
    );
    let mut member = member_of(&cluster, &groups[&1], "orders").await;
    let homes =
        |read: BTreeSet<usize>| BTreeSet::from_iter(read.into_iter().map(|it| traffic.homes[it]));
    assert_eq!(homes(read(&mut member, 20 * 4).await), [1, 2].into());
    member.commit().await.unwrap();

    cluster.run(&[3]);
    assert_eq!(homes(read(&mut member, 20 * 2).await), [3].into());
    let kept = operator.0.group_offsets(&groups[&3]).await.unwrap();
    let kept: Vec<i64> = kept.values().map(|it| it.offset.get()).collect();
    assert_eq!(kept, [20; PARTITIONS]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_whole_across_brokers_though_its_coordinator_or_a_partition_dies() {
    let mut cluster = Cluster::start(3, SETTINGS);
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    operator.create("ledger", PARTITIONS).await;
    let ids = one_on_each_broker(|transactional_ids| {
        let request = FindTransactionCoordinatorRequest { transactional_ids };
        let response: FindTransactionCoordinatorResponse =
            cluster.broker(2).connect().ask(&request);
        let known = response
            .coordinators
            .into_iter()
            .filter(|it| !it.error.is_error());
        known
            .map(|it| (it.broker.get(), it.transactional_id))
            .collect()
    })
    .await;
    let mut producers = BTreeMap::new();
    for (&broker, id) in &ids {
        let config = config(&cluster).set("transactional.id", id);
        let producer = Producer::new(&config).await.unwrap();
        open(&producer, "aborted").await;
        producer.abort().await.unwrap();
        open(&producer, &format!("by {broker}")).await;
        producer.commit().await.unwrap();
        producers.insert(broker, producer);
    }
    let all = TransactionFilter::default();
    assert_eq!(operator.0.list_transactions(&all).await.unwrap().len(), 3);

    // Decided while a partition is away: its marker comes when it is back.
    open(&producers[&1], "without a partition").await;
    // Open while its coordinator is away.
    open(&producers[&3], "without its coordinator").await;
    cluster.kill(3);
    producers[&1].commit().await.unwrap();
    operator.sees(&[1, 2], &ALL).await;
    let short = operator.0.list_transactions(&all).await.unwrap_err();
    let away = ErrorCode::CoordinatorNotAvailable;
    assert!(
        matches!(short, AdminError::Partition { code, .. } if code == away),
        "{short}"
    );
    cluster.run(&[3]);
    producers[&3].commit().await.unwrap();
    let whole = [
        "by 1",
        "by 2",
        "by 3",
        "without a partition",
        "without its coordinator",
    ];
    assert_eq!(committed(&cluster, whole.len()).await, [whole; PARTITIONS]);

    // The offsets of a group are a part of it too, wherever that is coordinated.
    let mut member = member_of(&cluster, "auditors", "ledger").await;
    read(&mut member, whole.len() * PARTITIONS).await;
    for producer in producers.values() {
        producer.begin().unwrap();
        producer.commit_offsets(member.offsets()).unwrap();
        producer.commit().await.unwrap();
    }
    let offsets = operator.0.stable_group_offsets("auditors").await.unwrap();
    assert_eq!(offsets.len(), PARTITIONS);
}

/// Finds one key coordinated by each broker. `find` returns the keys' coordinators, where
/// available.
async fn one_on_each_broker(
    find: impl Fn(Vec<String>) -> BTreeMap<i32, String>,
) -> BTreeMap<i32, String> {
    found("coordinators on all brokers", async || {
        let named = find((0..24).map(|number| format!("name-{number}")).collect());
        named.keys().eq(&ALL).then_some(named)
    })
    .await
}

pub(super) async fn member_of(cluster: &Cluster, group: &str, topic: &str) -> GroupConsumer {
    let config = config(cluster)
        .set("group.id", group)
        .set("enable.auto.commit", false)
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "earliest");
    let mut member = GroupConsumer::new(&config).await.unwrap();
    member.subscribe([topic]).unwrap();
    member
}

/// Reads exactly this many records, and returns their partitions.
pub(super) async fn read(member: &mut GroupConsumer, count: usize) -> BTreeSet<usize> {
    let mut read = Vec::new();
    eventually(&format!("{count} records are read"), async || {
        let records = member.poll(POLL_INTERVAL).await.unwrap().into_iter();
        read.extend(records.map(|it| place(it.partition)));
        read.len() >= count
    })
    .await;
    assert_eq!(read.len(), count);
    read.into_iter().collect()
}

/// Begins a transaction with this value in every partition.
pub(super) async fn open(producer: &Producer, value: &str) {
    producer.begin().unwrap();
    for index in 0..PARTITIONS {
        let record = ProducerRecord::to("ledger").partition(partition("ledger", index).partition);
        producer
            .send(record.value(value))
            .await
            .unwrap()
            .await
            .unwrap();
    }
}

/// The first committed values of each partition.
pub(super) async fn committed(cluster: &Cluster, count: usize) -> Vec<Vec<String>> {
    let config = config(cluster).set("isolation.level", "read_committed");
    let mut consumer = Consumer::new(&config.set("auto.offset.reset", "earliest"))
        .await
        .unwrap();
    let all: Vec<_> = (0..PARTITIONS).map(|it| partition("ledger", it)).collect();
    consumer.assign(&all).await.unwrap();
    let mut values = vec![Vec::new(); PARTITIONS];
    eventually("every transaction has ended everywhere", async || {
        for record in consumer.poll(POLL_INTERVAL).await.unwrap() {
            values[place(record.partition)].push(text(&record));
        }
        values.iter().all(|values| values.len() >= count)
    })
    .await;
    values
}
