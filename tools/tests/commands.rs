//! Each command's output and exit code, against a real broker.

use std::process::Stdio;

use corelog_harness::StandaloneBroker;

use crate::harness::{Running, TestBroker, assert_rejected, corelog, json, stderr};

fn produce(broker: &TestBroker, arguments: &[&str], input: &str) -> Vec<String> {
    let arguments = [&["produce"], arguments].concat();
    let mut producing = Running::start(broker.corelog(&arguments));
    producing.feed(input.as_bytes());
    producing.finish()
}

/// Also `produce` and `consume`, which wait long for a broker that was there and restarts.
#[test]
fn without_a_broker_every_command_says_so_and_ends() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = TestBroker::start(dir.path());
    broker.kill();
    let commands: [&[&str]; 3] = [&["topic", "list"], &["produce", "t"], &["consume", "t"]];
    // Side by side: each gives up after some seconds.
    let running = commands.map(|command| {
        let mut command = broker.corelog(command);
        command.stderr(Stdio::piped()).spawn().unwrap()
    });
    for (command, child) in commands.iter().zip(running) {
        let output = child.wait_with_output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{command:?}");
        let message = stderr(&output);
        for words in ["no broker of", "-b HOST:PORT", "CORELOG_BROKERS"] {
            assert!(message.contains(words), "{command:?}: {message}");
        }
    }
}

#[test]
fn the_drain_of_a_lone_broker_warns_and_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    let run = |arguments: &[&str]| broker.corelog(arguments).output().unwrap();
    assert!(run(&["topic", "create", "orders"]).status.success());
    let drained = run(&["broker", "drain", "1", "--yes"]);
    assert!(stderr(&drained).contains("orders-0"), "{drained:?}");
    assert_eq!(drained.status.code(), Some(0));
}

/// A group that finds no coordinator for long says so as well.
fn next_about_connections(command: &mut Running) -> String {
    loop {
        let message = command.next_error();
        if message.contains("connect") {
            return message;
        }
    }
}

/// The stall is reported once, and not on stdout.
#[test]
fn produce_and_consume_report_that_the_broker_is_gone_and_that_it_is_back() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders", "--partitions", "1"]);
    let start = |command: &[&str]| {
        let mut command = broker.corelog(command);
        command.stderr(Stdio::piped());
        Running::start(command)
    };
    let mut producing = start(&["produce", "orders"]);
    let mut quiet = start(&["produce", "orders", "--quiet"]);
    let mut consuming = start(&["consume", "orders"]);
    let mut member = start(&["consume", "orders", "--group", "audit"]);
    producing.feed(b"before\n");
    assert_eq!(producing.next_line(), "0\t0");
    assert_eq!(consuming.next_line(), "before");
    assert_eq!(member.next_line(), "before");
    let address = broker.native().to_string();
    for kill in [StandaloneBroker::kill, StandaloneBroker::stop] {
        kill(&mut broker);
        let watching = [&mut producing, &mut consuming, &mut member];
        for command in watching {
            let message = next_about_connections(command);
            assert!(message.starts_with("corelog: no connection"), "{message}");
            assert!(message.contains(&address), "{message}");
            assert!(message.ends_with("trying again"), "{message}");
        }
        broker.start_again();
        for command in [&mut producing, &mut consuming, &mut member] {
            let message = next_about_connections(command);
            assert_eq!(message, format!("corelog: connected to {address} again"));
        }
    }
    producing.feed(b"after\n");
    assert_eq!(producing.next_line(), "0\t1");
    assert_eq!(consuming.next_line(), "after");
    assert_eq!(member.next_line(), "after");
    quiet.feed(b"quiet\n");
    assert_eq!(consuming.next_line(), "quiet");
    quiet.interrupt();
    let message = quiet.next_error();
    assert!(message.contains("interrupted"), "{message}");
}

/// Scenario: a partition's file is lost. The broker serves the other partitions, and clients of
/// this one report why they stall.
#[test]
fn consume_and_produce_report_why_a_partition_is_not_served() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders", "--partitions", "1"]);
    // More than a block: of the last one there is a copy.
    produce(&broker, &["orders", "--quiet"], &"lost\n".repeat(10_000));
    broker.stop();
    let segment = "data/orders-0/00000000000000000000.log";
    std::fs::remove_file(dir.path().join(segment)).unwrap();
    broker.start_again();
    for command in [&["consume", "orders"], &["produce", "orders"]] {
        let mut command = broker.corelog(command);
        command.stderr(Stdio::piped());
        let mut running = Running::start(command);
        running.feed(b"a line\n");
        let message = running.next_error();
        assert!(
            message.starts_with("corelog: orders-0: KAFKA_STORAGE_ERROR"),
            "{message}"
        );
        assert!(message.contains("corelog log repair"), "{message}");
        assert!(message.ends_with("trying again"), "{message}");
    }
}

#[test]
fn a_topic_lives_from_create_to_delete() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    let create = [
        "topic",
        "create",
        "orders",
        "--partitions",
        "3",
        "--config",
        "durability=written",
        "--format",
        "json",
    ];
    let created = json(&broker.run(&create));
    assert_eq!(created["partitions"], 3);

    let again = broker.output(&create);
    assert_eq!(again.status.code(), Some(1));
    let message = stderr(&again);
    assert!(message.contains("TOPIC_ALREADY_EXISTS"), "{message}");
    assert!(
        message.contains("it has 3 partitions, as wanted here"),
        "{message}"
    );
    assert!(message.contains("--if-not-exists"), "{message}");
    let other = broker.output(&["topic", "create", "orders", "--partitions", "4"]);
    let message = stderr(&other);
    assert!(
        message.trim_end().ends_with("it has 3 partitions"),
        "{message}"
    );
    broker.run(&["topic", "create", "orders", "--if-not-exists"]);

    let listed = json(&broker.run(&["topic", "list", "--format", "json"]));
    assert_eq!(listed[0]["name"], "orders");
    assert_eq!(listed[0]["durability"], "written");
    assert_eq!(listed[0]["id"], created["id"]);

    broker.run(&["config", "set", "--topic", "orders", "retention.ms=60000"]);
    produce(&broker, &["orders", "--partition", "2"], "one\ntwo\n");
    let describe = ["topic", "describe", "orders", "--format", "json"];
    let described = json(&broker.run(&describe));
    let partition = &described[0]["partitions"][2];
    assert_eq!(partition["high_watermark"], 2);
    let configs = described[0]["configs"].as_array().unwrap();
    let retention = configs
        .iter()
        .find(|config| config["name"] == "retention.ms")
        .unwrap();
    assert_eq!(retention["value"], "60000");
    assert_eq!(retention["source"], "topic");
    assert!(configs.iter().any(|config| config["source"] == "default"));
    let set = String::from_utf8(broker.run(&["topic", "describe"])).unwrap();
    assert!(set.contains(" retention.ms "), "{set}");
    assert!(!set.contains("cleanup.policy"), "{set}");
    let all = String::from_utf8(broker.run(&["topic", "describe", "--all"])).unwrap();
    assert!(all.contains("cleanup.policy"), "{all}");

    let deleted = broker.output(&["topic", "delete", "orders", "absent"]);
    assert_eq!(deleted.status.code(), Some(1), "one of the two failed");
    assert_eq!(deleted.stdout, b"deleted orders\n");
    assert!(stderr(&deleted).contains("absent: UNKNOWN_TOPIC_OR_PARTITION"));
    assert_eq!(broker.run(&["topic", "list", "--format", "json"]), b"[]\n");
}

#[test]
fn a_topic_gets_more_partitions_and_never_fewer() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders", "--partitions", "2"]);
    produce(&broker, &["orders", "--partition", "1"], "old\n");
    let add = |count: &str, more: &[&str]| {
        let arguments = ["topic", "add-partitions", "orders", "--count", count];
        broker.output(&[&arguments[..], more].concat())
    };
    let partitions = || {
        let listed = json(&broker.run(&["topic", "list", "--format", "json"]));
        listed[0]["partitions"].as_i64().unwrap()
    };

    let dry = add("4", &["--dry-run"]);
    assert_eq!(dry.stdout, b"orders would have 4 partitions\n");
    assert_eq!(partitions(), 2);
    let done = json(&add("4", &["--format", "json"]).stdout);
    assert_eq!(done["name"], "orders");
    assert_eq!(done["partitions"], 4);
    assert_eq!(done["dry_run"], false);
    assert_eq!(partitions(), 4);
    let acknowledged = produce(&broker, &["orders", "--partition", "3"], "new\n");
    assert_eq!(acknowledged, ["3\t0"]);
    let read = broker.run(&["consume", "orders", "--exit-at-end"]);
    let read = String::from_utf8(read).unwrap();
    let mut lines: Vec<&str> = read.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["new", "old"]);

    for (count, more) in [("4", &[][..]), ("3", &["--dry-run"])] {
        let rejected = add(count, more);
        assert_eq!(rejected.status.code(), Some(1));
        assert!(rejected.stdout.is_empty());
        let message = stderr(&rejected);
        let expected = format!(
            "orders: INVALID_PARTITIONS: topic `orders` has 4 partitions, {count} would not be more"
        );
        assert!(message.contains(&expected), "{message}");
    }
    assert_eq!(add("0", &[]).status.code(), Some(2));
    let absent = ["topic", "add-partitions", "absent", "--count", "9"];
    let absent = broker.output(&absent);
    assert_rejected(&absent, 1, "absent: UNKNOWN_TOPIC_OR_PARTITION");
}

#[test]
fn settings_are_shown_with_their_source_set_and_unset() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders"]);
    let describe = |arguments: &[&str]| {
        let arguments = [&["config", "describe"], arguments].concat();
        String::from_utf8(broker.run(&arguments)).unwrap()
    };
    assert_eq!(
        describe(&["--topic", "orders"]),
        "orders: every setting has its default, --all shows them\n"
    );

    let set = ["config", "set", "--topic", "orders"];
    let good = ["segment.ms=1h", "cleanup.policy=compact,delete"];
    let altered = broker.run(&[&set[..], &good].concat());
    assert_eq!(altered, b"altered orders\n");
    assert_eq!(
        describe(&["--topic", "orders"]),
        "CONFIG          VALUE           SOURCE  DEFAULT    TYPE\n\
         segment.ms      3600000         topic   604800000  long\n\
         cleanup.policy  compact,delete  topic   delete     list\n"
    );
    let explained = describe(&["--topic", "orders", "--verbose"]);
    let lines: Vec<&str> = explained.lines().collect();
    assert_eq!(
        lines[0],
        "segment.ms = 3600000  (topic; long, by default 604800000)"
    );
    assert_eq!(
        lines[1],
        "    A segment that holds records is closed after this long, even if it is not full. \
         Allowed: milliseconds from 1 to 9223372036854775807."
    );
    let all = json(describe(&["--topic", "orders", "--all", "--format", "json"]).as_bytes());
    let all = all.as_array().unwrap();
    assert!(all.len() > 20, "{}", all.len());
    let retention = all.iter().find(|it| it["name"] == "retention.ms").unwrap();
    assert_eq!(retention["source"], "default");
    assert_eq!(retention["type"], "long");
    assert_eq!(retention["read_only"], false);
    let documentation = retention["documentation"].as_str().unwrap();
    assert!(documentation.contains("older than this"), "{documentation}");

    // One value that is rejected keeps the others from being set.
    for (bad, expected) in [
        (
            "segment.bytes=1",
            "`segment.bytes` cannot be `1`: it must be a number of bytes from 16384",
        ),
        ("segment.size=1", "`segment.size` is not a topic setting"),
    ] {
        let rejected = broker.output(&[&set[..], &["retention.ms=5", bad]].concat());
        assert_eq!(rejected.status.code(), Some(1));
        let message = stderr(&rejected);
        assert!(message.contains("orders: INVALID_CONFIG"), "{message}");
        assert!(message.contains(expected), "{message}");
    }
    broker.run(&[
        "config",
        "unset",
        "--topic",
        "orders",
        "segment.ms",
        "retention.ms",
    ]);
    let left = json(describe(&["--topic", "orders", "--format", "json"]).as_bytes());
    assert_eq!(left.as_array().unwrap().len(), 1);
    assert_eq!(left[0]["name"], "cleanup.policy");

    let broker_settings = describe(&["--broker", "1"]);
    let data_dir = format!("data.dir  {}", dir.path().display());
    assert!(
        broker_settings.lines().any(|line| {
            let columns: Vec<&str> = line.split_whitespace().collect();
            columns[..2].join("  ") == data_dir && columns[2] == "broker"
        }),
        "{broker_settings}"
    );
    let absent = broker.output(&["config", "describe", "--topic", "absent"]);
    assert_rejected(&absent, 1, "absent: UNKNOWN_TOPIC_OR_PARTITION");
    let other = broker.output(&["config", "describe", "--broker", "7"]);
    assert_rejected(&other, 1, "broker 7: INVALID_REQUEST: this is broker 1");
}

#[test]
fn the_oldest_records_are_deleted_partition_by_partition() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders", "--partitions", "2"]);
    produce(&broker, &["orders", "--partition", "0"], "a\nb\nc\nd\n");
    produce(&broker, &["orders", "--partition", "1"], "e\n");
    let delete = ["topic", "delete-records", "orders", "--before"];

    let one = [&delete[..], &["3", "--partition", "0"]].concat();
    assert_eq!(broker.run(&one), b"orders-0 starts at 3\n");
    let consume = ["consume", "orders", "--exit-at-end", "--partition", "0"];
    assert_eq!(broker.run(&consume), b"d\n");

    // Partition 1 holds a single record.
    let both = broker.output(&[&delete[..], &["4"]].concat());
    assert_eq!(both.status.code(), Some(1));
    assert_eq!(both.stdout, b"orders-0 starts at 4\n");
    let message = stderr(&both);
    assert!(message.contains("OFFSET_OUT_OF_RANGE"), "{message}");
    assert!(
        message.contains("from 0 up to the high watermark 1"),
        "{message}"
    );

    let all = broker.run(&[&delete[..], &["end", "--format", "json"]].concat());
    let all = json(&all);
    assert_eq!(all[0]["log_start_offset"], 4);
    assert_eq!(all[1]["log_start_offset"], 1);
    for wrong in ["-1", "start", "1.5"] {
        let rejected =
            broker.output(&[&delete[..3], &[format!("--before={wrong}").as_str()]].concat());
        assert_eq!(rejected.status.code(), Some(2), "{wrong}");
    }
}

#[test]
fn lines_are_read_from_the_place_asked_for() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders", "--partitions", "2"]);
    let acknowledged = produce(&broker, &["orders", "--partition", "1"], "a\nb\nc\nd\n");
    assert_eq!(acknowledged, ["1\t0", "1\t1", "1\t2", "1\t3"]);
    let consume = |arguments: &[&str]| {
        let arguments = [&["consume", "orders", "--exit-at-end"], arguments].concat();
        String::from_utf8(broker.run(&arguments)).unwrap()
    };
    assert_eq!(consume(&[]), "a\nb\nc\nd\n");
    assert_eq!(consume(&["--partition", "0"]), "");
    assert_eq!(consume(&["--from", "2", "--partition", "1"]), "c\nd\n");
    assert_eq!(consume(&["--from", "end"]), "");
    assert_eq!(
        consume(&["--from", "@0", "--max-messages", "3"]),
        "a\nb\nc\n"
    );
    assert_eq!(consume(&["--from", "@99999999999999"]), "");
    let beyond = ["consume", "orders", "--partition", "1", "--from", "9"];
    let beyond = broker.output(&beyond);
    assert_rejected(&beyond, 1, "offset 9 is not in the log");
}

#[test]
fn consume_names_records_that_were_deleted_ahead_of_it_and_can_skip_them() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders", "--partitions", "1"]);
    produce(&broker, &["orders"], "a\n");
    // A subscription would get all records at once.
    let consume = ["consume", "orders", "-X", "fetch.mode=fetch"];
    let remedy = ["-X", "auto.offset.reset=earliest"];
    let [strict, mut skipping] = [&[][..], &remedy].map(|flags| {
        let mut command = broker.corelog(&[&consume, flags].concat());
        command.stderr(Stdio::piped());
        let mut consuming = Running::start(command);
        assert_eq!(consuming.next_line(), "a");
        consuming.signal("STOP");
        consuming
    });
    // The fetches that wait at the broker may get the first of these.
    for line in ["b\n", "c\n", "d\n", "e\n"] {
        produce(&broker, &["orders"], line);
    }
    broker.run(&["topic", "delete-records", "orders", "--before", "4"]);

    strict.signal("CONT");
    let (code, message) = strict.fail();
    assert_eq!(code, Some(1));
    let cause = "was deleted before it was read, and the log now begins at 4";
    assert!(message.contains(cause), "{message}");
    assert!(message.ends_with(&remedy.join(" ")), "{message}");
    skipping.signal("CONT");
    while skipping.next_line() != "e" {}
}

#[test]
fn keys_are_split_from_lines_and_printed() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders", "--partitions", "8"]);
    let arguments = ["orders", "--key-separator", ": ", "--compression", "lz4"];
    let input = "foobar: 1\nfoobar: 2\n21: 3\n";
    let acknowledged = produce(&broker, &arguments, input);
    // murmur2("foobar") and murmur2("21") of Kafka's own tests, sign bit cleared, modulo 8.
    assert_eq!(acknowledged, ["6\t0", "6\t1", "4\t0"]);
    let consume = ["consume", "orders", "--exit-at-end", "--print-key"];
    let output = String::from_utf8(broker.run(&consume)).unwrap();
    let mut lines: Vec<&str> = output.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["21\t3", "foobar\t1", "foobar\t2"]);
}

#[test]
fn an_interrupt_ends_produce_with_its_acknowledgements_and_consume_with_success() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders", "--partitions", "1"]);
    let mut producing = Running::start(broker.corelog(&["produce", "orders"]));
    producing.feed(b"a\nb\n");
    assert_eq!(producing.next_line(), "0\t0");
    producing.interrupt();
    assert_eq!(producing.wait(), ["0\t1"]);

    let mut consuming = Running::start(broker.corelog(&["consume", "orders"]));
    assert_eq!(consuming.next_line(), "a");
    consuming.interrupt();
    assert_eq!(consuming.wait(), ["b"]);
}

#[test]
fn what_does_not_exist_is_named_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    for arguments in [&["produce", "absent"], &["consume", "absent"]] {
        let output = broker.output(arguments);
        assert_rejected(&output, 1, "absent: UNKNOWN_TOPIC_OR_PARTITION");
    }
    let wrong = broker.output(&["topic", "list", "-X", "linger.ms=5"]);
    assert_rejected(&wrong, 2, "linger.ms");
}

#[test]
fn a_port_for_others_is_reported_at_once_with_the_right_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = TestBroker::start_with_kafka(dir.path());
    // With ports of their own choice, as most have them.
    broker.stop();
    broker.start_again();
    let kafka = broker.process().kafka().to_string();
    for command in [&["topic", "list"][..], &["consume", "orders"]] {
        let rejected = corelog(&[command, &["-b", &kafka]].concat())
            .output()
            .unwrap();
        assert_eq!(rejected.status.code(), Some(1));
        let message = stderr(&rejected);
        let expected = format!(
            "{kafka} is for Kafka's clients; native clients connect to {}\n",
            broker.native()
        );
        assert!(message.ends_with(&expected), "{message}");
        assert!(!message.contains("trying again"), "{message}");
    }
}

#[test]
fn the_cluster_is_shown_with_its_cores_and_what_they_hold() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders", "-p", "5"]);
    produce(&broker, &["orders", "-q"], "one\n");
    let cluster = json(&broker.run(&["cluster", "describe", "--format", "json"]));
    assert_eq!(cluster["partitions_without_leader"], 0);
    let shards = cluster["brokers"][0]["shards"].as_array().unwrap();
    assert_eq!(shards.len(), 2);
    let sum = |field: &str| {
        shards
            .iter()
            .map(|it| it[field].as_u64().unwrap())
            .sum::<u64>()
    };
    assert!(sum("partitions") >= 5);
    assert_eq!(cluster["partitions"], sum("partitions"));
    assert!(sum("size_bytes") > 0);
    assert_eq!(cluster["size_bytes"], sum("size_bytes"));
    let text = String::from_utf8(broker.run(&["cluster", "describe"])).unwrap();
    assert!(text.contains("controller: broker 1"), "{text}");
    assert!(text.contains(&broker.native().to_string()), "{text}");
}

#[test]
fn a_setting_that_was_mistyped_gets_a_suggestion() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders"]);
    for (setting, meant) in [
        ("retention.byte=5", "did you mean `retention.bytes`?"),
        ("log.retention.bytes=5", "did you mean `retention.bytes`?"),
        ("retention.bytes=1GB", "did you mean `1GiB`?"),
        ("retention.ms=30m", "did you mean `30min`?"),
    ] {
        for rejected in [
            broker.output(&["config", "set", "--topic", "orders", setting]),
            broker.output(&["topic", "create", "payments", "--config", setting]),
        ] {
            let message = stderr(&rejected);
            assert!(message.contains(meant), "{message}");
        }
    }
    let rejected = broker.output(&["topic", "list", "-X", "client.ids=me"]);
    assert_rejected(&rejected, 2, "did you mean `client.id`?");
}

#[test]
fn shells_and_man_learn_the_command_line_from_itself() {
    let printed = |arguments: &[&str]| {
        let output = corelog(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    for shell in ["bash", "zsh", "fish"] {
        let script = printed(&["completion", shell]);
        assert!(script.contains("reset-offsets"), "{shell}");
    }
    assert!(printed(&["man"]).contains("corelog\\-consume(1)"));
    assert!(printed(&["man", "consume"]).contains(".TH corelog-consume 1"));
    let dir = tempfile::tempdir().unwrap();
    let pages = dir.path().join("man1");
    printed(&["man", pages.to_str().unwrap()]);
    let page = std::fs::read_to_string(pages.join("corelog-consume.1")).unwrap();
    assert!(page.contains("exit\\-at\\-end"), "{page}");
    let version = printed(&["--version"]);
    assert!(version.starts_with(concat!("corelog ", env!("CARGO_PKG_VERSION"))));
}
