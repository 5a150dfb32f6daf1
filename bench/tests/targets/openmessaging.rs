//! Workload files of the OpenMessaging Benchmark, run whole and in shares.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::UNIX_EPOCH;

use corelog_harness::{BrokerProcess, holds_in_time, signal, until};
use serde_json::Value;

use super::{bench, dir, stderr};

const RATE: f64 = 1000.0;
const SECONDS: f64 = 3.0;

pub(super) const FILE: &str = "\
name: two topics
topics: 2
partitionsPerTopic: 3
keyDistributor: KEY_ROUND_ROBIN
messageSize: 100
useRandomizedPayloads: true
randomBytesRatio: 0.5
randomizedPayloadPoolSize: 10
subscriptionsPerTopic: 2
consumerPerSubscription: 2
producersPerTopic: 2
producerRate: 1000
warmupDurationMinutes: 0
testDurationMinutes: 0.05
";

pub(super) fn write(dir: &Path, name: &str, text: &str) -> String {
    fs::write(dir.join(name), text).unwrap();
    dir.join(name).display().to_string()
}

fn read(path: &str) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

pub(super) fn spawn(arguments: &[&str]) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_corelog-bench"));
    command
        .args(arguments)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

pub(super) fn produced(broker: &BrokerProcess) -> f64 {
    broker.metrics().sum("corelog_produce_records_total", "")
}

pub(super) fn topics_of_runs(broker: &BrokerProcess) -> Vec<String> {
    let config = corelog_client::ClientConfig::new().set("bootstrap.servers", broker.native());
    let topics = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let admin = corelog_client::Admin::new(&config).await.unwrap();
        admin.list_topics().await.unwrap()
    });
    let names = topics.into_iter().map(|it| it.name);
    names.filter(|it| it.starts_with("corelog-bench")).collect()
}

/// SIGSTOP takes effect in each thread some time after it was sent.
pub(super) fn has_stopped(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    let stats = threads.filter_map(|it| fs::read_to_string(it.ok()?.path().join("stat")).ok());
    stats
        .filter(|it| it.contains("(shard-"))
        .all(|it| it.contains(") T "))
}

fn now() -> f64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs_f64()
}

#[test]
fn a_backlog_is_built_and_drained_and_one_larger_than_the_disk_is_refused() {
    let dir = dir();
    let broker = BrokerProcess::start(&dir.path().join("broker"), 1);
    let file = FILE
        .replace("0.05", "0.01")
        .replace("Subscription: 2", "Subscription: 1");
    let file = write(dir.path(), "backlog.yaml", &file);
    let result = write(dir.path(), "result.json", "");
    let brokers = match cfg!(feature = "kafka") {
        true => format!("kafka://{}", broker.kafka()),
        false => broker.native().to_string(),
    };
    let run = |backlog| {
        let flags = [
            "--backlog",
            backlog,
            "--openmessaging-output",
            &result,
            "--format",
            "json",
        ];
        bench(&[&["-b", &brokers, "--workload", &file], &flags[..]].concat())
    };

    let refused = run("1000000000GiB");
    assert!(
        stderr(&refused).contains("lower it with --backlog"),
        "{}",
        stderr(&refused)
    );
    assert_eq!((refused.status.code(), produced(&broker)), (Some(1), 0.0));

    let output = run("200kB");
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let (results, verdict) = (&report["openmessaging"], &report["verdict"]);
    assert!(
        results["backlog"]["drained_in_s"].is_number(),
        "{}",
        results["backlog"]
    );
    assert_eq!(verdict["read_back"], results["appended"]);
    assert_eq!(verdict["sent"], results["appended"]);
    // 2,000 unread records of two subscriptions take a second to build up.
    let result = read(&result);
    assert!(result["aggregatedEndToEndLatencyMax"].as_f64().unwrap() > 700.0);
    assert_eq!(
        (&result["workload"], &result["partitions"]),
        (&"two topics".into(), &3.into())
    );
    assert!(result["publishRate"][0].as_f64().unwrap() > 0.0);
    assert_eq!(topics_of_runs(&broker), [""; 0]);
}

#[test]
fn an_interrupted_run_deletes_its_topics_and_reports_what_it_has() {
    let dir = dir();
    let broker = BrokerProcess::start(&dir.path().join("broker"), 1);
    let file = write(dir.path(), "long.yaml", &FILE.replace("0.05", "60"));
    let child = spawn(&["-b", &broker.native().to_string(), "--workload", &file]);
    until(|| produced(&broker) > 100.0);
    signal("INT", child.id());
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130), "{}", stderr(&output));
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(
        text.contains("due to acknowledged") && text.starts_with("Verdict: INTERRUPTED"),
        "{text}"
    );
    assert_eq!(topics_of_runs(&broker), [""; 0]);
}

/// Runs two shares that start in `lead_s`, and pauses the broker for a second. Returns for how long
/// the pause held up records; `None` if the machine was too slow to start or to pause in time.
fn run_shares(
    broker: &BrokerProcess,
    file: &str,
    reports: &[String; 2],
    lead_s: u64,
) -> Option<f64> {
    let start = now() as u64 + lead_s;
    let (brokers, start_at) = (broker.native().to_string(), start.to_string());
    let mut shares = [("1/2", &reports[0]), ("2/2", &reports[1])].map(|(share, report)| {
        spawn(&[
            "-b",
            &brokers,
            "--workload",
            file,
            "--share",
            share,
            "--start-at",
            &start_at,
            "--output",
            report,
        ])
    });
    let has_begun = || now() > start as f64 + 0.2 || shares[0].try_wait().unwrap().is_some();
    assert!(holds_in_time(has_begun));
    broker.pause();
    until(|| has_stopped(broker.pid()));
    let paused = now();
    // The length of the fault, which the assertions take as measured.
    assert!(holds_in_time(|| now() >= paused + 1.0));
    let resumed = now();
    broker.resume();
    let outputs = shares.map(|it| it.wait_with_output().unwrap());
    let errors = outputs.each_ref().map(stderr).concat();
    if errors.contains("start time") || errors.contains("is late") {
        return None;
    }
    assert!(outputs.iter().all(|it| it.status.success()), "{errors}");
    let is_in_time = |it: &String| read(it)["openmessaging"]["late_us"].as_u64() < Some(1_000_000);
    (paused < start as f64 + SECONDS / 2.0 && reports.iter().all(is_in_time))
        .then_some(resumed - paused)
}

#[test]
fn shares_add_up_and_a_paused_broker_shows_in_the_merged_percentiles() {
    let dir = dir();
    let broker = BrokerProcess::start(&dir.path().join("broker"), 1);
    // Share 2 gets consumers only.
    let file = FILE
        .replace("topics: 2", "topics: 1")
        .replace("producersPerTopic: 2", "producersPerTopic: 1");
    let file = write(dir.path(), "shares.yaml", &file);
    let reports = ["1.json", "2.json"].map(|it| write(dir.path(), it, ""));
    let mut leads_s = [5, 15, 45].into_iter();
    let pause_s = leads_s
        .find_map(|it| run_shares(&broker, &file, &reports, it))
        .unwrap();
    assert_eq!(topics_of_runs(&broker), [""; 0]);

    let merged = write(dir.path(), "merged.json", "");
    let output = bench(&["merge", &reports[1], &reports[0], "--output", &merged]);
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let merged = read(&merged);
    let sent = |report: &Value| report["openmessaging"]["sent"].as_f64().unwrap();
    assert_eq!(
        sent(&merged),
        reports.iter().map(|it| sent(&read(it))).sum::<f64>()
    );
    assert!((RATE..=RATE * SECONDS).contains(&sent(&merged)));
    assert_eq!(
        merged["openmessaging"]["appended"],
        merged["verdict"]["sent"]
    );
    assert_eq!(merged["verdict"]["read_back"], merged["verdict"]["sent"]);
    assert_eq!(merged["openmessaging"]["clocks"]["at_least_us"], 0);
    // The slowest hundredth was due at the start of the pause. A slow machine only adds to that.
    for row in merged["latency"].as_array().unwrap() {
        let p99_s = row["p99_us"].as_f64().unwrap() / 1e6;
        assert!(
            p99_s >= pause_s - SECONDS / 100.0 - 0.01,
            "{p99_s} after a pause of {pause_s}"
        );
    }

    let consumed = |report: &Value, key: &str| {
        let mut rows = report["latency"].as_array().unwrap().iter();
        rows.find(|it| it["until"] == "consumed")
            .map_or(0.0, |it| it[key].as_f64().unwrap())
    };
    let shares = reports.each_ref().map(|it| read(it));
    let [counts, p99s] =
        ["count", "p99_us"].map(|key| shares.each_ref().map(|it| consumed(it, key)));
    assert_eq!(consumed(&merged, "count"), counts[0] + counts[1]);
    assert!(consumed(&merged, "p99_us") <= p99s[0].max(p99s[1]));

    let changed = |key: &str, value: Value| {
        let mut report = read(&reports[1]);
        report["openmessaging"][key] = value;
        write(dir.path(), &format!("{key}.json"), &report.to_string())
    };
    for (second, cause) in [
        (None, "share 2/2 is missing"),
        (
            Some(changed("sent_checksum", 1.into())),
            "as many others came twice",
        ),
        (Some(reports[0].clone()), "are both share 1/2"),
        (
            Some(changed("late_us", 2_000_000.into())),
            "share 2/2 began 2.00 s late",
        ),
        (
            Some(changed("run_id", "other".into())),
            "are of different runs",
        ),
        (
            Some(changed("is_complete", false.into())),
            "did not run to its end",
        ),
        (
            Some(changed("read", Value::Array(Vec::new()))),
            "a subscription received only",
        ),
    ] {
        let output = bench(&[&["merge", &reports[0]][..], second.as_deref().as_slice()].concat());
        assert_eq!(output.status.code(), Some(1), "{cause}");
        assert!(stderr(&output).contains(cause), "{}", stderr(&output));
    }
}
