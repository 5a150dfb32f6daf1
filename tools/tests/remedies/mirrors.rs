//! What is advised for a mirror, for a topic that has its name, and for its source.

use std::collections::BTreeSet;

use corelog_client::{
    Admin, LeaderEpoch, MirrorAppend, NewMirror, Offset, PartitionIndex, Producer, ProducerRecord,
    TopicPartition,
};
use corelog_harness::until;

use super::site::*;
use crate::harness::{Running, begin_transaction, corelog};

fn as_source(source: &Site) -> String {
    format!("--source={}", source.cluster.broker(1).kafka())
}

fn run_copier(source: &Site, site: &Site) -> Running {
    let mut copier = corelog(&[
        "mirror",
        "run",
        "--interval=100ms",
        "--http-listen=127.0.0.1:0",
    ]);
    copier.args(["-b", &site.cluster.bootstrap(), &as_source(source)]);
    Running::start(copier)
}

fn until_copied(site: &Site, topics: &str, end: u32) {
    site.until_described(topics, |it| it["high_watermark"] == end);
}

/// Leaves a transaction with one record open.
fn begin(site: &Site, topic: &str, number: u32) -> Producer {
    let (id, value) = (format!("{topic}-{number}"), value_of(number));
    let record = ProducerRecord::to(topic).value(value.as_str());
    site.runtime
        .block_on(begin_transaction(site.config(), &id, [record]))
}

/// Follows `advice`, and returns the records that it has saved.
fn save_and_delete(site: &Site, advice: &str, topic: &str) -> Vec<u32> {
    assert!(advice.contains("delete the mirror"), "{advice}");
    let exports = commands_in(&advice.replace("TOPIC", topic), "consume");
    let saved = BTreeSet::from_iter(exports.iter().flat_map(|it| numbers_in(&site.run(it))));
    site.run(&format!("topic delete {topic}"));
    Vec::from_iter(saved)
}

#[test]
fn a_stopped_mirror_is_failed_over_or_saved_before_it_is_copied_anew() {
    let (source, site, topics) = (Site::start(""), Site::start(""), "kept renewed");
    let create = format!("topic create {topics} -p 1");
    source.run(&create);
    source.produce("kept", 0..1);
    let _open = begin(&source, "renewed", 0);
    source.produce(topics, 1..10);
    let _copier = run_copier(&source, &site);
    until_copied(&site, topics, 10);
    source.run(&format!("topic delete {topics}"));
    source.run(&create);
    source.produce(topics, 10..15);

    let advice = site.until_printed("mirror status kept", "created again");
    site.run(&format!("{} kept", command_in(&advice, "mirror failover")));
    site.assert_all_hold("kept", &ALL, 0..10);

    let advice = site.until_printed("mirror status renewed", "created again");
    assert_eq!(
        save_and_delete(&site, &advice, "renewed"),
        Vec::from_iter(0..10)
    );
    until_copied(&site, "renewed", 5);
    site.assert_reads("renewed", 10..15);
}

#[test]
fn a_mirror_that_has_missed_tombstones_or_markers_is_saved_before_it_is_copied_anew() {
    let (source, site) = (Site::start("log.cleaner.backoff.ms = 20"), Site::start(""));
    source.run("topic create waiting forced -p 1");
    source.run(
        "topic create prices -p 1 --config=cleanup.policy=compact --config=segment.ms=1 \
         --config=delete.retention.ms=1 --config=min.cleanable.dirty.ratio=0",
    );
    let open =
        ["waiting", "forced"].map(|topic| (topic, [0, 1].map(|it| begin(&source, topic, it))));
    source.produce("prices", 0..2);
    source.produce("waiting forced prices", 2..5);
    let copier = run_copier(&source, &site);
    until_copied(&site, "waiting forced prices", 5);
    drop(copier);
    source.run("produce prices -k 0");
    until(|| {
        source.run("produce prices -k 0");
        !source.run("consume prices -e -f ,%o,").contains(",5,")
    });
    for (topic, [first, _]) in &open {
        source.runtime.block_on(first.commit()).unwrap();
        source.repeat(&format!("topic delete-records {topic} --before 6"));
    }
    // Another program than the copier passes the gap, and does not look for the markers.
    site.assign("forced", &ALL);
    site.runtime.block_on(async {
        let admin = Admin::new(&site.config()).await.unwrap();
        let id = admin
            .describe_topics(&["forced"])
            .await
            .unwrap()
            .remove(0)
            .unwrap()
            .id;
        let partition = TopicPartition::new("forced", PartitionIndex::ZERO);
        let mut append = MirrorAppend::new(partition, id, Offset::new(5));
        (append.source_start, append.source_end) = (Offset::new(6), Offset::new(6));
        admin.mirror_append(&[append]).await;
    });
    site.until_logged(1, "delete the mirror to copy it anew");
    site.assert_reads("forced", 0..0);
    site.run("topic delete forced");

    let _copier = run_copier(&source, &site);
    let advice = site.until_printed("mirror status prices", "raise `delete.retention.ms`");
    source.run("config set --topic prices delete.retention.ms=1d");
    assert_eq!(
        save_and_delete(&site, &advice, "prices"),
        Vec::from_iter(0..5)
    );
    let advice = site.until_printed("mirror status waiting", "were open at offset 5");
    assert_eq!(
        save_and_delete(&site, &advice, "waiting"),
        Vec::from_iter(0..5)
    );
    for (_, [_, second]) in &open {
        source.runtime.block_on(second.commit()).unwrap();
    }
    source.produce("waiting forced prices", 5..8);
    for (topic, start) in [("waiting", 5), ("forced", 5), ("prices", 1)] {
        site.until_printed(
            &format!("consume {topic} -e --isolation-level read_committed"),
            &value_of(7),
        );
        site.assert_reads(topic, start..8);
    }
}

/// What the controller tells a program that wants `name` for a mirror of a third cluster.
fn refusal_of_name(site: &Site, name: &str) -> String {
    let mut mirror = NewMirror::default();
    (mirror.topic.name, mirror.source_cluster_id) = (name.to_owned(), "third".to_owned());
    mirror.first_epoch = LeaderEpoch::new(1_000_004);
    site.runtime.block_on(async {
        let admin = Admin::new(&site.config()).await.unwrap();
        let mut created = admin.create_mirrors(&[mirror], false).await.unwrap();
        created.remove(0).unwrap_err().to_string()
    })
}

#[test]
fn the_deletions_during_a_move_take_only_what_they_name() {
    let (mut source, site, topics) = (Site::start(""), Site::start(""), "taken failed orphan");
    source.run(&format!("topic create {topics} -p 1"));
    source.produce(topics, 0..5);
    site.run("topic create taken own -p 1");
    site.produce("taken own", 100..102);
    let copier = run_copier(&source, &site);
    site.until_printed(
        "mirror status",
        "delete it here if its records are not needed",
    );
    assert!(refusal_of_name(&site, "taken").contains("delete it if its records are not needed"));
    site.run("topic delete taken");
    until_copied(&site, topics, 5);

    drop(copier);
    site.run("topic delete __corelog_mirror");
    let _copier = run_copier(&source, &site);
    site.until_printed(
        "mirror status taken",
        "export the mirror's records, and only then",
    );
    assert!(refusal_of_name(&site, "taken").contains("export the topic's records, and only then"));
    site.assert_reads("taken", 0..5);
    site.run("topic delete taken");
    until_copied(&site, "taken", 5);

    let trim = "topic delete-records taken --before 1";
    site.until_printed(trim, "delete the records in its source");
    source.run(trim);
    site.until_described("taken", |it| it["log_start_offset"] == 1);
    source
        .repeat("group reset-offsets billing --topic taken --topic orphan --to-offset 3 --execute");
    for topic in ["taken", "orphan"] {
        site.until_printed("group describe billing", topic);
    }
    source.run("group delete-offsets billing --topic taken");
    let advice = site.run(&format!(
        "mirror promote taken --idle=0s {}",
        as_source(&source)
    ));
    site.run(&format!(
        "{} billing --topic taken",
        command_in(&advice, "group delete-offsets")
    ));
    site.assert_reads("taken --group billing", 1..5);

    let open = begin(&source, "failed", 5);
    until_copied(&site, "failed", 6);
    let abort = "transaction abort --topic failed -p 0 --start-offset 5";
    let advice = site.until_printed(abort, "abort the transaction in its source");
    site.run(&format!(
        "{} failed",
        command_in(&advice, "mirror failover")
    ));
    source.runtime.block_on(open.commit()).unwrap();
    source.produce("failed", 6..8);
    source.until_described("failed", |it| it["last_stable_offset"] == 9);
    site.until_printed(
        "mirror status failed",
        "export it at the source and only then delete it",
    );
    site.produce("failed", source.read("failed --from 6"));
    source.assert_reads("failed", 0..8);
    source.run("topic delete failed");
    site.repeat("mirror status failed");
    // Only the export has the transaction.
    assert_eq!(site.read("failed"), [0, 1, 2, 3, 4, 6, 7]);

    let promote = format!(
        "mirror promote orphan --idle=0s --timeout=1s {}",
        as_source(&source)
    );
    source.kill(&ALL);
    let advice = site.until_printed(&promote, "cannot read the source");
    site.run(&format!(
        "{} orphan",
        command_in(&advice, "mirror failover")
    ));
    site.assert_all_hold("orphan", &ALL, 0..5);
    site.assert_reads("orphan --group billing", 3..5);
    site.assert_reads("own", 100..102);
}
