//! The commands that move replicas and leaders. Starting a cluster is expensive, so one test has
//! several steps.

use std::path::Path;

use corelog_harness::{holds_in_time, signal};
use serde_json::json;

use super::{Cluster, json_of, until_brokers_have};

#[test]
fn a_topic_is_moved_a_broker_is_drained_and_a_lost_partition_gets_a_leader() {
    let dir = tempfile::tempdir().unwrap();
    let settings = [
        ["--brokers", "4"],
        ["--set", "auto.leader.rebalance.enable=false"],
        ["--set", "broker.session.timeout.ms=30000"],
    ];
    let mut cluster = Cluster::start(dir.path(), 22, settings.as_flattened());
    cluster.described(&["live"; 4], true);
    cluster.run(&["topic", "create", "orders", "-p", "4"]);
    cluster.produce("orders", 0..40);
    assert!(
        cluster
            .run(&["cluster", "upgrade", "--finalize"])
            .contains("at feature level 8")
    );

    bad_plans_move_nothing(&cluster);
    a_minimum_of_all_replicas_is_warned_of(&cluster);
    a_drained_broker_leads_nothing_until_it_is_elected_again(&cluster);
    replicas_leave_a_broker_and_come_back_under_a_throttle(&cluster);
    assert_eq!(cluster.lines_of("orders"), Vec::from_iter(0..40));
    an_unclean_election_says_what_is_lost_and_asks(&mut cluster, dir.path());
}

fn bad_plans_move_nothing(cluster: &Cluster) {
    cluster.rejects(
        &["topic", "reassign", "orders", "--replicas", "1,9"],
        "there is no broker 9",
    );
    cluster.rejects(
        &["topic", "reassign", "--replication-factor", "5"],
        "only 4 brokers",
    );
    cluster.rejects(
        &[
            "topic",
            "reassign",
            "orders",
            "--partition",
            "4",
            "--balance",
        ],
        "no partition 4",
    );
    cluster.rejects(
        &["topic", "reassign", "order", "--balance"],
        "did you mean `orders`",
    );
    let planned = json_of(
        cluster,
        &["topic", "reassign", "--away-from", "4", "--dry-run"],
    );
    assert_eq!(planned["moves"].as_array().unwrap().len(), 3, "{planned}");
    assert_eq!(cluster.run(&["topic", "reassign"]), "nothing moves\n");
    until_brokers_have(cluster, "replicas", [3; 4]);
}

fn a_minimum_of_all_replicas_is_warned_of(cluster: &Cluster) {
    let set = cluster.output(&[
        "config",
        "set",
        "--topic",
        "orders",
        "min.insync.replicas=3",
    ]);
    let warning = String::from_utf8_lossy(&set.stderr);
    assert!(warning.contains("asks for all 3 replicas"), "{set:?}");
    let is_found = || {
        cluster
            .run(&["cluster", "describe"])
            .contains("while any of their brokers is stopped")
    };
    assert!(holds_in_time(is_found));
    cluster.run(&[
        "config",
        "unset",
        "--topic",
        "orders",
        "min.insync.replicas",
    ]);
    assert!(holds_in_time(|| !is_found()));
}

fn a_drained_broker_leads_nothing_until_it_is_elected_again(cluster: &Cluster) {
    cluster.rejects(&["broker", "drain", "9"], "broker 9");
    let drained = json_of(cluster, &["broker", "drain", "2"]);
    assert_eq!(
        (&drained["leaders"], &drained["replicas"]),
        (&json!(0), &json!(3))
    );
    assert!(holds_in_time(|| cluster
        .run(&["cluster", "describe"])
        .contains("corelog broker undrain")));
    cluster.run(&["broker", "undrain", "2"]);
    cluster.run(&["topic", "elect"]);
    until_brokers_have(cluster, "leaders", [1; 4]);
}

fn replicas_leave_a_broker_and_come_back_under_a_throttle(cluster: &Cluster) {
    cluster.run(&["broker", "drain", "4", "--replicas"]);
    until_brokers_have(cluster, "replicas", [4, 4, 4, 0]);
    cluster.run(&["broker", "undrain", "4"]);
    let balanced = json_of(
        cluster,
        &[
            "topic",
            "reassign",
            "--balance",
            "--throttle",
            "10MiB",
            "--watch",
        ],
    );
    assert_eq!(
        (&balanced["complete"], &balanced["throttle_lifted"]),
        (&json!(true), &json!(true))
    );
    until_brokers_have(cluster, "replicas", [3; 4]);
    assert!(holds_in_time(|| json_of(cluster, &["cluster", "describe"])
        ["findings"]
        == json!([])));
}

/// Broker 4 has no vote, so the quorum outlives both brokers.
fn an_unclean_election_says_what_is_lost_and_asks(cluster: &mut Cluster, dir: &Path) {
    cluster.run(&["topic", "create", "audit", "-p", "1"]);
    cluster.run(&[
        "topic",
        "reassign",
        "audit",
        "--replicas",
        "4,3",
        "--watch",
        "--yes",
    ]);
    cluster.produce("audit", 0..5);
    cluster.kill(3);
    cluster.described(&["live", "live", "fenced", "live"], true);
    cluster.produce("audit", 5..10);
    cluster.rejects(
        &["broker", "drain", "4"],
        "have no leader while the broker is stopped: audit-0",
    );
    // The first drain may move other partitions. The second has only this one left.
    cluster.output(&["broker", "drain", "4", "--yes"]);
    cluster.rejects(&["broker", "drain", "4", "--yes"], "audit-0");
    cluster.run(&["broker", "undrain", "4"]);
    cluster.kill(4);
    cluster.described(&["live", "live", "fenced", "fenced"], true);
    assert!(
        cluster
            .run(&["cluster", "describe"])
            .contains("have no leader: audit-0")
    );
    cluster.rejects(
        &["topic", "elect", "audit", "--unclean"],
        "none of its replicas answers",
    );

    // Broker 4 finds a file in the place of its directory, and does not start.
    std::fs::remove_dir_all(dir.join("broker-4")).unwrap();
    std::fs::write(dir.join("broker-4"), "").unwrap();
    signal("USR1", &cluster.told["pid"]);
    cluster.described(&["live", "live", "live", "fenced"], true);
    cluster.rejects(
        &["topic", "elect", "audit", "--unclean"],
        "from offset 5 on",
    );
    cluster.rejects(
        &["broker", "remove", "4", "--abandon-partitions"],
        "other brokers have records of audit-0",
    );
    let elected = cluster.run(&["topic", "elect", "audit", "--unclean", "--yes"]);
    assert_eq!(elected, "audit-0 is led by broker 3\n");
    assert_eq!(cluster.lines_of("audit"), Vec::from_iter(0..5));
}
