//! An unsafe startup fails with an explanation.

use std::path::Path;

use corelog_protocol::ErrorCode;
use tempfile::TempDir;

use crate::harness::{BrokerProcess, Connect, NewTopicBuilder, StartupFailure, batch_of};

fn startup_failure(dir: &Path, options: &[&str]) -> StartupFailure {
    let Err(rejected) = BrokerProcess::try_start(dir, 1, options) else {
        panic!("the broker started");
    };
    assert!(!rejected.status.success());
    rejected
}

#[test]
fn a_second_broker_on_the_directory_is_rejected_and_names_the_first() {
    let dir = TempDir::new().unwrap();
    let first = BrokerProcess::start(dir.path(), 1);
    let rejected = startup_failure(dir.path(), &[]);
    assert!(
        rejected.errors.contains(&first.pid().to_string()),
        "{}",
        rejected.errors
    );
    // The first one is unharmed, and its ports are still those of the file.
    first.connect();
    assert!(first.stop().success());
    BrokerProcess::start(dir.path(), 1).connect();
}

#[test]
fn a_newer_format_is_rejected() {
    let dir = TempDir::new().unwrap();
    BrokerProcess::start(dir.path(), 1).stop();
    let properties = dir.path().join("meta.properties");
    let text = std::fs::read_to_string(&properties).unwrap();
    let newer: String = text
        .lines()
        .map(|line| match line.split_once('=') {
            Some(("corelog.format.version", _)) => "corelog.format.version=9999\n".to_owned(),
            _ => format!("{line}\n"),
        })
        .collect();
    assert_ne!(newer, text, "the version must be there to be changed");
    std::fs::write(&properties, newer).unwrap();
    let rejected = startup_failure(dir.path(), &[]);
    assert!(rejected.errors.contains("9999"), "{}", rejected.errors);
}

#[test]
fn another_brokers_directory_is_rejected() {
    let dir = TempDir::new().unwrap();
    let first = BrokerProcess::try_start(dir.path(), 1, &["CORELOG_BROKER_ID=4"]).unwrap();
    assert_eq!(first.connect().hello.broker_id.get(), 4);
    assert!(first.stop().success());
    let rejected = startup_failure(dir.path(), &["CORELOG_BROKER_ID=5"]);
    assert!(
        rejected.errors.contains('4') && rejected.errors.contains('5'),
        "{}",
        rejected.errors
    );
}

#[test]
fn a_port_in_use_is_rejected_by_its_address() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let dir = TempDir::new().unwrap();
    let rejected = startup_failure(dir.path(), &["--listen", &address]);
    assert!(rejected.errors.contains(&address), "{}", rejected.errors);
}

#[test]
fn ports_of_nodes_that_there_cannot_be_are_rejected() {
    let dir = TempDir::new().unwrap();
    let options = [
        "CORELOG_KAFKA_SHARD_LISTENERS=true",
        "CORELOG_KAFKA_ADVERTISED_PORT=65535",
    ];
    let Err(rejected) = BrokerProcess::try_start(dir.path(), 2, &options) else {
        panic!("the broker started");
    };
    let reported = rejected.errors;
    assert!(
        reported.contains("65535") && reported.contains("kafka.shard.listeners"),
        "{reported}"
    );
}

#[test]
fn settings_of_groups_are_checked_before_anything_starts() {
    let dir = TempDir::new().unwrap();
    let data = dir.path().join("data");
    for (set, reported) in [
        (
            "group.consumer.assignors=uniform,sticky",
            "`group.consumer.assignors` cannot be `uniform,sticky`: it must be one or more of \
             `uniform`, `range`, separated by commas, none of them twice",
        ),
        (
            "group.consumer.session.timeout.ms=10s",
            "group.consumer.session.timeout.ms (10000) must lie between \
             group.consumer.min.session.timeout.ms (45000) and \
             group.consumer.max.session.timeout.ms (60000)",
        ),
    ] {
        let rejected = startup_failure(&data, &["--set", set]);
        assert!(rejected.errors.contains(reported), "{}", rejected.errors);
        assert!(!data.exists(), "nothing was made for {set}");
    }
}

#[test]
fn too_few_open_files_are_rejected_and_the_number_reported_is_enough() {
    let dir = TempDir::new().unwrap();
    let start = |open_files| BrokerProcess::try_start_with_files(open_files, dir.path(), 2, &[]);
    let reported = match start(64) {
        Ok(_) => panic!("the broker started"),
        Err(rejected) => rejected.errors,
    };
    let needed = reported.split("LimitNOFILE=").nth(1).expect(&reported);
    let needed: u64 = needed.split(' ').next().unwrap().parse().unwrap();
    assert!(start(needed - 1).is_err());
    let broker = start(needed).unwrap();
    let mut connection = broker.connect();
    let topic = connection.create_topic(NewTopicBuilder::new("works", 50));
    for partition in 0..50 {
        let response = connection.produce(topic, partition, &batch_of(["a value"]));
        assert_eq!(
            response.error,
            ErrorCode::None,
            "{:?}",
            response.error_message
        );
    }
    assert!(broker.stop().success());
}

#[test]
fn memory_that_there_is_not_is_rejected_before_anything_starts() {
    let dir = TempDir::new().unwrap();
    let data = dir.path().join("data");
    let rejected = startup_failure(&data, &["--set", "shard.memory.bytes=1 TiB"]);
    assert!(
        rejected.errors.contains("shard.memory.bytes = 1 TiB"),
        "{}",
        rejected.errors
    );
    assert!(!data.exists());
}
