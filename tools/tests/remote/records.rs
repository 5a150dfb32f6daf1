//! Restored records are served, and a broker's own uploads are restored.

use std::fs;
use std::path::Path;

use corelog_harness::{StandaloneBroker, until};

use super::{OldStore, json_of, restore};
use crate::harness::{Running, TestBroker, corelog};

fn produce(address: &str, lines: &[u8]) {
    let command = corelog(&["produce", "orders", "-q", "-p", "0", "-b", address]);
    let mut producer = Running::start(command);
    producer.feed(lines);
    producer.finish();
}

fn consume(broker: &TestBroker) -> Vec<u8> {
    broker.run(&["consume", "orders", "-e", "-o", "beginning", "-f", "%o=%s "])
}

#[test]
fn restored_records_are_read_at_their_offsets_and_new_ones_follow() {
    let (store, dir) = (OldStore::new(), tempfile::tempdir().unwrap());
    let broker = TestBroker::start(dir.path());
    json_of(
        restore(&broker, &store.url(), &["--all", "--replication-factor=1"]),
        0,
    );
    produce(&broker.native().to_string(), b"new\n");
    assert_eq!(consume(&broker), b"1=1 2=2 3=3 4=new ");
}

#[test]
fn the_store_alone_brings_a_brokers_uploads_into_another_cluster() {
    let (old_dir, new_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut old =
        StandaloneBroker::start(old_dir.path(), 1, &["--set", "remote.copy.max.lag.ms=1"]);
    let address = old.native().to_string();
    let ask = |arguments: &[&str]| {
        let mut command = corelog(&["--format=json", "-b", &address]);
        json_of(command.args(arguments).output().unwrap(), 0)
    };
    ask(&[
        "topic",
        "create",
        "orders",
        "-p",
        "1",
        "--config=remote.storage.enable=true",
        "--config=delete.retention.ms=7",
    ]);
    produce(&address, b"a\nb\n");
    until(|| {
        ask(&["topic", "describe", "orders"])[0]["partitions"][0]["tiers"]["remote_end_offset"] == 2
    });
    let billing = [
        "consume",
        "orders",
        "--group",
        "billing",
        "--exit-at-end",
        "-o",
        "beginning",
        "-b",
        &address,
    ];
    assert!(corelog(&billing).output().unwrap().status.success());
    let verified = ask(&["remote", "verify"]);
    let url = verified["url"].as_str().unwrap();
    let groups = Path::new(url.strip_prefix("file://").unwrap()).join("groups");
    let has_offset =
        |file: &Path| fs::read_to_string(file).is_ok_and(|it| it.contains("\"offset\":2"));
    until(|| {
        let mut files = fs::read_dir(&groups).into_iter().flatten().flatten();
        files.any(|it| {
            it.path().extension().is_some_and(|it| it == "json") && has_offset(&it.path())
        })
    });
    old.kill();

    let new = TestBroker::start(new_dir.path());
    json_of(restore(&new, url, &["--all"]), 0);
    assert_eq!(consume(&new), b"0=a 1=b ");
    produce(&new.native().to_string(), b"c\n");
    let resumed = [
        "consume",
        "orders",
        "--group",
        "billing",
        "--exit-at-end",
        "-o",
        "beginning",
        "-f",
        "%o=%s ",
    ];
    assert_eq!(new.run(&resumed), b"2=c ");
    let settings = new.run(&["topic", "describe", "orders"]);
    assert!(
        String::from_utf8(settings)
            .unwrap()
            .contains("delete.retention.ms")
    );
}
