//! `corelog debug bundle`.

mod secrets;

use std::fs;
use std::os::unix::fs::PermissionsExt;

use corelog_harness::{BrokerProcess, Cluster, holds_in_time, until, unused_address};
use serde_json::{Value, json};

use crate::harness::{assert_rejected, corelog};

/// Takes bundles until one meets a condition.
#[track_caller]
fn bundle_until(arguments: &[&str], holds: impl Fn(&Value) -> bool) -> Value {
    let (mut bundle, mut output) = (Value::Null, None);
    let has_held = holds_in_time(|| {
        let dir = tempfile::tempdir().unwrap();
        let mut command = corelog(&["debug", "bundle"]);
        output = command.args(arguments).current_dir(&dir).output().ok();
        let Some(Ok(file)) = fs::read_dir(&dir).unwrap().next() else {
            return false;
        };
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o077, 0);
        bundle = serde_json::from_slice(&fs::read(file.path()).unwrap()).unwrap();
        holds(&bundle)
    });
    assert!(has_held, "{output:?}: {}", bundle["cluster"]);
    bundle
}

fn has(rows: &Value, field: &str, value: &str) -> bool {
    rows.as_array()
        .is_some_and(|rows| rows.iter().any(|it| it[field] == value))
}

#[test]
fn a_bundle_has_what_is_left_of_a_cluster_and_names_the_rest() {
    let mut cluster = Cluster::replicated(3, "");
    let first = cluster.address(1).to_string();
    for line in [
        "topic create orders --if-not-exists --config retention.ms=7777777",
        "config set --broker 2 max.connections=777",
    ] {
        until(|| {
            corelog(&["-b", &first])
                .args(line.split(' '))
                .output()
                .unwrap()
                .status
                .success()
        });
    }
    let whole = bundle_until(&["-b", &first], |it| {
        it["missing"] == json!([])
            && it["nodes"]["2"]["dynamic_settings"]["max.connections"] == "777"
            && it["nodes"]["3"]["settings"]["broker.id"] == "3"
            && it["topics"]["orders"]["settings"]["retention.ms"] == "7777777"
    });
    assert!(whole["nodes"]["3"]["version"].is_string());
    assert!(
        whole["nodes"]["3"]["metrics"]
            .to_string()
            .contains("corelog_shard_up")
    );

    cluster.kill(3);
    bundle_until(&["-b", &first], |it| {
        has(&it["missing"], "part", "node 3")
            && has(&it["missing"], "part", "last actions")
            && has(&it["cluster"]["findings"], "kind", "broker_away")
            && it["nodes"]["2"].is_object()
            && it["automation"]["actions"]
                .as_array()
                .is_some_and(|it| !it.is_empty())
    });

    cluster.kill(2);
    bundle_until(&["-b", &first], |it| {
        has(&it["missing"], "part", "node 2")
            && has(&it["nodes"]["1"]["troubles"], "kind", "no_controller")
            && it["topics"]["orders"]["partitions"][0]["replicas"].is_array()
    });
}

#[test]
fn a_node_that_waits_for_its_quorum_is_read_by_http() {
    let dir = tempfile::tempdir().unwrap();
    let [native, http, second, third] = [(); 4].map(|()| unused_address().to_string());
    let nodes = format!("cluster.nodes=1@{native},2@{second},3@{third}");
    let options = [
        "--listen",
        &native,
        "--http-listen",
        &http,
        "--kafka-listen",
        "",
        "--set",
        &nodes,
    ];
    let _waiting = BrokerProcess::spawn(&dir.path().join("data"), 1, &options);
    let connection = ["-b", &native, "-X", "default.api.timeout.ms=200"];
    let bundle = bundle_until(&[&connection[..], &["--http", &http]].concat(), |_| true);
    assert_eq!(bundle["http"][&http]["health"]["status"], "starting");
    assert!(has(&bundle["missing"], "part", "cluster"));

    fs::write(dir.path().join("old"), "kept").unwrap();
    for (file, words) in [
        ("new", "--http"),
        ("old", "exists"),
        ("no/new", "cannot write"),
    ] {
        let mut command = corelog(&["debug", "bundle", "-o", file]);
        let output = command.args(connection).current_dir(&dir).output().unwrap();
        assert_rejected(&output, 1, words);
    }
    assert_eq!(fs::read(dir.path().join("old")).unwrap(), b"kept");
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 2);
}
