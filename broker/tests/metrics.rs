//! The `/metrics` endpoint, and the metrics that dashboards and alerts use.

use std::collections::BTreeSet;
use std::path::Path;

use corelog_client::{Admin, ClientConfig, TopicPartition};
use corelog_protocol::kafka::messages::{ListGroupsRequest, ListGroupsResponse};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use corelog_protocol::native::messages::{
    FetchPartition, FetchRequest, OffsetCommitPartition, OffsetCommitRequest, OffsetCommitResponse,
    OffsetCommitTopic,
};
use corelog_protocol::{ErrorCode, IsolationLevel, Offset, PartitionIndex, TopicId};
use tempfile::TempDir;

use crate::harness::{
    BrokerProcess, Cluster, Connect, Connection, NewTopicBuilder, batch_of, until,
};
use crate::kafka::KafkaClient;

fn produce(connection: &mut Connection, topic: TopicId, partition: i32, values: &[&str]) {
    let response = connection.produce(topic, partition, &batch_of(values.iter().copied()));
    assert_eq!(
        response.error,
        ErrorCode::None,
        "{:?}",
        response.error_message
    );
}

fn commit(connection: &mut Connection, group: &str, topic_id: TopicId, offset: i64) {
    let response: OffsetCommitResponse = connection.ask(&OffsetCommitRequest {
        group: group.to_owned(),
        member: None,
        topics: vec![OffsetCommitTopic {
            topic_id,
            partitions: vec![OffsetCommitPartition {
                partition: PartitionIndex::new(1),
                offset: Offset::new(offset),
                leader_epoch: None,
                metadata: String::new(),
            }],
        }],
    });
    assert_eq!(response.topics[0].partitions[0].error, ErrorCode::None);
}

/// A broker with records in a topic of two partitions, some of which were read, and a group.
fn used_broker(dir: &TempDir) -> BrokerProcess {
    let options = ["--set", "balance.interval.ms=100"];
    let broker = BrokerProcess::try_start(dir.path(), 2, &options).unwrap();
    let mut connection = broker.connect();
    let topic = connection.create_topic(NewTopicBuilder::new("orders", 2));
    produce(&mut connection, topic, 0, &["a", "b"]);
    produce(&mut connection, topic, 1, &["c", "d", "e"]);
    assert_eq!(connection.read_all(topic, 1).len(), 3);
    commit(&mut connection, "audit \"1\"", topic, 1);
    let mut kafka = KafkaClient::connect(broker.kafka());
    let body = kafka.ask(KafkaApi::ListGroups, 4, &ListGroupsRequest::default());
    assert_eq!(
        ListGroupsResponse::decode(&body, 4).unwrap().groups.len(),
        1
    );
    broker
}

#[test]
fn traffic_sizes_and_lag_are_reported_by_name() {
    let dir = TempDir::new().unwrap();
    let broker = used_broker(&dir);
    let metrics = broker.metrics();
    let of_orders = |name: &str| metrics.sum(name, "topic=\"orders\"");
    assert_eq!(of_orders("corelog_topic_produce_records_total"), 5.0);
    assert_eq!(of_orders("corelog_topic_fetch_records_total"), 3.0);
    assert!(of_orders("corelog_topic_fetch_bytes_total") > 0.0);
    assert!(
        of_orders("corelog_topic_produce_bytes_total")
            > of_orders("corelog_topic_fetch_bytes_total")
    );
    assert_eq!(
        of_orders("corelog_topic_size_bytes"),
        of_orders("corelog_topic_produce_bytes_total"),
        "nothing was deleted, nothing compressed anew"
    );
    let end_of = |labels| metrics.sum("corelog_partition_log_end_offset", labels);
    assert_eq!(end_of("{topic=\"orders\",partition=\"0\"}"), 2.0);
    assert_eq!(end_of("{topic=\"orders\",partition=\"1\"}"), 3.0);
    let lag_of = "{group=\"audit \\\"1\\\"\",topic=\"orders\",partition=\"1\"}";
    // A coordinator that is slow to answer is left out.
    let lag = || {
        broker
            .metrics()
            .sum_or_zero("corelog_group_lag_records", lag_of)
    };
    until(|| lag() == 2.0);
    assert_eq!(metrics.total("corelog_series_left_out"), 0.0);

    // A request is counted once its reply was sent, and the client may have that before.
    let count = |labels| {
        let metrics = broker.metrics();
        metrics.sum_or_zero("corelog_request_seconds_count", labels)
    };
    until(|| count("{protocol=\"native\",request=\"Produce\"}") == 2.0);
    until(|| count("{protocol=\"kafka\",request=\"ListGroups\"}") == 1.0);
    assert!(metrics.total("corelog_journal_flush_seconds_count") > 0.0);

    assert!(metrics.total("corelog_disk_total_bytes") > metrics.total("corelog_disk_free_bytes"));
    assert!(metrics.sum("corelog_shard_cpu_seconds_total", "shard=\"1\"") > 0.0);
    assert!(metrics.total("corelog_uptime_seconds") > 0.0);
    let built = format!("{{version=\"{}\",revision=\"", env!("CARGO_PKG_VERSION"));
    assert_eq!(metrics.sum("corelog_build_info", &built), 1.0);
}

/// A delayed fetch reads its partitions repeatedly, but sends only the last result.
#[test]
fn what_a_waiting_fetch_saw_is_counted_when_it_is_sent() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let (mut reader, mut writer) = (broker.connect(), broker.connect());
    let topic_id = writer.create_topic(NewTopicBuilder::new("orders", 2));
    produce(&mut writer, topic_id, 0, &["a"]);
    let batch = batch_of(["a"]).len() as u32;
    let partitions = [0, 1].map(|partition| FetchPartition {
        topic_id,
        partition: PartitionIndex::new(partition),
        leader_epoch: None,
        last_fetched_epoch: None,
        fetch_offset: Offset::ZERO,
        max_bytes: 1 << 20,
    });
    let request = FetchRequest {
        max_wait_ms: 60_000,
        min_bytes: batch + 1,
        max_bytes: 1 << 20,
        isolation: IsolationLevel::ReadUncommitted,
        partitions: partitions.into(),
    };
    reader.send(&request, &[]);
    // Both partitions were read.
    until(|| broker.metrics().total("corelog_fetch_requests_total") >= 2.0);
    produce(&mut writer, topic_id, 1, &["b"]);
    assert!(reader.receive().is_some());
    let metrics = broker.metrics();
    let of_orders = |name: &str| metrics.sum(name, "topic=\"orders\"");
    assert_eq!(of_orders("corelog_topic_fetch_records_total"), 2.0);
    let bytes = of_orders("corelog_topic_fetch_bytes_total");
    assert_eq!(bytes, f64::from(2 * batch));
}

#[test]
fn series_by_name_are_bounded_by_a_setting() {
    let dir = TempDir::new().unwrap();
    let options = ["--set", "metrics.series.max=8"];
    let broker = BrokerProcess::try_start(dir.path(), 1, &options).unwrap();
    let mut connection = broker.connect();
    connection.create_topic(NewTopicBuilder::new("one", 1));
    connection.create_topic(NewTopicBuilder::new("two", 1));
    let metrics = broker.metrics();
    assert_eq!(
        metrics.sum("corelog_topic_size_bytes", "topic=\"one\""),
        0.0
    );
    let left_out = |of| metrics.sum("corelog_series_left_out", of);
    assert_eq!(left_out("of=\"topics\""), 5.0, "those of `two`");
    assert_eq!(
        left_out("of=\"partitions\""),
        3.0,
        "there is room for one's"
    );
}

/// The coordinator has a replica of only one of the three partitions.
#[test]
fn the_lag_covers_partitions_of_other_brokers_and_counts_those_without_a_leader() {
    let mut cluster = Cluster::start(3, "");
    let topic = cluster
        .broker(1)
        .connect()
        .create_topic(NewTopicBuilder::new("orders", 3));
    let config = ClientConfig::new().set("bootstrap.servers", cluster.bootstrap());
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let admin = Admin::new(&config).await.unwrap();
        let partitions = (0..3).map(|it| TopicPartition::new("orders", PartitionIndex::new(it)));
        let offsets = partitions.map(|it| (it, Offset::ZERO.into())).collect();
        let results = admin
            .alter_group_offsets("billing", &offsets)
            .await
            .unwrap();
        assert!(results.values().all(Result::is_ok), "{results:?}");
    });
    let batch = batch_of(["a", "b"]);
    for partition in 0..3 {
        let append = |id| {
            cluster
                .broker(id)
                .connect()
                .produce(topic, partition, &batch)
                .error
        };
        until(|| (1..=3).any(|id| append(id) == ErrorCode::None));
    }
    let lag_and_unknown = |cluster: &Cluster, id| {
        let metrics = cluster.broker(id).metrics();
        let lag = metrics.sum_or_zero("corelog_group_lag_records", "group=\"billing\"");
        (lag, metrics.total("corelog_group_lag_unknown_partitions"))
    };
    let mut coordinator = None;
    until(|| {
        coordinator = (1..=3).find(|id| lag_and_unknown(&cluster, *id) == (6.0, 0.0));
        coordinator.is_some()
    });
    let coordinator = coordinator.unwrap();
    cluster.kill(coordinator % 3 + 1);
    until(|| lag_and_unknown(&cluster, coordinator) == (4.0, 1.0));
}

/// The names of metrics in a text.
fn names_in(text: &str) -> BTreeSet<&str> {
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let words = text.split(|letter| !is_part(letter));
    words.filter(|it| it.starts_with("corelog_")).collect()
}

#[test]
fn the_dashboard_and_the_alerts_ask_for_metrics_that_there_are() {
    let dir = TempDir::new().unwrap();
    let broker = used_broker(&dir);
    // An error, which the dashboard counts by its name.
    let unknown = TopicId::random();
    let mut connection = broker.connect();
    connection.produce(unknown, 0, &batch_of(["a"]));
    // A coordinator that has much to do is left out of a page.
    let lag_of = "{group=\"audit \\\"1\\\"\",topic=\"orders\",partition=\"1\"}";
    // A single broker measures the growth of its topics too.
    let growing = connection.create_topic(NewTopicBuilder::new("growing", 1));
    let mut metrics = broker.metrics();
    until(|| {
        produce(&mut connection, growing, 0, &["a"]);
        metrics = broker.metrics();
        let growth = "corelog_disk_growth_bytes_per_second";
        metrics.sum_or_zero("corelog_group_lag_records", lag_of) > 0.0
            && metrics.sum_or_zero(growth, ",topic=\"growing\"}") > 0.0
    });
    let packaging = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tools/packaging");
    for file in ["grafana.json", "alerts.yml"] {
        let text = std::fs::read_to_string(packaging.join(file)).unwrap();
        if file.ends_with(".json") {
            serde_json::from_str::<serde_json::Value>(&text).unwrap();
        }
        let asked = names_in(&text);
        assert!(asked.len() >= 5, "{file} asks for {asked:?}");
        for name in asked {
            // These have no series without a problem, and without a share group.
            if ["corelog_findings", "corelog_share_group_lag_records"].contains(&name) {
                assert!(metrics.declared().contains(&name), "{name}");
            } else {
                // Fails where there is none.
                metrics.total(name);
            }
        }
    }
}

/// A new gauge fails this test until `shard_sums.rs` says how its values are combined.
#[test]
fn the_summed_scrape_has_every_metric_and_two_series_for_a_shard() {
    let dir = TempDir::new().unwrap();
    let broker = used_broker(&dir);
    let (each, summed) = (broker.metrics(), broker.summed_metrics());
    assert_eq!(
        summed.names_with("shard=\"0\""),
        ["corelog_shard_up", "corelog_shard_cpu_seconds_total"]
    );
    for name in each.names_with("shard=\"0\"") {
        // Fails where there is none.
        summed.total(name);
    }
    for name in ["corelog_produce_records_total", "corelog_disk_total_bytes"] {
        assert_eq!(summed.total(name), each.total(name), "{name}");
    }
}

/// Strict parsers refuse the whole page otherwise.
#[test]
fn no_metric_is_declared_twice() {
    let dir = TempDir::new().unwrap();
    let metrics = used_broker(&dir).metrics();
    let mut names = BTreeSet::new();
    for name in metrics.declared() {
        assert!(names.insert(name), "{name} is declared twice");
    }
    assert!(names.contains("corelog_partitions") && names.contains("corelog_cluster_partitions"));
}

#[test]
fn the_manual_lists_exactly_the_metrics_that_there_are() {
    let dir = TempDir::new().unwrap();
    // Some metrics exist only with TLS, and some only with an object store.
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let keystore = dir.path().join("own.pem");
    std::fs::write(&keystore, own.signing_key.serialize_pem() + &own.cert.pem()).unwrap();
    let settings = format!(
        "security.protocols = 'PLAINTEXT,SSL'\nssl.keystore.location = {keystore:?}\n\
         remote.log.storage.system.enable = true"
    );
    let broker = BrokerProcess::start_with(dir.path(), 1, &settings);
    let metrics = broker.metrics();
    let declared = metrics.declared().into_iter();
    let declared = BTreeSet::from_iter(declared.map(|it| it.trim_start_matches("corelog_")));

    // Metrics stand in the first column of a table, or in a paragraph that lists them.
    let manual = include_str!("../docs/metrics.md");
    let (_, lists) = manual.split_once("## Health").unwrap();
    let lists = lists
        .lines()
        .filter_map(|line| match line.strip_prefix('|') {
            Some(row) => row.split('|').next(),
            None => line.starts_with("Also: ").then_some(line),
        });
    let names = lists.flat_map(|it| it.split('`').skip(1).step_by(2));
    let listed = BTreeSet::from_iter(names.map(|it| it.trim_end_matches("_total")));
    let different = Vec::from_iter(declared.symmetric_difference(&listed));
    assert!(different.is_empty(), "in only one of them: {different:?}");
}

#[test]
fn directories_in_the_quarantine_are_counted_for_as_long_as_they_lie_there() {
    let dir = TempDir::new().unwrap();
    let broker = used_broker(&dir);
    let count = || broker.metrics().total("corelog_quarantined_folders");
    let quarantine = dir.path().join("quarantine");
    for name in [
        "orders-0.1.cut",
        "orders-1.1.diverged",
        "orders-1.2.damaged",
    ] {
        std::fs::create_dir_all(quarantine.join(name)).unwrap();
    }
    until(|| count() == 2.0);
    std::fs::remove_dir_all(&quarantine).unwrap();
    until(|| count() == 0.0);
}
