//! What a sequential reader costs in requests and bytes.

use std::process::Command;
use std::time::{Duration, Instant};

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::fetch::{FetchPartition, FetchTopic};
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
use corelog_protocol::kafka::{KafkaApi, Records};
use tempfile::TempDir;

use super::deleting::alter;
use super::fixture::*;
use crate::harness::{BrokerProcess, Connect, values_in};
use crate::kafka::KafkaClient;

const RECORD_BYTES: usize = 16_000;
const MIB: u64 = 1 << 20;
/// That of a broker with 16 MiB for tiered storage.
const SMALL_CACHE_MIB: u64 = 8;
/// After two such fetches, a full cache may take its readers for gone.
const STALL: Duration = Duration::from_millis(500);

/// A broker whose topic `orders` has its records only in the store.
struct ColdTopic {
    broker: BrokerProcess,
    store: Store,
    _dir: TempDir,
    /// By partition, where its reader goes on.
    positions: Vec<i64>,
    /// How often a busy machine has held up a fetch.
    stalls: u64,
}

impl ColdTopic {
    fn new(partitions: i32, records: i64, segment_bytes: &str, memory: &str) -> Self {
        let settings = format!("remote.log.memory.bytes = \"{memory}\"");
        Self::with_settings(partitions, records, segment_bytes, &settings)
    }

    fn with_settings(partitions: i32, records: i64, segment_bytes: &str, settings: &str) -> Self {
        let (dir, store) = (TempDir::new().unwrap(), Store::new());
        let settings = store.settings(settings);
        let broker = BrokerProcess::start_with(dir.path(), 1, &settings);
        let mut connection = broker.connect();
        let topic = connection.create_topic(tiered("orders", partitions));
        alter(
            &mut connection,
            &[
                ("segment.bytes", segment_bytes),
                ("local.retention.bytes", "-2"),
            ],
        );
        for batch in (0..records).map(|offset| batch_at(offset, RECORD_BYTES)) {
            for partition in 0..partitions {
                assert_eq!(
                    connection.produce(topic, partition, &batch).error,
                    ErrorCode::None
                );
            }
        }
        alter(&mut connection, &[("local.retention.ms", "0")]);
        for partition in 0..partitions {
            let segments = dir.path().join(format!("data/data/orders-{partition}"));
            let last = segments.join(format!("{records:020}.log"));
            wait_until(|| {
                let mut files = files_in(&segments).into_iter();
                files.all(|it| it == last || it.extension().is_none_or(|it| it != "log"))
            });
        }
        wait_for_local_start(&broker, "orders", records);
        Self {
            broker,
            store,
            _dir: dir,
            positions: vec![0; partitions as usize],
            stalls: 0,
        }
    }

    /// Reads all partitions side by side up to `end`, `records` of each in a fetch.
    fn read(&mut self, end: i64, records: i32) {
        let mut client = KafkaClient::connect(self.broker.kafka());
        while self.positions.iter().any(|it| *it < end) {
            let began = Instant::now();
            self.fetch(&mut client, end, records, 600_000);
            self.stalls += u64::from(began.elapsed() >= STALL);
        }
    }

    fn fetch(&mut self, client: &mut KafkaClient, end: i64, records: i32, max_wait_ms: i32) {
        let unread = (0..).zip(&self.positions).filter(|(_, next)| **next < end);
        let partitions = Vec::from_iter(unread.map(|(partition, next)| FetchPartition {
            partition,
            fetch_offset: *next,
            partition_max_bytes: records * (RECORD_BYTES as i32 + 100),
            ..Default::default()
        }));
        let request = FetchRequest {
            min_bytes: 1,
            max_wait_ms,
            topics: vec![FetchTopic {
                topic: "orders",
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        let response: FetchResponse<'_> = client.call(KafkaApi::Fetch, 12, &request);
        for fetched in &response.responses[0].partitions {
            let (0, Records::Here(batches)) = (fetched.error_code, &fetched.records) else {
                panic!("a fetch has failed with {}", fetched.error_code);
            };
            let next = &mut self.positions[fetched.partition_index as usize];
            for (offset, value) in values_in(batches) {
                assert_eq!(
                    (offset.get(), value[..9].trim_end()),
                    (*next, &*next.to_string())
                );
                *next += 1;
            }
        }
    }

    fn count(&self, what: &str) -> u64 {
        self.broker
            .metrics()
            .total(&format!("corelog_remote_{what}")) as u64
    }

    /// At most a request for each MiB and each trailer, and a fifth more bytes than are stored.
    fn check_cost(&self) -> Result<(), String> {
        let objects = self.store.objects();
        let sizes = objects.iter().map(|it| it.metadata().unwrap().len());
        let most: u64 = sizes.clone().map(|it| it.div_ceil(MIB) + 1).sum();
        let requests = self.count("fetch_requests_total");
        let ratio = self.count("fetch_bytes_total") as f64 / sizes.sum::<u64>() as f64;
        if (0.99..=1.2).contains(&ratio) && requests <= most * 6 / 5 {
            return Ok(());
        }
        Err(format!(
            "{ratio} times the bytes, and {requests} requests for {most} pieces and trailers"
        ))
    }
}

#[test]
fn small_objects_are_downloaded_ahead_and_each_by_one_request() {
    let mut topic = ColdTopic::new(1, 100, "20 KiB", "256 MiB");
    topic.read(10, 1);
    wait_until(|| topic.count("fetch_requests_total") >= 30);
    topic.read(100, 1);
    assert_eq!(topic.count("fetch_requests_total"), 100);
    topic.check_cost().unwrap();
}

#[test]
fn small_fetches_download_large_objects_once() {
    let mut topic = ColdTopic::new(1, 1200, "6 MiB", "256 MiB");
    topic.read(1200, 3);
    topic.check_cost().unwrap();
}

/// Scenario: the memory for downloads and the shard's cache together lack a piece for some
/// partitions. If a miss evicted one that is partly read, each fetch would download a MiB.
#[test]
fn small_fetches_of_more_partitions_than_the_cache_holds_take_turns() {
    let settings = "remote.log.memory.bytes = \"16 MiB\"\nshard.memory.bytes = \"16 MiB\"\n\
                    socket.request.max.bytes = \"2 MiB\"";
    for repeats_left in (0..5).rev() {
        let mut topic = ColdTopic::with_settings(24, 130, "4 MiB", settings);
        topic.read(130, 4);
        assert!(topic.count("read_memory_bytes") <= SMALL_CACHE_MIB * MIB);
        let Err(cost) = topic.check_cost() else {
            return;
        };
        // A busy machine may hold up the readers until they count as gone.
        assert!(topic.stalls > 0 && repeats_left > 0, "{cost}");
    }
}

#[test]
fn six_consumers_download_a_backlog_once_although_it_exceeds_the_memory_for_downloads() {
    let mut topic = ColdTopic::new(1, 800, "4 MiB", "16 MiB");
    for _ in 0..6 {
        topic.positions = vec![0];
        topic.read(800, 60);
    }
    topic.check_cost().unwrap();
}

/// Scenario: the last three partitions get their turn only when the first readers count as paused.
#[test]
fn readers_that_pause_give_way_and_download_nothing_again() {
    let mut topic = ColdTopic::new(10, 64, "4 MiB", "16 MiB");
    topic.read(1, 1);
    let downloaded = topic.count("fetch_bytes_total");
    topic.read(2, 1);
    assert_eq!(topic.count("fetch_bytes_total"), downloaded);
}

/// Scenario: large downloads that never end hold the memory, and more of them wait for it.
#[test]
fn a_small_object_does_not_wait_behind_large_ones() {
    let mut topic = ColdTopic::new(10, 66, "1 MiB", "16 MiB");
    let objects = topic.store.objects();
    let large = Vec::from_iter(objects.iter().filter(|it| offsets_of(it) == (0..65)));
    assert_eq!(large.len(), 10);
    large
        .iter()
        .for_each(|it| std::fs::remove_file(it).unwrap());
    assert!(
        Command::new("mkfifo")
            .args(large)
            .status()
            .unwrap()
            .success()
    );
    topic.fetch(&mut KafkaClient::connect(topic.broker.kafka()), 1, 1, 0);
    wait_until(|| topic.count("read_memory_bytes") > 6 * MIB);
    topic.positions.fill(65);
    topic.read(66, 1);
}

/// Scenario: a deposed leader ends a merge, of which this leader's list knows nothing.
#[test]
fn a_reader_goes_on_in_the_object_that_has_replaced_its_own() {
    let mut topic = ColdTopic::new(1, 8, "20 KiB", "256 MiB");
    let merged = ColdTopic::new(1, 8, "1 MiB", "256 MiB");
    topic.read(1, 1);
    let (sources, merged) = (topic.store.objects(), merged.store.objects().remove(0));
    assert_eq!(offsets_of(&merged), 0..8);
    std::fs::hard_link(
        &merged,
        sources[0].with_file_name(merged.file_name().unwrap()),
    )
    .unwrap();
    // A sweep may be quicker.
    sources.iter().for_each(|it| drop(std::fs::remove_file(it)));
    topic.read(8, 1);
    assert_eq!(topic.count("fetch_errors_total"), 0);
}
