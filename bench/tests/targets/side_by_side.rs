//! `--against`: two targets measured alternately.

use corelog_harness::{BrokerProcess, unused_address};
use serde_json::Value;

use super::{bench, dir, stderr};

const LOAD: [&str; 8] = [
    "--records",
    "500",
    "--batch-size",
    "16KiB",
    "--durability",
    "written",
    "--format",
    "json",
];

/// Every figure has both medians and a ratio within its spread.
fn compare(arguments: &[&str]) -> Value {
    let output = bench(&[arguments, &LOAD].concat());
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let figures = report["figures"].as_array().unwrap();
    assert!(figures.len() > 3, "{figures:?}");
    for figure in figures {
        let of = |name: &str| figure[name].as_f64().unwrap_or_else(|| panic!("{figure}"));
        let (ratio, lowest, highest) = (of("ratio"), of("lowest_ratio"), of("highest_ratio"));
        assert!(
            lowest > 0.0 && lowest <= ratio && ratio <= highest,
            "{figure}"
        );
    }
    assert_eq!(report["rounds"].as_array().unwrap().len(), 5);
    report
}

#[test]
fn the_embedded_broker_is_compared_with_one_that_runs_elsewhere() {
    let (dir, other) = (dir(), dir());
    let broker = BrokerProcess::start(other.path(), 1);
    let address = broker.native().to_string();
    let embedded = dir.path().to_str().unwrap();
    let report = compare(&["--data-dir", embedded, "--against", &address]);
    assert_eq!(report["targets"][0], "embedded broker");
    assert_eq!(report["targets"][1], *address);
    assert!(dir.path().read_dir().unwrap().next().is_none());
    broker.stop_cleanly();
}

#[cfg(feature = "kafka")]
#[test]
fn both_ports_of_the_embedded_broker_are_compared_in_one_run() {
    let dir = dir();
    let embedded = dir.path().to_str().unwrap();
    let report = compare(&["--data-dir", embedded, "--against", "kafka"]);
    assert_eq!(report["targets"][1], "embedded broker, in Kafka's protocol");
}

#[test]
fn a_target_that_does_not_respond_is_named_before_anything_is_measured() {
    let dir = dir();
    let unused = unused_address().to_string();
    let embedded = dir.path().to_str().unwrap();
    let output = bench(&["--data-dir", embedded, "--against", &unused]);
    assert_eq!(output.status.code(), Some(1));
    assert!(output.stdout.is_empty());
    let reported = format!("nothing was measured: {unused}");
    assert!(stderr(&output).contains(&reported), "{}", stderr(&output));
}

#[test]
fn a_page_stays_as_it_is_until_there_is_a_new_one() {
    let dir = dir();
    let page = dir.path().join("page.html");
    std::fs::write(&page, "measured before").unwrap();
    let unused = unused_address().to_string();
    let html = ["--html", page.to_str().unwrap(), "--against", &unused];
    for rejected in [["--workload", "typo"], ["--records", "1"]] {
        let output = bench(&[html.as_slice(), &rejected].concat());
        assert_eq!(output.status.code(), Some(1));
        assert_eq!(std::fs::read_to_string(&page).unwrap(), "measured before");
    }
}
