//! Whatever happens to the source, a mirror keeps its records, and the other mirrors continue.

use std::fs;
use std::process::Command;

use corelog_harness::holds_in_time;

use super::Site;
use crate::harness::console::Console;

#[test]
fn a_source_that_lost_its_tail_stops_the_mirror_for_good() {
    let (mut source, target) = (
        Site::with_topics(&["regrown", "shorter", "intact"]),
        Site::start(&[]),
    );
    let [data, backup] = ["data", "backup"].map(|it| source.dir.path().join(it));
    source.broker.process().pause();
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&data, &backup])
            .status()
            .unwrap()
            .success()
    );
    source.broker.process().resume();
    let copier = target.mirror(&source, "");
    for topic in ["regrown", "shorter"] {
        source.produce(topic, "lost");
        target.until_copied(&source, topic);
    }
    drop(copier);
    source.broker.kill();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&backup, &data).unwrap();
    source.broker.start_again();
    for topic in ["regrown", "regrown", "intact"] {
        source.produce(topic, "new");
    }

    let copier = target.mirror(&source, "");
    let lost = "the source lost the records of partition 0 from offset 2 on";
    target.until("mirror status", 1, &format!("regrown, shorter: {lost}"));
    let console = Console::start(&target.broker.native().to_string(), &[]);
    console.until("overview", |it| {
        it["findings"].to_string().contains("mirror_stopped")
    });

    // Now the source no longer shows where the logs differ.
    drop(copier);
    source.run("topic delete-records regrown --before 3");
    source.produce("intact", "newer");
    let _copier = target.mirror(&source, "");
    target.until_copied(&source, "intact");
    target.fails(
        &format!("mirror promote regrown {}", source.as_source),
        lost,
    );
    target.run("mirror failover regrown --yes");
    assert_eq!(target.records("regrown"), "0:0:a 0:1:b 0:2:lost");
}

#[test]
fn a_mirror_outlives_its_topic_and_its_cluster() {
    let (mut source, target) = (Site::with_topics(&["orders"]), Site::start(&[]));
    let _copier = target.mirror(&source, "");
    target.until_copied(&source, "orders");
    source.run("topic delete orders");
    target.until("mirror status", 1, "was deleted at the source");
    source.run("topic create orders");
    source.produce("orders", "x y z");
    target.until("mirror status", 1, "created again");
    assert_eq!(target.records("orders"), "0:0:a 0:1:b");
    target.run("topic delete orders");
    target.until_copied(&source, "orders");

    source.broker.kill();
    fs::remove_dir_all(source.dir.path().join("data")).unwrap();
    source.broker.start_again();
    source.run("topic create orders foreign");
    target.until("mirror status", 1, "but cluster");
    for command in ["run", "promote orders"] {
        target.fails(
            &format!("mirror {command} {}", source.as_source),
            "but cluster",
        );
    }
    assert_eq!(target.records("orders"), "0:0:x 0:1:y 0:2:z");
    assert!(!target.run("topic list").contains("foreign"));
}

#[test]
fn a_late_copier_continues_after_retention_and_stops_after_compaction() {
    let (source, target) = (
        Site::start(&["log.cleaner.backoff.ms=20"]),
        Site::start(&[]),
    );
    source.run("topic create orders");
    source.run("topic create prices --config cleanup.policy=compact --config delete.retention.ms=1 --config segment.ms=1 --config min.cleanable.dirty.ratio=0");
    let copier = target.mirror(&source, "");
    for topic in ["orders", "prices"] {
        source.produce(&format!("{topic} -k key"), "a");
        target.until_copied(&source, topic);
    }
    drop(copier);
    source.produce("orders", "b c");
    source.produce("orders", "d");
    source.run("topic delete-records orders --before 3");
    assert!(holds_in_time(|| {
        source.produce("prices -k key", "b");
        !source.records("prices").contains("0:1:b")
    }));

    let _copier = target.mirror(&source, "");
    target.until_copied(&source, "orders");
    target.until(
        "mirror status orders",
        0,
        "deleted offsets 1 to 2 before they were copied",
    );
    target.until("mirror status prices", 1, "raise `delete.retention.ms`");
    assert_eq!(target.records("prices"), "0:0:a");
}

#[test]
fn a_batch_above_the_request_limit_is_foreseen_and_stops_the_mirror() {
    let source = Site::with_topics(&["orders"]);
    let target = Site::start(&["socket.request.max.bytes=128KiB", "message.max.bytes=64KiB"]);
    for bytes in [100_000, 100_000, 200_000] {
        source.produce("orders", &"x".repeat(bytes));
    }
    let check = target.json(&format!("mirror run --dry-run {}", source.as_source));
    assert!(
        check["notes"]
            .to_string()
            .contains("a batch above 131072 bytes"),
        "{check}"
    );
    assert!(
        (400_000..410_000).contains(&check["needed_bytes"].as_u64().unwrap()),
        "{check}"
    );
    let _copier = target.mirror(&source, "");
    target.until(
        "mirror status",
        1,
        "the batch at offset 4 of partition 0 is too large",
    );
}
