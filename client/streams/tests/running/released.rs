//! An application continues from what a release left: see `fixtures/released/README.md`.

#[path = "../fixtures/released/topology.rs"]
mod topology;

use std::process::Command;

use corelog_client::{ClientConfig, ProducerRecord};
use corelog_streams::Timestamp;

use super::harness::{Cluster, TIMEOUT, assert_mentions, failure, start};
use topology::topology;

async fn released_cluster() -> Cluster {
    let dir = tempfile::tempdir().unwrap();
    let archive = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/fixtures/released/ce5f23e.tar.gz"
    );
    let unpacked = Command::new("tar")
        .args(["-xzf", archive])
        .current_dir(&dir)
        .status();
    assert!(unpacked.unwrap().success());
    let options = ["--set=offsets.retention.minutes=2147483647"];
    Cluster::in_directory(dir, &[], &options, ClientConfig::new()).await
}

async fn send(cluster: &Cluster, topic: &str, key: &str, value: &str, time: i64) {
    let record = ProducerRecord::to(topic).key(key).value(value);
    cluster.send(record.timestamp(Timestamp::new(time))).await;
}

/// The first run has the release's files, and the second none.
#[tokio::test]
async fn all_kinds_of_state_carry_on() {
    let cluster = released_cluster().await;
    let streams = start(&topology(), &cluster.config("a")).await;
    cluster.until_last("total", "all=190").await;
    send(&cluster, "views", "user", "home", 2_000).await;
    cluster.until_last("pages", "home=4").await;
    send(&cluster, "orders", "b", "2", 3_000).await;
    assert_eq!(cluster.read("bills", 2).await, ["a=7", "b=14"]);
    streams.close_and_leave(TIMEOUT).await.unwrap();

    let streams = start(&topology(), &cluster.config("b")).await;
    cluster.write("accounts", ["a", "d=1"]).await;
    cluster.until_last("total", "all=61").await;
    send(&cluster, "orders", "a", "3", 4_000).await;
    assert_eq!(cluster.read("bills", 3).await, ["a=7", "b=14", "a=21"]);
    send(&cluster, "views", "user", "pay", 3_000).await;
    send(&cluster, "views", "user", "home", 600_000).await;
    cluster.until_last("pages", "home=5").await;
    assert_eq!(cluster.read("paid", 1).await, ["user=cart pay"]);
    assert_eq!(cluster.read("minutes", 1).await, ["user=6"]);
    assert_eq!(cluster.read("sessions", 1).await, ["user=6"]);
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_file_shows_that_its_changelog_was_recreated_since() {
    const CHANGELOG: &str = "app-pages-changelog";
    let cluster = released_cluster().await;
    cluster.admin.delete_topics(&[CHANGELOG]).await.unwrap();
    cluster.create(CHANGELOG).await;
    for _ in 0..2 {
        let message = failure(&topology(), &cluster.config("a")).await;
        assert_mentions(&message, &[CHANGELOG, "created again"]);
    }
}
