//! Whatever the state directory holds, a task continues with the committed state.

use std::fs;

use corelog_client::{OffsetQuery, Producer, ProducerRecord};
use corelog_streams::{StreamsBuilder, Text};
use redb::{Database, ReadableTable, TableDefinition};

use super::harness::{CHANGELOG, Cluster, TIMEOUT, counting, failure, start, until};
use super::warnings::Warnings;

/// Runs the instance `a` for one more record, which must get this count.
async fn count_to(cluster: &Cluster, count: usize) {
    let streams = start(&counting("counts"), &cluster.config("a")).await;
    cluster.write("in", ["k="]).await;
    assert_eq!(
        cluster.read("out", count).await[count - 1..],
        [format!("k={count}")]
    );
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn an_older_truncated_zeroed_or_missing_file_is_brought_up_to_date() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let warnings = Warnings::record();
    let path = cluster.file("a", "counts-0.redb");
    count_to(&cluster, 1).await;
    let older = fs::read(&path).unwrap();
    count_to(&cluster, 2).await;
    for (count, bytes) in (3..).zip([&older, &older[..5_000], &vec![0; older.len()]]) {
        fs::write(&path, bytes).unwrap();
        count_to(&cluster, count).await;
    }
    fs::remove_file(&path).unwrap();
    count_to(&cluster, 6).await;
    warnings
        .until_one_mentions(&["discarded", path.to_str().unwrap(), "reason"])
        .await;

    cluster
        .configure(CHANGELOG, "delete.retention.ms", "0")
        .await;
    fs::write(&path, older).unwrap();
    count_to(&cluster, 7).await;
    warnings
        .until_one_mentions(&["discarded", CHANGELOG, "tombstones may be gone"])
        .await;
}

/// A failure may come from a damaged file, which the next start has to find.
#[tokio::test]
async fn files_are_listed_as_closed_in_good_order_only_without_a_failure() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let list = cluster.file("a", "closed-files");
    count_to(&cluster, 1).await;
    assert!(fs::read_to_string(&list).unwrap().contains("counts-0.redb"));
    cluster
        .send(ProducerRecord::to("in").key(&[0xff]).value(""))
        .await;
    failure(&counting("counts"), &cluster.config("a")).await;
    assert!(!list.exists());
}

#[tokio::test]
async fn a_restart_reads_only_what_follows_the_mark_also_after_a_leader_change() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let streams = start(&counting("counts"), &cluster.config("a")).await;
    cluster.write("in", ["k="]).await;
    cluster.read("out", 1).await;
    let cluster = cluster.with_broker_killed_and_restarted();
    cluster.write("in", ["k="]).await;
    cluster.read("out", 2).await;
    streams.close(TIMEOUT).await.unwrap();

    cluster
        .configure(CHANGELOG, "cleanup.policy", "delete")
        .await;
    // A file that has the last commit is never too old.
    cluster
        .configure(CHANGELOG, "delete.retention.ms", "0")
        .await;
    let marker = cluster
        .offset(CHANGELOG, OffsetQuery::Latest)
        .await
        .checked_add(-1)
        .unwrap();
    cluster.delete_before(CHANGELOG, marker).await;
    count_to(&cluster, 3).await;
}

/// After an unclean election the changelog has other records at the offsets that a file holds. Only
/// the leader epoch tells. The test makes such a file: other entries, and an earlier epoch.
#[tokio::test]
async fn a_file_from_a_diverged_changelog_is_rebuilt() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    count_to(&cluster, 1).await;
    let cluster = cluster.with_broker_killed_and_restarted();
    count_to(&cluster, 2).await;
    {
        let database = Database::open(cluster.file("a", "counts-0.redb")).unwrap();
        let transaction = database.begin_write().unwrap();
        let table = TableDefinition::<&str, &[u8]>::new;
        assert!(transaction.delete_table(table("entries-0")).unwrap());
        let mut store = transaction.open_table(table("store")).unwrap();
        let mut mark = store.get("mark").unwrap().unwrap().value().to_vec();
        *mark.last_mut().unwrap() -= 1;
        store.insert("mark", &mark[..]).unwrap();
        drop(store);
        transaction.commit().unwrap();
    }
    count_to(&cluster, 3).await;
}

/// A dead worker's transaction is still open in the changelog, and its successor has committed behind
/// it. A restore that ended at the last stable offset would miss that commit.
#[tokio::test]
async fn a_restore_waits_for_what_an_open_transaction_hides() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let streams = start(&counting("counts"), &cluster.config("a")).await;
    cluster.write("in", ["k="]).await;
    cluster.read("out", 1).await;
    let dead = Producer::new(&cluster.connection.clone().set("transactional.id", "dead"))
        .await
        .unwrap();
    dead.begin().unwrap();
    let delivery = dead.send(ProducerRecord::to(CHANGELOG).key("k")).await;
    delivery.unwrap().await.unwrap();
    cluster.write("in", ["k="]).await;
    cluster.read("out", 2).await;
    streams.close_and_leave(TIMEOUT).await.unwrap();

    let streams = start(&counting("counts"), &cluster.config("b")).await;
    cluster.write("in", ["k="]).await;
    // Two records and a marker.
    until(async || {
        streams
            .metrics()
            .tasks
            .iter()
            .any(|it| it.left_to_restore == 3)
    })
    .await;
    dead.abort().await.unwrap();
    assert_eq!(cluster.read("out", 3).await, ["k=1", "k=2", "k=3"]);
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_table_is_restored_only_up_to_the_committed_offset() {
    let cluster = Cluster::with_topics(&[("in", 1), ("prices", 1), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    let prices = builder.table::<String, u64>("prices", Text, "prices");
    builder
        .stream::<String, u64>("in", Text)
        .join_table(&prices, |_, amount, price| amount * price)
        .to("out", Text);
    let topology = builder.build().unwrap();
    let send = async |topic, value: i64, time| {
        cluster.write_at(topic, &format!("k={value}"), time).await;
    };
    send("prices", 0, 0).await;
    let mut expected = Vec::new();
    for (price, instance) in (1..).zip(["a", "b", "a"]) {
        send("in", 1, 10 * price).await;
        send("prices", price, 10 * price + 1).await;
        send("in", 1, 10 * price + 2).await;
        let config = cluster
            .config(instance)
            .set("buffered.bytes.per.partition", 1);
        let streams = start(&topology, &config).await;
        expected.extend([price - 1, price].map(|it| format!("k={it}")));
        assert_eq!(cluster.read("out", expected.len()).await, expected);
        streams.close_and_leave(TIMEOUT).await.unwrap();
    }
}
