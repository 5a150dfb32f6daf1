//! Empty data directories form one cluster in any startup order, and configuration errors name
//! their fix.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::process::Command;
use std::time::Duration;

use corelog_client::{BrokerId, ConfigResource, ErrorCode, NewTopic};

use super::users::{ALL, Operator, Traffic, says};
use crate::harness::{
    Cluster, Connect, NewTopicBuilder, StartupFailure, batch_of, until, unused_address,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_forms_when_all_nodes_are_there_and_agree_and_no_wrong_node_harms_it() {
    let mut cluster = Cluster::plan(&ALL, "");
    two_of_three_wait_for_the_third(&mut cluster).await;
    lists_that_differ_form_nothing(&mut cluster).await;
    cluster.run(&[1]);
    cluster.wait_for(&[2, 3]);

    let operator = Operator::of(&cluster).await;
    let formed = operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 6).await;
    assert_eq!(
        BTreeSet::from_iter(&traffic.homes),
        BTreeSet::from_iter(&ALL)
    );
    brokers_agree_and_serve_only_their_partitions(&cluster, &traffic.homes);
    each_broker_is_asked_for_what_it_alone_knows(&operator, &traffic.homes).await;
    no_more_replicas_are_asked_for_than_there_can_be(&cluster, &operator).await;

    wrong_nodes_are_rejected(&mut cluster);
    a_node_of_another_cluster_stays_outside(&mut cluster).await;
    let after = operator.sees(&ALL, &ALL).await;
    assert_eq!((after.brokers, after.members.len()), (formed.brokers, 3));
    traffic.flows_without(&[]).await;

    // The last to stop has no quorum, and the first to start again has none either.
    ALL.into_iter().for_each(|id| cluster.stop(id));
    cluster.run(&[3, 2]);
    traffic.flows_without(&[1]).await;
    cluster.run(&[1]);
    traffic.flows_without(&[]).await;
    assert_eq!(
        operator.sees(&ALL, &ALL).await.cluster_id,
        formed.cluster_id
    );
}

/// The third broker joins the quorum, and then blocks on a FIFO among its journals.
#[tokio::test(flavor = "multi_thread")]
async fn a_topic_waits_for_a_broker_that_is_still_starting() {
    let mut cluster = Cluster::with_settings(&ALL, String::new());
    cluster.spawn(3, &[]);
    says(&cluster, 3, "waiting for node 1").await;
    let journals = cluster.data_dir(3).join("journal");
    fs::create_dir_all(&journals).unwrap();
    let fifo = journals.join("start.blocks");
    assert!(
        Command::new("mkfifo")
            .arg(&fifo)
            .status()
            .unwrap()
            .success()
    );
    cluster.run(&[1, 2]);

    let admin = Operator::of(&cluster).await.0;
    let topic = |name, replication_factor| NewTopic {
        replication_factor,
        ..NewTopicBuilder::new(name, 1).build()
    };
    let mut connection = cluster.broker(2).connect();
    let created = connection.create_topics(vec![topic("two", Some(2))]);
    assert_eq!(created[0].error, ErrorCode::None);
    let orders = [topic("orders", None)];
    let without_retries = admin.with_timeouts(Duration::from_secs(1), Duration::from_secs(30));
    let error = without_retries.create_topics(&orders).await.unwrap_err();
    assert!(
        error.to_string().contains("node 3 is still starting"),
        "{error}"
    );

    // Moved away first, so that the broker cannot block on it again.
    let moved = cluster.root_dir().join("fifo");
    fs::rename(fifo, &moved).unwrap();
    drop(OpenOptions::new().write(true).open(moved).unwrap());
    admin.create_topics(&orders).await.unwrap();
    assert_eq!(connection.topic("orders").partitions[0].replicas.len(), 3);
}

async fn two_of_three_wait_for_the_third(cluster: &mut Cluster) {
    let missing = format!("waiting for node 1 at {}", cluster.address(1));
    for id in [3, 2] {
        cluster.spawn(id, &[]);
        says(cluster, id, &missing).await;
        says(cluster, id, "shorten the list to begin without it").await;
    }
}

async fn lists_that_differ_form_nothing(cluster: &mut Cluster) {
    let (right, wrong) = (cluster.address(2), unused_address());
    let list = format!("cluster.nodes={},2@{wrong}", cluster.nodes(&[1, 3]));
    cluster.spawn(1, &["--set", &list]);
    let reported = format!(
        "node 3 lists `2@{right}`, this one `2@{wrong}`: use the same `cluster.nodes` everywhere"
    );
    says(cluster, 1, &reported).await;
    cluster.stop(1);
}

fn brokers_agree_and_serve_only_their_partitions(cluster: &Cluster, homes: &[i32]) {
    let addresses = ALL.map(|id| cluster.broker(id).native().to_string());
    for id in ALL {
        let mut connection = cluster.broker(id).connect();
        let brokers = connection.metadata(None).brokers;
        let reported = brokers.iter().map(|it| format!("{}:{}", it.host, it.port));
        assert_eq!(reported.collect::<Vec<_>>(), addresses);
        let topic = connection.topic("orders");
        let leaders = topic.partitions.iter().map(|it| it.leader.unwrap().get());
        assert_eq!(leaders.collect::<Vec<_>>(), homes);
        let elsewhere = (0..).zip(homes).find(|(_, home)| **home != id).unwrap().0;
        let rejected = connection.produce(topic.id, elsewhere, &batch_of(["astray"]));
        assert_eq!(rejected.error, ErrorCode::NotLeaderOrFollower);
    }
}

async fn each_broker_is_asked_for_what_it_alone_knows(operator: &Operator, homes: &[i32]) {
    let expected: Vec<_> = homes.iter().map(|&home| (Some(home), 20)).collect();
    assert_eq!(operator.describes("orders").await, expected);
    let brokers = [3, 1, 2, 9].map(|id| ConfigResource::broker(BrokerId::new(id)));
    let described = operator
        .0
        .describe_configs(&brokers)
        .await
        .unwrap()
        .into_iter();
    let ids = described.map(|settings| {
        let own = settings.ok()?.into_iter().find(|it| it.name == "broker.id");
        own?.value.parse::<i32>().ok()
    });
    assert_eq!(ids.collect::<Vec<_>>(), [Some(3), Some(1), Some(2), None]);
}

/// A replication factor above the broker count is rejected, and min ISR is capped at the
/// replication factor.
async fn no_more_replicas_are_asked_for_than_there_can_be(cluster: &Cluster, operator: &Operator) {
    let copied = NewTopic {
        replication_factor: Some(4),
        ..NewTopicBuilder::new("copied", 1).build()
    };
    let mut connection = cluster.broker(2).connect();
    let rejected = connection.create_topics(vec![copied]).remove(0);
    assert_eq!(rejected.error, ErrorCode::InvalidReplicationFactor);
    assert!(rejected.error_message.unwrap().contains("factor 4"));

    let strict = NewTopicBuilder::new("strict", 1).config("min.insync.replicas", "2");
    let topic = connection.create_topic(strict);
    let mut leader = cluster.broker(operator.homes("strict").await[0]).connect();
    until(|| leader.produce(topic, 0, &batch_of(["one"])).error == ErrorCode::None);
}

fn wrong_nodes_are_rejected(cluster: &mut Cluster) {
    let (elsewhere, second) = (unused_address(), cluster.address(2));
    let as_second = format!("cluster.nodes={},2@{elsewhere}", cluster.nodes(&[1, 3]));
    let rejection = |id: i32, options: &[&str]| -> StartupFailure {
        let dir = tempfile::tempdir_in(cluster.root_dir()).unwrap();
        let started = cluster
            .spawn_at(id, elsewhere, dir.path(), options)
            .serving();
        started.err().expect("the broker must not start")
    };
    let reported = |rejected: StartupFailure, code: i32, words: &str| {
        assert!(rejected.errors.contains(words), "{rejected:?}");
        assert_eq!(rejected.status.code(), Some(code), "{rejected:?}");
    };

    let in_use = format!(
        "broker id 2 is in use by {second}, which is alive: give this broker another `broker.id`"
    );
    reported(rejection(2, &["--set", &as_second]), 1, &in_use);
    let unlisted = "`cluster.nodes` lists 1, 2 and 3, and `broker.id` is 4: add it to the list";
    reported(rejection(4, &[]), 2, unlisted);
    // --print-config dials no broker, even if the check wrongly passes.
    let far = "cluster.nodes=1@a.example:9190,2@b.example:9190";
    let loopback = format!(
        "tells others to reach it at {}, which is themselves",
        elsewhere.ip()
    );
    reported(
        rejection(2, &["--set", far, "--print-config"]),
        2,
        &loopback,
    );
}

async fn a_node_of_another_cluster_stays_outside(cluster: &mut Cluster) {
    let list = format!("cluster.nodes={}", cluster.nodes(&[1, 2, 3, 4]));
    cluster.spawn(4, &["--set", &list, "--set", "cluster.id=another"]);
    says(cluster, 4, "to cluster another: correct `cluster.nodes`").await;
    cluster.kill(4);
}
