//! Verdicts and exit codes of runs, thresholds and sweeps.

use std::fs;
use std::path::Path;

use corelog_client::{Admin, ClientConfig};
use corelog_harness::BrokerProcess;
use corelog_protocol::security::{QuotaEntity, QuotaKey, QuotaName};
use serde_json::Value;

use super::{bench, dir, stderr};

/// 600 ms without consumers, whose group would take longer to form.
const YAML: &str = "\
name: orders
topics: 1
partitionsPerTopic: 1
messageSize: 1000
subscriptionsPerTopic: 0
consumerPerSubscription: 1
producersPerTopic: 1
producerRate: 500
warmupDurationMinutes: 0
testDurationMinutes: 0.01
";

const TOML: &str = "\
[[workload]]
kind = 'end-to-end'
durability = 'written'
rate = 500
duration = 0.6
";

fn write(dir: &Path, name: &str, text: &str) -> String {
    fs::write(dir.join(name), text).unwrap();
    dir.join(name).display().to_string()
}

#[track_caller]
fn report_of(arguments: &[&str], exit_code: i32) -> Value {
    let output = bench(&[arguments, &["--format", "json"]].concat());
    assert_eq!(output.status.code(), Some(exit_code), "{}", stderr(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// A quota holds back the acknowledgements. The client's buffer takes every record on time.
#[test]
fn a_rate_that_only_the_clients_buffer_took_is_not_held() {
    let dir = dir();
    let broker = BrokerProcess::start(&dir.path().join("broker"), 1);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let config = ClientConfig::new().set("bootstrap.servers", broker.native());
        let admin = Admin::new(&config).await.unwrap();
        let everybody = QuotaEntity::default().with_user(QuotaName::Default);
        let quota = [(QuotaKey::ProducerByteRate, Some(100_000.0))];
        admin.alter_quotas(&everybody, &quota).await.unwrap();
    });
    let brokers = broker.native().to_string();
    for (name, text) in [("load.yaml", YAML), ("load.toml", TOML)] {
        let report = report_of(
            &["-b", &brokers, "--workload", &write(dir.path(), name, text)],
            0,
        );
        assert_eq!(report["outcome"]["status"], "rate-not-held", "{name}");
    }
}

#[test]
fn a_missed_threshold_sets_the_exit_code() {
    let dir = dir();
    let broker = BrokerProcess::start(&dir.path().join("broker"), 1);
    let file = write(
        dir.path(),
        "load.toml",
        &TOML
            .replace("end-to-end", "commit-latency")
            .replace("rate = 500", ""),
    );
    let load = ["-b", &broker.native().to_string(), "--workload", &file];
    let mut stored = report_of(&[&load[..], &["--max-p99", "1h"]].concat(), 0);
    assert_eq!(stored["thresholds"][0]["is_met"], true);

    stored["latency"][0]["p99_us"] = 0.1.into();
    let stored = write(dir.path(), "stored.json", &stored.to_string());
    let report = report_of(&[&load[..], &["--baseline", &stored]].concat(), 3);
    assert_eq!(report["outcome"]["status"], "threshold-missed");
}

#[test]
fn a_sweep_gives_both_brokers_the_same_client_and_keeps_their_durabilities() {
    let dir = dir();
    let broker = BrokerProcess::try_start(
        &dir.path().join("broker"),
        1,
        &["--set=log.durability=written"],
    )
    .unwrap();
    let other = match cfg!(feature = "kafka") {
        true => format!("kafka://{}", broker.kafka()),
        false => broker.native().to_string(),
    };
    let (file, data_dir) = (
        write(dir.path(), "load.yaml", YAML),
        dir.path().to_str().unwrap(),
    );
    let sweep = report_of(
        &[
            "--data-dir",
            data_dir,
            "--workload",
            &file,
            "--against",
            &other,
            "--sweep",
            "200,100",
        ],
        0,
    );
    for (index, rate) in [100, 200].into_iter().enumerate() {
        let round = &sweep["rounds"][index];
        assert_eq!(
            round[0]["clients"][0]["name"].as_str().unwrap(),
            round[1]["clients"][0]["name"]
        );
        for (target, durability) in ["sync", "written"].into_iter().enumerate() {
            assert_eq!(round[target]["openmessaging"]["durability"], durability);
            let point = &sweep["curves"][target]["points"][index];
            assert_eq!(point["rate"], rate);
            assert_eq!(
                point["publish"]["p99_us"].as_f64().unwrap(),
                round[target]["latency"][0]["p99_us"]
            );
        }
    }
}
