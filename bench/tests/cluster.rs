//! End-to-end tests of `--verify`. The runs are short: each fault occurs once or twice.

use std::fs;
use std::process::{Command, Stdio};

use corelog_harness::{signal, until};
use serde_json::Value;

/// The report of a run that must find no fault, and leave nothing behind.
fn verified(arguments: &str) -> Value {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_corelog-bench"))
        .args(
            "--verify --cluster 3 --duration 3 --rate 300 --partitions 3 --format json".split(' '),
        )
        .args(arguments.split(' '))
        .arg("--data-dir")
        .arg(dir.path())
        .output()
        .unwrap();
    let [report, message] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    assert!(output.status.success(), "{report}{message}");
    assert!(dir.path().read_dir().unwrap().next().is_none());
    let report: Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["acknowledged"], report["sent"]);
    assert_eq!(report["cluster"]["replicas"], 9);
    assert!(report["cluster"]["batches_compared"].as_u64().unwrap() > 0);
    assert!(report["cluster"]["compacted_replicas"].as_u64().unwrap() >= 18);
    assert!(report["cluster"]["keys_compared"].as_u64().unwrap() >= 3);
    report
}

fn times(report: &Value, disturbance: &str) -> u64 {
    report["cluster"]["disturbances"][disturbance]
        .as_u64()
        .unwrap()
}

#[test]
fn kills_pauses_and_cuts_lose_and_double_nothing() {
    let report = verified("--kill-every 2 --pause-every 2 --cut-every 2");
    assert_eq!(report["records"], report["acknowledged"]);
    for disturbance in ["kill", "pause", "cut"] {
        assert!(times(&report, disturbance) > 0);
    }
}

#[test]
fn a_rolling_restart_and_a_drain_lose_nothing_that_the_leader_alone_has_acknowledged() {
    let report = verified("--acks 1 --restart-every 1 --drain-every 2");
    assert!(times(&report, "restart") >= 3 && times(&report, "drain") > 0);
    assert_eq!(report["errors"], 0);
    assert!(report["errors_by_kind"].as_object().unwrap().is_empty());
    assert!(report["new_epochs"].as_u64().unwrap() >= 3);
}

#[test]
fn a_damaged_and_a_rolled_back_directory_lose_nothing() {
    let report = verified("--damage-every 2 --roll-back-every 3 --seed 2");
    assert_eq!(report["records"], report["acknowledged"]);
    assert!(times(&report, "roll_back") > 0);
    let damages = report["cluster"]["damages"].as_object().unwrap().values();
    let damages: u64 = damages.map(|count| count.as_u64().unwrap()).sum();
    assert!(damages > 0);
    assert_eq!(damages, times(&report, "damage"));
}

#[test]
fn a_single_broker_that_ends_by_itself_fails_the_run_which_keeps_its_directory() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let run = Command::new(env!("CARGO_BIN_EXE_corelog-bench"))
        .args(["--verify", "--rate", "100", "--data-dir"])
        .arg(dir.path())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let children = format!("/proc/{0}/task/{0}/children", run.id());
    let broker = || fs::read_to_string(&children).unwrap();
    until(|| !broker().is_empty());
    signal("KILL", broker().trim());
    let output = run.wait_with_output().unwrap();
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{message}");
    assert!(message.contains("has ended by itself"), "{message}");
    assert_eq!(dir.path().read_dir().unwrap().count(), 1);
}

#[test]
fn a_tiered_run_without_seaweedfs_says_how_to_name_it() {
    let empty = tempfile::tempdir().unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_corelog-bench"))
        .args(["--verify", "--cluster", "3", "--tiered"])
        .env("PATH", empty.path())
        .output()
        .unwrap();
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{message}");
    assert!(message.contains("name it with --weed FILE"), "{message}");
}
