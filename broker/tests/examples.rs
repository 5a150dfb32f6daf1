//! The client's examples do what they say, against a real broker.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use corelog_client::{Admin, ClientConfig, Consumer, NewTopic, PartitionIndex, TopicPartition};
use tempfile::TempDir;
use tokio::sync::Notify;

use crate::harness::BrokerProcess;

#[path = "../../client/examples/consume_in_a_group.rs"]
#[expect(dead_code, reason = "its main takes the servers from the command line")]
mod consume_in_a_group;
#[path = "../../client/examples/exactly_once_by_hand.rs"]
#[expect(dead_code, reason = "its main takes the servers from the command line")]
mod exactly_once_by_hand;
#[path = "../../client/examples/guide.rs"]
#[expect(dead_code, reason = "its main takes the servers from the command line")]
mod guide;
#[path = "../../client/examples/keyed_processing.rs"]
#[expect(dead_code, reason = "its main takes the servers from the command line")]
mod keyed_processing;
#[path = "../../client/examples/produce.rs"]
#[expect(dead_code, reason = "its main takes the servers from the command line")]
mod produce;
#[path = "../../client/examples/transfers.rs"]
#[expect(dead_code, reason = "its main takes the servers from the command line")]
mod transfers;
#[path = "../../client/examples/transform.rs"]
#[expect(dead_code, reason = "its main takes the servers from the command line")]
mod transform;

#[tokio::test]
async fn the_guide_s_program_bills_every_order_once() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let servers = &broker.native().to_string();
    let bill = guide::take_and_bill_orders(servers).await.unwrap();
    // Each of ten customers ordered 1, 2, 3, ... 100 apples.
    assert_eq!(bill.len(), 10);
    for (customer, apples) in bill {
        assert_eq!(apples, 5_050, "{customer}");
    }
    broker.stop_cleanly();
}

#[tokio::test]
async fn what_one_example_sends_the_others_read_and_commit() {
    const LINES: usize = 3_000;
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let servers = &broker.native().to_string();
    let admin = create(servers, &["orders"]).await;

    let lines: Vec<String> = (0..LINES)
        .map(|number| format!("customer-{}\t{number}", number % 7))
        .collect();
    let (metrics, failed) = produce::produce(servers, "orders", lines.join("\n").as_bytes())
        .await
        .unwrap();
    assert_eq!((metrics.records, failed), (LINES as u64, 0));

    let (shown, all) = (AtomicUsize::new(0), Notify::new());
    let show = |_: &_| {
        if shown.fetch_add(1, Ordering::Relaxed) + 1 == LINES {
            all.notify_one();
        }
    };
    let showing = consume_in_a_group::consume(servers, "showing", "orders", show, all.notified());
    tokio::time::timeout(Duration::from_secs(60), showing)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(shown.into_inner(), LINES);
    assert_eq!(committed(&admin, "showing").await, LINES);

    // The example's progress shows only in its commits: every thousand records, and on leaving.
    let most_is_committed = async {
        while committed(&admin, "counting").await < LINES - 1_000 {
            tokio::task::yield_now().await;
        }
    };
    let counting = keyed_processing::count(servers, "counting", "orders", most_is_committed);
    tokio::time::timeout(Duration::from_secs(60), counting)
        .await
        .unwrap()
        .unwrap();
    assert!(committed(&admin, "counting").await >= LINES - 1_000);
    broker.stop_cleanly();
}

#[tokio::test]
async fn transfers_count_whole_or_not_at_all() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let servers = &broker.native().to_string();
    create(servers, &["debits", "credits"]).await;
    let balances = with_timeout(transfers::transfer_and_add_up(servers))
        .await
        .unwrap();
    let expected = [("alice", -30), ("bob", 20), ("carol", 10)];
    assert_eq!(
        balances,
        expected.map(|(name, sum)| (name.to_owned(), sum)).into()
    );
    broker.stop_cleanly();
}

#[tokio::test]
async fn what_one_example_splits_the_other_sums_exactly_once() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let servers = &broker.native().to_string();
    create(servers, &["lines", "numbers", "sums"]).await;
    let lines: Vec<String> = (0..500)
        .map(|it| format!("{it}\t{} {}", 2 * it + 1, 2 * it + 2))
        .collect();
    produce::produce(servers, "lines", lines.join("\n").as_bytes())
        .await
        .unwrap();
    let (done, is_done) = tokio::sync::watch::channel(false);
    let until_done = || async { drop(is_done.clone().wait_for(|it| *it).await) };
    let splitting = transform::split(servers, "lines", "numbers", "splitting-1", until_done());
    // Spawning needs a future that is `Send`.
    let splitting = futures_util::FutureExt::boxed(splitting);
    let summing = exactly_once_by_hand::sum(servers, "numbers", "sums", "summing-1", until_done());
    let adding = async {
        let config = (ClientConfig::new().set("bootstrap.servers", servers))
            .set("isolation.level", "read_committed")
            .set("auto.offset.reset", "earliest");
        let mut consumer = Consumer::new(&config).await?;
        let partitions = [0, 1, 2].map(|it| TopicPartition::new("sums", PartitionIndex::new(it)));
        consumer.assign(&partitions).await?;
        let mut total = 0;
        while total < 500_500 {
            for sum in consumer.poll(Duration::from_secs(1)).await? {
                total += str::from_utf8(&sum.value.unwrap())?.parse::<i64>()?;
            }
        }
        done.send_replace(true);
        Ok(total)
    };
    let all = with_timeout(async { tokio::try_join!(splitting, summing, adding) }).await;
    assert_eq!(all.unwrap().2, 500_500, "the sum of 1 to 1,000");
    broker.stop_cleanly();
}

async fn with_timeout<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(120), work)
        .await
        .unwrap()
}

/// Makes topics of three partitions.
async fn create(servers: &str, names: &[&str]) -> Admin {
    let admin = Admin::new(&ClientConfig::new().set("bootstrap.servers", servers))
        .await
        .unwrap();
    let topics = names.iter().map(|name| NewTopic {
        name: (*name).to_owned(),
        partitions: Some(3),
        replication_factor: None,
        configs: Vec::new(),
    });
    for created in admin.create_topics(&Vec::from_iter(topics)).await.unwrap() {
        created.unwrap();
    }
    admin
}

/// How far a group has come, in all partitions together.
async fn committed(admin: &Admin, group: &str) -> usize {
    let offsets = admin.group_offsets(group).await.unwrap();
    let offsets = offsets.values().map(|committed| committed.offset.get());
    usize::try_from(offsets.sum::<i64>()).unwrap()
}
