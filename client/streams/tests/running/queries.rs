//! Queries, global tables and metrics of running instances.

use std::ops::RangeBounds;
use std::time::Duration;

use corelog_streams::IsolationLevel::ReadUncommitted;
use corelog_streams::{
    BoxError, Key, PartitionIndex, QueryError, ReadOnlyStore, ReadOnlyWindowStore, SessionWindows,
    StreamsBuilder, Text, TimeWindows,
};

use super::harness::{
    Cluster, TIMEOUT, assert_mentions, counting, failure, start, until, until_running,
};

async fn keys(store: &ReadOnlyStore<String, u64>, range: impl RangeBounds<String>) -> Vec<String> {
    let (mut range, mut keys) = (store.range(range).unwrap(), Vec::new());
    while let Some((key, _)) = range.next().await.unwrap() {
        keys.push(key);
    }
    keys.sort();
    keys
}

#[tokio::test]
async fn an_instance_answers_for_its_own_keys_and_names_the_owner_of_others() {
    let cluster = Cluster::with_topics(&[("in", 2), ("out", 1)]).await;
    let all = Vec::from_iter((0..700).map(|it| format!("{it:03}")));
    cluster
        .write("in", all.iter().map(|it| format!("{it}=")))
        .await;
    let first = start(&counting("counts"), &cluster.config("a")).await;
    cluster.read("out", all.len()).await;
    let counts = first.store::<String, u64>("counts").unwrap();
    assert_eq!(keys(&counts, ..).await, all);
    assert_eq!(keys(&counts, &all[5]..=&all[9]).await, all[5..=9]);
    assert!(keys(&counts, &all[9]..&all[5]).await.is_empty());
    let latest = counts.clone().with_isolation(ReadUncommitted);
    assert_eq!(keys(&latest, ..).await, all);

    let [zero, one, two] =
        [0, 1, 2].map(|it| counts.clone().with_partition(PartitionIndex::new(it)));
    let key = &keys(&one, ..).await[0];
    assert_eq!(one.get(key).await.unwrap(), Some(1));
    assert_eq!(zero.get(key).await.unwrap(), None);
    assert!(matches!(
        two.get(key).await,
        Err(QueryError::UnknownPartition { .. })
    ));
    assert_mentions(
        &first.store::<String, u64>("count").unwrap_err().to_string(),
        &["counts"],
    );
    assert_mentions(
        &first
            .store::<String, i32>("counts")
            .unwrap_err()
            .to_string(),
        &["u64"],
    );
    assert_mentions(
        &first
            .window_store::<String, u64>("counts")
            .unwrap_err()
            .to_string(),
        &["`store::<"],
    );

    let second = start(&counting("counts"), &cluster.config("b:80")).await;
    until_running(&second, 1).await;
    until_running(&first, 1).await;
    let local = keys(&counts, ..).await;
    for key in &all[..20] {
        // A web server's handler must be `Send`.
        let (counts, asked) = (counts.clone(), key.clone());
        match tokio::spawn(async move { counts.get(&asked).await })
            .await
            .unwrap()
        {
            Ok(Some(1)) => assert!(local.contains(key)),
            Err(QueryError::NotLocal { server, .. }) => assert_eq!(server.unwrap(), "b:80"),
            other => panic!("{key}: {other:?}"),
        }
    }
    second.close(TIMEOUT).await.unwrap();
    first.close(TIMEOUT).await.unwrap();
    assert!(matches!(counts.get(&all[0]).await, Err(QueryError::Closed)));

    let (metrics, name) = (first.metrics(), "corelog_streams_task_processed_total");
    let (task, count) = (metrics.tasks[0].id, local.len());
    let lines = format!("# TYPE {name} counter\n{name}{{task=\"{task}\"}} {count}\n");
    assert_mentions(&metrics.to_prometheus(), &[&lines]);
}

#[tokio::test]
async fn a_global_table_is_loaded_before_the_start_and_follows_its_topic() {
    let cluster = Cluster::with_topics(&[("in", 1), ("prices", 3), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    let prices = builder.global_table::<String, u64>("prices", Text, "prices");
    builder
        .stream::<String, String>("in", Text)
        .join_global(&prices, |_, fruit| fruit.clone(), |_, _, price| *price)
        .to("out", Text);
    let topology = builder.build().unwrap();
    let config = cluster
        .config("a")
        .set("statestore.checkpoint.interval.ms", 50);
    cluster
        .write("prices", ["apple=1", "fig=2", "pear=3"])
        .await;
    cluster.write("in", ["ann=apple"]).await;
    let streams = start(&topology, &config).await;
    let prices = streams.store::<String, u64>("prices").unwrap();
    assert_eq!(keys(&prices, ..).await, ["apple", "fig", "pear"]);
    cluster.read("out", 1).await;

    cluster.write("prices", ["apple=4", "fig"]).await;
    until(async || keys(&prices, ..).await.len() == 2).await;
    until(async || prices.get(&"apple".to_owned()).await.unwrap() == Some(4)).await;
    cluster.write("in", ["bob=fig", "eve=apple"]).await;
    assert_eq!(cluster.read("out", 2).await, ["ann=1", "eve=4"]);
    streams.close(TIMEOUT).await.unwrap();

    cluster.write("prices", ["pear=dear"]).await;
    assert_mentions(
        &failure(&topology, &config).await,
        &["topic prices, partition 0, offset"],
    );
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Digit(u8);

impl Key for Digit {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError> {
        out.push(self.0);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, BoxError> {
        assert!(bytes[0].is_ascii_digit(), "no digit");
        Ok(Self(bytes[0]))
    }
}

#[tokio::test]
async fn a_codec_that_panics_for_a_query_fails_only_the_query() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    builder
        .table::<Digit, u64>("in", Text, "rows")
        .to("out", Text);
    let streams = start(&builder.build().unwrap(), &cluster.config("a")).await;
    until_running(&streams, 1).await;
    let rows = streams.store::<Digit, u64>("rows").unwrap();
    let rows = rows.with_isolation(ReadUncommitted);
    let error = rows.get(&Digit(b'x')).await.unwrap_err();
    assert_mentions(&error.to_string(), &["store rows", "panic", "no digit"]);
    cluster.write("in", ["1=2"]).await;
    cluster.read("out", 1).await;
    assert_eq!(rows.get(&Digit(b'1')).await.unwrap(), Some(2));
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn no_kind_of_query_sees_the_open_transaction_unless_it_asks_to() {
    let cluster = Cluster::with_topics(&[("in", 1)]).await;
    let (builder, span) = (StreamsBuilder::new(), Duration::from_millis(10));
    let input = builder.stream::<String, String>("in", Text);
    let grouped = || input.clone().group_by_key();
    drop(grouped().count("counts"));
    drop(
        grouped()
            .windowed_by(TimeWindows::tumbling(span))
            .count("windows"),
    );
    drop(
        grouped()
            .windowed_by(SessionWindows::with_gap(span))
            .count("sessions"),
    );
    let (topology, key) = (builder.build().unwrap(), "k".to_owned());
    let config = (cluster.config("a"))
        .set("transaction.timeout.ms", 600_000)
        .set("commit.interval.ms", 300_000);
    let starts = async |store: &ReadOnlyWindowStore<String, u64>| {
        let windows = store.fetch(&key, ..).await.unwrap();
        Vec::from_iter(windows.iter().map(|it| it.window.start.get()))
    };

    // Each record makes the windows of the one before expire, and is committed by `close`.
    for (count, time, committed) in [(1, 0, &[][..]), (2, 100, &[0]), (3, 200, &[100])] {
        let streams = start(&topology, &config).await;
        cluster.write_at("in", "k=", time).await;
        let counts = streams.store::<String, u64>("counts").unwrap();
        let latest = counts.clone().with_isolation(ReadUncommitted);
        until(async || latest.get(&key).await.is_ok_and(|it| it == Some(count))).await;
        assert_eq!(counts.get(&key).await.unwrap().unwrap_or(0), count - 1);
        assert_eq!(keys(&counts, ..).await.len(), committed.len());
        assert_eq!(keys(&latest, ..).await, ["k"]);
        for name in ["windows", "sessions"] {
            let store = streams.window_store(name).unwrap();
            assert_eq!(starts(&store).await, committed, "{name}");
            assert_eq!(
                starts(&store.with_isolation(ReadUncommitted)).await,
                [time],
                "{name}"
            );
        }
        streams.close(TIMEOUT).await.unwrap();
    }
}
