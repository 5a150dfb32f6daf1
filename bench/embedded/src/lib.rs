//! A broker inside this process, its metrics and the process's log: the only crate of the load test
//! that knows the broker's code. Only `corelog-bench` uses it, so its interface may change.

pub mod broker_metrics;
pub mod fsyncs;
pub mod logging;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result};
use corelog_config::{BrokerConfig, ByteSize, ConfigLayers, Cores, ListenAddress};
use corelog_server::broker::Broker;
use corelog_testbed::security;
use serde::{Deserialize, Serialize};

use crate::broker_metrics::Samples;
use crate::fsyncs::Fsyncs;

static VERSION: OnceLock<&str> = OnceLock::new();

/// Only the program's own package knows the commit, so that a commit recompiles no library.
pub fn set_version(version: &'static str) {
    VERSION.get_or_init(|| version);
}

/// The version of this program and of its brokers.
pub fn version() -> &'static str {
    VERSION.get().copied().unwrap_or(env!("CARGO_PKG_VERSION"))
}

/// Batches of at least this size bypass the journal and go straight to the segment. The bare loop
/// uses only this threshold. The broker may also bypass for several small batches in one group, and
/// raises the threshold when many partitions are waiting.
pub fn journal_bypass_bytes() -> usize {
    BrokerConfig::default().journal_bypass_bytes.as_usize()
}

/// Whether a thread of this process is the broker's; it names its threads so.
pub fn is_broker_thread(name: &str) -> bool {
    name.starts_with("shard-") || name == "control"
}

/// Runs a broker from a configuration file until `await_stop` returns, logging as `corelog-broker`
/// does.
pub fn serve_node(file: &Path, await_stop: fn()) -> Result<()> {
    let name = file.display().to_string();
    let text = std::fs::read_to_string(file).with_context(|| format!("cannot read {name}"))?;
    let mut layers = ConfigLayers::new();
    layers.file(&name, &text)?;
    corelog_telemetry::logging::start();
    let waiting = std::thread::spawn(await_stop);
    let is_stopped = || waiting.is_finished();
    let Some(broker) =
        Broker::start_reporting(layers.build()?, version(), &is_stopped, &|_, _| {})?
    else {
        return Ok(());
    };
    let _stopped = waiting.join();
    Ok(broker.stop()?)
}

/// How a broker is started.
pub struct Options {
    pub data_dir: PathBuf,
    pub cores: Vec<usize>,
    /// Enables the Kafka listener.
    pub serves_kafka: bool,
    /// Checks retention every second, and frees segments in the default steps.
    pub needs_retention: bool,
}

impl Options {
    pub fn new(data_dir: PathBuf, cores: Vec<usize>) -> Self {
        Self {
            data_dir,
            cores,
            serves_kafka: false,
            needs_retention: false,
        }
    }
}

/// From the broker's own metrics, at the end of the run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BrokerStats {
    /// Requests that reached a core that does not own their partition.
    pub mesh_hops: u64,
    /// Bytes appended, by shard.
    pub bytes_by_shard: Vec<u64>,
}

pub struct Embedded {
    broker: Broker,
    servers: String,
    kafka: Option<SocketAddr>,
    http: SocketAddr,
}

impl Embedded {
    /// Starts a broker with default settings, apart from these.
    pub fn start(options: Options) -> Result<Self> {
        let mut layers = ConfigLayers::new();
        layers.file("--secure", &security::broker_settings())?;
        let mut config = BrokerConfig {
            data_dir: options.data_dir,
            listen: ListenAddress::new("127.0.0.1", 0),
            kafka_listen: options
                .serves_kafka
                .then(|| ListenAddress::new("127.0.0.1", 0)),
            http_listen: ListenAddress::new("127.0.0.1", 0),
            cores: Cores::List(options.cores),
            // Delete in large steps, so that deleting one slice's topic does not compete with the
            // next slice.
            log_segment_delete_step_bytes: ByteSize::gib(2),
            ..layers.build()?
        };
        if options.needs_retention {
            config.log_retention_check_interval = Duration::from_secs(1);
            config.log_segment_delete_step_bytes =
                BrokerConfig::default().log_segment_delete_step_bytes;
        }
        let broker =
            Broker::start(config, version()).context("cannot start the embedded broker")?;
        let addresses = broker.addresses();
        Ok(Self {
            servers: addresses.native.to_string(),
            kafka: addresses.kafka,
            http: addresses.http,
            broker,
        })
    }

    /// For `bootstrap.servers`.
    pub fn servers(&self) -> String {
        self.servers.clone()
    }

    /// The port for Kafka's clients, if [`Options::serves_kafka`].
    pub fn kafka_servers(&self) -> Option<String> {
        self.kafka.map(|address| address.to_string())
    }

    /// Reads the broker's stats from its metrics.
    pub fn figures(&self) -> Result<BrokerStats> {
        let samples = Samples::fetch(self.http).context("cannot read the broker's metrics")?;
        let bytes = samples.by_shard("corelog_produce_bytes_total");
        Ok(BrokerStats {
            mesh_hops: samples.sum("corelog_mesh_hops_total").round() as u64,
            bytes_by_shard: bytes.iter().map(|bytes| bytes.round() as u64).collect(),
        })
    }

    pub fn fsyncs(&self) -> Result<Fsyncs> {
        let samples = Samples::fetch(self.http).context("cannot read the broker's metrics")?;
        Ok(Fsyncs::of(&samples))
    }

    pub fn stop(self) -> Result<()> {
        self.broker
            .stop()
            .context("the embedded broker did not stop cleanly")
    }
}
