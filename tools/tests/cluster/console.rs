//! `corelog console` against a cluster: under faults, and with a user who lacks rights.

use std::process::Stdio;

use corelog_client::{Admin, ClientConfig, Producer, ProducerRecord};
use corelog_harness::{signal, until};
use serde_json::{Value, json};

use super::{Cluster, column, json_of};
use crate::harness::Running;
use crate::harness::console::Console;

fn run(cluster: &Cluster, line: &str) {
    cluster.run(&Vec::from_iter(line.split(' ')));
}

fn first_broker(cluster: &Cluster) -> &str {
    cluster.told["brokers"][0]["native"].as_str().unwrap()
}

/// The findings that `corelog cluster describe` has too. Others depend on this machine's disk.
fn cluster_findings(overview: &Value) -> Vec<Value> {
    let findings = overview["findings"].as_array().unwrap().iter();
    let shared = findings.filter(|it| it["subject"].is_null());
    shared.map(|it| it["what"].clone()).collect()
}

fn until_all_is_well(console: &Console) {
    console.until("overview", |it| {
        it["live_brokers"] == 3 && it["offline"] == 0 && cluster_findings(it).is_empty()
    });
}

#[tokio::test]
async fn faults_show_within_two_rounds_and_go_when_mended() {
    let dir = tempfile::tempdir().unwrap();
    let options = ["--set=transaction.state.log.num.partitions=1"];
    let mut cluster = Cluster::start(dir.path(), 111, &options);
    run(&cluster, "topic create orders -p 3");
    run(&cluster, "topic create single -p 1 --replication-factor 1");
    run(&cluster, "topic reassign single --replicas 2 --watch");
    let console = Console::start(first_broker(&cluster), &[]);
    until_all_is_well(&console);

    an_open_transaction_is_listed(&cluster, &console).await;
    a_throttled_reassignment_is_listed(&cluster, &console);
    live_records_outlast_the_bootstrap_broker(&mut cluster, &console);
    what_a_paused_broker_leads_is_unknown(&cluster, &console);
}

/// Leaves 4 MB in `single`.
async fn an_open_transaction_is_listed(cluster: &Cluster, console: &Console) {
    let config = ClientConfig::new()
        .set("bootstrap.servers", first_broker(cluster))
        .set("transactional.id", "billing-1");
    let producer = Producer::new(&config).await.unwrap();
    producer.begin().unwrap();
    let value = "x".repeat(500_000);
    for _ in 0..8 {
        let record = ProducerRecord::to("single").value(value.as_str());
        producer.send(record).await.unwrap().await.unwrap();
    }
    console.await_two_rounds();
    let open = &console.until("transactions", |it| it["incomplete"].is_null())["rows"][0];
    assert_eq!(open["transactional_id"], "billing-1");
    assert_eq!(column(&open["partitions"], "topic"), ["single"]);
    let checked = console.until("transactions/hanging", |it| it["error"].is_null());
    assert_eq!(checked["hanging"]["total"], 0);
    producer.commit().await.unwrap();
    console.until("transactions", |it| it["total"] == 0);
}

fn a_throttled_reassignment_is_listed(cluster: &Cluster, console: &Console) {
    run(
        cluster,
        "topic reassign single --replicas 3 --throttle 10KiB",
    );
    console.await_two_rounds();
    let moving = &console.until("brokers", |it| it["error"].is_null())["reassignments"]["rows"][0];
    assert_eq!((&moving["from"], &moving["to"]), (&json!([2]), &json!([3])));
    assert!(moving["left_bytes"].as_u64() > Some(0), "{moving}");
    run(cluster, "topic reassign --cancel");
    run(cluster, "topic reassign --watch");
    until_all_is_well(console);
}

fn live_records_outlast_the_bootstrap_broker(cluster: &mut Cluster, console: &Console) {
    // A live stream always has progress lines, so this ends a test whose records do not come.
    let lines = console.lines("topics/orders/records?follow=true").take(120);
    let mut live = lines.filter_map(|it| it["record"]["value"].as_str()?.parse::<u32>().ok());
    cluster.produce("orders", 0..6);
    let mut seen = Vec::from_iter(live.by_ref().take(6));

    cluster.kill(1);
    console.await_two_rounds();
    assert_ne!(console.json("overview")["live_brokers"], 3);
    cluster.produce("orders", 6..12);
    seen.extend(live.take(6));
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter(0..12));
    console.until("overview", |it| {
        let described = json_of(cluster, &["cluster", "describe"]);
        it["live_brokers"] == 2 && cluster_findings(it) == column(&described["findings"], "what")
    });
    console.until("overview", |it| {
        matches!(&cluster_findings(it)[..], [Value::String(what)]
            if what.starts_with("broker 1 ") && what.contains("not fully replicated: orders-"))
    });
    cluster.start_again();
    until_all_is_well(console);
}

fn what_a_paused_broker_leads_is_unknown(cluster: &Cluster, console: &Console) {
    signal("STOP", &cluster.pids()[1]);
    console.await_two_rounds();
    let (overview, single) = (console.json("overview"), console.json("topics/single"));
    signal("CONT", &cluster.pids()[1]);
    assert_ne!(overview["live_brokers"], 3);
    assert_eq!(single["topic"]["offline"], 1);
    for figure in ["size_bytes", "rate"] {
        assert_eq!(single["topic"][figure], Value::Null);
    }
    until_all_is_well(console);
}

#[tokio::test]
async fn a_missing_right_is_named_and_the_other_screens_work() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(dir.path(), 112, &["--secure", "--brokers=1"]);
    let file = cluster.admin_file();
    for line in [
        "topic create orders --config remote.storage.enable=true",
        "topic create hidden",
        "acl add User:ann describe topic orders",
    ] {
        run(&cluster, &format!("{line} --client-config {file}"));
    }
    let console = Console::start(first_broker(&cluster), &["--client-config", file]);
    assert_eq!(console.json("overview")["unavailable"], json!([]));
    assert_eq!(console.get("topics/hidden/records").0, 200);

    let config = cluster.config(file);
    let (_, password) = config.iter().find(|it| it.0 == "sasl.password").unwrap();
    let admin = Admin::new(&config).await.unwrap();
    admin.create_user("ann", password).await.unwrap();
    let as_ann = ["--client-config", file, "-X", "sasl.username=ann"];
    let console = Console::start(first_broker(&cluster), &as_ann);
    let unavailable = &console.json("overview")["unavailable"];
    assert_eq!(column(unavailable, "part"), ["brokers", "shards"]);
    let topics = &console.json("topics")["rows"];
    assert_eq!(column(topics, "name"), ["orders"]);
    assert_eq!(column(topics, "size_bytes"), [0]);
    // Lags count from this start.
    console.until("topics/orders", |it| {
        it["partitions"]["rows"][0]["tiers"]["remote_start"] == "0"
    });
    for path in ["brokers", "shards", "traffic", "transactions/hanging"] {
        console.refuses(path, 403, "the cluster");
    }
    console.refuses("topics/orders/settings", 403, "describe-configs");
    console.refuses("topics/hidden", 404, "right to describe");

    run(
        &cluster,
        &format!("acl add User:ann describe cluster --client-config {file}"),
    );
    let mut producers = ["hidden", "orders"].map(|topic| {
        Running::start(cluster.corelog(&["produce", topic, "-q", "--client-config", file]))
    });
    let mut topics = Value::Null;
    until(|| {
        let mut top =
            cluster.corelog(&[&["top", "--interval=500ms", "--format=json"], &as_ann[..]].concat());
        let mut top = top.stdout(Stdio::piped()).spawn().unwrap();
        until(|| {
            producers.iter_mut().for_each(|it| it.feed(b"x\n"));
            top.try_wait().unwrap().is_some()
        });
        let report = serde_json::from_slice::<Value>(&top.wait_with_output().unwrap().stdout);
        topics = report.unwrap_or_default()["topics"].take();
        topics[1].is_object()
    });
    assert_eq!(column(&topics, "topic"), [json!("orders"), Value::Null]);
}
