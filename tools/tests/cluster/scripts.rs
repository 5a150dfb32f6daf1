//! `corelog` by the names of Kafka's scripts. `.ci/nightly scripts` compares it with the real ones.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use corelog_harness::{broker_binary, unused_address};

use super::Cluster;
use crate::harness::{Running, corelog};

fn script(line: &str) -> Command {
    let words = Vec::from_iter(line.split(' '));
    let mut command = corelog(&words[1..]);
    command.arg0(words[0]).stderr(Stdio::piped());
    command
}

#[test]
fn the_scripts_work_through_a_kafka_listener_with_tls_and_a_login() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(dir.path(), 42, &["--brokers", "1", "--secure"]);
    let start = |line: &str| {
        let mut command = script(line);
        command.args([
            "--bootstrap-server",
            cluster.told["kafka"].as_str().unwrap(),
        ]);
        command.args([
            "--command-config",
            cluster.told["client_config"].as_str().unwrap(),
        ]);
        Running::start(command)
    };
    let run = |line: &str| start(line).finish().join("\n");
    run("cub kafka-ready 1 60");
    assert!(run("kafka-cluster cluster-id").starts_with("Cluster ID: "));
    assert!(run("kafka-broker-api-versions").contains("\n\tMetadata(3): 0 to "));

    let create = "/opt/kafka/bin/kafka-topics.sh --create --topic orders --partitions 1";
    assert_eq!(run(create), "Created topic orders.");
    assert_eq!(start(create).fail().0, Some(1));
    assert_eq!(run(&format!("{create} --if-not-exists")), "");
    assert_eq!(run("kafka-topics --list --exclude-internal"), "orders");

    assert_eq!(run("kafka-topics -list --list=true -topic=ord.*"), "orders");
    assert_eq!(run("kafka-topics --list --topic -orders"), "");
    assert!(run("kafka-cluster cluster --bootstrap-s overridden:1").starts_with("Cluster ID: "));

    let mut producer = start("kafka-console-producer -topic orders -property parse.key=true");
    producer.feed(b"a\t1\nb\t2\nno key\n");
    assert!(producer.fail().1.contains("line number 3"));
    let consume =
        "kafka-console-consumer --topic orders --group g --from-beginning --max-messages 1";
    assert_eq!(run(consume), "1");
    assert_eq!(run(&format!("{consume} --property print.key=true")), "b\t2");
    assert_eq!(run(&format!("{consume} --timeout-ms 100")), "");

    let denied = start("kafka-topics --topic orders --delete=false").fail();
    assert!(denied.1.contains("unexpected value"), "{denied:?}");

    let in_seconds =
        "kafka-consumer-groups --group g --reset-offsets --all-topics --to-datetime 1796119200";
    assert!(run(in_seconds).contains("is in 1970"));
    run("kafka-consumer-groups --group g --reset-offsets --all-topics --to-earliest --execute");
    let described = run("kafka-consumer-groups --group g --describe");
    let cells = Vec::from_iter(described.split_whitespace()).join(" ");
    assert!(cells.ends_with("g orders 0 0 2 2 - - -"), "{described}");
}

#[test]
fn the_scripts_need_not_resolve_the_host_that_is_advertised_to_other_brokers() {
    // This label is too long for DNS, so it fails without a query.
    let unresolvable = "x".repeat(64);
    let (dir, inside, outside) = (
        tempfile::tempdir().unwrap(),
        unused_address(),
        unused_address(),
    );
    // The harness would set `listen`, which compose files leave to follow Kafka's settings.
    let mut broker = Command::new(broker_binary());
    broker.arg("--data-dir").arg(dir.path());
    broker.stderr(Stdio::piped());
    broker.args([
        "--cores=1",
        "--http-listen=127.0.0.1:0",
        "--set=journal.file.bytes=4MiB",
        "--set=offsets.topic.num.partitions=1",
        &format!("--set=listeners=INSIDE://{inside},OUTSIDE://{outside}"),
        &format!("--set=advertised.listeners=INSIDE://{unresolvable}:9092,OUTSIDE://{outside}"),
    ]);
    let mut broker = Running::start(broker);
    broker.next_line();

    let start = |line| Running::start(script(&format!("{line} --bootstrap-server {outside}")));
    start("kafka-topics --create --topic t --partitions 1").finish();
    let mut producer =
        start("kafka-console-producer --topic t --command-property delivery.timeout.ms=40000");
    producer.feed(b"a\n");
    producer.finish();
    let consume = "kafka-console-consumer --topic t --group g --from-beginning --max-messages 1";
    assert_eq!(start(consume).finish(), ["a"]);
    let described = start("kafka-consumer-groups --group g --describe")
        .finish()
        .join(" ");
    let cells = Vec::from_iter(described.split_whitespace()).join(" ");
    assert!(cells.ends_with("g t 0 1 1 0 - - -"), "{described}");
}

#[test]
fn any_other_flag_is_refused_with_the_command_for_its_job() {
    for (line, command) in [
        ("kafka-topics --replica-assignment 1", "topic reassign"),
        ("kafka-topics -replica-assignment 1", "topic reassign"),
        ("kafka-cluster unregister", "broker remove"),
        ("kafka-storage format --add-scram x", "user create"),
        (
            "kafka-consumer-groups --delete-offsets",
            "group delete-offsets",
        ),
        ("kafka-console-consumer --topic t --formatter F", "consume"),
        (
            "kafka-console-producer --topic t --property parse.headers=true",
            "produce",
        ),
        ("cub zk-ready", "cluster health"),
    ] {
        let (code, error) = Running::start(script(line)).fail();
        assert_eq!(code, Some(1), "{line}");
        assert!(error.contains(&format!("`corelog {command}`")), "{error}");
        let help = script(&format!("corelog {command} --help")).output();
        assert!(help.unwrap().status.success(), "{command}");
    }
}
