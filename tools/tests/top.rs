//! `corelog top`. `.ci/nightly monitoring` has the causes that need a slow disk or a steady load.

use corelog_harness::{Cluster, until};
use serde_json::Value;

use crate::harness::{Running, TestBroker, corelog};

#[test]
fn a_client_that_a_quota_has_silenced_is_named_and_its_name_stays_text() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders", "-p", "1"]);
    broker.run(&[
        "quota",
        "set",
        "--default-client-id",
        "producer_byte_rate=1KiB",
    ]);
    let producer = broker.corelog(&["produce", "orders", "-q", "-Xclient.id=job\n\x1b[2J"]);
    let mut producer = Running::start(producer);
    producer.feed(&[vec![b'x'; 500_000], vec![b'\n']].concat());
    until(|| {
        let screen = String::from_utf8(broker.run(&["top", "--interval=100ms"])).unwrap();
        assert!(!screen.contains('\x1b'), "{screen}");
        screen.contains("a quota has throttled client job\\n\\x1b[2J at 127.0.0.1")
    });
    let report = broker.run(&["top", "--interval=100ms", "--format=json"]);
    let report: Value = serde_json::from_slice(&report).unwrap();
    assert!(
        report["brokers"][0]["wait_ms"]["quota"].as_f64() >= Some(50.0),
        "{report}"
    );
}

#[test]
fn a_stalled_follower_is_named_and_its_missing_figures_fail_the_command() {
    let settings = "broker.session.timeout.ms = 120000\nreplica.lag.time.max.ms = 120000";
    let mut cluster = Cluster::replicated(3, settings);
    let brokers = cluster.bootstrap();
    let run = |line: &str| {
        let mut command = corelog(&["-b", &brokers, "--format=json"]);
        let output = command.args(line.split(' ')).output().unwrap();
        let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        (output.status.code(), report)
    };
    assert_eq!(run("topic create orders -p 1").0, Some(0));
    until(|| run("cluster health").0 == Some(0));
    let leader = run("topic describe orders").1[0]["partitions"][0]["leader"].clone();
    let controller = run("cluster describe").1["controller"].clone();
    assert!(leader.is_number() && controller.is_number());
    let follower = (1..=3)
        .find(|id| leader != *id && controller != *id)
        .unwrap();
    let mut producer = Running::start(corelog(&["produce", "orders", "-b", &brokers]));
    producer.feed(b"a\n");
    producer.next_line();

    cluster.broker(follower).pause();
    producer.feed(b"b\n");
    until(|| {
        let (code, report) = run("top --interval=200ms");
        let (cause, unmeasured) = (&report["summary"][0], report["unmeasured"].to_string());
        code == Some(1)
            && (cause["kind"] == "follower" && cause["broker"] == follower)
            && unmeasured.contains(&format!("of broker {follower} has not measured"))
    });

    cluster.kill(follower);
    until(|| {
        let (code, report) = run("top --interval=100ms");
        code == Some(1) && report["unmeasured"].to_string().contains("is fenced")
    });
}
