//! After a failover, the old cluster follows the new one. Every committed record is in the log, or is saved.

use std::fs;

use corelog_client::{Admin, MirrorReversal};
use corelog_harness::until;
use serde_json::{Value, json};

use super::Site;
use crate::harness::Running;

/// Returns the command's output, and the saved values.
fn reverse(site: &Site, source: &Site, name: &str) -> (Value, Vec<String>) {
    let file = site.dir.path().join(name);
    let printed = site.json(&format!(
        "mirror reverse --all --yes {} --save {}",
        source.as_source,
        file.display()
    ));
    let value = |line| {
        serde_json::from_str::<Value>(line).unwrap()["value"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    (
        printed,
        fs::read_to_string(file)
            .unwrap_or_default()
            .lines()
            .map(value)
            .collect(),
    )
}

#[test]
fn the_old_cluster_saves_what_the_standby_lacks_and_copies_nothing_twice() {
    let (mut primary, standby) = (Site::with_topics(&["orders"]), Site::start(&[]));
    for site in [&primary, &standby] {
        site.run("acl mode enforce");
    }
    for user in ["contractor", "staff"] {
        primary.run(&format!("acl add User:{user} read topic orders"));
    }
    let copier = standby.mirror(&primary, "");
    let paid = primary.begin("paid");
    primary.produce("orders", "c");
    primary.commit("billing", 1);
    standby.until(
        "consume orders -e -o beginning --isolation-level read_uncommitted",
        0,
        "c\n",
    );
    standby.until_committed("billing", 1);
    drop(copier);
    primary.runtime.block_on(paid.commit()).unwrap();
    let refused = primary.begin("refused");
    primary.runtime.block_on(refused.abort()).unwrap();
    primary.produce("orders", "late");
    primary.commit("billing", 8);
    primary.commit("audit", 8);
    primary.broker.kill();

    standby.run("mirror failover --all --yes");
    standby.produce("orders", "new");
    standby.commit("billing", 3);
    standby.run("topic delete-records orders --before 1");
    standby.run("acl remove User:contractor read topic orders");
    assert_eq!(
        standby.json("mirror status")["mirrors"][0]["promoted_at_offsets"],
        json!([2])
    );

    primary.broker.start_again();
    let command = format!("mirror reverse --all {}", standby.as_source);
    primary.fails(
        &format!("{command} --save {}/asked", primary.dir.path().display()),
        "will be deleted",
    );
    primary.fails(
        &format!("{command} --yes --save /"),
        "--save names another file",
    );
    let (printed, saved) = reverse(&primary, &standby, "saved");
    assert_eq!(saved, ["paid", "late"]);
    assert_eq!(printed["topics"][0]["end_offsets"], json!([4]));
    assert_eq!(primary.committed("audit"), Some(4));
    let acls = primary.run("acl list");
    assert!(
        acls.contains("staff") && !acls.contains("contractor"),
        "{acls}"
    );
    assert_eq!(
        reverse(&primary, &standby, "again").0["already_reversed"],
        json!(["orders"])
    );

    primary.broker.kill();
    primary.broker.start_again();
    let copier = primary.mirror(&standby, "");
    until(|| primary.records("orders") == "0:1:b 0:3:c 0:5:new");
    primary.until_committed("billing", 3);
    // A consumer that is no member commits what it has read before the reversal.
    primary.commit("late", 5);
    let verified = primary.run(&format!("mirror verify {}", standby.as_source));
    assert!(verified.contains("late is at 5 of orders-0"), "{verified}");
    primary.run("group delete late");
    primary.run(&format!("mirror verify --records {}", standby.as_source));
    assert_eq!(
        primary.json("mirror status")["mirrors"][0]["unverified"],
        false
    );
    standby.run("acl remove User:staff read topic orders");
    until(|| !primary.run("acl list").contains("staff"));

    // The clients return, and the standby becomes one again.
    primary.run(&format!(
        "mirror promote --all --idle=0s {}",
        standby.as_source
    ));
    drop(copier);
    primary.produce("orders", "home");
    primary.fails(
        &format!(
            "{command} --yes --save {}/wrong",
            primary.dir.path().display()
        ),
        "exchange --brokers and --source",
    );
    let _copier = standby.mirror(&primary, "");
    standby.until("mirror status", 1, "corelog mirror reverse");
    assert_eq!(reverse(&standby, &primary, "saved").1, [""; 0]);
    standby.until_copied(&primary, "orders");
    primary.commit("billing", 7);
    standby.until_committed("billing", 7);
    standby.until("mirror status", 0, "copying");
}

#[test]
fn a_source_that_has_taken_over_with_a_lag_has_records_that_are_missing_here() {
    let (primary, standby) = (Site::with_topics(&["orders"]), Site::start(&[]));
    let copier = standby.mirror(&primary, "");
    standby.until_copied(&primary, "orders");
    drop(copier);
    standby.run("mirror failover --all --yes");
    standby.produce("orders", "c d e");
    let mut reader = Running::start(primary.command("consume orders -g stale -o beginning"));
    reader.next_line();
    let file = primary.dir.path().join("saved");
    let command = format!(
        "mirror reverse orders --yes --timeout 1s --save {} {}",
        file.display(),
        standby.as_source
    );
    primary.until(&command, 1, "group stale reads orders here");
    reader.interrupt();
    reader.finish();
    reverse(&primary, &standby, "saved");
    let status = format!("mirror status {}", primary.as_source);
    standby.run(&status);
    primary.run("mirror failover --all --yes");
    primary.produce("orders", "x");
    standby.fails(&status, "the promoted topic lacks (1 in all)");
    assert_eq!(reverse(&standby, &primary, "saved").1, ["c", "d", "e"]);
}

#[test]
fn a_topic_is_copied_anew_if_its_earlier_records_may_differ() {
    let (primary, standby) = (
        Site::with_topics(&["recreated", "interrupted", "trimmed"]),
        Site::start(&[]),
    );
    primary.run("topic create compacted --config cleanup.policy=compact");
    primary.produce("compacted -k key", "old");
    let (copier, topics) = (
        standby.mirror(&primary, ""),
        ["compacted", "interrupted", "recreated", "trimmed"],
    );
    topics
        .iter()
        .for_each(|it| standby.until_copied(&primary, it));
    drop(copier);
    standby.run("mirror failover --all --yes");
    primary.produce("compacted -k key", "newer");
    primary.run("topic delete-records trimmed --before 1");
    primary.run("topic delete recreated");
    primary.run("topic create recreated");
    primary.produce("recreated", "x y z");

    primary.runtime.block_on(async {
        let (admin, mut step) = (
            Admin::new(&primary.config()).await.unwrap(),
            MirrorReversal::default(),
        );
        step.id = admin
            .describe_topics(&["interrupted"])
            .await
            .unwrap()
            .remove(0)
            .unwrap()
            .id;
        step.source_topic_id = step.id;
        admin
            .reverse_mirrors(&[step], false)
            .await
            .unwrap()
            .remove(0)
            .unwrap();
    });
    primary.fails("mirror status", "run `corelog mirror reverse` again");

    let (printed, saved) = reverse(&primary, &standby, "saved");
    assert_eq!(saved, ["newer", "x", "y", "z"]);
    assert_eq!(
        [0, 1, 2, 3].map(|it| printed["topics"][it]["end_offsets"][0].clone()),
        [0, 2, 0, 0]
    );
    let _copier = primary.mirror(&standby, "");
    topics
        .iter()
        .for_each(|it| primary.until_copied(&standby, it));
}

/// Each cluster is the other's standby, so the reversed cluster's copier has origins that still count.
#[test]
fn a_reversal_keeps_following_what_was_copied_for_other_topics() {
    let (east, west) = (Site::with_topics(&["east"]), Site::with_topics(&["west"]));
    for site in [&east, &west] {
        site.run("acl mode enforce");
    }
    let set = |site: &Site, group: &str, limit: u8| {
        site.run(&format!(
            "config set --group {group} share.delivery.count.limit={limit}"
        ));
    };
    let until_copied = |site: &Site, group: &str, limit: &str| {
        site.until(
            &format!("config get --group {group} share.delivery.count.limit"),
            0,
            limit,
        );
    };
    for group in ["one-way", "both-ways"] {
        west.run(&format!(
            "group reset-offsets {group} --share --topic west --to-earliest --execute"
        ));
        set(&west, group, 3);
    }
    let copier = east.mirror(&west, "--topic west");
    until_copied(&east, "one-way", "3");
    until_copied(&east, "both-ways", "3");
    drop(copier);

    // Of this group's setting, the west's copier has the later copy.
    east.run("group reset-offsets both-ways --share --topic east --to-earliest --execute");
    west.run("config unset --group both-ways share.delivery.count.limit");
    set(&east, "both-ways", 4);
    let copier = west.mirror(&east, "--topic east --exclude-group one-way");
    west.until_copied(&east, "east");
    until_copied(&west, "both-ways", "4");
    drop(copier);

    west.run("acl add User:contractor read topic west");
    let copier = east.mirror(&west, "--topic west --exclude-group both-ways");
    east.until("acl list", 0, "contractor");
    drop(copier);

    west.run("mirror failover --all --yes");
    reverse(&east, &west, "saved");
    west.run("acl remove User:contractor read topic west");
    let _copier = east.mirror(&west, "");
    for group in ["one-way", "both-ways"] {
        set(&west, group, 7);
        until_copied(&east, group, "7");
    }
    until(|| !east.run("acl list").contains("contractor"));
}
