//! Node startup: opens the metadata store, bootstraps or joins the cluster, and serves peer RPCs
//! throughout.

mod discovery;
mod rejoin;
pub(crate) mod reports;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_config::{BrokerConfig, ClusterNodes, ListenAddress};
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::{BrokerDefaults, DirectoryId, FeatureLevels, Incarnation};
use corelog_peer::{Call, IncomingConnections, LinkError, Peers, Reply, Request};
use corelog_protocol::{BrokerId, ErrorCode};
use corelog_runtime::tls::TlsContext;
use corelog_runtime::{Event, Instant, Progress, Storage, now, sleep, spawn, timeout};
use futures_util::future::{LocalBoxFuture, join_all};

use super::bootstrap::{
    BootstrapStep, ProbedNode, next_step, next_step_to_rejoin, voter_count, wants_vote,
};
use super::calls::{ClusterInfo, Heartbeat, Identify, Join, LeaseHeartbeat, NodeInfo, ReportNode};
use super::clock::own_reading;
use super::decide::brokers::RegistrationError;
use super::event_loop::random_id;
use super::handle::Controller;
use super::quorum::{Quorum, QuorumOptions};
use super::store::{EmptyStore, Member, MetadataError, MetadataStore, Opened, State};
use crate::observer::{self, ObservedEvent};

/// A node that does not respond to `Identify` within this time counts as unreachable.
pub(super) const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(1);
/// Long enough to commit a membership change.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an incoming RPC waits for this node to become a member.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_millis(400);
/// How often a single-member cluster probes the other nodes in `cluster.nodes`.
const PEER_PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// The delay between attempts while startup waits for other nodes.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The identity and configuration of this process.
pub struct LocalNode {
    pub config: Arc<BrokerConfig>,
    pub directory: DirectoryId,
    pub incarnation: Incarnation,
    /// The advertised inter-broker address.
    pub address: ListenAddress,
    /// Zero on a dedicated controller.
    pub shards: u16,
    pub progress: Progress,
    pub tls: Option<TlsContext>,
}

impl LocalNode {
    pub(super) fn new_peers(&self) -> Rc<Peers> {
        Peers::with_tls(&self.config, self.tls.clone())
    }
}

/// Why a node could not join its cluster.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// Rejected by, or in conflict with, other nodes. The message names the remedy.
    #[error("{0}")]
    Refused(String),
}

pub struct Node {
    local_node: Rc<LocalNode>,
    peers: Rc<Peers>,
    /// `cluster.nodes`, or the controllers discovered so far.
    listed: RefCell<ClusterNodes>,
    /// Set as soon as the data directory has one.
    cluster_id: RefCell<Option<String>>,
    /// The state read from disk at startup. Cleared when it is discarded or catch-up begins.
    opened: RefCell<Option<State>>,
    controller: RefCell<Option<Controller>>,
    /// The node has no log, and waits to bootstrap or join a cluster.
    is_forming: Cell<bool>,
    has_entered: Event,
    reports: reports::Reports,
}

impl Node {
    pub fn new(local_node: LocalNode) -> Rc<Self> {
        Rc::new(Self {
            peers: local_node.new_peers(),
            listed: RefCell::new(local_node.config.cluster_nodes.clone()),
            local_node: Rc::new(local_node),
            cluster_id: RefCell::default(),
            opened: RefCell::default(),
            controller: RefCell::default(),
            is_forming: Cell::new(false),
            has_entered: Event::new(),
            reports: reports::Reports::default(),
        })
    }

    pub fn local_node(&self) -> &LocalNode {
        &self.local_node
    }

    /// `None` until this node has joined the quorum.
    pub fn controller(&self) -> Option<Controller> {
        self.controller.borrow().clone()
    }

    /// Opens the metadata and joins the quorum. A node with an empty data directory bootstraps or
    /// joins a cluster, waiting indefinitely. A node with corrupt metadata rejoins, if other nodes
    /// are listed. `cluster_id` comes from the data directory or the configuration.
    #[inline(never)]
    pub fn enter(
        self: &Rc<Self>,
        storage: Storage,
        cluster_id: Option<String>,
        arrivals: IncomingConnections,
    ) -> LocalBoxFuture<'_, Result<Controller, JoinError>> {
        Box::pin(self.enter_unboxed(storage, cluster_id, arrivals))
    }

    async fn enter_unboxed(
        self: &Rc<Self>,
        storage: Storage,
        cluster_id: Option<String>,
        arrivals: IncomingConnections,
    ) -> Result<Controller, JoinError> {
        let config = &self.local_node.config;
        self.local_node.progress.begin("reading the metadata", 0);
        let defaults = BrokerDefaults::from(&**config);
        let interval = config.metadata_snapshot_interval_bytes;
        let opened = MetadataStore::open(storage.clone(), self.member(), defaults, interval).await;
        let damage = opened.as_ref().err().and_then(MetadataError::damage);
        let opened = match damage.filter(|_| config.lists_other_nodes()) {
            Some(damage) => Opened::Empty(Box::new(self.replacement(&storage, &damage))),
            None => opened?,
        };
        if let Opened::Store(store) = &opened {
            self.opened.replace(Some(store.state().clone()));
        }
        self.cluster_id.replace(match &opened {
            Opened::Store(store) => Some(store.cluster_id().to_owned()),
            Opened::Empty(empty) if empty.is_replacement() => cluster_id.clone(),
            Opened::Empty(empty) => empty.former_cluster().map(str::to_owned),
        });
        spawn(Rc::clone(self).serve_peers(arrivals)).detach();

        // This client sends no cluster id unless `cluster.id` is set, so nodes of any cluster
        // respond.
        let probe_client = self.local_node.new_peers();
        // Otherwise a slow lookup would make a running node look absent to the checks below.
        join_all([probe_client.resolve_listed(), self.peers.resolve_listed()]).await;
        let store = match opened {
            Opened::Store(store) => {
                observer::emit(|| ObservedEvent::Opened(store.image()));
                let probed = self.probe_known(&probe_client, &store).await;
                self.check_peers(&probe_client, &store, &probed).await?;
                match self
                    .outdated_sole_voter(&probe_client, &store, probed)
                    .await
                {
                    None => *store,
                    Some(reason) => {
                        let cluster_id = Some(store.cluster_id().to_owned());
                        store.close().await?;
                        let empty = self.replacement(&storage, &reason);
                        self.form(&probe_client, empty, cluster_id).await?
                    }
                }
            }
            Opened::Empty(empty) => self.form(&probe_client, *empty, cluster_id).await?,
        };
        self.start_quorum(store, probe_client).await
    }

    async fn start_quorum(
        self: &Rc<Self>,
        store: MetadataStore,
        probe_client: Rc<Peers>,
    ) -> Result<Controller, JoinError> {
        let config = &self.local_node.config;
        self.cluster_id.replace(Some(store.cluster_id().to_owned()));
        self.peers.set_cluster_id(store.cluster_id());
        let mut options =
            QuorumOptions::for_snapshot_interval(config.metadata_snapshot_interval_bytes);
        if self.opened.borrow().is_some() {
            options.restart_timeout = config.controller_quorum_restart_timeout;
        }
        let quorum = Quorum::start(store, Rc::clone(&self.peers), options).await?;
        let controller = Controller::start(
            Rc::clone(&self.local_node),
            Rc::clone(&self.peers),
            quorum.clone(),
        );
        if let Some(interval) = config.log_scrub_interval {
            controller.spawn_background(quorum.scrub(interval));
        }
        if !config.controllers_to_discover().is_empty() {
            controller
                .spawn_background(Rc::clone(self).discover_the_rest(Rc::clone(&probe_client)));
        }
        if config.lists_other_nodes() {
            controller
                .spawn_background(Rc::clone(self).watch_peers(probe_client, controller.clone()));
        }
        self.controller.replace(Some(controller.clone()));
        self.is_forming.set(false);
        self.has_entered.set();
        Ok(controller)
    }

    fn member(&self) -> Member {
        Member {
            broker: self.local_node.config.broker_id,
            directory: self.local_node.directory,
            wants_vote: true,
        }
    }

    fn identity(&self) -> NodeInfo {
        let controller = self.controller();
        let controller = controller.as_ref();
        let committed = match controller {
            Some(controller) => controller.quorum.committed(),
            None => self.opened.borrow().as_ref().and_then(|it| it.id),
        };
        NodeInfo {
            broker: self.local_node.config.broker_id,
            directory: self.local_node.directory,
            incarnation: self.local_node.incarnation,
            may_vote: self.local_node.config.is_controller(),
            rack: self.local_node.config.broker_rack.clone(),
            nodes: self.listed.borrow().clone(),
            features: FeatureLevels::OWN,
            clock: Some(own_reading(controller)),
            cluster: self.cluster_id.borrow().clone().map(|id| ClusterInfo {
                id,
                members: controller.map_or(0, |it| it.quorum.members().nodes.len()),
                recoveries: controller.map_or(0, |it| it.quorum.node().quorum_recovery_count()),
                committed: committed.map_or(0, |id| id.index),
                committed_term: committed.map_or(0, |id| id.term),
                controller: controller.and_then(|it| {
                    let active = it.active_controller()?;
                    Some((active, it.address_of(active)?))
                }),
            }),
        }
    }

    async fn form(
        &self,
        probe_client: &Peers,
        mut empty: EmptyStore,
        cluster_id: Option<String>,
    ) -> Result<MetadataStore, JoinError> {
        self.is_forming.set(true);
        let wanted = empty.former_cluster().map(str::to_owned).or(cluster_id);
        let (mut waiting, first_id) = (StartupWait::new(&self.local_node), empty.directory());
        let config = &self.local_node.config;
        loop {
            let missing = self.discover(probe_client).await;
            let listed = self.listed.borrow().clone();
            self.reject_duplicate_id(probe_client, listed.address(config.broker_id))
                .await?;
            let (me, probed) = (self.identity(), self.probe_peers(probe_client).await);
            let step = match empty.is_replacement() {
                true => next_step_to_rejoin(wanted.as_deref(), &probed),
                false => next_step(&me, wanted.as_deref(), &probed),
            };
            match discovery::unless_incomplete(step, config, &listed, missing) {
                BootstrapStep::Bootstrap => {
                    let id = wanted.unwrap_or_else(|| random_id().to_string());
                    let others = probed.iter().filter_map(|it| it.response.as_ref().ok());
                    let level = others.fold(me.features.highest, |level, it| {
                        level.min(it.features.highest)
                    });
                    return Ok(empty.found(&id, level).await?);
                }
                BootstrapStep::Join {
                    cluster_id,
                    controller: (controller, address),
                } => {
                    let join = Join {
                        cluster_id,
                        member: Member {
                            directory: empty.directory(),
                            wants_vote: wants_vote(&me, &probed, voter_count(config)),
                            ..self.member()
                        },
                        folder: self.local_node.directory,
                        features: me.features,
                        address: self.local_node.address.clone(),
                    };
                    match probe_client
                        .call_at(Some(controller), &address, &join, JOIN_TIMEOUT)
                        .await
                    {
                        Ok(Ok(node)) => return Ok(empty.join(&join.cluster_id, node).await?),
                        // The data directory may be a former member that has lost every record of
                        // it.
                        Ok(Err(error))
                            if error.code() == ErrorCode::InvalidRequest
                                && empty.directory() == first_id =>
                        {
                            tracing::warn!(
                                "asking to join as a new node, because the controller responded: {error}"
                            );
                            empty.regenerate_directory_id();
                        }
                        Ok(Err(error)) => waiting.after(error).await?,
                        Err(error) => {
                            let message =
                                format!("waiting for the controller at {address} ({error})");
                            waiting.pause(message).await;
                        }
                    }
                }
                BootstrapStep::Wait(message) => waiting.pause(message).await,
                BootstrapStep::Fail(message) => return Err(JoinError::Refused(message)),
            }
        }
    }

    /// Checks before an existing member starts: a copy of its data directory would vote twice, and
    /// a formerly standalone broker would run beside the cluster that it was meant to join.
    async fn check_peers(
        &self,
        probe_client: &Peers,
        store: &MetadataStore,
        probed: &[ProbedNode],
    ) -> Result<(), JoinError> {
        let me = self.member().broker;
        let nodes = self.listed.borrow().clone();
        let listed = nodes.address(me);
        reject_if_recovered(store, probed)?;
        if store.state().members.nodes.len() != 1 {
            let image = store.image();
            let registered = image.brokers.get(&me).map(|it| it.peer_address());
            let before = registered.as_ref().filter(|it| Some(*it) != listed);
            self.reject_duplicate_id(probe_client, before).await?;
            return self.reject_duplicate_id(probe_client, listed).await;
        }
        match other_cluster(store.cluster_id(), probed) {
            Some((members, message)) if members > 1 => Err(JoinError::Refused(message)),
            _ => Ok(()),
        }
    }

    /// Probes the listed nodes until one joins this cluster. They may have been down during this
    /// node's startup, and belong to another cluster.
    async fn watch_peers(self: Rc<Self>, probe_client: Rc<Peers>, controller: Controller) {
        while controller.quorum.members().nodes.len() == 1 {
            let probed = self.probe_peers(&probe_client).await;
            let other =
                other_cluster(&controller.image().cluster_id, &probed).map(|(_, message)| message);
            if controller.other_cluster.replace(other.clone()) != other
                && let Some(message) = other
            {
                tracing::error!("{message}");
            }
            sleep(PEER_PROBE_INTERVAL).await;
        }
        controller.other_cluster.take();
    }

    /// Fails if another process at `address` has this node's broker id.
    async fn reject_duplicate_id(
        &self,
        probe_client: &Peers,
        address: Option<&ListenAddress>,
    ) -> Result<(), JoinError> {
        // A single broker that accepts no node would reject its own probe, and so would its copy.
        let config = &self.local_node.config;
        let accepts_nodes = config.cluster_secret.is_some() || config.node_logins().is_some();
        let Some(address) = address.filter(|_| accepts_nodes) else {
            return Ok(());
        };
        let me = self.member().broker;
        match identify(probe_client, address).await {
            Ok(there) if there.broker == me && there.incarnation != self.local_node.incarnation => {
                Err(JoinError::Refused(id_in_use(me, address).to_string()))
            }
            _ => Ok(()),
        }
    }

    /// Sends `Identify` to the other listed nodes. Each handshake names its target, because the
    /// response says where to connect next and must be authenticated.
    async fn probe_peers(&self, probe_client: &Peers) -> Vec<ProbedNode> {
        let nodes = self.listed.borrow().clone();
        self.probe(probe_client, nodes.iter()).await
    }

    /// As [`Node::probe_peers`], for a restart. Where only controllers are listed, a sole voter has
    /// nobody but the registered brokers to tell it that its metadata is outdated.
    async fn probe_known(&self, probe_client: &Peers, store: &MetadataStore) -> Vec<ProbedNode> {
        self.discover(probe_client).await;
        let (listed, image) = (self.listed.borrow().clone(), store.image());
        let asks_brokers = self.local_node.config.listed_controllers() > 0
            && store.newest_members().sole_voter() == Some(store.node());
        let unlisted: Vec<_> = (image.brokers.values())
            .filter(|it| asks_brokers && listed.address(it.id).is_none())
            .map(|it| (it.id, it.peer_address()))
            .collect();
        let unlisted = unlisted.iter().map(|(id, address)| (*id, address));
        self.probe(probe_client, listed.iter().chain(unlisted))
            .await
    }

    async fn probe(
        &self,
        probe_client: &Peers,
        nodes: impl Iterator<Item = (BrokerId, &ListenAddress)>,
    ) -> Vec<ProbedNode> {
        let others = nodes.filter(|(broker, _)| *broker != self.member().broker);
        let probed = others.map(async |(broker, address)| ProbedNode {
            broker,
            address: address.clone(),
            response: probe_client
                .call_at(Some(broker), address, &Identify {}, IDENTIFY_TIMEOUT)
                .await
                .map_err(|error| match error {
                    LinkError::Refused(_) => "connection refused".to_owned(),
                    error => error.to_string(),
                }),
        });
        join_all(probed).await
    }

    async fn serve_peers(self: Rc<Self>, mut arrivals: IncomingConnections) {
        while let Some(incoming) = arrivals.next().await {
            let node = Rc::clone(&self);
            let served = async move {
                // Probe only after connections that carried heartbeats. A probe closes a connection
                // too, so two nodes would otherwise probe each other forever.
                let saw_heartbeat = Cell::new(false);
                let handler = |request: Request| {
                    let beats = [Heartbeat::KIND, LeaseHeartbeat::KIND].contains(&request.kind);
                    saw_heartbeat.set(saw_heartbeat.get() || beats);
                    Rc::clone(&node).respond(request)
                };
                let whose = corelog_peer::serve(Rc::clone(&node.peers), incoming, handler).await;
                if let (Some(broker), Some(controller)) = (whose, node.controller())
                    && saw_heartbeat.get()
                {
                    controller.probe_disconnected(broker).await;
                }
            };
            spawn(served).detach();
        }
    }

    async fn respond(self: Rc<Self>, request: Request) -> Reply {
        if request.kind == Identify::KIND {
            return request.answer::<Identify>(async |_| self.identity()).await;
        }
        if request.kind == ReportNode::KIND {
            let report = async |call: ReportNode| self.own_report(call.with_details).await;
            return request.answer::<ReportNode>(report).await;
        }
        if self.is_forming.get() && Quorum::is_election(request.kind) {
            return Quorum::respond_without_log(request).await;
        }
        // The controller may call a newly admitted node before it has persisted its node number.
        if !self.has_entered.is_set() {
            let _ = timeout(MEMBERSHIP_TIMEOUT, self.has_entered.wait()).await;
        }
        match self.controller() {
            Some(controller) => controller.respond(request).await,
            None => request.not_ready("this node is not a member of the cluster yet"),
        }
    }
}

/// Old voters that start after the cluster was recovered without them would form a second cluster.
fn reject_if_recovered(store: &MetadataStore, probed: &[ProbedNode]) -> Result<(), JoinError> {
    let is_later = |it: &ClusterInfo| {
        it.id == store.cluster_id() && it.recoveries > store.node().quorum_recovery_count()
    };
    for ProbedNode {
        broker, response, ..
    } in probed
    {
        let cluster = response.as_ref().ok().and_then(|it| it.cluster.as_ref());
        if cluster.is_some_and(is_later) {
            return Err(JoinError::Refused(format!(
                "the cluster was recovered without this node, as node {broker} says: run `corelog cluster recover \
                 --join` on this data directory, which keeps its partitions, and start again"
            )));
        }
    }
    Ok(())
}

/// Finds the largest foreign cluster among the listed nodes. Returns its member count and an error
/// message.
fn other_cluster(own: &str, probed: &[ProbedNode]) -> Option<(usize, String)> {
    let clusters = probed
        .iter()
        .filter_map(|it| Some((it.broker, it.response.as_ref().ok()?.cluster.as_ref()?)));
    let (broker, other) = clusters
        .filter(|(_, it)| it.id != own)
        .max_by_key(|(_, it)| it.members)?;
    let message = format!(
        "node {broker} belongs to cluster `{}`, and this data directory to cluster `{own}`: two clusters cannot \
         become one. Start the node that is to join with an empty data directory, and keep the old \
         directory, which has its records",
        other.id
    );
    Some((other.members, message))
}

/// Sends `Identify` to whichever node listens at the address.
pub(super) async fn identify(peers: &Peers, at: &ListenAddress) -> Result<NodeInfo, LinkError> {
    peers
        .call_at(None, at, &Identify {}, IDENTIFY_TIMEOUT)
        .await
}

pub(super) fn id_in_use(id: BrokerId, by: &ListenAddress) -> ControllerError {
    let address = by.to_string();
    RegistrationError::IdInUse { id, address }.into()
}

/// Paces the retries of a startup that waits for other nodes, and reports the reason.
pub(super) struct StartupWait<'a> {
    local_node: &'a LocalNode,
    last_message: String,
    in_use_since: Option<Instant>,
}

impl<'a> StartupWait<'a> {
    pub(super) fn new(local_node: &'a LocalNode) -> Self {
        Self {
            local_node,
            last_message: String::new(),
            in_use_since: None,
        }
    }

    /// Sleeps after a retriable error, and fails after any other.
    pub(super) async fn after(&mut self, error: ControllerError) -> Result<(), JoinError> {
        let is_final = match &error {
            // The previous holder of the id may have just died, with its session still open.
            ControllerError::Refused {
                code: ErrorCode::DuplicateBrokerRegistration,
                ..
            } => {
                let since = *self.in_use_since.get_or_insert_with(now);
                since.elapsed() > self.local_node.config.broker_session_timeout * 2
            }
            ControllerError::Refused { code, .. } => !code.is_retriable(),
            _ => false,
        };
        if is_final {
            return Err(JoinError::Refused(error.to_string()));
        }
        self.pause(error.to_string()).await;
        Ok(())
    }

    pub(super) async fn pause(&mut self, message: String) {
        self.report_progress(message);
        sleep(RETRY_INTERVAL).await;
    }

    pub(super) fn report_progress(&mut self, message: String) {
        if message != self.last_message {
            tracing::info!("{message}");
            self.local_node.progress.wait(message.clone());
            self.last_message = message;
        }
    }
}
