//! Wires a node together: the inputs of each thread, and the `Lifecycle` that drives startup and
//! shutdown. Spawning is left to the caller: a real process uses threads, and a simulation uses
//! tasks.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;

use corelog_authentication::Verifier;
use corelog_collections::DynSort;
use corelog_config::{BrokerConfig, MemoryAccount};
use corelog_controller::LocalNode;
use corelog_listener::AuditFile;
use corelog_listener::kafka::Nodes;
use corelog_log::Replayers;
use corelog_metadata::{
    BrokerDefaults, BrokerRegistration, DirectoryId, FeatureLevels, Incarnation, MetadataImage,
    topic_defaults_of,
};
use corelog_protocol::ShardId;
use corelog_runtime::tls::NodeTls;
use corelog_runtime::{Mesh, MeshSender, Progress, latest, remote};
use corelog_shard::{ShardMessage, StopPhase, metadata_mesh_index};
use corelog_tiering::RemoteStore;
use futures_util::StreamExt;
use futures_util::future::{Either, join_all, select};
use futures_util::stream::FuturesUnordered;

use super::exposure::Exposure;
use super::metadata_thread::{self, MetadataSetup};
use super::resources::Files;
use super::shard_thread::{FirstShard, ShardSetup, StartupRole};
use super::sockets::Sockets;
use super::{ShardError, StartError};

/// The total capacity of one participant's mesh queues. Queues are preallocated, one per pair of
/// participants. Excess messages wait at the sender.
const MESH_MESSAGES_PER_PARTICIPANT: usize = 4096;
/// The shortest queue that still lets a sender run ahead of its receiver.
const MESH_QUEUE_MIN: usize = 16;

pub struct NodeParts {
    pub config: Arc<BrokerConfig>,
    /// Zero for a dedicated controller.
    pub shards: u16,
    pub files: Files,
    /// Without it, the shards leave their sockets' buffers as they are, and take no spare memory.
    pub memory_account: Option<MemoryAccount>,
    /// Used only in messages.
    pub data_dir: PathBuf,
    pub directory: DirectoryId,
    /// `None` adopts the id of the cluster in `cluster.nodes`.
    pub cluster_id: Option<String>,
    pub incarnation: Incarnation,
    pub tls: NodeTls,
    pub sockets: Sockets,
    pub progress: Progress,
}

/// The arguments for `metadata_thread::run` and `shard_thread::run`.
pub struct AssembledNode {
    pub metadata: MetadataSetup,
    pub shards: Vec<ShardSetup>,
    pub lifecycle: Lifecycle,
    exposure: Exposure,
}

/// Drives the threads through startup and shutdown. Works on any executor.
pub struct Lifecycle {
    /// Sends from the HTTP thread's mesh port.
    mesh: MeshSender<ShardMessage>,
    metadata_mesh_index: usize,
    /// The shards that have started, and so must be stopped.
    ready: Vec<ShardId>,
    start: Option<Start>,
    has_served: bool,
    /// One for each thread.
    restarts: Vec<remote::ReplyReceiver<String>>,
}

struct Start {
    shards: Vec<remote::ReplyReceiver<Result<(), ShardError>>>,
    metadata: remote::ReplyReceiver<Result<(), StartError>>,
    proceed: remote::ReplySender<()>,
    /// Tells shard 0 to accept clients.
    serve: remote::ReplySender<()>,
}

impl NodeParts {
    pub fn assemble(self) -> io::Result<AssembledNode> {
        let (config, shards) = (Arc::clone(&self.config), self.shards);
        let (advertised, listener_names) = self.sockets.advertise(&config, shards)?;
        let address = advertised.peer_address();
        let registration = BrokerRegistration {
            incarnation: self.incarnation,
            directory: self.directory,
            rack: config.broker_rack.clone(),
            features: FeatureLevels::OWN,
            topic_defaults: topic_defaults_of(&config),
            fenced: true,
            ..advertised
        };

        let participants = metadata_mesh_index(shards) + 1;
        let mut ports = Mesh::new(participants, mesh_queue(participants, &config));
        let metadata_port = ports.pop().expect("the metadata thread has a mesh port");
        let mesh = ports
            .pop()
            .expect("the HTTP thread has a mesh port")
            .sender();
        let (peer_acceptor, endpoints) = corelog_peer::peer_acceptor(shards);
        let peer_acceptor = peer_acceptor.with_tls(self.tls.ports.clone());
        let empty = MetadataImage::empty(BrokerDefaults::from(&*config));
        let (publisher, images) = latest::channel(Arc::new(empty));
        let (metadata_sender, known) = remote::channel();
        let (deletions_sender, deletions_finished) = remote::channel();
        let (serve, may_serve) = remote::channel();
        let (others, recovery_receivers): (Vec<_>, Vec<_>) =
            (1..shards).map(|_| remote::channel()).unzip();
        let (replayers, other_replayers) =
            Replayers::new(shards, config.shard_memory_bytes.as_usize());

        let mut sockets = Vec::from_iter(self.sockets.peer);
        let mut roles = Vec::new();
        match shards {
            0 => sockets.extend(self.sockets.native),
            _ => roles.push(StartupRole::First(Box::new(FirstShard {
                known,
                deletions_finished: deletions_sender,
                replayers,
                others,
                peer_acceptor: peer_acceptor.clone(),
                native: self.sockets.native,
                kafka: self.sockets.kafka,
                serve: may_serve,
            }))),
        }
        let other_roles = other_replayers.into_iter().zip(recovery_receivers);
        roles.extend(other_roles.map(|(replayer, found)| StartupRole::Other(replayer, found)));
        let kafka_nodes = Arc::new(Nodes::new(config.broker_id, registration.kafka.clone()));
        assert_eq!(ports.len(), usize::from(shards), "one mesh port per shard");
        assert_eq!(roles.len(), usize::from(shards), "one role per shard");
        let per_shard = ports.into_iter().zip(endpoints.shards).zip(roles).zip(0..);
        let quota_buckets = Arc::default();
        let share_sessions = Arc::default();
        let remote_store = Arc::new(RemoteStore::new(Arc::clone(&config), shards, Vec::new()));
        let mut logs_flushed = Vec::new();
        let mut restarts = Vec::new();
        let mut restart = || {
            let (restart, is_needed) = remote::channel();
            restarts.push(is_needed);
            restart
        };
        let setups = per_shard.map(|(((mesh, arrivals), role), id)| {
            let (started, start) = remote::channel();
            let (flushed, is_flushed) = remote::channel();
            logs_flushed.push(is_flushed);
            let setup = ShardSetup {
                id: ShardId::new(id),
                shards,
                config: Arc::clone(&config),
                incarnation: self.incarnation,
                files: self.files,
                memory_account: self.memory_account.clone(),
                data_dir: self.data_dir.clone(),
                mesh,
                arrivals,
                peer_acceptor: peer_acceptor.clone(),
                tls: self.tls.clone(),
                images: images.clone(),
                kafka_nodes: Arc::clone(&kafka_nodes),
                quota_buckets: Arc::clone(&quota_buckets),
                share_sessions: Arc::clone(&share_sessions),
                remote_store: Arc::clone(&remote_store),
                audit_file: None,
                exposure: None,
                verifier: Arc::default(),
                listener_names: listener_names.clone(),
                progress: self.progress.clone(),
                role,
                started,
                flushed,
                restart: restart(),
            };
            (setup, start)
        });
        let (setups, starts) = setups.unzip();

        let (proceed, proceed_receiver) = remote::channel();
        let (started, metadata_start) = remote::channel();
        Ok(AssembledNode {
            exposure: Exposure {
                config: Arc::clone(&config),
                images,
                peer_acceptor: peer_acceptor.clone(),
            },
            metadata: MetadataSetup {
                local_node: LocalNode {
                    config,
                    directory: self.directory,
                    incarnation: self.incarnation,
                    address,
                    shards,
                    progress: self.progress,
                    tls: self.tls.outgoing,
                },
                mesh: metadata_port,
                status_requests: None,
                remote_store,
                start: metadata_thread::Start {
                    cluster_id: self.cluster_id,
                    registration: (shards > 0).then_some(registration),
                    initial_users: None,
                    arrivals: endpoints.metadata,
                    publisher,
                    known: metadata_sender,
                    deletions_finished,
                },
                sockets,
                peer_acceptor,
                proceed: proceed_receiver,
                logs_flushed,
                started,
                restart: restart(),
            },
            shards: setups,
            lifecycle: Lifecycle {
                mesh,
                metadata_mesh_index: metadata_mesh_index(shards),
                ready: Vec::new(),
                has_served: false,
                restarts,
                start: Some(Start {
                    shards: starts,
                    metadata: metadata_start,
                    proceed,
                    serve,
                }),
            },
        })
    }
}

impl AssembledNode {
    /// Replaces the store of tiered topics, which the settings name otherwise.
    pub fn use_remote_store(&mut self, store: &Arc<RemoteStore>) {
        self.metadata.remote_store = Arc::clone(store);
        for shard in &mut self.shards {
            shard.remote_store = Arc::clone(store);
        }
    }

    /// Without this, the shards accept only SCRAM logins of stored users.
    pub(super) fn authenticate_with(&mut self, verifier: &Arc<Verifier>) {
        self.metadata.start.initial_users = verifier.initial_users().cloned();
        for shard in &mut self.shards {
            shard.verifier = Arc::clone(verifier);
        }
    }

    /// Lets the first shard warn of what a change of the ACL mode leaves unprotected.
    pub(super) fn watch_exposure(&mut self) -> Exposure {
        if let Some(first) = self.shards.first_mut() {
            first.exposure = Some(self.exposure.clone());
        }
        self.exposure.clone()
    }

    /// Sends the shards' audit events to a file instead of the log.
    pub(super) fn audit_to(&mut self, path: &Path) -> Result<Arc<AuditFile>, StartError> {
        let file = AuditFile::open(path).map_err(|source| StartError::AuditFile {
            path: path.to_owned(),
            source,
        })?;
        let file = Arc::new(file);
        for shard in &mut self.shards {
            shard.audit_file = Some(Arc::clone(&file));
        }
        Ok(file)
    }
}

impl Lifecycle {
    pub(super) fn mesh(&self) -> MeshSender<ShardMessage> {
        self.mesh.clone()
    }

    /// Resolves, with the reason, when a thread has lost files that a restart would copy from other
    /// nodes. Only the first call's future resolves.
    pub fn restart_needed(&mut self) -> impl Future<Output = String> + Send + use<> {
        let mut threads: FuturesUnordered<_> = self.restarts.drain(..).collect();
        async move {
            while let Some(event) = threads.next().await {
                if let Ok(reason) = event {
                    return reason;
                }
            }
            std::future::pending().await
        }
    }

    /// Returns true once the node serves, or false if `cancelled` resolves first. In every case,
    /// the caller must end the threads with [`Lifecycle::stop`].
    pub async fn start(&mut self, cancelled: impl Future<Output = ()>) -> Result<bool, StartError> {
        let start = self.start.take().expect("a node starts once");
        let numbered = (0..).map(ShardId::new).zip(start.shards);
        let shards = numbered.map(async |(shard, started)| (shard, started.await));
        let mut shards: FuturesUnordered<_> = shards.collect();
        let (mut proceed, mut cancelled) = (Some(start.proceed), pin!(cancelled));
        let mut failed = None;
        loop {
            let next = match proceed {
                None => shards.next().await,
                Some(_) => match select(shards.next(), &mut cancelled).await {
                    Either::Left((next, _)) => next,
                    Either::Right(_) => {
                        proceed = None;
                        continue;
                    }
                },
            };
            let error = match next {
                None => break,
                Some((shard, Ok(Ok(())))) => {
                    self.ready.push(shard);
                    continue;
                }
                // Shard 0 or the metadata thread reports the root cause.
                Some((_, Ok(Err(ShardError::FirstShardFailed)))) => continue,
                Some((shard, Ok(Err(source)))) => StartError::Shard { shard, source },
                Some((_, Err(_))) => StartError::ShardEnded,
            };
            failed.get_or_insert(error);
            proceed = None;
        }
        self.ready.dyn_sort();
        if let Some(error) = failed {
            return Err(error);
        }
        if proceed.is_none() {
            return Ok(false);
        }
        match select(start.metadata, cancelled).await {
            Either::Left((started, _)) => started.map_err(|_| StartError::ShardEnded)??,
            Either::Right(_) => return Ok(false),
        }
        let _ = start.serve.send(());
        self.has_served = true;
        Ok(true)
    }

    /// Runs every shutdown phase on all threads, which exit in the last one. Calls `begins` before
    /// each phase, and returns the errors.
    pub async fn stop(self, begins: impl Fn(StopPhase)) -> Vec<String> {
        let shards = self.ready.iter().map(|shard| usize::from(shard.get()));
        let (shards, metadata): (Vec<usize>, _) = (shards.collect(), [self.metadata_mesh_index]);
        // Skip controlled shutdown after a failed startup: any leadership in the metadata belongs
        // to the previous incarnation.
        let serving = &metadata[..usize::from(self.has_served)];
        let steps = [
            (StopPhase::Leaders, serving),
            (StopPhase::Leaders, &shards),
            (StopPhase::Connections, &metadata[..]),
            (StopPhase::Connections, &shards),
            (StopPhase::Logs, &metadata),
            (StopPhase::Logs, &shards),
            (StopPhase::Exit, &metadata),
            (StopPhase::Exit, &shards),
        ];
        let mut errors = Vec::new();
        for (phase, indexes) in steps {
            begins(phase);
            let done = join_all(
                indexes
                    .iter()
                    .map(|mesh_index| self.step(*mesh_index, phase)),
            )
            .await;
            errors.extend(done.into_iter().flatten());
        }
        errors
    }

    /// Runs one phase on one thread, and returns its error. A thread that has already exited yields
    /// none.
    async fn step(&self, mesh_index: usize, phase: StopPhase) -> Option<String> {
        let (done, report) = remote::channel();
        self.mesh
            .send(mesh_index, ShardMessage::Stop { phase, done })
            .await;
        let error = report.await.ok()?.err()?;
        Some(match mesh_index == self.metadata_mesh_index {
            true => format!("the metadata: {error}"),
            false => format!("shard {mesh_index}: {error}"),
        })
    }
}

fn mesh_queue(participants: usize, config: &BrokerConfig) -> usize {
    (MESH_MESSAGES_PER_PARTICIPANT / participants)
        .max(MESH_QUEUE_MIN)
        .min(config.shard_mesh_messages)
}
