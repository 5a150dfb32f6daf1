//! Broker startup and shutdown, and the reasons for their order.
//!
//! # Startup
//! Before anything is opened, `resources` budgets file descriptors, memory and cores. If they do
//! not suffice, startup fails with an error that states the requirement.
//! 1. **Lock the data directory and check its identity.** Every later step needs exclusive access,
//!    so the lock is acquired first and released last.
//! 2. **Probe the machine.** A missing io_uring or file system feature gets a clear message before
//!    an executor fails on it.
//! 3. **Bind the listening sockets,** so that a port in use fails startup and the registration can
//!    carry the port. No connection is accepted yet.
//! 4. **Start the HTTP thread** for `/metrics` and `/health`, which reports startup progress.
//! 5. **Start the executors** of the shards and the metadata thread. From here on the node responds
//!    to peers.
//! 6. **Fsync the data directory,** which may have been copied just now, **and load the metadata.**
//!    With an empty data directory, the node bootstraps or joins a cluster. In a cluster it then
//!    catches up with the controller, because the local metadata may be older than the local
//!    partitions.
//! 7. **Replay all journals,** however many shards wrote them. Shard 0 divides them among all
//!    shards, and merges the results. This needs the metadata, which lists the deleted topic ids.
//!    Partitions in `import/` are imported here.
//! 8. **Start each shard's log and open its partitions,** none of them as leader.
//! 9. **Register this incarnation.** The broker is unfenced once its shards have applied the
//!    registration. That bumps the leader epoch of every partition it leads: an epoch must be
//!    committed before its first append. A standalone broker registers before step 7.
//! 10. **Accept clients,** then write `ports.json`, whose presence signals that startup is
//!     complete.
//!
//! A dedicated controller has no shards, and is ready once it has loaded the metadata.
//!
//! # Shutdown
//! All shards finish a phase before any begins the next, because a connection on one shard uses
//! partitions on others.
//! 1. **Leaders.** Controlled shutdown transfers leadership to other brokers where possible.
//!    Clients are still served.
//! 2. **Connections.** Stop accepting. Notify open connections, respond to their pending requests,
//!    and close them.
//! 3. **Logs.** The broker asks to be fenced, so that no leader waits for its replicas. Partitions
//!    are closed, and logs are written out, fsynced, truncated to their length and checkpointed,
//!    which leaves nothing to replay.
//! 4. **Stop the metadata thread,** which shards may need until now, **and the shards' executors.**
//! 5. **Stop the HTTP thread,** remove `ports.json`, and unlock the data directory.

// The public modules are for `corelog-simulation`.
mod acl_mode;
mod certificates;
mod disk_limits;
mod exposure;
mod initial_users;
mod last_runs;
pub mod metadata_thread;
pub mod node;
mod recovery_time;
pub mod resources;
pub mod shard_thread;
pub mod sockets;
mod threads;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use corelog_authentication::Verifier;
use corelog_config::{BrokerConfig, ConfigError, MemoryAccount};
use corelog_datadir::data_dir::{DataDir, DataDirError, Ports, has_properties};
use corelog_listener::AuditFile;
use corelog_metadata::Incarnation;
use corelog_protocol::ShardId;
use corelog_runtime::{
    Finding, MeshSender, Progress, Reserve, Severity, grow_descriptor_table, is_full,
    probe_machine_for, raise_open_files_limit, remote, resident_bytes,
};
use corelog_shard::{ShardMessage, metadata_mesh_index};
use corelog_telemetry::metrics::{
    ClusterSnapshot, FollowerLags, GroupLags, MemoryStats, PortStats, ShardSnapshot, ShardStats,
};
use corelog_telemetry::{Trouble, TroubleKind};
use corelog_tiering::RemoteStore;

use crate::http::{FullAccess, HttpServer, StatsSource};
use certificates::Certificates;
use exposure::Exposure;
use node::NodeParts;
pub use resources::ResourceError;
use resources::Resources;
pub use shard_thread::ShardError;
use sockets::{Sockets, bind_http, listen_error, listen_remedy, machine_name};
use threads::Threads;

/// A running broker. Dropping it shuts it down cleanly.
///
/// `start` and `stop` block the calling thread; in async code, call them where blocking is allowed.
#[must_use = "a dropped broker stops"]
pub struct Broker {
    addresses: Addresses,
    running: Option<Running>,
}

/// Where a broker listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// The native protocol.
    pub native: SocketAddr,
    /// Kafka's protocol, if it is served: the first listener.
    pub kafka: Option<SocketAddr>,
    /// `/metrics` and `/health`.
    pub http: SocketAddr,
}

struct Running {
    threads: Threads,
    http: HttpServer,
    data_dir: DataDir,
}

/// Why a broker did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Resources(#[from] ResourceError),
    #[error("{0}")]
    Authentication(String),
    #[error("this machine cannot run the broker: {0}")]
    Machine(String),
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The `ssl.` settings or their files cannot be used.
    #[error("{0}")]
    Tls(String),
    #[error("cannot listen on {address}: {source}{}", listen_remedy(.source))]
    Listen { address: String, source: io::Error },
    #[error("cannot start the executor of shard {shard}: {source}")]
    Executor { shard: ShardId, source: io::Error },
    #[error("cannot start the HTTP thread: {0}")]
    Control(io::Error),
    #[error("shard {shard} did not start: {source}")]
    Shard { shard: ShardId, source: ShardError },
    #[error("a shard thread exited during startup")]
    ShardEnded,
    #[error(
        "cannot append to audit.file {path}: {source}; its directory must exist and be writable"
    )]
    AuditFile { path: PathBuf, source: io::Error },
}

/// Errors during shutdown. The broker has stopped regardless.
#[derive(Debug, thiserror::Error)]
#[error("the broker did not stop cleanly: {}", .0.join("; "))]
pub struct StopError(Vec<String>);

impl Broker {
    /// Starts a broker and returns once it serves clients. `/metrics` and DescribeNode report
    /// `version`, which is the program's, as `broker/build.rs` writes it.
    pub fn start(config: BrokerConfig, version: &'static str) -> Result<Self, StartError> {
        let started = Self::start_reporting(config, version, &|| false, &|_, _| {})?;
        Ok(started.expect("startup was not cancelled"))
    }

    /// Like [`Broker::start`], but returns `None` if `should_cancel` says so while it waits for other
    /// nodes. Passes `report` the progress and the time taken, every few seconds.
    pub fn start_reporting(
        mut config: BrokerConfig,
        version: &'static str,
        should_cancel: &dyn Fn() -> bool,
        report: &dyn Fn(&Progress, Duration),
    ) -> Result<Option<Self>, StartError> {
        config.read_jaas_file();
        config.validate()?;
        RemoteStore::check(&config).map_err(|what| ConfigError::Contradiction { what })?;
        let Resources {
            mut cpus,
            files,
            memory,
        } = Resources::for_this_machine(&mut config)?;
        if !config.is_broker() {
            cpus.clear();
        }
        let shards = u16::try_from(cpus.len()).expect("`cores` allows 1024 at most");
        let verifier = match config.is_broker() {
            true => Verifier::start(&config)
                .map_err(|error| StartError::Authentication(error.to_string()))?,
            false => Verifier::default(),
        };
        let reserve = Arc::new(Reserve::default());
        let data_dir = with_space(&reserve, &config, || DataDir::open(&config))?;
        // Not fatal: a broker must start on a full disk.
        if let Some(password) = verifier.local_password()
            && let Err(error) = with_space(&reserve, &config, || {
                data_dir.write_local_password(password)
            })
        {
            tracing::warn!("`corelog --local` will not work until the next start: {error}");
        }
        if shards > 0 {
            config.journal_file_bytes =
                data_dir.fit_journals_to_memory(&config, shards, memory.limit())?;
        }
        probe(&config, data_dir.path())?;
        if config.needs_machine_name() {
            config.machine_name = machine_name();
        }
        let certificates = Certificates::load(&config)?;
        let sockets = Sockets::bind(&config, shards)?;
        let http = bind_http(&config)?;
        let addresses = sockets
            .addresses(&http)
            .map_err(listen_error(&config.listen))?;

        let (config, progress) = (Arc::new(config), Progress::default());
        progress.begin("starting the shards", 0);
        let named = Some(data_dir.cluster_id()).filter(|id| !id.is_empty());
        let parts = NodeParts {
            config: Arc::clone(&config),
            shards,
            files,
            memory_account: Some(memory.clone()),
            data_dir: data_dir.path().to_owned(),
            directory: data_dir.directory(),
            cluster_id: named.or(config.cluster_id.as_deref()).map(str::to_owned),
            incarnation: Incarnation::draw(),
            tls: certificates
                .assign(&config, &sockets)
                .map_err(listen_error(&config.listen))?,
            sockets,
            progress: progress.clone(),
        };
        let mut node = parts.assemble().map_err(listen_error(&config.listen))?;
        let verifier = Arc::new(verifier);
        node.authenticate_with(&verifier);
        let shard_cpus = cpus.iter().flatten().copied().collect();
        let remote_store = Arc::new(RemoteStore::new(Arc::clone(&config), shards, shard_cpus));
        node.use_remote_store(&remote_store);
        let audit_file = config.audit_file.as_ref().map(|path| node.audit_to(path));
        let exposure = node.watch_exposure();
        let ask = MeshStatsSource {
            memory,
            remote_store,
            verifier,
            audit_file: audit_file.transpose()?,
            certificates,
            exposure: exposure.clone(),
            mesh: node.lifecycle.mesh(),
            metadata_mesh_index: metadata_mesh_index(shards),
        };
        let series_max = config.metrics_series_max;
        let http = HttpServer::start(
            http,
            FullAccess::of(&config),
            version,
            shards.into(),
            series_max,
            progress.clone(),
            ask,
        );
        let http = http.map_err(StartError::Control)?;
        node.metadata.status_requests = Some(http.status_requests.clone());
        tracing::info!(
            "starting: http://{}/health shows the progress",
            addresses.http
        );
        let mut running = Running {
            threads: Threads::launch(node, &config, data_dir.path(), &reserve, cpus)?,
            http,
            data_dir,
        };
        match running.threads.start(&progress, should_cancel, report) {
            Ok(true) => {}
            not_started => {
                running.abandon();
                return not_started.map(|_| None);
            }
        }
        let data_dir = &running.data_dir;
        if shards > 0
            && let Err(error) = data_dir.remove_unused(shards.into(), config.journal_files)
        {
            tracing::warn!("cannot remove the files of unused shards: {error}");
        }
        exposure.warn();
        progress.end();
        let ports = Ports {
            native: addresses.native,
            kafka: addresses.kafka,
            http: addresses.http,
        };
        if let Err(error) = with_space(&reserve, &config, || data_dir.write_ports(&ports)) {
            running.abandon();
            return Err(error.into());
        }
        Ok(Some(Self {
            addresses,
            running: Some(running),
        }))
    }

    /// Returns the effective settings on this machine: defaults may be lowered to fit its memory.
    /// Returns `config` unchanged if the machine's resources do not suffice.
    pub fn settings_in_force(config: BrokerConfig) -> BrokerConfig {
        let mut fitted = config.clone();
        fitted.listen = config.listeners_for_native()[0].address();
        match Resources::for_this_machine(&mut fitted) {
            Ok(_) => fitted,
            Err(_) => config,
        }
    }

    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// Resolves, with the reason, when this cluster node cannot write because files have
    /// disappeared from its data directory. Restart it to copy the missing data from the other
    /// nodes.
    ///
    /// Never resolves if `meta.properties` is gone too: the disk may be unmounted, and a restart
    /// would fill the file system under the mount point. Only the first call's future resolves.
    pub fn restart_needed(&mut self) -> impl Future<Output = String> + Send + use<> {
        let running = self.running.as_mut().expect("it runs until it is dropped");
        let folder = running.data_dir.path().to_owned();
        let needed = running.threads.restart_needed();
        async move {
            let reason = needed.await;
            match has_properties(&folder) {
                true => reason,
                false => std::future::pending().await,
            }
        }
    }

    /// Shuts down cleanly. The broker has stopped even if this returns an error.
    pub fn stop(mut self) -> Result<(), StopError> {
        match self.running.take() {
            Some(running) => running.stop(),
            None => Ok(()),
        }
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if let Some(running) = self.running.take()
            && let Err(error) = running.stop()
        {
            tracing::error!("{error}");
        }
    }
}

/// Queries the shards and the metadata thread over the mesh, for the HTTP thread.
struct MeshStatsSource {
    memory: MemoryAccount,
    remote_store: Arc<RemoteStore>,
    verifier: Arc<Verifier>,
    audit_file: Option<Arc<AuditFile>>,
    certificates: Certificates,
    exposure: Exposure,
    mesh: MeshSender<ShardMessage>,
    metadata_mesh_index: usize,
}

impl MeshStatsSource {
    fn ask<T: Send>(
        &self,
        mesh_index: usize,
        request: impl FnOnce(remote::ReplySender<T>) -> ShardMessage,
    ) -> Option<remote::ReplyReceiver<T>> {
        let (reply, response) = remote::channel();
        let asked = self.mesh.try_send(mesh_index, request(reply));
        asked.is_ok().then_some(response)
    }
}

impl StatsSource for MeshStatsSource {
    fn snapshot(&self, shard: ShardId) -> Option<remote::ReplyReceiver<ShardSnapshot>> {
        self.ask(shard.get().into(), |reply| ShardMessage::Snapshot { reply })
    }

    fn figures(&self, shard: ShardId) -> Option<remote::ReplyReceiver<ShardStats>> {
        self.ask(shard.get().into(), |reply| ShardMessage::Stats { reply })
    }

    fn lags(&self, shard: ShardId) -> Option<remote::ReplyReceiver<FollowerLags>> {
        self.ask(shard.get().into(), |reply| ShardMessage::FollowerLags {
            reply,
        })
    }

    fn group_lags(&self, shard: ShardId, max: usize) -> Option<remote::ReplyReceiver<GroupLags>> {
        let request = |reply| ShardMessage::GroupLags { max, reply };
        self.ask(shard.get().into(), request)
    }

    fn ports(&self) -> Option<PortStats> {
        Some(PortStats {
            open: self.exposure.open_ports().len() as u64,
            cleartext_peer_connections: self.exposure.peer_acceptor.cleartext_connections() as u64,
            handshakes: self.certificates.handshakes(),
            certificate_expiry_seconds: self.certificates.expiry_seconds(),
        })
    }

    fn memory(&self) -> Option<MemoryStats> {
        Some(MemoryStats {
            limit: self.memory.limit(),
            parts: self.memory.parts(),
            resident: resident_bytes().unwrap_or(0),
            uploads: self.remote_store.upload_bytes() as u64,
        })
    }

    fn security_troubles(&self) -> Vec<Trouble> {
        let certificates = self.certificates.troubles().into_iter();
        let keys = self.verifier.troubles().into_iter();
        let mut troubles =
            Vec::from_iter(certificates.map(|it| TroubleKind::Certificate.because(it)));
        troubles.extend(keys.map(|it| TroubleKind::TokenKeys.because(it)));
        if self.audit_file.as_ref().is_some_and(|it| it.is_failing()) {
            let message = "audit events are lost: audit.file cannot be written; see the log";
            troubles.push(TroubleKind::AuditEventsLost.because(message));
        }
        troubles
    }

    fn remote_trouble(&self) -> Option<(String, Duration)> {
        self.remote_store.trouble()
    }

    fn cluster(&self) -> Option<remote::ReplyReceiver<ClusterSnapshot>> {
        let request = |reply| ShardMessage::ClusterSnapshot { reply };
        self.ask(self.metadata_mesh_index, request)
    }
}

impl Running {
    fn stop(self) -> Result<(), StopError> {
        let mut errors = self.threads.stop();
        self.http.stop();
        if let Err(error) = self.data_dir.close() {
            errors.push(error.to_string());
        }
        if errors.is_empty() {
            Ok(())
        } else {
            Err(StopError(errors))
        }
    }

    /// Cleans up after a failed or cancelled startup. Errors are only logged, so that they do not
    /// mask the original one.
    fn abandon(self) {
        if let Err(stop) = self.stop() {
            tracing::error!("{stop}");
        }
    }
}

/// Runs a step that writes a small file, with space from the reserve if the disk is full.
fn with_space<T>(
    reserve: &Reserve,
    config: &BrokerConfig,
    step: impl FnMut() -> Result<T, DataDirError>,
) -> Result<T, DataDirError> {
    let lacks_space =
        |error: &_| matches!(error, DataDirError::Io { source, .. } if is_full(source));
    reserve.with_space_blocking(&config.data_dir, lacks_space, step)
}

fn probe(config: &BrokerConfig, data_dir: &Path) -> Result<(), StartError> {
    let report = probe_machine_for(threads::demanded_engine(config), data_dir);
    let mut blockers = Vec::new();
    for Finding {
        severity,
        what,
        mend,
    } in report.findings
    {
        match severity {
            Severity::Info => tracing::debug!("{what} {mend}"),
            Severity::Warning => tracing::warn!("{what} {mend}"),
            Severity::Blocker => blockers.push(format!("{what} {mend}")),
        }
    }
    if !blockers.is_empty() {
        return Err(StartError::Machine(blockers.join(" ")));
    }
    if let Err(error) = raise_open_files_limit().and_then(grow_descriptor_table) {
        tracing::warn!(%error, "cannot raise the limit of open files, or grow their table");
    }
    Ok(())
}
