//! `corelog produce` and `consume`: keys, headers, tombstones, timestamps, templates and multiple
//! topics.

use std::io::{Read, Write};
use std::process::Stdio;

use corelog_harness::{KillOnDrop, holds_in_time, signal};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Running, TestBroker};

struct Fixture {
    broker: TestBroker,
    /// Dropped after the broker.
    _folder: TempDir,
}

impl Fixture {
    fn open(topics: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let broker = TestBroker::start(dir.path());
        for (topic, partitions) in topics {
            // Some records are of last month.
            let keep = ["--config", "retention.ms=-1"];
            broker.run(&[&["topic", "create", topic, "-p", partitions][..], &keep].concat());
        }
        Self {
            broker,
            _folder: dir,
        }
    }

    fn produce(&self, arguments: &[&str], input: &str) {
        let arguments = [&["produce", "--quiet"], arguments].concat();
        let mut producing = Running::start(self.broker.corelog(&arguments));
        producing.feed(input.as_bytes());
        producing.finish();
    }

    /// What `consume` prints up to the end.
    fn consume(&self, arguments: &[&str]) -> String {
        let arguments = [&["consume", "-e"], arguments].concat();
        String::from_utf8(self.broker.run(&arguments)).unwrap()
    }

    fn rejected(&self, arguments: &[&str]) -> String {
        self.rejected_with(1, arguments)
    }

    fn rejected_with(&self, code: i32, arguments: &[&str]) -> String {
        let output = self.broker.output(arguments);
        assert_eq!(output.status.code(), Some(code), "{arguments:?}");
        String::from_utf8(output.stderr).unwrap()
    }
}

fn sorted(lines: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = lines.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn what_is_consumed_as_json_can_be_produced_again() {
    let shop = Fixture::open(&[("orders", "1"), ("copy", "1")]);
    let headers = [
        "-H", "trace=7", "-H", "trace=8", "-H", "empty=", "-H", "none",
    ];
    let input = "ann:2 apples\nbob:\n:no key\nnone either\n";
    shop.produce(
        &[&["-t", "orders", "-K", ":", "-Z"][..], &headers].concat(),
        input,
    );
    shop.produce(
        &["orders", "--json"],
        "{\"value_hex\":\"00ff\",\"time\":\"2026-12-01T10:00:00Z\"}\n",
    );

    let printed = shop.consume(&["orders", "--format", "json"]);
    let records: Vec<Value> = printed
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(records.len(), 5);
    assert_eq!(
        (&records[0]["key"], &records[0]["value"]),
        (&json!("ann"), &json!("2 apples"))
    );
    let header = |key: &str, value: Option<&str>| json!({ "key": key, "value": value });
    assert_eq!(
        records[0]["headers"],
        json!([
            header("trace", Some("7")),
            header("trace", Some("8")),
            header("empty", Some("")),
            header("none", None)
        ])
    );
    assert_eq!(
        (&records[1]["key"], &records[1]["value"]),
        (&json!("bob"), &Value::Null)
    );
    let keyless = [&records[2], &records[3]].map(|it| (&it["key"], &it["value"]));
    let values = [json!("no key"), json!("none either")];
    assert_eq!(keyless, [0, 1].map(|it| (&Value::Null, &values[it])));
    let bytes = &records[4];
    assert_eq!(
        (&bytes["key"], &bytes["value_hex"]),
        (&Value::Null, &json!("00ff"))
    );
    assert_eq!(bytes["timestamp"], json!(1_796_119_200_000_i64));
    assert_eq!(bytes["time"], json!("2026-12-01T10:00:00.000Z"));

    shop.produce(&["copy", "--json"], &printed);
    let copied = shop.consume(&["copy", "--format", "json"]);
    assert_eq!(
        copied.replace("\"topic\":\"copy\"", "\"topic\":\"orders\""),
        printed
    );

    let mut producing = shop.broker.corelog(&["produce", "copy", "--json"]);
    producing.stderr(Stdio::piped());
    let mut producing = Running::start(producing);
    producing.feed(b"{\"key\":\"ann\"}\n");
    let (code, message) = producing.fail();
    assert_eq!(code, Some(1));
    assert!(message.contains("line 1 is no record"), "{message}");
    assert!(
        message.contains("it has no `value`, which is null for a tombstone"),
        "{message}"
    );
}

#[test]
fn records_are_printed_as_a_template_says() {
    let shop = Fixture::open(&[("orders", "2")]);
    shop.produce(
        &["orders", "-p", "1", "-k", "ann", "-H", "a=1"],
        "apples\npears\n",
    );
    shop.produce(&["orders", "-p", "0", "-Z"], "\n");
    let printed = shop.consume(&[
        "-t",
        "orders",
        "-p",
        "1",
        "-f",
        r"%t [%p] %o\t%k=%s (%S) %h\n",
    ]);
    assert_eq!(
        printed,
        "orders [1] 0\tann=apples (6) a=1\norders [1] 1\tann=pears (5) a=1\n"
    );
    assert_eq!(
        shop.consume(&["orders", "-p", "0", "-Z", "--print-key"]),
        "NULL\tNULL\n"
    );
    let message = shop.rejected_with(2, &["consume", "orders", "-f", "%x"]);
    assert!(
        message.contains("%x means nothing: expected %t"),
        "{message}"
    );
    let message = shop.rejected_with(2, &["consume", "orders", "-f", "%s", "--format", "json"]);
    assert!(message.contains("leave one out"), "{message}");
}

#[test]
fn reading_begins_at_the_last_records_or_at_a_time() {
    let shop = Fixture::open(&[("orders", "2")]);
    let at = |time: &str, value: &str| format!("{{\"time\":\"{time}\",\"value\":\"{value}\"}}\n");
    let days = at("2026-12-01", "first") + &at("2026-12-02", "second") + &at("2026-12-03", "third");
    shop.produce(&["orders", "--json", "-p", "0"], &days);
    shop.produce(&["orders", "-p", "1"], "now\n");
    assert_eq!(
        sorted(&shop.consume(&["orders", "--last", "2"])),
        ["now", "second", "third"]
    );
    assert_eq!(
        sorted(&shop.consume(&["orders", "-o", "-1"])),
        ["now", "third"]
    );
    assert_eq!(
        shop.consume(&["orders", "-p", "0", "--last", "99"]),
        "first\nsecond\nthird\n"
    );
    let since = shop.consume(&["orders", "-p", "0", "--from", "@2026-12-01T00:00:01Z"]);
    assert_eq!(since, "second\nthird\n");
    assert_eq!(
        shop.consume(&["orders", "-p", "1", "--from", "@-1h"]),
        "now\n"
    );

    let offsets = ["topic", "offsets", "orders", "--since", "2026-12-02T12:00Z"];
    let reported = String::from_utf8(shop.broker.run(&offsets)).unwrap();
    let lines: Vec<&str> = reported.lines().collect();
    let columns = |line: &str| {
        line.split_whitespace()
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        columns(lines[0]),
        ["TOPIC", "PARTITION", "START", "END", "SINCE", "TIME"]
    );
    assert_eq!(
        columns(lines[1]),
        ["orders", "0", "0", "3", "2", "2026-12-03T00:00:00.000Z"]
    );
    assert_eq!(columns(lines[2])[..5], ["orders", "1", "0", "1", "0"]);
    let reported = shop
        .broker
        .run(&["topic", "offsets", "orders", "--format", "json"]);
    let reported: Value = serde_json::from_slice(&reported).unwrap();
    assert_eq!(
        reported[0],
        json!({"topic": "orders", "partition": 0, "start": 0, "end": 3})
    );
}

#[test]
fn several_topics_are_read_by_name_and_by_pattern() {
    let shop = Fixture::open(&[("orders", "2"), ("orders-old", "1"), ("audit", "1")]);
    for topic in ["orders", "orders-old", "audit"] {
        shop.produce(&[topic], &format!("{topic}\n"));
    }
    assert_eq!(
        sorted(&shop.consume(&["orders", "audit"])),
        ["audit", "orders"]
    );
    assert_eq!(
        sorted(&shop.consume(&["^orders"])),
        ["orders", "orders-old"]
    );
    assert_eq!(
        sorted(&shop.consume(&["^orders$", "-t", "audit"])),
        ["audit", "orders"]
    );
    let group = ["^orders", "audit", "-g", "billing"];
    assert_eq!(
        sorted(&shop.consume(&group)),
        ["audit", "orders", "orders-old"]
    );
    assert_eq!(shop.consume(&group), "");

    let message = shop.rejected(&["consume", "^pay"]);
    assert!(
        message.contains("no topic matches ^pay: there are audit, orders, orders-old"),
        "{message}"
    );
    // One of the two has it.
    shop.produce(&["orders", "-p", "1"], "second\n");
    let second = ["^orders", "-p", "1", "--last", "1"];
    assert_eq!(shop.consume(&second), "second\n");
    let message = shop.rejected(&["consume", "^orders", "-p", "2"]);
    assert!(
        message.contains("none of orders, orders-old has a partition 2"),
        "{message}"
    );
    let message = shop.rejected_with(2, &["consume", "^("]);
    assert!(message.contains("it is no regular expression"), "{message}");
    for (start, flag) in [(["--last", "3"], "--last"), (["--from", "3"], "--from")] {
        let group = ["consume", "orders", "-g", "billing"];
        let message = shop.rejected_with(2, &[&group[..], &start].concat());
        assert!(
            message.contains(&format!("and {flag} cannot change that")),
            "{message}"
        );
    }
    let message = shop.rejected(&["consume", "orders", "-p", "7"]);
    assert!(
        message.contains("orders has no partition 7; it has 2"),
        "{message}"
    );
}

#[test]
fn a_topic_that_is_missing_is_reported_with_what_to_do() {
    let shop = Fixture::open(&[("orders", "1")]);
    for command in ["produce", "consume"] {
        let message = shop.rejected(&[command, "order"]);
        assert!(message.contains("did you mean `orders`?"), "{message}");
        assert!(
            message.contains("`corelog topic create order` makes it"),
            "{message}"
        );
        let message = shop.rejected(&[command, "elsewhere"]);
        assert!(!message.contains("did you mean"), "{message}");
    }
}

#[test]
fn blank_lines_among_json_records_are_skipped_but_numbered() {
    let fixture = Fixture::open(&[("orders", "1")]);
    let produce = ["produce", "orders", "--json", "--format", "json"];
    let mut producing = Running::start(fixture.broker.corelog(&produce));
    producing.feed(b"\n{\"value\":\"a\"}\r\n\r\n{\"value\":\"b\"}\n \t\n");
    let number = |line: &String| serde_json::from_str::<Value>(line).unwrap()["line"].take();
    assert_eq!(
        Vec::from_iter(producing.finish().iter().map(number)),
        [2, 4]
    );
    // Without --json, a blank line is an empty record.
    fixture.produce(&["orders"], "\n");
    assert_eq!(fixture.consume(&["orders"]), "a\nb\n\n");
}

#[test]
fn several_topics_are_named_at_once() {
    let fixture = Fixture::open(&[("a,b", "1")]);
    let json = |line: &str| -> Value {
        let words = Vec::from_iter(line.split(' ').chain(["--format=json"]));
        serde_json::from_slice(&fixture.broker.run(&words)).unwrap()
    };
    assert!(
        fixture
            .rejected(&["topic", "create", "a", "c"])
            .contains("--if-not-exists")
    );
    assert_eq!(json("topic create c --if-not-exists")["exists"], true);
    assert_eq!(json("topic add-partitions a b --count 2")[1]["name"], "b");
    fixture.produce(&["a", "--json"], "\u{feff}\n{\"value\":1}");
    fixture.produce(&["b"], "2");
    assert_eq!(sorted(&fixture.consume(&["a,b"])), ["1", "2"]);
    assert_eq!(json("topic delete a,b c"), json!(["a", "b", "c"]));
}

#[test]
fn a_timestamp_in_seconds_gets_a_warning() {
    let fixture = Fixture::open(&[("orders", "1")]);
    let mut producing = fixture.broker.corelog(&["produce", "orders", "--json"]);
    producing.stderr(Stdio::piped());
    let mut producing = Running::start(producing);
    producing.feed_last(br#"{"value":1,"timestamp":1796119200}"#.to_vec());
    assert!(producing.next_error().contains("1796119200 is in 1970"));
    producing.wait();
}

/// Partition 0 has a record for each of three days, and then a late one. Partition 1 has one.
fn three_days() -> Fixture {
    let shop = Fixture::open(&[("orders", "2")]);
    let at = |day| format!("{{\"time\":\"2026-12-0{day}\",\"value\":\"{day}\"}}\n");
    shop.produce(
        &["orders", "--json", "-p", "0"],
        &[1, 2, 3, 1].map(at).concat(),
    );
    shop.produce(&["orders", "--json", "-p", "1"], &at(2));
    shop
}

#[test]
fn a_time_in_seconds_moves_no_group_and_warns_a_reader() {
    let shop = three_days();
    let reset = |to: &'static str| {
        [
            "group",
            "reset-offsets",
            "g",
            "--topic=orders",
            "--execute",
            to,
        ]
    };
    shop.broker.run(&reset("--to-latest"));
    let refusal = shop.rejected_with(2, &reset("--to-timestamp=1796119200"));
    assert!(
        refusal.contains("seconds, write 1796119200000"),
        "{refusal}"
    );
    assert_eq!(shop.consume(&["orders", "-g", "g"]), "");
    shop.broker.run(&reset("--to-timestamp=0"));
    assert_eq!(shop.consume(&["orders", "-g", "g"]).lines().count(), 5);
    for line in [
        "consume orders -e -o s@1796119200",
        "consume orders -e -o e@1796119200",
        "topic offsets orders --since 1796119200",
        "config set --cluster automation.paused.until.ms=1796119200",
    ] {
        let warning = shop.rejected_with(0, &Vec::from_iter(line.split(' ')));
        assert_eq!(warning.matches("is in 1970").count(), 1, "{line}");
    }
}

#[test]
fn each_partition_stops_at_its_first_record_of_a_time() {
    let shop = three_days();
    let stop = "e@2026-12-03";
    let span = shop.consume(&["orders", "-o", "s@2026-12-02", "-o", stop]);
    assert_eq!(span, "2\n2\n");
    assert_eq!(shop.consume(&["orders", "-o", "e@2026-12-02"]), "1\n");
    assert_eq!(shop.consume(&["orders", "--last=3", "-o", stop]), "2\n2\n");
    for twice in [["-o1", "-o2"], ["-oe@1", "-oe@2"]] {
        shop.rejected_with(2, &["consume", "orders", twice[0], twice[1]]);
    }

    // Without -e, partition 1 waits for a later record.
    let readers = [&[][..], &["-g", "g"]].map(|group| {
        let arguments = [&["consume", "orders", "-o", stop], group].concat();
        let mut reader = Running::start(shop.broker.corelog(&arguments));
        let lines = [(); 3].map(|()| reader.next_line());
        assert_eq!(sorted(&lines.join("\n")), ["1", "2", "2"]);
        reader
    });
    shop.produce(
        &["orders", "--json", "-p", "1"],
        r#"{"time":"2026-12-04","value":"4"}"#,
    );
    for reader in readers {
        assert_eq!(reader.wait(), [""; 0]);
    }
    let rest = shop.consume(&["orders", "-g", "g"]);
    assert_eq!(sorted(&rest), ["1", "3", "4"]);
}

#[test]
fn all_lines_are_produced_after_the_reader_of_their_offsets_has_gone() {
    let fixture = Fixture::open(&[("t", "1")]);
    let mut command = fixture.broker.corelog(&["produce", "t"]);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    drop(child.stdout.take());
    let lines = "line\n".repeat(200_000);
    child
        .stdin
        .take()
        .unwrap()
        .write_all(lines.as_bytes())
        .unwrap();
    assert!(child.wait().unwrap().success());
    assert!(fixture.consume(&["t", "--from", "beginning"]) == lines);
}

#[test]
fn signals_end_a_produce_whose_stdout_is_blocked() {
    let fixture = Fixture::open(&[("t", "1")]);
    let mut input = tempfile::NamedTempFile::new().unwrap();
    input
        .write_all("line\n".repeat(200_000).as_bytes())
        .unwrap();
    let mut command = fixture.broker.corelog(&["produce", "t", "--format=json"]);
    command
        .stdin(input.reopen().unwrap())
        .stdout(Stdio::piped());
    let mut child = KillOnDrop(command.spawn().unwrap());
    // The reports of the first batch are more than a pipe holds.
    child
        .0
        .stdout
        .as_mut()
        .unwrap()
        .read_exact(&mut [0])
        .unwrap();
    assert!(holds_in_time(|| {
        signal("TERM", child.0.id());
        child.0.try_wait().unwrap().is_some()
    }));
}
