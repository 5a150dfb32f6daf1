//! One broker of the cluster, across its restarts.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, Result};
use corelog_embedded::broker_metrics;
use rustix::process::Signal;

use super::disk::Disk;
use super::network::Network;
use crate::port::{Listener, Port};
use crate::process::Process;

pub(super) struct Node {
    pub(super) id: i32,
    /// Declared before `disk`, so that it is dropped first.
    process: Option<Process>,
    proxy: Option<Listener>,
    pub(super) disk: Option<Disk>,
    /// The parent of the broker's data. Its configuration and log files are next to it.
    pub(super) folder: PathBuf,
    pub(super) clients: Port,
    /// The port of the broker's proxy.
    pub(super) peers: Port,
    http: Port,
}

impl Node {
    pub(super) fn new(id: i32, folder: PathBuf) -> Result<Self> {
        Ok(Self {
            id,
            process: None,
            proxy: None,
            disk: None,
            folder,
            clients: Port::reserve()?,
            peers: Port::reserve()?,
            http: Port::reserve()?,
        })
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        self.folder.join("broker")
    }

    /// Writes the configuration file: `common` plus this broker's settings.
    pub(super) fn configure(&self, common: &str, cores: &[usize]) -> Result<()> {
        let cores: String = cores.iter().map(|core| format!("{core},")).collect();
        let id = self.id;
        let own = [
            ("data.dir", self.data_dir().display().to_string()),
            ("listen", self.clients.address.to_string()),
            ("http.listen", self.http.address.to_string()),
            ("peer.advertised", self.peers.address.to_string()),
            ("broker.rack", format!("rack-{id}")),
            ("cores", cores),
        ];
        let own = own.map(|(name, value)| format!("{name} = {}\n", toml::Value::from(value)));
        let text = format!("broker.id = {id}\n{}{common}", own.concat());
        fs::write(self.settings(), text).context("cannot write a broker's settings")
    }

    /// Does not wait for readiness, which may depend on brokers that are down.
    pub(super) fn start(&mut self, network: &Network) -> Result<()> {
        self.process = Some(Process::broker(self.id, &self.settings())?);
        self.proxy = Some(network.proxy(&self.peers, self.id, self.clients.address)?);
        Ok(())
    }

    /// Sends SIGKILL. Closes the proxy first, so that reconnecting peers find the port closed, as
    /// they would without one.
    pub(super) async fn kill(&mut self) -> Result<()> {
        self.close_proxy().await;
        self.process()?.signal(Signal::KILL)
    }

    /// Waits for the end of a broker that was killed, or told to stop.
    pub(super) async fn wait(&mut self) -> Result<()> {
        self.process()?.wait().await?;
        self.close_proxy().await;
        self.process = None;
        Ok(())
    }

    pub(super) fn process(&mut self) -> Result<&mut Process> {
        let process = self.process.as_mut();
        process.with_context(|| format!("broker {} does not run", self.id))
    }

    pub(super) fn ensure_alive(&mut self) -> Result<()> {
        self.process()?.ensure_alive()
    }

    pub(super) fn http(&self) -> SocketAddr {
        self.http.address
    }

    async fn close_proxy(&mut self) {
        if let Some(proxy) = self.proxy.take() {
            proxy.close().await;
        }
    }

    fn settings(&self) -> PathBuf {
        self.folder.with_extension("toml")
    }
}

/// Checks `/ready`, as an operator does during a rolling restart.
pub(super) async fn is_ready(http: SocketAddr) -> bool {
    let asked = tokio::task::spawn_blocking(move || broker_metrics::get(http, "/ready"));
    matches!(asked.await, Ok(Ok(_)))
}
