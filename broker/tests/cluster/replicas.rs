//! With three replicas, losing a broker or its disk loses no data.

use std::fs;

use corelog_client::Producer;

use super::coordinators::{PARTITIONS, SETTINGS, committed, member_of, open, read};
use super::users::{ALL, Operator, Traffic, all_but, config, says};
use crate::harness::{Cluster, eventually};

/// Every broker is killed once, so the controller and each coordinator are among the victims.
#[tokio::test(flavor = "multi_thread")]
async fn records_commits_and_an_open_transaction_outlive_each_broker() {
    let mut cluster = Cluster::replicated(3, SETTINGS);
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", PARTITIONS).await;
    operator.create("ledger", PARTITIONS).await;
    let mut member = member_of(&cluster, "readers", "orders").await;
    read(&mut member, 20 * PARTITIONS).await;
    member.commit().await.unwrap();
    member.close().await.unwrap();
    let producer = config(&cluster).set("transactional.id", "writer");
    let producer = Producer::new(&producer).await.unwrap();

    for victim in ALL {
        operator.sees_all_in_sync().await;
        open(&producer, &format!("without {victim}")).await;
        traffic.send().await;
        cluster.kill(victim);
        traffic.flows_without(&[]).await;
        producer.commit().await.unwrap();
        let kept = operator.0.group_offsets("readers").await.unwrap();
        let kept: Vec<i64> = kept.values().map(|it| it.offset.get()).collect();
        assert_eq!(kept, [20; PARTITIONS]);
        operator.sees(&all_but(victim), &ALL).await;
        cluster.run(&[victim]);
    }
    traffic.is_whole_without(&cluster, &[]).await;
    let whole = ["without 1", "without 2", "without 3"];
    assert_eq!(committed(&cluster, whole.len()).await, [whole; PARTITIONS]);
}

/// One broker returns with half a log, another with an empty disk. If either stayed in the ISR it
/// could become leader, and the others would truncate their logs to match.
#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_replica_and_an_empty_disk_are_filled_from_the_others() {
    let mut cluster = Cluster::replicated(3, "");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 3).await;
    let segment = |cluster: &Cluster, id, index| {
        let name = format!("data/orders-{index}/00000000000000000000.log");
        cluster.data_dir(id).join(name)
    };

    cluster.stop(2);
    let damaged = fs::File::options()
        .write(true)
        .open(segment(&cluster, 2, 0));
    damaged.unwrap().set_len(30).unwrap();
    operator.sees(&[1, 3], &ALL).await;
    cluster.run(&[2]);
    operator.sees_all_in_sync().await;
    traffic.flows_without(&[]).await;

    cluster.kill(3);
    cluster.wipe(3);
    operator.sees(&[1, 2], &ALL).await;
    traffic.flows_without(&[]).await;
    cluster.run(&[3]);
    eventually("the new disk has taken the vote over", async || {
        let members = operator.sees(&ALL, &ALL).await.members;
        members.len() == 3 && members[2].holds == members[0].holds
    })
    .await;
    operator.sees_all_in_sync().await;

    // Only the two that were repaired are left.
    cluster.stop(1);
    traffic.is_whole_without(&cluster, &[]).await;
    cluster.stop(2);
    cluster.stop(3);
    for index in 0..3 {
        let [first, others @ ..] = ALL.map(|id| fs::read(segment(&cluster, id, index)).unwrap());
        assert!(others.iter().all(|it| *it == first), "partition {index}");
    }
}

/// Scenario: somebody removes the partitions of a broker that runs. Its next write to a segment
/// fails, which is final for that run.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_whose_partitions_disappear_restarts_itself_and_copies_them() {
    let mut cluster = Cluster::replicated(3, "");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 3).await;
    operator.create("ledger", PARTITIONS).await;
    let last = cluster.data_dir(2).join("data/ledger-0/partition.metadata");
    eventually("the broker has the new topic", async || last.exists()).await;
    let elsewhere = cluster.root_dir().join("removed");
    fs::rename(cluster.data_dir(2).join("data"), elsewhere).unwrap();

    let producer = config(&cluster).set("transactional.id", "writer");
    let producer = Producer::new(&producer).await.unwrap();
    open(&producer, "first").await;
    producer.commit().await.unwrap();
    says(&cluster, 2, "restarting, to copy lost files").await;
    let segment = cluster
        .data_dir(2)
        .join("data/orders-0/00000000000000000000.log");
    eventually("the partitions are back", async || segment.exists()).await;
    operator.sees_all_in_sync().await;
    cluster.stop(1);
    traffic.flows_without(&[]).await;
    traffic.is_whole_without(&cluster, &[]).await;
    cluster.stop(2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_replica_with_the_longest_name_is_replaced() {
    let mut cluster = Cluster::replicated(3, "");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let topic: &str = "x".repeat(249).leak();
    let _traffic = Traffic::begin(&cluster, topic, 1).await;
    cluster.stop(2);
    let checkpoint = cluster.data_dir(2).join("journal/start.checkpoint");
    let mut bytes = fs::read(&checkpoint).unwrap();
    bytes[20] ^= 4;
    fs::write(checkpoint, bytes).unwrap();
    operator.sees(&[1, 3], &ALL).await;
    cluster.run(&[2]);
    operator.sees_all_in_sync().await;
    let quarantine = cluster.data_dir(2).join("quarantine");
    eventually("the corrupt copy is deleted", async || {
        fs::read_dir(&quarantine).unwrap().count() == 0
    })
    .await;
}
