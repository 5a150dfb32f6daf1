//! The data directories of three brokers at feature level 2, after kill -9. Every later build has
//! to continue from them. `fixtures/write_replicas.py` wrote them.
//!
//! Each of the three partitions of `orders` has three replicas, and the records below. The gaps are
//! markers. After offset 1 the brokers were restarted in turn. After offset 4 broker 3 was killed:
//! it is in no ISR, and lacks the rest. The group `billing` has committed 1 and then 5 in
//! transactions, and 7 in the one that was aborted.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use corelog_harness::{holds_in_time, own_host};
use serde_json::{Value, json};

use super::{Cluster, column, json_of, until_brokers_have};
use crate::harness::corelog;

const TEST: u8 = 23;
const COMMITTED: &str =
    "0 on three\n1 committed on three\n4 restarted\n5 on two\n6 committed on two\n";
const ABORTED: &str = "8 aborted on two\n";
const PARTITIONS: [&str; 3] = ["0", "1", "2"];

#[test]
fn the_directories_of_a_killed_cluster_hold_everything_and_the_broker_that_was_behind_catches_up() {
    let dir = tempfile::tempdir().unwrap();
    unpack(dir.path());
    verify(dir.path());
    let cluster = Cluster::start(dir.path(), TEST, &["--cores", "2"]);
    assert_eq!(cluster.described(&["live"; 3], true)["feature_level"], 2);
    until_brokers_have(&cluster, "replicas", [5; 3]);
    assert_holds_what_was_written(&cluster);

    cluster.run(&["broker", "drain", "1"]);
    cluster.run(&["broker", "drain", "2"]);
    until_brokers_have(&cluster, "leaders", [0, 0, 5]);
    assert_holds_what_was_written(&cluster);

    let reported = cluster.run(&["cluster", "upgrade"]);
    assert!(
        reported.contains("--finalize` raises it to 8"),
        "{reported}"
    );
    let reported = cluster.run(&["cluster", "upgrade", "--finalize", "--yes"]);
    assert!(
        reported.contains("at feature level 8, the highest"),
        "{reported}"
    );
    // Only a new cluster balances without being asked to.
    let described = json_of(&cluster, &["cluster", "describe"]);
    assert_eq!(described["balance"]["enabled"], false);
    assert_holds_what_was_written(&cluster);

    cluster.produce("orders", 0..6);
    let read = cluster.run(&["consume", "orders", "-o", "9", "-e"]);
    let mut read: Vec<&str> = read.lines().collect();
    read.sort_unstable();
    assert_eq!(read, ["0", "1", "2", "3", "4", "5"]);

    cluster.command.interrupt();
    cluster.command.wait();
    assert_eq!(verify(dir.path()), json!([[], [], []]));
}

/// As a directory of `corelog cluster start`, in which the brokers have other addresses than they
/// had.
fn unpack(dir: &Path) {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    let mut tar = Command::new("tar");
    tar.arg("-xzmf");
    tar.arg(fixtures.join("replicas-level-2-killed.tar.gz"));
    assert!(tar.arg("-C").arg(dir).status().unwrap().success());
    let host = own_host(TEST);
    let held = [(); 3].map(|()| TcpListener::bind((host, 0)).unwrap());
    let [first, second, third] = held.map(|listener| listener.local_addr().unwrap());
    let nodes = format!("cluster.nodes = '1@{first}, 2@{second}, 3@{third}'\n");
    let small =
        "shard.memory.bytes = '128 MiB'\nsocket.request.max.bytes = '64 MiB'\njournal.files = 2\n";
    fs::write(dir.join("cluster.toml"), nodes + small).unwrap();
}

/// No broker's directory is damaged. Returns what `corelog log verify` notes of each.
fn verify(dir: &Path) -> Value {
    let findings = ["broker-1", "broker-2", "broker-3"].map(|name| {
        let mut command = corelog(&["log", "verify", "--records", "--format", "json"]);
        let output = command.arg(dir.join(name)).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        report["findings"].clone()
    });
    json!(findings)
}

fn assert_holds_what_was_written(cluster: &Cluster) {
    for partition in PARTITIONS {
        for (isolation, rest) in [("read_committed", ""), ("read_uncommitted", ABORTED)] {
            let mut arguments = vec!["consume", "orders", "--partition", partition, "-e"];
            arguments.extend(["--isolation-level", isolation, "-f", "%o %s\\n"]);
            assert_eq!(cluster.run(&arguments), format!("{COMMITTED}{rest}"));
        }
    }
    let groups = json_of(cluster, &["group", "describe", "billing"]);
    assert_eq!(column(&groups[0]["offsets"], "committed"), [5, 5, 5]);
    // A new coordinator may send the last markers again.
    let ids =
        json!([{"transactional_id": "checkout", "producer_id": 4000, "state": "complete-abort"}]);
    let mut last = Value::Null;
    let holds = holds_in_time(|| {
        last = json_of(cluster, &["transaction", "list"]);
        last == ids
    });
    assert!(holds, "{last}");
}
