//! A shard thread's startup and shutdown. Shard 0 also leads recovery and accepts connections.

use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_authentication::Verifier;
use corelog_config::{BrokerConfig, MemoryAccount};
use corelog_controller::MetadataError;
use corelog_coordinator::group::coordinator::CoordinatorConfig;
use corelog_listener::ShareSessions;
use corelog_listener::kafka::{KafkaListener, Nodes};
use corelog_listener::native::NativeListener;
use corelog_listener::{
    Acceptor, AuditFile, ListenerNames, ListenerOptions, QuotaBuckets, ReceiveBudget,
};
use corelog_log::directories::Directories;
use corelog_log::{
    CompactionOptions, DiskOptions, DiskScheduler, JournalOptions, LogError, LogOptions, Recovered,
    RecoveryError, Replayer, Replayers, ShardLog,
};
use corelog_metadata::{BrokerDefaults, Incarnation, MetadataImage};
use corelog_node::{StartupMetadata, known_topics};
use corelog_peer::{IncomingConnections, PeerAcceptor};
use corelog_protocol::ShardId;
use corelog_replica::replication::{Throttles, receive_budget_of};
use corelog_runtime::latest::Subscriber;
use corelog_runtime::tls::NodeTls;
use corelog_runtime::{
    BufferPool, ListeningSocket, MeshPort, Progress, RateLimiter, Storage, now, remote, spawn,
    spawn_boxed,
};
use corelog_shard::share::ShareSessionCounts;
use corelog_shard::{
    ConnectionLimit, OffsetsTopicOptions, Shard, ShardMessage, ShardParts, StopPhase, StopRequest,
};
use corelog_telemetry::metrics::ShardMetrics;
use corelog_tiering::RemoteStore;
use futures_util::future::{LocalBoxFuture, join, join_all};

use super::acl_mode::establish_acl_mode;
use super::disk_limits;
use super::exposure::Exposure;
use super::initial_users::create_initial_users;
use super::recovery_time::max_unsynced_bytes;
use super::resources::{Files, extend_cache, size_socket_buffers};

/// The fraction of a shard's memory that fetches may hold.
const FETCH_MEMORY_DIVISOR: usize = 4;

pub struct ShardSetup {
    pub(super) id: ShardId,
    pub(super) shards: u16,
    pub(super) config: Arc<BrokerConfig>,
    pub(super) incarnation: Incarnation,
    pub(super) files: Files,
    pub(super) memory_account: Option<MemoryAccount>,
    pub(super) data_dir: PathBuf,
    pub(super) mesh: MeshPort<ShardMessage>,
    /// Incoming peer connections.
    pub(super) arrivals: IncomingConnections,
    pub(super) peer_acceptor: PeerAcceptor,
    pub(super) tls: NodeTls,
    pub(super) images: Subscriber<MetadataImage>,
    pub(super) kafka_nodes: Arc<Nodes>,
    pub(super) quota_buckets: Arc<QuotaBuckets>,
    pub(super) share_sessions: Arc<ShareSessions>,
    pub(super) remote_store: Arc<RemoteStore>,
    pub(super) audit_file: Option<Arc<AuditFile>>,
    pub(super) exposure: Option<Exposure>,
    pub(super) verifier: Arc<Verifier>,
    pub(super) listener_names: ListenerNames,
    pub(super) progress: Progress,
    pub(super) role: StartupRole,
    pub(super) started: remote::ReplySender<Result<(), ShardError>>,
    /// Tells the metadata thread that shutdown has fsynced all logs.
    pub(super) flushed: remote::ReplySender<()>,
    /// See [`super::Broker::restart_needed`].
    pub(super) restart: remote::ReplySender<String>,
}

/// A journal replay that takes longer logs tuning advice.
const LONG_RECOVERY: Duration = Duration::from_secs(10);

pub(super) enum StartupRole {
    First(Box<FirstShard>),
    Other(Replayer, remote::ReplyReceiver<Arc<RecoveryOutput>>),
}

/// Inputs for shard 0's extra work: recovery and accepting connections.
pub(super) struct FirstShard {
    pub(super) known: remote::ReplyReceiver<StartupMetadata>,
    /// Reports that topics deleted at or below this metadata offset are gone from the disk: no live
    /// journal refers to them, and their directories are removed. Ids of topics deleted later are
    /// kept until the next startup, because this run's journal files hold their entries until
    /// overwritten.
    pub(super) deletions_finished: remote::ReplySender<Option<i64>>,
    pub(super) replayers: Replayers,
    pub(super) others: Vec<remote::ReplySender<Arc<RecoveryOutput>>>,
    pub(super) peer_acceptor: PeerAcceptor,
    pub(super) native: Vec<ListeningSocket>,
    /// For each listener, one per advertised Kafka node.
    pub(super) kafka: Vec<Vec<ListeningSocket>>,
    /// Resolves when startup is complete.
    pub(super) serve: remote::ReplyReceiver<()>,
}

/// The result of recovery, which shard 0 passes to all shards.
pub(super) struct RecoveryOutput {
    image: Arc<MetadataImage>,
    recovered: Recovered,
    disk_scheduler: Arc<DiskScheduler>,
    directories: Arc<Directories>,
    compaction_limiter: Arc<RateLimiter>,
    throttles: Arc<Throttles>,
    share_counts: Arc<ShareSessionCounts>,
}

/// Why a shard did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShardError {
    #[error("cannot open the data directory: {0}")]
    Storage(io::Error),
    #[error("cannot import the partitions in `import`: {0}")]
    Import(io::Error),
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("shard 0 did not start, so the other shards (cores) cannot start")]
    FirstShardFailed,
}

/// Lets a simulation inspect a shard's startup, and change limits that have no setting.
pub trait ShardHooks {
    fn before_log(&self, recovered: &Recovered, options: &mut LogOptions, pool: &mut BufferPool);
    fn before_shard(&self, parts: &mut ShardParts);
    fn after_start(&self, shard: &Shard);
}

pub fn run(
    setup: ShardSetup,
    storage: io::Result<Storage>,
    hooks: Option<Rc<dyn ShardHooks>>,
) -> LocalBoxFuture<'static, ()> {
    Box::pin(run_unboxed(setup, storage, hooks))
}

async fn run_unboxed(
    setup: ShardSetup,
    storage: io::Result<Storage>,
    hooks: Option<Rc<dyn ShardHooks>>,
) {
    let ShardSetup {
        id,
        shards,
        config,
        incarnation,
        files,
        memory_account,
        data_dir,
        mesh,
        arrivals,
        peer_acceptor,
        tls,
        images,
        kafka_nodes,
        quota_buckets,
        share_sessions,
        remote_store,
        audit_file,
        exposure,
        verifier,
        listener_names,
        progress,
        role,
        started,
        flushed,
        restart,
    } = setup;
    let _sizing = memory_account
        .as_ref()
        .map(|it| size_socket_buffers(&config, it));
    let mut options = ListenerOptions::from(&*config);
    options.tls = tls.ports;
    options.certificate_reloads = tls.reloads;
    options.names = listener_names;
    files.bound(&mut options);
    options.quota_buckets = quota_buckets;
    options.share_sessions = share_sessions;
    options.audit_file = audit_file;
    options.verifier = Arc::clone(&verifier);
    let mut saving_limits = None;
    let start = async {
        let storage = storage.map_err(ShardError::Storage)?;
        let metrics = Rc::<ShardMetrics>::default();
        let (found, first) = match role {
            StartupRole::First(first) => {
                let begun =
                    start_first_shard(&storage, &config, &options, shards, *first, &progress);
                let (found, first) = begun.await?;
                let scheduler = Arc::clone(&found.disk_scheduler);
                saving_limits = Some(spawn(disk_limits::save_changes(storage.clone(), scheduler)));
                (found, Some(first))
            }
            StartupRole::Other(replayer, found) => {
                replayer.serve(storage.clone()).await;
                let found = found.await.map_err(|_| ShardError::FirstShardFailed)?;
                (found, None)
            }
        };
        // Receive buffers for requests and for replication come out of the same budget.
        let mut memory = config.shard_memory_bytes.as_usize();
        if config.lists_other_nodes() || found.image.brokers.len() > 1 {
            memory -= receive_budget_of(&config);
        }
        let mut pool = BufferPool::new(memory.saturating_sub(options.receive_budget));
        let mut limits = LogOptions {
            pace: Arc::clone(&found.disk_scheduler),
            ..log_options(&config, shards, files.segments)
        };
        if let Some(hooks) = &hooks {
            hooks.before_log(&found.recovered, &mut limits, &mut pool);
        }
        let log = ShardLog::start_sharing(
            storage,
            pool.clone(),
            limits,
            id,
            found.recovered.generation,
            Arc::clone(&found.directories),
        )
        .await?;
        if let Some(rate) = config.log_cleaner_io_max_bytes_per_second {
            log.limit_compaction(rate.get(), Arc::clone(&found.compaction_limiter));
        }
        if let Some(account) = memory_account
            .as_ref()
            .filter(|it| it.cache_extension() > 0)
        {
            extend_cache(&log, account);
        }
        let mut parts = ShardParts {
            id,
            shards,
            broker_id: config.broker_id,
            incarnation,
            mesh,
            log,
            pool,
            data_dir,
            metrics,
            defaults: BrokerDefaults::from(&*config),
            mailbox_capacity: config.partition_mailbox_commands,
            mesh_messages: config.shard_mesh_messages,
            coordinators: CoordinatorConfig::from(&*config),
            offsets_topic: OffsetsTopicOptions::from(&*config),
            transactions: (&*config).into(),
        };
        if let Some(hooks) = &hooks {
            hooks.before_shard(&mut parts);
        }
        let shard = Shard::new(parts);
        shard.use_remote_store(remote_store);
        shard.configure_share_groups(Arc::clone(&config), Arc::clone(&found.share_counts));
        let image = Arc::clone(&found.image);
        shard
            .open_partitions(image, &found.recovered, &progress)
            .await;
        Ok((shard, first, Arc::clone(&found.throttles)))
    };
    let (shard, first, throttles) = match start.await {
        Ok(running) => running,
        Err(error) => {
            // The receiver may be gone if another shard failed first.
            let _ = started.send(Err(error));
            return;
        }
    };
    let mut stops = shard.serve();
    shard.serve_peer_connections(&config, tls.outgoing, arrivals);
    shard.replicate(&config, throttles);
    shard.follow(images);
    let _watching = exposure.map(|it| spawn(it.watch_acl_mode()));
    if config.log_cleaner_enable {
        shard.compact_logs(config.log_cleaner_backoff);
    }
    if let Some(interval) = config.log_scrub_interval {
        shard.scrub_logs(interval);
    }
    shard.run_housekeeping(config.log_retention_check_interval);
    let router = shard.router();
    let budget = ReceiveBudget::new(options.receive_budget, Rc::clone(router.metrics()));
    let admin = corelog_admin::handlers();
    let listeners = Listeners {
        native: NativeListener::start(
            router.clone(),
            options.clone(),
            Arc::clone(&config),
            Rc::clone(&budget),
            Rc::clone(&admin),
        ),
        kafka: KafkaListener::start(
            router,
            options,
            Arc::clone(&config),
            budget,
            kafka_nodes,
            admin,
        ),
    };
    listeners.native.pass_nodes_to(peer_acceptor);
    // Keeps accepting peers until the thread exits.
    let _acceptor = first.map(|first| {
        let acceptor = Rc::new(first.acceptor);
        let sockets = (Rc::clone(&acceptor), first.kafka);
        let initial_users = create_initial_users(
            shard.router(),
            verifier,
            config.allow_everyone_if_no_acl_found,
        );
        let acl_mode = establish_acl_mode(shard.router(), config);
        let set_up_security = async {
            initial_users.await;
            acl_mode.await;
        };
        let serving = serve_clients(first.serve, set_up_security, sockets, listeners.clone());
        spawn_boxed(Box::pin(serving)).detach();
        acceptor
    });
    shard.raise_leader_epochs();
    if let Some(hooks) = &hooks {
        hooks.after_start(&shard);
    }
    let _ = started.send(Ok(()));
    let lost_files = shard.lost_files();
    let _watching = spawn(async move {
        if let Some(reason) = lost_files.await {
            let _ = restart.send(reason);
        }
    });

    let mut flushed = Some(flushed);
    while let Some(StopRequest { phase, done }) = stops.recv().await {
        let stopped = match phase {
            StopPhase::Leaders => {
                let (native, kafka) = (&listeners.native, &listeners.kafka);
                join(native.redirect_producers(), kafka.redirect_producers()).await;
                Ok(())
            }
            StopPhase::Connections => {
                join(listeners.native.stop(), listeners.kafka.stop()).await;
                Ok(())
            }
            StopPhase::Logs => {
                drop(saving_limits.take());
                let closed = shard.close_logs().await;
                let is_whole = closed.is_ok() && !shard.has_log_failed();
                if let Some(flushed) = flushed.take().filter(|_| is_whole) {
                    let _ = flushed.send(());
                }
                closed
            }
            StopPhase::Exit => {
                shard.end();
                Ok(())
            }
        };
        let _ = done.send(stopped.map_err(|error| error.to_string()));
        if phase == StopPhase::Exit {
            return;
        }
    }
}

/// The sockets on which shard 0 accepts clients once startup is complete.
struct PendingListeners {
    acceptor: Acceptor,
    kafka: Vec<Vec<ListeningSocket>>,
    serve: remote::ReplyReceiver<()>,
}

/// Starts accepting peers, waits for the metadata, replays the journals with the other shards, and
/// passes them the result.
async fn start_first_shard(
    storage: &Storage,
    config: &BrokerConfig,
    options: &ListenerOptions,
    shards: u16,
    first: FirstShard,
    progress: &Progress,
) -> Result<(Arc<RecoveryOutput>, PendingListeners), ShardError> {
    let native = first.native.into_iter().map(ListeningSocket::into_listener);
    let native = native
        .collect::<io::Result<Vec<_>>>()
        .map_err(ShardError::Storage)?;
    let acceptor = Acceptor::open(native, first.peer_acceptor, options, progress.clone());
    let known = first.known.await;
    let known = known.map_err(|_| ShardError::FirstShardFailed)?;
    let image = Arc::clone(&known.image);
    progress.begin("reading the journals", 0);
    let topics = known_topics(&image, config.broker_id);
    let directories = Arc::<Directories>::default();
    directories.deleted.load(storage).await;
    let began = now();
    let recovered = known
        .replay_journals(storage, first.replayers, &topics, config, progress)
        .await?;
    tracing::info!("recovered: {}", recovered.report);
    let took = now() - began;
    if took > config.journal_recovery.unwrap_or(LONG_RECOVERY) {
        tracing::warn!(
            "Journal recovery took {} ms. A lower \
             journal.checkpoint.bytes, now {}, makes recovery shorter, and pauses under load more \
             frequent.",
            took.as_millis(),
            config.journal_checkpoint_bytes
        );
    }
    // A deleted topic's own settings are no longer known.
    let delay = image.topic_defaults().file_delete_delay_ms;
    let finished = directories
        .deleted
        .finish_deletions(storage, &topics.deleted, delay);
    let deletions_finished = match finished.await {
        Ok(()) => Some(image.offset),
        Err(error) => {
            tracing::error!(
                %error,
                "a deleted topic's files cannot be removed, and are left until the next start"
            );
            None
        }
    };
    let _ = first.deletions_finished.send(deletions_finished);
    if known.is_confirmed
        && let Err(error) = recovered.quarantine_unassigned(storage, &topics).await
    {
        tracing::error!(%error, "cannot quarantine partitions that are not assigned to this broker; the next startup retries");
    }
    let moved = known
        .import
        .move_directories(storage, &image, &recovered)
        .await;
    moved.map_err(ShardError::Import)?;
    progress.begin("opening partitions", topics.partitions.len());
    let found = Arc::new(RecoveryOutput {
        image: Arc::clone(&image),
        recovered,
        disk_scheduler: Arc::new(DiskScheduler::new(DiskOptions {
            bytes_per_second: config.disk_bytes_per_second.map(|rate| rate.get()),
            iops: config.disk_iops,
            has_volatile_cache: storage.has_volatile_cache(),
            max_unsynced_bytes: max_unsynced_bytes(storage, config, shards).await,
            earlier_limits: disk_limits::load(storage).await,
        })),
        directories,
        compaction_limiter: Arc::default(),
        throttles: Arc::default(),
        share_counts: Arc::default(),
    });
    for other in first.others {
        // A shard that has failed meanwhile has reported its own error.
        let _ = other.send(Arc::clone(&found));
    }
    let begun = PendingListeners {
        acceptor,
        kafka: first.kafka,
        serve: first.serve,
    };
    Ok((found, begun))
}

/// A shard's client listeners, one per protocol.
#[derive(Clone)]
struct Listeners {
    native: NativeListener,
    kafka: KafkaListener,
}

/// Accepts clients from the end of startup until the listeners stop.
async fn serve_clients(
    serve: remote::ReplyReceiver<()>,
    set_up_security: impl Future<Output = ()>,
    (acceptor, kafka): (Rc<Acceptor>, Vec<Vec<ListeningSocket>>),
    listeners: Listeners,
) {
    if serve.await.is_err() {
        // Another part of the broker did not start.
        return;
    }
    set_up_security.await;
    let limit = Rc::<ConnectionLimit>::default();
    let kafka = kafka.into_iter().flat_map(|it| it.into_iter().enumerate());
    let kafka = kafka.map(|(node, socket)| {
        let (listeners, limit) = (&listeners, Rc::clone(&limit));
        async move {
            match socket.into_listener() {
                Ok(socket) => listeners.kafka.accept(node, socket, limit).await,
                Err(error) => tracing::error!(%error, "cannot accept Kafka connections"),
            }
        }
    });
    listeners.native.admit(&acceptor, Rc::clone(&limit));
    join_all(kafka).await;
}

fn log_options(config: &BrokerConfig, shards: u16, open_files: usize) -> LogOptions {
    LogOptions {
        compaction: CompactionOptions::of_shard(config, shards),
        journal: JournalOptions {
            file_bytes: config.journal_file_bytes.get(),
            files: config.journal_files,
            checkpoint_bytes: config.journal_checkpoint_bytes.get(),
            flush_age: config.journal_flush,
        },
        open_files,
        producers: config.shard_producers_max,
        producer_expiration: config.producer_id_expiration,
        removal_step_bytes: config.log_segment_delete_step_bytes.get(),
        read_ahead_bytes_per_second: config
            .shard_read_ahead_max_bytes_per_second
            .map(|limit| limit.get()),
        bypass_bytes: config.journal_bypass_bytes.get(),
        lent_bytes: config.shard_memory_bytes.as_usize() / FETCH_MEMORY_DIVISOR,
        index_bytes: MemoryAccount::index_bytes(config.shard_memory_bytes.get()) as usize,
        ..LogOptions::default()
    }
}
