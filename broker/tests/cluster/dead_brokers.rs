//! With replication factor 1, a dead or unresponsive broker takes only its own partitions offline,
//! and returns with every acknowledged record. This also holds for the controller.

use std::collections::BTreeSet;

use corelog_client::{Producer, ProducerRecord};

use super::users::{ALL, Operator, TIMEOUT, Traffic, all_but, config, place};
use crate::harness::{Cluster, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_broker_takes_only_its_own_partitions_away_and_brings_them_back() {
    let mut cluster = Cluster::plan(&ALL, "");
    cluster.run(&[2, 1, 3]);
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 6).await;
    let spread = Spread::begin(&cluster, &operator).await;
    for is_controller in [false, true] {
        let victim = victim(&operator, is_controller).await;
        traffic.send().await;
        cluster.kill(victim);
        goes_on_without(victim, &cluster, &operator, &mut traffic).await;
        spread.reaches(&all_but(victim)).await;
        cluster.run(&[victim]);
        operator.sees(&ALL, &ALL).await;
        traffic.flows_without(&[]).await;
        spread.reaches(&ALL).await;
    }
    traffic.is_whole_without(&cluster, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_broker_is_fenced_holds_nobody_else_up_and_leads_again_when_it_wakes() {
    let cluster = Cluster::start(3, "broker.session.timeout.ms = 2000");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 6).await;
    for is_controller in [false, true] {
        let victim = victim(&operator, is_controller).await;
        traffic.send().await;
        cluster.broker(victim).pause();
        goes_on_without(victim, &cluster, &operator, &mut traffic).await;
        traffic.producer_gives_up(victim).await;
        cluster.broker(victim).resume();
        operator.sees(&ALL, &ALL).await;
        traffic.flows_without(&[]).await;
    }
    traffic.is_whole_without(&cluster, &[]).await;
}

async fn victim(operator: &Operator, is_controller: bool) -> i32 {
    let controller = operator.controller().await;
    match is_controller {
        true => controller,
        false => all_but(controller)[0],
    }
}

async fn goes_on_without(away: i32, cluster: &Cluster, operator: &Operator, traffic: &mut Traffic) {
    traffic.flows_without(&[away]).await;
    operator.sees(&all_but(away), &ALL).await;
    eventually("only its partitions have no leader", async || {
        let leaders = operator
            .describes("orders")
            .await
            .into_iter()
            .map(|(leader, _)| leader);
        leaders.eq(traffic
            .homes
            .iter()
            .map(|&home| (home != away).then_some(home)))
    })
    .await;
    traffic.is_whole_without(cluster, &[away]).await;
    let topics = operator.0.list_topics().await.unwrap().len();
    let homes = operator.create(&format!("meanwhile-{topics}"), 4).await;
    assert!(!homes.contains(&away), "{homes:?}");
}

/// Producers of records without a key, which may go to any partition.
struct Spread {
    homes: Vec<i32>,
    producers: Vec<Producer>,
}

impl Spread {
    async fn begin(cluster: &Cluster, operator: &Operator) -> Self {
        let mut spread = Self {
            homes: operator.create("spread", 3).await,
            producers: Vec::new(),
        };
        for partitioner in ["default", "round_robin"] {
            let config = config(cluster)
                .set("partitioner", partitioner)
                .set("linger.ms", 0);
            spread.producers.push(Producer::new(&config).await.unwrap());
        }
        spread.reaches(&ALL).await;
        spread
    }

    /// The producers find out by themselves which brokers there are. From then on each record is
    /// acknowledged by one of them, and each of them gets some.
    async fn reaches(&self, brokers: &[i32]) {
        for producer in &self.producers {
            eventually("the producer knows the leaders", async || {
                let partitions = producer.partitions_for("spread").await.unwrap();
                let leaders = partitions.iter().filter_map(|it| Some(it.leader?.get()));
                leaders.collect::<BTreeSet<_>>().iter().eq(brokers)
            })
            .await;
            let mut reached = BTreeSet::new();
            eventually("every live broker gets records", async || {
                let delivery = producer
                    .send(ProducerRecord::to("spread").value("any"))
                    .await;
                let written = tokio::time::timeout(TIMEOUT, delivery.unwrap()).await;
                let written = written.expect("no record waits for a dead broker").unwrap();
                reached.insert(self.homes[place(written.partition)]);
                reached.iter().eq(brokers)
            })
            .await;
        }
    }
}
