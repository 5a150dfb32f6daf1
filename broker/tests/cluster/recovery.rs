//! Nodes that come back with their partitions and without their place in the quorum.

use std::fs;

use corelog_broker::metadata_copy::MetadataCopy;

use super::Cluster;
use super::users::{ALL, Operator, Traffic};

fn copy_of(cluster: &Cluster, id: i32) -> MetadataCopy {
    MetadataCopy::open(&cluster.data_dir(id)).unwrap()
}

fn assert_refused(cluster: &mut Cluster, ids: &[i32], words: &str) {
    ids.iter().for_each(|&id| cluster.spawn(id, &[]));
    for &id in ids {
        let refused = format!("{:?}", cluster.refusal_of(id));
        assert!(refused.contains(words), "{refused}");
    }
}

/// The story: two voters are taken for lost and the third is recovered. Then their machines come back. With their
/// old logs they are a majority, and would serve as a second cluster.
#[tokio::test(flavor = "multi_thread")]
async fn old_voters_are_refused_beside_a_recovered_cluster_and_join_it_with_their_partitions() {
    let mut cluster = Cluster::start(3, "");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 6).await;
    ALL.into_iter().for_each(|id| cluster.kill(id));

    copy_of(&cluster, 3).make_cluster_of_one().unwrap();
    cluster.run(&[3]);
    let old = [1, 2];
    assert_refused(&mut cluster, &old, "was recovered without this node");
    for id in old {
        copy_of(&cluster, id).prepare_to_join().unwrap();
    }
    cluster.run(&old);
    operator.sees(&ALL, &ALL).await;
    traffic.flows_without(&[]).await;
    traffic.is_whole_without(&cluster, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lost_its_metadata_joins_again_with_that_of_another() {
    let mut cluster = Cluster::start(3, "");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 6).await;
    cluster.kill(1);
    let [lost, other] = [1, 2].map(|id| cluster.data_dir(id).join("metadata"));
    fs::remove_dir_all(&lost).unwrap();
    assert_refused(&mut cluster, &[1], "copy it from a stopped node");

    cluster.kill(2);
    for file in fs::read_dir(other).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), lost.join(file.file_name())).unwrap();
    }
    assert_refused(&mut cluster, &[1], "was copied from another data folder");
    copy_of(&cluster, 1).prepare_to_join().unwrap();
    cluster.run(&[2, 1]);
    traffic.flows_without(&[]).await;
    traffic.is_whole_without(&cluster, &[]).await;

    // The new node votes in the place of the old one.
    operator.sees(&ALL, &ALL).await;
    cluster.stop(3);
    operator.sees(&[1, 2], &ALL).await;
}
