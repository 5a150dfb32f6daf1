//! `io.engine`, and a broker to which io_uring is forbidden.

use corelog_protocol::ErrorCode;
use tempfile::TempDir;

use crate::harness::{
    BrokerProcess, Connect, NewTopicBuilder, batch_of, broker_binary, without_io_uring,
};

const USES_EPOLL: &str = "corelog_shard_uses_epoll";

fn assert_names_a_remedy(log: &str) {
    // The second applies if the machine itself has switched io_uring off.
    let remedies = ["seccomp profile", "kernel.io_uring_disabled=0"];
    assert!(remedies.iter().any(|it| log.contains(it)), "{log}");
}

#[test]
#[cfg_attr(feature = "glommio", ignore = "glommio needs io_uring")]
fn on_epoll_acknowledged_records_survive_a_kill() {
    let dir = TempDir::new().unwrap();
    let start = || BrokerProcess::start_with(dir.path(), 2, "io.engine = 'epoll'");
    let broker = start();
    assert_eq!(broker.metrics().total(USES_EPOLL), 2.0);
    let mut connection = broker.connect();
    let topic = connection.create_topic(NewTopicBuilder::new("kept", 2));
    let large = "x".repeat(900_000);
    let values = ["first", large.as_str(), "last"];
    for partition in 0..2 {
        for value in values {
            let response = connection.produce(topic, partition, &batch_of([value]));
            assert_eq!(response.error, ErrorCode::None);
        }
    }
    broker.kill();

    let broker = start();
    for partition in 0..2 {
        let read = broker.connect().read_all(topic, partition);
        assert!(read.iter().map(|(_, value)| value.as_str()).eq(values));
    }
    let (status, log) = broker.stop_with_stderr();
    assert!(status.success() && !log.contains("falls back"), "{log}");
}

#[test]
#[cfg_attr(feature = "glommio", ignore = "glommio needs io_uring")]
fn auto_falls_back_and_warns_with_the_remedy() {
    let Some(command) = without_io_uring(broker_binary()) else {
        return;
    };
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::spawn_through(command, dir.path(), 1, &["CORELOG_IO_ENGINE=auto"]);
    let broker = broker.serving().unwrap();
    assert_eq!(broker.metrics().total(USES_EPOLL), 1.0);
    let (status, log) = broker.stop_with_stderr();
    assert!(status.success(), "{log}");
    let warns = |line: &str| line.contains("WARN") && line.contains("falls back to epoll");
    assert!(log.lines().any(warns), "{log}");
    assert_names_a_remedy(&log);
}

#[test]
fn a_broker_that_demands_io_uring_does_not_start_without_it() {
    let Some(command) = without_io_uring(broker_binary()) else {
        return;
    };
    let dir = TempDir::new().unwrap();
    let broker =
        BrokerProcess::spawn_through(command, dir.path(), 1, &["CORELOG_IO_ENGINE=io_uring"]);
    let Err(failure) = broker.serving() else {
        panic!("the broker started");
    };
    assert!(!failure.status.success());
    assert_names_a_remedy(&failure.errors);
}
