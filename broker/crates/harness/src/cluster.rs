//! A cluster of broker processes that share a configuration file, with fault injection.
//!
//! Brokers must know each other's addresses before startup and keep them across restarts. So each
//! has a reserved address.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tokio::net::TcpSocket;

use crate::addresses::reserved_address;
use crate::{BrokerProcess, StartupFailure};

/// So that requests cross cores as well as brokers.
const CORES: usize = 2;

/// Few partitions of the cluster's own topics, which still reach every broker, and a short wait for
/// absent voters.
const SETTINGS: &str = "offsets.topic.num.partitions = 6\n\
                        transaction.state.log.num.partitions = 6\n\
                        controller.quorum.restart.timeout.ms = 300\n";

/// One replica, so that each partition's availability depends on one known broker.
const ONE_REPLICA: &str = "default.replication.factor = 1\n\
                           offsets.topic.replication.factor = 1\n\
                           transaction.state.log.replication.factor = 1\n";

/// Dropped, it kills its brokers and removes their directories.
pub struct Cluster {
    running: BTreeMap<i32, BrokerProcess>,
    addresses: BTreeMap<i32, TcpSocket>,
    /// Of the brokers that do not have [`CORES`].
    cores: BTreeMap<i32, usize>,
    settings: String,
    folder: TempDir,
}

impl Cluster {
    /// Brokers 1 to `brokers`, all serving, whose topics have one replica unless they ask for more.
    /// `settings` are lines of their configuration file.
    pub fn start(brokers: i32, settings: &str) -> Self {
        let ids: Vec<i32> = (1..=brokers).collect();
        let mut cluster = Self::plan(&ids, settings);
        cluster.run(&ids);
        cluster
    }

    /// As [`Cluster::start`], with the replicas that a cluster gives by default.
    pub fn replicated(brokers: i32, settings: &str) -> Self {
        let ids: Vec<i32> = (1..=brokers).collect();
        let mut cluster = Self::with_settings(&ids, settings.to_owned());
        cluster.run(&ids);
        cluster
    }

    /// A cluster whose file lists these brokers. None runs yet.
    pub fn plan(listed: &[i32], settings: &str) -> Self {
        Self::with_settings(listed, format!("{ONE_REPLICA}{settings}"))
    }

    /// As [`Cluster::plan`], with the replicas that a cluster gives by default.
    pub fn with_settings(listed: &[i32], settings: String) -> Self {
        let mut cluster = Self {
            running: BTreeMap::new(),
            addresses: BTreeMap::new(),
            cores: BTreeMap::new(),
            settings,
            folder: tempfile::tempdir().unwrap(),
        };
        cluster.list(listed);
        cluster
    }

    /// Rewrites `cluster.nodes` in the file, for the starts to come.
    pub fn list(&mut self, listed: &[i32]) {
        let (nodes, settings) = (self.nodes(listed), &self.settings);
        let text = format!("cluster.nodes = \"{nodes}\"\n{SETTINGS}{settings}\n");
        std::fs::write(self.file(), text).unwrap();
    }

    /// Gives a broker this many shards, for the starts to come.
    pub fn set_cores(&mut self, id: i32, cores: usize) {
        self.cores.insert(id, cores);
    }

    /// `cluster.nodes` with these brokers.
    pub fn nodes(&mut self, listed: &[i32]) -> String {
        let nodes = listed
            .iter()
            .map(|&id| format!("{id}@{}", self.address(id)));
        nodes.collect::<Vec<_>>().join(",")
    }

    /// Where the broker serves native clients and other brokers, whenever it runs.
    pub fn address(&mut self, id: i32) -> SocketAddr {
        let socket = self.addresses.entry(id).or_insert_with(reserved_address);
        socket.local_addr().unwrap()
    }

    pub fn data_dir(&self, id: i32) -> PathBuf {
        self.root_dir().join(format!("broker-{id}"))
    }

    /// A directory for the test's other files.
    pub fn root_dir(&self) -> &Path {
        self.folder.path()
    }

    fn file(&self) -> PathBuf {
        self.root_dir().join("cluster.toml")
    }

    /// Starts these brokers, or starts them again, and waits until all of them serve.
    pub fn run(&mut self, ids: &[i32]) {
        for &id in ids {
            self.spawn(id, &[]);
        }
        self.wait_for(ids);
    }

    /// Starts a broker and does not wait for it. `options` win over the file.
    pub fn spawn(&mut self, id: i32, options: &[&str]) {
        assert!(!self.running.contains_key(&id), "broker {id} runs");
        let address = self.address(id);
        let broker = self.spawn_at(id, address, &self.data_dir(id), options);
        self.running.insert(id, broker);
    }

    /// A further process with the cluster's file, which the cluster does not look after.
    pub fn spawn_at(
        &self,
        id: i32,
        address: SocketAddr,
        data_dir: &Path,
        options: &[&str],
    ) -> BrokerProcess {
        let (file, any_port) = (self.file(), format!("{}:0", address.ip()));
        let cores = self.cores.get(&id).copied().unwrap_or(CORES);
        let (id, address) = (id.to_string(), address.to_string());
        let own = [
            ["--config", file.to_str().unwrap()],
            ["--broker-id", &id],
            ["--listen", &address],
            ["--kafka-listen", &any_port],
            ["--http-listen", &any_port],
        ];
        BrokerProcess::spawn(data_dir, cores, &[own.as_flattened(), options].concat())
    }

    /// Waits until brokers that were spawned serve.
    pub fn wait_for(&mut self, ids: &[i32]) {
        for &id in ids {
            let broker = self.take(id).serving();
            let broker = broker.unwrap_or_else(|it| panic!("broker {id} did not start: {it:?}"));
            self.running.insert(id, broker);
        }
    }

    /// Waits until a broker that was spawned ends without having served.
    pub fn startup_failure_of(&mut self, id: i32) -> StartupFailure {
        let started = self.take(id).serving();
        started.err().expect("the broker must not start")
    }

    /// A running broker's process.
    pub fn broker(&self, id: i32) -> &BrokerProcess {
        let broker = self.running.get(&id);
        broker.unwrap_or_else(|| panic!("broker {id} does not run"))
    }

    /// `bootstrap.servers` for the native client: all brokers, whether they run or not.
    pub fn bootstrap(&self) -> String {
        let addresses = self
            .addresses
            .values()
            .map(|it| it.local_addr().unwrap().to_string());
        addresses.collect::<Vec<_>>().join(",")
    }

    /// SIGKILL.
    pub fn kill(&mut self, id: i32) {
        self.take(id).kill();
    }

    /// SIGTERM; the stop must be a clean one.
    pub fn stop(&mut self, id: i32) {
        self.take(id).stop_cleanly();
    }

    /// Gives a broker that does not run an empty disk.
    pub fn wipe(&self, id: i32) {
        assert!(!self.running.contains_key(&id), "broker {id} runs");
        std::fs::remove_dir_all(self.data_dir(id)).unwrap();
    }

    fn take(&mut self, id: i32) -> BrokerProcess {
        let broker = self.running.remove(&id);
        broker.unwrap_or_else(|| panic!("broker {id} does not run"))
    }
}
