//! A broker reports its progress during a slow startup.

use std::fs::OpenOptions;
use std::net::TcpStream;
use std::process::Command;

use tempfile::TempDir;

use crate::harness::{BrokerProcess, Health, until, unused_address};

/// The start waits for a file that gives its bytes only when the test wants it to.
#[test]
fn a_broker_that_starts_says_so_before_it_serves() {
    let dir = TempDir::new().unwrap();
    BrokerProcess::start(dir.path(), 1).stop();
    let slow = dir.path().join("journal/start.blocks");
    let made = Command::new("mkfifo").arg(&slow).status().unwrap();
    assert!(made.success());

    let http = unused_address();
    let data = dir.path().to_owned();
    let start = std::thread::spawn(move || {
        BrokerProcess::try_start(&data, 1, &["--http-listen", &http.to_string()])
    });
    until(|| TcpStream::connect(http).is_ok() && Health::read(http).body.contains("journals"));
    let health = Health::read(http);
    assert_eq!(health.status, 503);
    assert_eq!(
        health.body,
        "{\"status\":\"starting\",\"reasons\":[\"reading the journals\"]}\n"
    );
    assert!(!dir.path().join("ports.json").exists());

    drop(OpenOptions::new().write(true).open(&slow).unwrap());
    let broker = start.join().unwrap().unwrap();
    assert_eq!(broker.health().status, 200);
    assert!(broker.stop().success());
}

#[test]
fn a_limit_on_the_time_of_a_start_that_the_disk_cannot_keep_is_reported_with_the_figure() {
    let log_with = |millis: u32| {
        let dir = TempDir::new().unwrap();
        let setting = format!("\"journal.recovery.ms\" = {millis}\n");
        let (status, log) = BrokerProcess::start_with(dir.path(), 1, &setting).stop_with_stderr();
        assert!(status.success(), "{log}");
        log
    };
    let log = log_with(1);
    assert!(
        log.contains("journal.recovery.ms=1 cannot be kept"),
        "{log}"
    );
    let (_, figure) = log.split_once("may need ").unwrap();
    assert!(figure.split_once(" ms").unwrap().0.parse::<u64>().unwrap() > 1);
    assert!(!log_with(3_600_000).contains("cannot be kept"));
}

/// A second node joins, and the first loses power at once. Without a record of that run, its next
/// start would take the data directory for an old copy, and elect its partitions uncleanly.
#[test]
fn a_standalone_broker_records_its_run_before_it_serves() {
    let dir = TempDir::new().unwrap();
    let _broker = BrokerProcess::start(dir.path(), 1);
    let runs = std::fs::read_to_string(dir.path().join("last_runs")).unwrap();
    assert!(runs.ends_with(" running\n"), "{runs}");
}
