//! Starts, stops and kills real brokers, and talks to them.
//!
//! Every broker listens on ephemeral ports and writes them to `ports.json`. Nothing here sleeps:
//! startup waits for the broker's first line of output, shutdown for the process to exit.

mod broker_process;
mod connection;
mod metrics;
mod prerequisites;
mod raw_client;
mod records;
mod small_disk;
mod until;

use std::path::PathBuf;

pub(crate) use broker_process::{BrokerProcess, StartupFailure};
pub(crate) use connection::{Connection, NewTopicBuilder};
pub(crate) use metrics::{Health, Metrics};
pub(crate) use prerequisites::{skip, without_io_uring};
pub(crate) use raw_client::{RawClient, frame, hello, raw_frame};
pub(crate) use records::{batch_of, values_in};
pub(crate) use small_disk::SmallDisk;
pub(crate) use until::until;

/// The broker built with the tests, or the one that `CORELOG_TEST_BROKER` names, such as a release
/// build.
pub(crate) fn broker_binary() -> PathBuf {
    match std::env::var_os("CORELOG_TEST_BROKER") {
        Some(path) => path.into(),
        None => env!("CARGO_BIN_EXE_corelog-broker").into(),
    }
}

impl BrokerProcess {
    /// A connection served by whichever shard accepted it.
    pub(crate) fn connect(&self) -> Connection {
        Connection::open(self.native(), None)
    }

    /// A connection served by this shard.
    pub(crate) fn connect_to_shard(&self, shard: u16) -> Connection {
        Connection::open(self.native(), Some(shard))
    }

    pub(crate) fn metrics(&self) -> Metrics {
        Metrics::read(self.http())
    }

    pub(crate) fn health(&self) -> Health {
        Health::read(self.http())
    }

    pub(crate) fn readiness(&self) -> u16 {
        metrics::readiness(self.http())
    }
}
