//! The console's routes for records, against a real broker.

use std::time::{Duration, Instant};

use corelog_client::{ClientConfig, Header, PartitionIndex, Producer, ProducerRecord, Timestamp};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::harness::TestBroker;
use crate::harness::console::Console;

/// A busy machine must not make partitions unavailable.
const LONG_TIMEOUT: &str = "-Xdefault.api.timeout.ms=60000";

/// A broker with a topic `t`, and its console.
struct Fixture {
    console: Console,
    runtime: Runtime,
    broker: TestBroker,
    _folder: tempfile::TempDir,
}

impl Fixture {
    fn start(partitions: &str, arguments: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let broker = TestBroker::start(folder.path());
        broker.run(&[
            "topic",
            "create",
            "t",
            "-p",
            partitions,
            "--config",
            "retention.ms=-1",
        ]);
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        Self {
            console: Console::start(&broker.native().to_string(), arguments),
            runtime: runtime.enable_all().build().unwrap(),
            broker,
            _folder: folder,
        }
    }

    /// It sends batches only when they are full or flushed.
    fn producer(&self, config: ClientConfig) -> Producer {
        let config = config
            .set("bootstrap.servers", self.broker.native())
            .set("linger.ms", 10_000);
        self.runtime.block_on(Producer::new(&config)).unwrap()
    }

    fn send(&self, producer: &Producer, records: &[ProducerRecord<'_>]) {
        self.runtime.block_on(async {
            for record in records {
                drop(producer.send(*record).await.unwrap());
            }
            producer.flush().await.unwrap();
        });
    }

    fn produce(&self, records: &[ProducerRecord<'_>]) {
        self.send(&self.producer(ClientConfig::new()), records);
    }

    fn page(&self, query: &str) -> Vec<Value> {
        self.console
            .lines(&format!("topics/t/records?{query}"))
            .collect()
    }

    /// The timestamps of the records of all pages.
    fn pages(&self, query: &str) -> Vec<i64> {
        let (mut found, mut page) = (Vec::new(), self.page(query));
        loop {
            found.extend(
                page.iter()
                    .filter_map(|it| it["record"]["timestamp"].as_i64()),
            );
            let end = &page.last().unwrap()["end"];
            if end["reason"] == "end" {
                return found;
            }
            page = self.page(&format!("{query}&next={}", end["next"].as_str().unwrap()));
        }
    }
}

fn to<'a>(partition: i32) -> ProducerRecord<'a> {
    ProducerRecord::to("t").partition(PartitionIndex::new(partition))
}

fn next_of(lines: &mut impl Iterator<Item = Value>, kind: &str) -> Value {
    lines
        .take(1000)
        .find_map(|line| line.get(kind).cloned())
        .unwrap()
}

#[test]
fn pages_and_searches_equal_what_was_produced() {
    let fixture = Fixture::start("3", &[LONG_TIMEOUT]);
    // Record n has timestamp n, so every marker is newer than all records.
    // Of six transactions with twelve records each, the odd ones abort, but the last stays open.
    let mut producers = Vec::new();
    for (number, codec) in (0i32..).zip(["gzip", "snappy", "lz4", "none", "zstd", "none"]) {
        let config = ClientConfig::new()
            .set("compression.type", codec)
            .set("transactional.id", "one");
        let producer = fixture.producer(config.set("transaction.timeout.ms", 600_000));
        producer.begin().unwrap();
        for n in number * 12..(number + 1) * 12 {
            let (key, trace) = (format!("k{}", n % 5), format!("Trace{}", n % 2));
            let value = json!({"customer": {"id": n % 7}}).to_string();
            let headers = [Header {
                key: "h",
                value: Some(trace.as_bytes()),
            }];
            let record = to(n % 3).key(&key).value(&value).headers(&headers);
            let sending = producer.send(record.timestamp(Timestamp::new(n.into())));
            drop(fixture.runtime.block_on(sending).unwrap());
        }
        fixture.send(&producer, &[]);
        match number {
            5 => producers.push(producer),
            1 | 3 => fixture.runtime.block_on(producer.abort()).unwrap(),
            _ => fixture.runtime.block_on(producer.commit()).unwrap(),
        }
    }
    // Each selects the records whose number leaves this remainder.
    let filters = vec![
        ("partition=1", 3, 1),
        ("key=k3&all_partitions=true", 5, 3),
        ("text=TRACE0", 2, 0),
        ("header=h%3Dce1", 2, 1),
        ("json=customer.id%3D4", 7, 4),
    ];
    proptest!(ProptestConfig::with_cases(64), |(
        filters in prop::sample::subsequence(filters, 0..3),
        time in 0..80i64,
        limit in 1..30,
        committed in any::<bool>(),
    )| {
        let expected = Vec::from_iter((0..72).filter(|n| {
            let is_visible = !committed || n / 12 % 2 == 0;
            is_visible && filters.iter().all(|(_, divisor, rest)| n % divisor == *rest)
        }));
        let filters = Vec::from_iter(filters.iter().map(|it| it.0)).join("&");
        let from = format!("1970-01-01T00:00:00.{time:03}Z");
        let query = format!("from={from}&limit={limit}&committed={committed}&{filters}");
        let (before, after) = expected.split_at(expected.partition_point(|n| *n < time));
        prop_assert_eq!(fixture.pages(&query), after);
        let mut found = fixture.pages(&format!("{query}&direction=backward"));
        found.reverse();
        prop_assert_eq!(found, before);
    });
    assert_eq!(fixture.pages(""), Vec::from_iter((0..72).rev()));
    for record in fixture.page("").iter().filter_map(|it| it.get("record")) {
        let outcome = match record["timestamp"].as_i64().unwrap() / 12 {
            5 => "pending",
            1 | 3 => "aborted",
            _ => "committed",
        };
        assert_eq!(record["transaction"], outcome, "{record}");
    }
    assert_eq!(
        fixture.console.json("topics/t/0/5")["record"]["transaction"],
        "aborted"
    );
    let ahead = fixture.page("partition=0&from=1000").pop().unwrap();
    assert_eq!(ahead["end"]["next"], "forward~0.1000");
    let start = &fixture.page("key=k3")[0]["start"];
    let hashed = corelog_protocol::partition_for_key(b"k3", 3).get();
    assert_eq!(
        json!([start["narrowed"], start["partitions"]]),
        json!(["key", [hashed]])
    );
    assert_eq!(fixture.console.get("topics/t/0/4").0, 404, "a marker");
}

#[test]
fn any_query_gets_a_whole_stream_or_an_error() {
    let fixture = Fixture::start("2", &[LONG_TIMEOUT]);
    fixture.produce(&[to(0).value("{}"), to(1)]);
    let number = "(0|1|2|-1|1001|2147483648|9223372036854775807|9223372036854775808)";
    let parameter = format!(
        "(from|partition|limit)={number}|from=(newest|oldest|-1h|0001-01-01|@{number})\
         |direction=(for|back)ward|next=(for|back)ward(~[01]\\.t?{number}){{0,3}}\
         |(text|key|header|json|from|next|committed|other)=([a0.=]|%[0-9A-F]{{2}}){{0,6}}"
    );
    let query = prop::string::string_regex(&format!("records\\?(({parameter})&){{0,3}}")).unwrap();
    let record = prop::string::string_regex(&format!("{number}/{number}(/key|/x)?")).unwrap();
    let paths = prop_oneof![5 => query, 1 => record];
    proptest!(|(topic in select(vec!["t", "t", "t", "t", "none", "%00%FF"]), path in paths)| {
        let (status, body) = fixture.console.get(&format!("topics/{topic}/{path}"));
        let lines = serde_json::Deserializer::from_slice(&body).into_iter();
        let lines: Vec<Value> = lines.map(Result::unwrap).collect();
        prop_assert!(match status {
            200 if lines.len() == 1 => lines[0]["record"].is_object(),
            200 => lines[0]["start"].is_object() && lines[lines.len() - 1]["end"].is_object(),
            400 | 404 => lines[0]["error"].is_string(),
            _ => false,
        }, "{}: {:?}", status, lines);
    });
}

#[test]
fn large_records_are_truncated_and_can_be_downloaded() {
    let fixture = Fixture::start("1", &[LONG_TIMEOUT]);
    let (text, zeros) = ("€".repeat(100_000), vec![0; 33 << 20]);
    let headers = [Header {
        key: "",
        value: None,
    }; 1000];
    fixture.produce(&[to(0).key(b"\xff\0").value(&text).headers(&headers)]);
    let config = ClientConfig::new().set("compression.type", "zstd");
    let config = config
        .set("max.request.size", 64 << 20)
        .set("buffer.memory", 128 << 20);
    fixture.send(&fixture.producer(config), &[to(0).value(&zeros)]);
    fixture.produce(&[to(0)]);

    let mut lines = fixture.page("from=oldest").into_iter();
    let record = next_of(&mut lines, "record");
    assert_eq!(record["value"], text[..4095]);
    assert_eq!(record["headers"].as_array().unwrap().len(), 64);
    let fields = ["key_hex", "value_bytes", "header_count", "truncated"].map(|it| &record[it]);
    assert_eq!(json!(fields), json!(["ff00", 300_000, 1000, true]));
    let unreadable = next_of(&mut lines, "unreadable");
    assert_eq!(next_of(&mut lines, "record")["offset"], "2");

    let get = |path| fixture.console.get(&format!("topics/t/0/{path}"));
    assert_eq!(get("0/key"), (200, b"\xff\0".to_vec()));
    assert!(get("0/value").1 == text.as_bytes());
    assert_eq!(unreadable["bytes"], get("1/batch").1.len());
    assert_eq!(
        ["1", "2", "2/value", "3"].map(|it| get(it).0),
        [422, 200, 404, 404]
    );
}

#[test]
fn a_live_view_counts_what_it_skips_and_outlasts_a_restart() {
    let mut fixture = Fixture::start("1", &[]);
    fixture.produce(&[to(0); 3]);
    let mut lines = fixture
        .console
        .lines("topics/t/records?follow=true&limit=2");
    assert_eq!(next_of(&mut lines, "record")["offset"], "1");
    assert_eq!(next_of(&mut lines, "record")["offset"], "2");
    fixture.produce(&[to(0); 500]);
    assert_eq!(next_of(&mut lines, "record")["offset"], "303");
    assert_eq!(next_of(&mut lines, "skipped")["offsets"], "300");

    fixture.broker.kill();
    next_of(&mut lines, "unavailable");
    fixture.broker.start_again();
    next_of(&mut lines, "available");
    fixture.produce(&[to(0)]);
    assert_eq!(next_of(&mut lines, "record")["offset"], "503");
    // The cursor of a partition that was unavailable when the view began.
    let mut resumed = fixture
        .console
        .lines("topics/t/records?follow=true&next=forward~0.t0");
    assert_eq!(next_of(&mut resumed, "skipped")["offsets"], "304");
    fixture.broker.run(&["topic", "delete", "t"]);
    next_of(&mut lines, "error");
}

#[test]
fn a_live_view_does_not_read_a_recreated_topic_from_its_middle() {
    let fixture = Fixture::start("1", &[]);
    fixture.produce(&[to(0); 3]);
    let mut lines = fixture
        .console
        .lines("topics/t/records?follow=true&limit=1");
    assert_eq!(next_of(&mut lines, "record")["offset"], "2");
    fixture.console.command.signal("STOP");
    fixture.broker.run(&["topic", "delete", "t"]);
    fixture.broker.run(&["topic", "create", "t", "-p", "1"]);
    fixture.console.command.signal("CONT");
    next_of(&mut lines, "error");
}

#[test]
fn partitions_streams_and_the_search_rate_are_bounded() {
    let fixture = Fixture::start("66", &[LONG_TIMEOUT, "--search-rate", "1MiB"]);
    let value = vec![b'a'; 256 << 10];
    fixture.produce(&[to(65).value(&value); 3]);
    let start = &fixture.page("")[0]["start"];
    assert_eq!(start["narrowed"], "recent");
    assert_eq!(start["partitions"], Value::from_iter((0..63).chain([65])));

    let started = Instant::now();
    assert!(fixture.pages("partition=65&text=b").is_empty());
    assert!(started.elapsed() > Duration::from_millis(400));

    let path = "topics/t/records?partition=0&follow=true";
    let mut streams = Vec::from_iter((0..8).map(|_| fixture.console.lines(path)));
    let status = || fixture.console.get("topics/t/records?partition=0").0;
    assert_eq!(status(), 429);
    streams.pop();
    assert!((0..40).any(|_| status() == 200));
}
