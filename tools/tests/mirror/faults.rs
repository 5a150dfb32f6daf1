//! Whatever happens to the source, a mirror keeps its records, and the other mirrors continue.

use std::fs;
use std::process::Stdio;
use std::thread;

use corelog_client::{Admin, ClientConfig, NewTopic, Producer, ProducerRecord, Timestamp};
use corelog_harness::{Cluster, copy_folder, holds_in_time, until};

use super::Site;
use super::unreliable_source::UnreliableSource;
use crate::harness::console::Console;
use crate::harness::{Running, corelog};
use crate::transactions_fixture::unpack;

#[test]
fn a_source_that_lost_its_tail_stops_the_mirror_for_good() {
    let (mut source, target) = (
        Site::with_topics(&["regrown", "shorter", "intact"]),
        Site::start(&[]),
    );
    let [data, backup] = ["data", "backup"].map(|it| source.dir.path().join(it));
    source.broker.process().pause();
    copy_folder(&data, &backup);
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
    let stopped = "kind=\"mirror_stopped\"";
    until(|| copier.metrics().sum_or_zero("corelog_findings", stopped) == 2.0);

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
    let outcome = &target.json("mirror failover regrown --yes")[0];
    assert!(
        outcome["lag"].is_null() && outcome["warning"].to_string().contains(lost),
        "{outcome}"
    );
    target.fails(
        "mirror failover --all --yes",
        "shorter: it is writable, but copying had stopped",
    );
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
    // This comes too late for the tombstones that are gone.
    source.run("config set --topic prices delete.retention.ms=1d");

    let _copier = target.mirror(&source, "");
    target.until_copied(&source, "orders");
    target.until(
        "mirror status orders",
        1,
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

#[test]
fn a_batch_above_the_copiers_buffer_is_copied_or_stops_only_its_topic() {
    let source = Site::start(&["message.max.bytes=16MiB"]);
    let target = Site::start(&["socket.request.max.bytes=10MiB"]);
    source.run("topic create huge large");
    for (topic, bytes) in [("huge", 11 << 20), ("large", 9 << 20)] {
        source.produce(
            &format!("{topic} -X max.request.size=16000000"),
            &"x".repeat(bytes),
        );
    }
    let refusal = "huge: the batch at offset 0 of partition 0 is too large: it has 11534";
    target.fails(
        &format!("mirror run --dry-run --topic huge {}", source.as_source),
        refusal,
    );
    let _copier = target.mirror(&source, "");
    target.until("mirror status", 1, refusal);
    source.produce("large", "x");
    target.until("consume large -e -o beginning -f %S,", 0, "9437184,1,");
}

/// Three transactions are open in the mirror, and the source has deleted a single offset more: the
/// second one's marker. Aborting another in its place would block `read_committed` for good.
#[test]
fn a_transaction_whose_marker_the_source_deleted_ends_in_the_mirror() {
    let (source, target) = (Site::with_topics(&["orders"]), Site::start(&[]));
    let [first, second, third] = ["first", "second", "third"].map(|it| source.begin(it));
    let copier = target.mirror(&source, "");
    target.until(
        "consume orders -e -o beginning --isolation-level read_uncommitted",
        0,
        "third",
    );
    drop(copier);
    source.runtime.block_on(second.commit()).unwrap();
    source.until("topic delete-records orders --before 6", 0, "");
    source.produce("orders", "later");
    source.runtime.block_on(first.commit()).unwrap();

    let _copier = target.mirror(&source, "");
    target.until("mirror status", 0, "were open at offset 5");
    source.runtime.block_on(third.commit()).unwrap();
    until(|| target.records("orders") == "0:6:later");
    target.until("mirror status", 1, "deleted offsets 5 to 5");
}

/// The follower hangs, so the leader acknowledges `acks=1` above its high watermark.
#[test]
fn a_promotion_waits_for_records_that_only_the_sources_leader_has() {
    let (source, target) = (Cluster::start(3, ""), Site::start(&[]));
    let [leader, follower] = target.runtime.block_on(async {
        let config = ClientConfig::new().set("bootstrap.servers", source.bootstrap());
        let admin = Admin::new(&config).await.unwrap();
        let topic = NewTopic {
            name: "orders".to_owned(),
            partitions: Some(1),
            replication_factor: Some(3),
            configs: vec![("min.insync.replicas".to_owned(), "3".to_owned())],
        };
        admin
            .create_topics(&[topic])
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        let controller = admin.describe_cluster().await.unwrap().controller;
        let topic = admin
            .describe_topics(&["orders"])
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        let replicas = &topic.partitions[0].replicas;
        let follower = replicas[1..].iter().find(|it| Some(**it) != controller);
        [replicas[0], *follower.unwrap()].map(|it| source.broker(it.get()))
    });
    let at_source = |line: &str, input: &str| {
        let line = format!("{line} -b {}", leader.native());
        let mut command = corelog(&Vec::from_iter(line.split_whitespace()));
        command.stderr(Stdio::piped());
        let mut running = Running::start(command);
        running.feed(input.as_bytes());
        running.finish();
    };
    at_source("produce -q orders", "a\n");
    let as_source = format!("--source={}", leader.kafka());
    let _copier = target.run_copier(&as_source);
    until(|| target.records("orders") == "0:0:a");

    follower.pause();
    at_source("produce -q orders --acks 1", "b\n");
    let promote = format!("mirror promote orders --idle=0s {as_source}");
    target.until(
        &format!("{promote} --timeout=500ms"),
        1,
        "from offset 1 on that the source has not replicated",
    );
    follower.resume();
    target.run(&promote);
    assert_eq!(target.records("orders"), "0:0:a 0:1:b");
}

#[test]
fn a_promotion_warns_of_a_source_that_may_be_too_old_to_reveal_such_records() {
    let (mut source, target) = (Site::start(&[]), Site::start(&[]));
    let data = source.dir.path().join("data");
    source.broker.kill();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(unpack("clean").path(), &data).unwrap();
    source.broker.start_again();
    source.run("topic create before after");
    let _copier = target.mirror(&source, "--topic=before|after");
    let warning = |topic| {
        source.produce(topic, "a");
        target.until_copied(&source, topic);
        let promote = format!("mirror promote {topic} --idle=0s {}", source.as_source);
        target.json(&promote)[0]["warning"].to_string()
    };
    assert!(warning("before").contains("acks=1"));
    source.run("cluster upgrade --finalize --yes");
    assert!(!warning("after").contains("acks=1"));
}

#[test]
fn a_source_that_withholds_records_is_asked_for_less_and_is_reported() {
    let (source, target) = (Site::with_topics(&["orders"]), Site::start(&[]));
    let proxy = UnreliableSource::before(source.broker.process().kafka());
    proxy.change(|it| (it.is_old, it.stalls_from_bytes) = (true, Some(1 << 20)));
    let _copier = target.run_copier(&proxy.as_source);
    target.until_copied(&source, "orders");

    proxy.change(|it| it.throttles = true);
    source.produce("orders", "c");
    target.until("mirror status", 0, "but sends none: check its quota");
    assert_eq!(target.json("mirror status")["mirrors"][0]["lag"], 1);
    proxy.change(|it| (it.throttles, it.hides_groups) = (false, true));
    target.until_copied(&source, "orders");
    let check = format!("mirror run --dry-run --security none {}", proxy.as_source);
    target.fails(&check, "groups may be missing");
}

#[test]
fn a_mirror_that_has_deleted_what_the_source_keeps_is_not_complete() {
    let (source, target) = (
        Site::with_topics(&["orders"]),
        Site::start(&["log.retention.check.interval.ms=20"]),
    );
    let copier = target.mirror(&source, "");
    target.until_copied(&source, "orders");
    drop(copier);
    target.run("config set --topic orders retention.ms=1");
    until(|| target.records("orders").is_empty());
    for command in ["verify --timeout=0s", "promote orders"] {
        target.fails(
            &format!("mirror {command} {}", source.as_source),
            "partition 0 begins at offset 2",
        );
    }
}

#[test]
fn a_comparison_continues_after_the_records_that_either_cluster_deletes_meanwhile() {
    let (source, target) = (
        Site::start(&[]),
        Site::start(&["log.retention.check.interval.ms=20"]),
    );
    let create_with_offset_12 = |middle: &str| {
        source.run("topic create orders --config retention.ms=-1");
        source.runtime.block_on(async {
            let producer = Producer::new(&source.config()).await.unwrap();
            for value in [&["a"; 12][..], &[middle], &["a"; 12]].concat() {
                let record = ProducerRecord::to("orders").timestamp(Timestamp::new(1));
                producer
                    .send(record.value(value))
                    .await
                    .unwrap()
                    .await
                    .unwrap();
            }
        });
    };
    create_with_offset_12("b");
    let proxy = UnreliableSource::before(source.broker.process().kafka());
    proxy.change(|it| it.is_old = true);
    let copier = target.run_copier(&proxy.as_source);
    target.until_copied(&source, "orders");
    drop(copier);
    source.run("topic delete orders");
    create_with_offset_12("c");
    let verify_during = |options: &str, deletion: &dyn Fn()| {
        let proxy = UnreliableSource::before(source.broker.process().kafka());
        proxy.change(|it| (it.is_old, it.throttles) = (true, true));
        let mut command = target.command(&format!(
            "mirror verify --timeout=0s {options} {}",
            proxy.as_source
        ));
        let verifying = thread::spawn(move || command.output().unwrap());
        until(|| proxy.fetches() > 0);
        deletion();
        proxy.change(|it| it.throttles = false);
        String::from_utf8(verifying.join().unwrap().stdout).unwrap()
    };

    for (options, start) in [("--records", 1), ("", 10)] {
        let deletion = format!("topic delete-records orders --before {start}");
        let report = verify_during(options, &|| drop(source.run(&deletion)));
        assert!(
            report.contains("different records at offset 12"),
            "{report}"
        );
    }
    let report = verify_during("--records", &|| {
        target.run("config set --topic orders retention.ms=1");
        until(|| target.records("orders").is_empty());
    });
    assert!(
        report.contains("orders") && !report.contains("cannot compare"),
        "{report}"
    );
}

#[test]
fn a_recreated_topic_without_an_id_is_told_by_its_records() {
    let (source, target) = (Site::with_topics(&["orders"]), Site::start(&[]));
    let proxy = UnreliableSource::before(source.broker.process().kafka());
    proxy.change(|it| it.is_old = true);
    let copier = target.run_copier(&proxy.as_source);
    target.until_copied(&source, "orders");
    drop(copier);
    source.run("topic delete orders");
    source.run("topic create orders");
    source.produce("orders", "x y");
    for command in ["status", "verify", "promote orders"] {
        target.fails(
            &format!("mirror {command} {}", proxy.as_source),
            "different records at offset 0",
        );
    }
    let _copier = target.run_copier(&proxy.as_source);
    target.until(
        "mirror status",
        1,
        "the source lost the records of partition 0",
    );
}
