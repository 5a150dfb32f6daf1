//! Nodes that return with their partitions but without valid quorum state.

use std::fs;

use corelog_broker::metadata_copy::MetadataCopy;
use corelog_client::Admin;

use super::users::{ALL, Operator, Traffic, config, says};
use crate::harness::{Cluster, copy_folder, eventually};

fn copy_of(cluster: &Cluster, id: i32) -> MetadataCopy {
    MetadataCopy::open(&cluster.data_dir(id)).unwrap()
}

fn assert_rejected(cluster: &mut Cluster, ids: &[i32], words: &str) {
    ids.iter().for_each(|&id| cluster.spawn(id, &[]));
    for &id in ids {
        let rejected = format!("{:?}", cluster.startup_failure_of(id));
        assert!(rejected.contains(words), "{rejected}");
    }
}

/// Scenario: two voters are taken for lost and the third is recovered. Then their machines come
/// back. With their old logs they are a majority, and would serve as a second cluster.
#[tokio::test(flavor = "multi_thread")]
async fn old_voters_are_rejected_beside_a_recovered_cluster_and_join_it_with_their_partitions() {
    let mut cluster = Cluster::start(3, "");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 6).await;
    ALL.into_iter().for_each(|id| cluster.kill(id));

    copy_of(&cluster, 3).make_cluster_of_one().unwrap();
    cluster.run(&[3]);
    let old = [1, 2];
    assert_rejected(&mut cluster, &old, "was recovered without this node");
    for id in old {
        copy_of(&cluster, id).prepare_to_join().unwrap();
    }
    cluster.run(&old);
    operator.sees(&ALL, &ALL).await;
    traffic.flows_without(&[]).await;
    traffic.is_whole_without(&cluster, &[]).await;
}

/// Each partition has one replica, so every record that is read was kept by the broker whose
/// metadata was harmed.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_metadata_is_lost_old_or_another_s_keeps_its_partitions() {
    let mut cluster = Cluster::start(3, "");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let [own, other] = [1, 2].map(|id| cluster.data_dir(id).join("metadata"));
    let backup = cluster.root_dir().join("backup");
    cluster.stop(1);
    copy_folder(&own, &backup);
    cluster.run(&[1]);
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 6).await;

    let lose = || fs::remove_dir_all(&own).unwrap();
    let restore = || copy_folder(&backup, &own);
    // By the second restore, the node that it brings back has been replaced.
    for harm in [&restore as &dyn Fn(), &lose, &restore] {
        cluster.kill(1);
        harm();
        cluster.run(&[1]);
        traffic.flows_without(&[]).await;
        traffic.is_whole_without(&cluster, &[]).await;
        operator.sees(&ALL, &ALL).await;
    }

    cluster.kill(1);
    cluster.kill(2);
    copy_folder(&other, &own);
    assert_rejected(&mut cluster, &[1], "was copied from another data folder");
    copy_of(&cluster, 1).prepare_to_join().unwrap();
    cluster.run(&[2, 1]);
    traffic.flows_without(&[]).await;
    traffic.is_whole_without(&cluster, &[]).await;

    // The new node votes in the place of the old one.
    operator.sees(&ALL, &ALL).await;
    cluster.stop(3);
    operator.sees(&[1, 2], &ALL).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_broker_serves_again_and_names_the_partitions_that_only_it_had() {
    let mut cluster = Cluster::start(3, "");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let (own, backup) = (cluster.data_dir(1), cluster.root_dir().join("backup"));
    cluster.stop(1);
    copy_folder(&own, &backup);
    cluster.run(&[1]);
    operator.sees(&ALL, &ALL).await;
    let homes = operator.create("orders", 3).await;
    let index = homes.iter().position(|home| *home == 1).unwrap();

    cluster.stop(1);
    copy_folder(&backup, &own);
    cluster.run(&[1]);
    operator.sees(&ALL, &ALL).await;
    says(&cluster, 1, &format!("no other replica (orders-{index})")).await;
}

/// The others start with it, and must not wait for a voter that has nothing to tell them.
#[tokio::test(flavor = "multi_thread")]
async fn all_die_and_one_comes_back_with_damaged_metadata_and_no_properties() {
    let mut cluster = Cluster::start(3, "");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 6).await;
    ALL.into_iter().for_each(|id| cluster.kill(id));

    let own = cluster.data_dir(1);
    fs::remove_file(own.join("meta.properties")).unwrap();
    let files = fs::read_dir(own.join("metadata")).unwrap();
    let mut files = files.map(|it| it.unwrap().path());
    fs::remove_file(files.find(|it| !it.ends_with("snapshot")).unwrap()).unwrap();
    let patient = ["--set", "controller.quorum.restart.timeout.ms=3600000"];
    ALL.into_iter().for_each(|id| cluster.spawn(id, &patient));
    cluster.wait_for(&ALL);
    says(&cluster, 1, "the old metadata is in quarantine").await;
    operator.sees(&ALL, &ALL).await;
    traffic.flows_without(&[]).await;
    traffic.is_whole_without(&cluster, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_without_metadata_and_properties_rejoins_as_a_replaced_disk() {
    let mut cluster = Cluster::replicated(3, "");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 3).await;
    operator.sees_all_in_sync().await;
    cluster.kill(1);
    fs::remove_file(cluster.data_dir(1).join("meta.properties")).unwrap();
    fs::remove_dir_all(cluster.data_dir(1).join("metadata")).unwrap();
    cluster.run(&[1]);
    operator.sees(&ALL, &ALL).await;
    operator.sees_all_in_sync().await;
    traffic.flows_without(&[]).await;
    traffic.is_whole_without(&cluster, &[]).await;
}

/// No broker gets through its start, so none could describe the cluster.
#[tokio::test(flavor = "multi_thread")]
async fn clients_get_the_remedy_when_most_voters_have_lost_their_metadata() {
    let mut cluster = Cluster::start(3, "");
    Operator::of(&cluster).await.sees(&ALL, &ALL).await;
    ALL.into_iter().for_each(|id| cluster.kill(id));
    for id in [1, 2] {
        fs::remove_dir_all(cluster.data_dir(id).join("metadata")).unwrap();
    }
    ALL.into_iter().for_each(|id| cluster.spawn(id, &[]));
    let config = config(&cluster).set("default.api.timeout.ms", "1000");
    eventually("the remedy", async || {
        let rejected = Admin::new(&config).await.err().unwrap();
        rejected.to_string().contains("corelog cluster recover")
    })
    .await;
}
