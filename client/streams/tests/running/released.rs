//! An application continues from what a release left: see `fixtures/released/README.md`.

#[path = "../fixtures/released/joins.rs"]
mod joins;
#[path = "../fixtures/released/topology.rs"]
mod topology;

use std::process::Command;

use corelog_client::{ClientConfig, GroupConsumer, Producer, ProducerRecord};

use super::harness::{Cluster, TIMEOUT, assert_mentions, failure, start, until};
use topology::topology;

async fn released_cluster(name: &str) -> Cluster {
    let dir = tempfile::tempdir().unwrap();
    let fixtures = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/released");
    let unpacked = Command::new("tar")
        .args(["-xzf", &format!("{fixtures}/{name}.tar.gz")])
        .current_dir(&dir)
        .status();
    assert!(unpacked.unwrap().success());
    let options = ["--set=offsets.retention.minutes=2147483647"];
    Cluster::in_directory(dir, &[], &options, ClientConfig::new()).await
}

#[tokio::test]
async fn all_kinds_of_state_carry_on() {
    carry_on(&released_cluster("ce5f23e").await).await;
}

#[tokio::test]
async fn state_with_table_changelogs_and_page_checksums_carries_on() {
    carry_on(&released_cluster("table-changelogs").await).await;
}

/// The release was killed in a transaction. Its files are behind their changelogs, and it had not
/// read the last records of its repartition topics.
#[tokio::test]
async fn all_kinds_of_state_carry_on_after_a_kill() {
    let cluster = released_cluster("ce5f23e-killed").await;
    carry_on(&cluster).await;
    let mut pages = cluster.read("pages", 1).await;
    pages.retain(|it| it.starts_with("cart"));
    assert_eq!(pages, ["cart=1"]);
}

/// The copy of a table to its changelog was interrupted, and its task is elsewhere for a while. The
/// changelog is no longer empty, but only the file has the rows that compaction took from the source.
#[tokio::test]
async fn a_standby_leaves_a_table_alone_that_is_not_yet_copied() {
    let cluster = released_cluster("ce5f23e").await;
    cluster.remove_members().await;
    let config = (cluster.connection.clone()).set("enable.auto.commit", false);
    let owner = GroupConsumer::new(&config.set("group.id", "app")).await;
    let mut owner = owner.unwrap();
    owner.subscribe(["accounts"]).unwrap();
    until(async || !owner.must_rebalance().await.unwrap() && !owner.assignment().is_empty()).await;
    let config = cluster.config("a").set("num.standby.replicas", 1);
    let creator = start(&topology(), &config).await;
    creator.close(TIMEOUT).await.unwrap();
    let copier = (cluster.connection.clone()).set("transactional.id", "copier");
    let copier = Producer::new(&copier).await.unwrap();
    copier.begin().unwrap();
    let row = ProducerRecord::to("app-accounts-changelog").key("a");
    copier.send(row).await.unwrap().await.unwrap();
    copier.abort().await.unwrap();

    let streams = start(&topology(), &config).await;
    until(async || {
        let standbys = streams.metrics().standbys;
        (standbys.iter()).any(|it| it.id.subtopology == 0 && it.has_caught_up)
    })
    .await;
    streams.close(TIMEOUT).await.unwrap();
    owner.close().await.unwrap();
    carry_on(&cluster).await;
}

/// The first run has the release's files, and the second none.
async fn carry_on(cluster: &Cluster) {
    let streams = start(&topology(), &cluster.config("a")).await;
    cluster.until_last("total", "all=190").await;
    cluster.write_at("views", "user=home", 2_000).await;
    cluster.until_last("pages", "home=4").await;
    cluster.write_at("orders", "b=2", 3_000).await;
    assert_eq!(cluster.read("bills", 2).await, ["a=7", "b=14"]);
    streams.close_and_leave(TIMEOUT).await.unwrap();

    let streams = start(&topology(), &cluster.config("b")).await;
    cluster.write("accounts", ["a", "d=1"]).await;
    cluster.until_last("total", "all=61").await;
    cluster.write_at("orders", "a=3", 4_000).await;
    assert_eq!(cluster.read("bills", 3).await, ["a=7", "b=14", "a=21"]);
    cluster.write_at("views", "user=pay", 3_000).await;
    cluster.write_at("views", "user=home", 600_000).await;
    cluster.until_last("pages", "home=5").await;
    assert_eq!(cluster.read("paid", 1).await, ["user=cart pay"]);
    assert_eq!(cluster.read("minutes", 1).await, ["user=6"]);
    assert_eq!(cluster.read("sessions", 1).await, ["user=6"]);
    streams.close(TIMEOUT).await.unwrap();
}

/// These joins get stores that the release did not have. In a backlog their tables run ahead, so
/// the records need rows that only the release has written.
#[tokio::test]
async fn joins_with_tables_carry_on_in_a_backlog() {
    let cluster = released_cluster("ce5f23e-joins").await;
    cluster.write_at("items", "deleted", 4_000).await;
    for (topic, keys, value, time) in [
        ("orders", "second", "ann", 3_000),
        ("customers", "ann", "new", 4_000),
        ("orders", "third", "ann", 5_000),
        ("labels", "k", "new", 3_000),
        ("clicks", "k", "", 600_000),
        ("parcels", "kept moved deleted", "", 3_000),
        ("items", "moved", "b", 4_000),
        ("makers", "a", "a2", 4_500),
        ("parcels", "kept moved deleted", "", 5_000),
    ] {
        for key in keys.split(' ') {
            let record = format!("{key}={value}");
            cluster.write_at(topic, &record, time).await;
        }
    }
    let streams = start(&joins::topology(), &cluster.config("a")).await;
    let bills = cluster.read("bills", 3).await;
    assert_eq!(bills, ["ann=old", "ann=old", "ann=new"]);
    assert_eq!(cluster.read("reports", 1).await, ["k=old"]);
    assert_eq!(
        cluster.read("shipped", 6).await.join(" "),
        "kept=a1 moved=a1 deleted=a1 kept=a2 moved=b1 deleted=none"
    );
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_file_shows_that_its_changelog_was_recreated_since() {
    const CHANGELOG: &str = "app-pages-changelog";
    let cluster = released_cluster("ce5f23e").await;
    cluster.admin.delete_topics(&[CHANGELOG]).await.unwrap();
    cluster.create(CHANGELOG).await;
    for _ in 0..2 {
        let message = failure(&topology(), &cluster.config("a")).await;
        assert_mentions(&message, &[CHANGELOG, "created again"]);
    }
}
