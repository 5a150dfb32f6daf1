//! An operator's mistakes lose and double nothing.

use std::process::Stdio;

use super::Site;
use crate::harness::Running;

#[test]
fn two_copiers_copy_each_record_once_while_both_clusters_restart() {
    let (mut source, mut target) = (Site::with_topics(&["orders"]), Site::start(&[]));
    let mut copiers = vec![target.mirror(&source, ""), target.mirror(&source, "")];
    for copier in &mut copiers {
        while !copier.process.next_line().contains("progress") {}
    }
    for round in 0..12 {
        source.produce("orders", &format!("{round}a {round}b"));
        if let 3 | 6 = round {
            target.until_copied(&source, "orders");
            let site = if round == 3 { &mut source } else { &mut target };
            site.broker.kill();
            site.broker.start_again();
        }
    }
    target.until_copied(&source, "orders");
    assert!(!target.run("mirror status").contains("was deleted"));
    copiers.pop();
    target.run("topic delete __corelog_mirror");
    source.produce("orders", "last");
    target.until_copied(&source, "orders");
    target.until("mirror status", 0, "copying");

    drop(copiers);
    target.run("topic delete __corelog_mirror");
    let _copier = target.mirror(&source, "");
    target.until("mirror status", 0, "the copier's state was deleted");
}

#[test]
fn a_cluster_does_not_mirror_itself_or_promote_an_ordinary_topic() {
    let site = Site::with_topics(&["orders"]);
    site.fails(
        &format!("mirror run {}", site.as_source),
        "cannot mirror itself",
    );
    site.fails("mirror failover --all --yes", "has no mirrors");
    site.fails(
        &format!("mirror promote orders {}", site.as_source),
        "has no mirror orders",
    );
    assert!(site.run("mirror status").starts_with("no mirrors"));
}

#[test]
fn a_promotion_can_be_interrupted_and_repeated_and_a_producer_left_behind_is_reported() {
    let (source, target) = (Site::with_topics(&["orders"]), Site::start(&[]));
    let copier = target.mirror(&source, "");
    target.until_copied(&source, "orders");
    source.commit("deleted", 1);
    target.until_committed("deleted", 1);
    source.run("group delete deleted");
    drop(copier);
    let promote = format!("mirror promote orders --idle=0s {}", source.as_source);
    let open = source.begin("late");
    let mut interrupted = target.command(&promote);
    interrupted.stderr(Stdio::piped());
    assert!(
        Running::start(interrupted)
            .next_error()
            .contains("a transaction is open at offset 2")
    );
    source.runtime.block_on(open.commit()).unwrap();
    target.until(
        &format!("{promote} --timeout=500ms"),
        1,
        "has passed: orders-0 is copied up to offset 2 of 4",
    );

    let _copier = target.mirror(&source, "");
    assert_eq!(target.json(&promote)[0]["stale_groups"][0], "deleted");
    assert_eq!(target.json(&promote)[0]["already_promoted"], true);
    target.produce("orders", "new newer");
    source.produce("orders", "behind");
    target.until(
        "mirror status",
        1,
        "records that the promoted topic lacks (1 in all)",
    );
    // A group that has read on at the source skips none of the new records.
    source.commit("billing", 5);
    target.until_committed("billing", 4);
    assert_eq!(
        target.records("orders"),
        "0:0:a 0:1:b 0:2:late 0:4:new 0:5:newer"
    );
}

#[test]
fn mirrors_are_tiered_unless_they_are_compacted() {
    let source = Site::with_topics(&["orders"]);
    source.run("topic create prices --config cleanup.policy=compact");
    source.produce("prices -k key", "a");
    let target = Site::start(&[
        "remote.copy.max.lag.ms=1",
        "log.retention.check.interval.ms=50",
    ]);
    let _copier = target.mirror(&source, "--config remote.storage.enable=true");
    target.until_copied(&source, "prices");
    target.until_copied(&source, "orders");
    target.until("remote list", 0, "orders");
}

#[test]
fn a_promoted_topic_that_is_deleted_returns_only_on_request() {
    let (source, target) = (Site::with_topics(&["orders", "other"]), Site::start(&[]));
    let copier = target.mirror(&source, "");
    target.until_copied(&source, "orders");
    target.run("mirror failover orders --yes");
    source.produce("orders", "c");
    target.until("mirror status", 1, "the promoted topic lacks");
    drop(copier);
    target.run("topic delete orders");

    let copier = target.mirror(&source, "");
    target.until("mirror status", 1, "--copy-again");
    target.fails("mirror failover --all --yes", "orders was not promoted");
    drop(copier);
    let _copier = target.mirror(&source, "--copy-again");
    target.until_copied(&source, "orders");
}

#[test]
fn a_dry_run_names_the_rights_that_are_missing_at_the_source() {
    let source = Site::start(&[
        "super.users=User:admin",
        "allow.everyone.if.no.acl.found=true",
    ]);
    source.run("topic create orders");
    source.commit("billing", 0);
    source.run("acl add User:ANONYMOUS describe,describe-configs topic orders");
    source.run("acl add User:other read group billing");
    source.run("acl mode enforce");
    let check = format!("mirror run --dry-run --security none {}", source.as_source);
    let target = Site::start(&[]);
    target.fails(&check, "orders: the source refused Fetch");
    target.fails(&check, "cannot copy the offsets of group billing");
}
