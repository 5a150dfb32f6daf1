//! The native client with replication factor 3: rack-aware fetching and leader changes.

use corelog_client::Consumer;

use super::users::{ALL, Operator, POLL_INTERVAL, Traffic, config, partition};
use crate::harness::{Cluster, eventually, found};

const TOPIC: &str = "orders";

#[tokio::test(flavor = "multi_thread")]
async fn clients_read_in_their_rack_and_leave_a_leader_that_stops_or_falls_silent() {
    let mut cluster = Cluster::plan(&ALL, "");
    for id in ALL {
        let rack = format!("broker.rack=rack-{id}");
        cluster.spawn(
            id,
            &["--set", &rack, "--set", "default.replication.factor=3"],
        );
    }
    cluster.wait_for(&ALL);
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, TOPIC, 1).await;

    let first = leader_of_three(&operator).await;
    let near = first % 3 + 1;
    for mode in ["subscribe", "fetch"] {
        let sent = || {
            cluster
                .broker(near)
                .metrics()
                .total("corelog_fetch_records_total")
        };
        // On a busy machine the follower may drop out of the ISR, and is then not the preferred
        // read replica.
        eventually("a follower serves", async || {
            let before = sent();
            read_twenty(&cluster, near, mode).await;
            sent() > before
        })
        .await;
    }

    let stopping = leader_of_three(&operator).await;
    traffic.send().await;
    cluster.stop(stopping);
    traffic.flows_without(&[]).await;
    cluster.run(&[stopping]);

    // Neither the producer nor the reader has a timeout that would save it.
    let silent = leader_of_three(&operator).await;
    traffic.flows_without(&[]).await;
    cluster.broker(silent).pause();
    traffic.flows_without(&[]).await;
    cluster.broker(silent).resume();
    traffic.is_whole_without(&cluster, &[]).await;
}

async fn leader_of_three(operator: &Operator) -> i32 {
    found("three replicas in sync", async || {
        let listed = operator.0.list_partitions(&[TOPIC]).await.ok()?;
        let state = listed.into_iter().next()?.ok()?.remove(0);
        state.leader.filter(|_| state.in_sync_replicas.len() == 3)
    })
    .await
    .get()
}

async fn read_twenty(cluster: &Cluster, near: i32, mode: &str) {
    let config = config(cluster)
        .set("auto.offset.reset", "earliest")
        .set("client.rack", format!("rack-{near}"))
        .set("fetch.mode", mode);
    let mut consumer = Consumer::new(&config).await.unwrap();
    consumer.assign(&[partition(TOPIC, 0)]).await.unwrap();
    let mut offsets = Vec::new();
    eventually("twenty records are read", async || {
        let records = consumer.poll(POLL_INTERVAL).await.unwrap().into_iter();
        offsets.extend(records.map(|it| it.offset.get()));
        offsets.len() >= 20
    })
    .await;
    assert_eq!(offsets, Vec::from_iter(0..20));
}
