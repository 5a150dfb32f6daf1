//! `corelog mirror`, from one Corelog broker to another.

mod applications;
mod faults;
mod mistakes;
mod reversal;
mod simulation;
mod site;
mod unreliable_source;

use std::time::{Duration, Instant};

use corelog_harness::{holds_in_time, until};
use serde_json::json;

use crate::harness::Running;
use site::Site;

#[test]
fn a_standby_takes_over_and_hands_back() {
    let (mut primary, standby) = (Site::with_topics(&["orders"]), Site::start(&[]));
    primary.commit("billing", 1);
    let _open = primary.begin("undecided");
    let forth = standby.mirror(&primary, "");
    standby.until("mirror status", 0, "copying");
    standby.until(
        "consume orders -e -o beginning --isolation-level read_uncommitted",
        0,
        "undecided",
    );
    standby.until_committed("billing", 1);
    standby.until("mirror status --format json", 0, r#""lag": 0"#);

    primary.broker.kill();
    standby.until("mirror status", 0, "retrying");
    standby.fails("mirror failover --all", "nothing was changed");
    let outcome = &standby.json("mirror failover --all --yes")[0];
    assert_eq!(outcome["lag"], 0);
    assert_eq!(outcome["aborted_transactions"][0]["first_offset"], 2);
    // A repeat leaves the standby's own transactions alone.
    let own = standby.begin("own");
    assert_eq!(
        standby.json("mirror failover orders")[0]["aborted_transactions"],
        json!([])
    );
    standby.runtime.block_on(own.commit()).unwrap();

    // The first copier still runs, so the clusters mirror each other.
    primary.broker.start_again();
    let _back = primary.mirror(&standby, "");
    primary.until("mirror status", 1, "another topic of that name");
    primary.run("topic delete orders");
    primary.until("mirror status", 0, "copying");
    standby.commit("billing", 4);
    primary.run(&format!(
        "mirror promote orders --idle=0s {}",
        standby.as_source
    ));
    assert_eq!(primary.committed("billing"), Some(4));
    primary.produce("orders", "home");
    assert_eq!(primary.records("orders"), "0:0:a 0:1:b 0:4:own 0:6:home");
    standby.until("mirror status", 1, "the promoted topic lacks (1 in all)");
    assert_eq!(standby.records("orders"), "0:0:a 0:1:b 0:4:own");
    forth.process.interrupt();
    forth.process.finish();
}

#[test]
fn partitions_settings_log_starts_and_groups_follow_the_source() {
    let source = Site::start(&["log.retention.ms=999999999999"]);
    let target = Site::start(&["log.roll.ms=3600000"]);
    let _copier = target.mirror(&source, "--exclude-group ^ex");
    source.run("topic create orders --config durability=written");
    source.produce("orders", "a b c d");
    target.until_copied(&source, "orders");
    for (name, value) in [
        ("retention.ms", "999999999999"),
        ("segment.ms", "604800000"),
        ("durability", "sync"),
    ] {
        assert_eq!(
            target
                .run(&format!("config get --topic orders {name}"))
                .trim(),
            value
        );
    }
    source.run("config set --topic orders retention.ms=888888888888");
    source.run("topic delete-records orders --before 1");
    source.run("topic add-partitions orders --count 2");
    source.produce("orders -p 1", "e");
    target.until_copied(&source, "orders");
    target.until("config get --topic orders retention.ms", 0, "888888888888");

    target.commit("committed", 4);
    target.run("topic create other");
    target.produce("other", "a");
    let mut member = Running::start(target.command("consume other -g joined -o beginning"));
    member.next_line();
    let _reader = Running::start(target.command("consume orders -g reading -o end"));
    target.until("group describe reading", 0, "orders");
    for offset in [3, 2] {
        for group in ["committed", "excluded", "joined", "reading"] {
            source.commit(group, offset);
        }
        target.until_committed("joined", offset);
    }
    target.until(
        "mirror status",
        0,
        "keep their own offsets: committed, reading\n",
    );
    assert_eq!(target.committed("committed"), Some(4));
    assert_eq!(target.committed("excluded"), None);
}

#[test]
fn topics_wait_until_their_acls_are_enforced_and_only_copied_acls_are_deleted() {
    let (source, target) = (Site::with_topics(&["orders"]), Site::start(&[]));
    source.run("acl mode enforce");
    for (site, user) in [(&source, "copied"), (&source, "own"), (&target, "own")] {
        site.run(&format!("acl add User:{user} read topic orders"));
    }
    let check = format!("mirror run --dry-run {}", source.as_source);
    target.fails(&check, "corelog acl mode enforce");
    target.run(&format!("{check} --security partial"));
    assert_eq!(target.json("topic list"), json!([]));

    let copier = target.mirror(&source, "");
    target.until("mirror status orders", 1, "corelog acl mode enforce");
    assert!(!target.run("topic list").contains("orders"));
    target.run("acl mode enforce");
    target.until_copied(&source, "orders");
    assert!(target.run("acl list").contains("User:copied"));

    drop(copier);
    for user in ["own", "copied"] {
        source.run(&format!("acl remove User:{user} read topic orders"));
    }
    let _copier = target.mirror(&source, "");
    assert!(holds_in_time(|| !target
        .run("acl list")
        .contains("User:copied")));
    assert!(target.run("acl list").contains("User:own"));
}

#[test]
fn a_response_becomes_one_append_and_the_rate_is_kept() {
    let (source, target) = (Site::start(&[]), Site::start(&[]));
    source.run("topic create wide slow --partitions 16");
    let records = Vec::from_iter((0..200).map(|it| format!("{it}={it:0500}"))).join(" ");
    for topic in ["wide", "slow"] {
        source.produce(&format!("{topic} -K ="), &records);
    }
    let copier = target.mirror(&source, "--topic wide");
    target.until_copied(&source, "wide");
    let copied = || {
        copier
            .metrics()
            .sum_or_zero("corelog_mirror_copied_bytes_total", "wide")
    };
    until(|| copied() > 100_000.0);
    let responses = copier.metrics().total("corelog_mirror_responses_total");
    let metrics = target.broker.process().metrics();
    // One more request has asked where the mirror ends.
    assert_eq!(
        metrics.sum("corelog_request_seconds_count", "MirrorAppend"),
        responses + 1.0
    );
    assert!(responses < 16.0);

    let start = Instant::now();
    let _second = target.mirror(&source, "--topic slow --rate 100000");
    target.until_copied(&source, "slow");
    assert!(start.elapsed() > Duration::from_millis(750));
}
