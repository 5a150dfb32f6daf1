//! The load test against external targets, including one that loses records.

mod lossy_proxy;
mod lost_records;
#[cfg(any(feature = "kafka", feature = "nats", feature = "redis"))]
mod other_brokers;
mod protocols;
mod side_by_side;

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, Output};

use corelog_broker::broker::Broker;
use corelog_broker::config::{BrokerConfig, Cores, ListenAddress};

/// Runs the tool to its end.
fn bench(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_corelog-bench"));
    command.args(arguments).output().unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// A directory on the file system of the repository, which supports direct I/O where `/tmp` may
/// not.
fn dir() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

/// A broker of one core, on free ports.
fn own_config(dir: &Path) -> BrokerConfig {
    let free = || ListenAddress::new("127.0.0.1", 0);
    BrokerConfig {
        data_dir: dir.join("broker"),
        listen: free(),
        kafka_listen: Some(free()),
        http_listen: free(),
        cores: Cores::Count(1),
        ..BrokerConfig::default()
    }
}

fn own_broker(dir: &Path) -> Broker {
    Broker::start(own_config(dir)).unwrap()
}

/// An address with no listener.
fn free_port() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap()
}
