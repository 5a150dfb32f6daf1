//! This process among the others: how it comes to be a member, and whom it answers meanwhile.

mod rejoin;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_config::{BrokerConfig, ListenAddress};
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::{BrokerDefaults, DirectoryId, FeatureLevels, Incarnation};
use corelog_peer::{Arrivals, Call, LinkError, Peers, Reply, Request};
use corelog_protocol::{BrokerId, ErrorCode};
use corelog_runtime::{Event, Instant, Progress, Storage, now, sleep, spawn, timeout};
use futures_util::future::{LocalBoxFuture, join_all};

use super::calls::{AskingHeartbeat, Belonging, Heartbeat, Identify, Identity, Join};
use super::decide::brokers::RegistrationError;
use super::forming::{Asked, Step, next_step, next_step_to_rejoin, wants_vote};
use super::member::Controller;
use super::quorum::{Quorum, QuorumOptions};
use super::store::{EmptyStore, Member, MetadataError, MetadataStore, Opened, State};
use super::turn::random_id;
use crate::witness::{self, Sight};

/// A node that has not said who it is after this long is taken to be away.
pub(super) const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(1);
/// An admission is a change of members.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a call waits for this node to become a member.
const ENTER_PATIENCE: Duration = Duration::from_millis(400);
/// How often a cluster of one that lists other nodes asks who they are.
const NEIGHBOURS_INTERVAL: Duration = Duration::from_secs(3);
/// Between two attempts of a start that waits for others.
const PAUSE: Duration = Duration::from_millis(100);

/// Who this process is.
pub struct Own {
    pub config: Arc<BrokerConfig>,
    pub directory: DirectoryId,
    pub incarnation: Incarnation,
    /// Where other nodes reach it.
    pub address: ListenAddress,
    /// None on a dedicated controller.
    pub shards: u16,
    pub progress: Progress,
}

/// Why a node did not become a part of its cluster.
#[derive(Debug, thiserror::Error)]
pub enum EnterError {
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// By the others, or because of them. The words name the remedy.
    #[error("{0}")]
    Refused(String),
}

pub struct Node {
    own: Rc<Own>,
    peers: Rc<Peers>,
    /// As soon as the folder says so.
    cluster_id: RefCell<Option<String>>,
    /// What the folder held at the start, for as long as this node goes on from that and has not caught up.
    opened: RefCell<Option<State>>,
    controller: RefCell<Option<Controller>>,
    /// It has no log, and waits to found or join a cluster.
    is_forming: Cell<bool>,
    has_entered: Event,
}

impl Node {
    pub fn new(own: Own) -> Rc<Self> {
        Rc::new(Self {
            peers: Peers::new(&own.config),
            own: Rc::new(own),
            cluster_id: RefCell::default(),
            opened: RefCell::default(),
            controller: RefCell::default(),
            is_forming: Cell::new(false),
            has_entered: Event::new(),
        })
    }

    pub fn own(&self) -> &Own {
        &self.own
    }

    /// Once this node takes part in its quorum.
    pub fn controller(&self) -> Option<Controller> {
        self.controller.borrow().clone()
    }

    /// Reads the metadata. An empty folder founds a cluster or joins one, however long it must wait for that.
    /// Where other nodes are listed, one whose metadata is damaged joins again.
    /// `cluster_id` is what the folder, or the configuration, says.
    pub fn enter(
        self: &Rc<Self>,
        storage: Storage,
        cluster_id: Option<String>,
        arrivals: Arrivals,
    ) -> LocalBoxFuture<'_, Result<Controller, EnterError>> {
        Box::pin(self.enter_unboxed(storage, cluster_id, arrivals))
    }

    async fn enter_unboxed(
        self: &Rc<Self>,
        storage: Storage,
        cluster_id: Option<String>,
        arrivals: Arrivals,
    ) -> Result<Controller, EnterError> {
        let config = &self.own.config;
        self.own.progress.begin("reading the metadata", 0);
        let defaults = BrokerDefaults::from(&**config);
        let interval = config.metadata_snapshot_interval_bytes;
        let opened = MetadataStore::open(storage.clone(), self.member(), defaults, interval).await;
        let damage = opened.as_ref().err().and_then(MetadataError::damage);
        let opened = match damage.filter(|_| config.cluster_nodes.len() > 1) {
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
        spawn(Rc::clone(self).answer_peers(arrivals)).detach();

        // Unless `cluster.id` is set it names no cluster, so that nodes of any answer it.
        let asking = Peers::new(config);
        let store = match opened {
            Opened::Store(store) => {
                witness::show(|| Sight::Opened(store.image()));
                let asked = self.ask_others(&asking).await;
                self.check_neighbours(&asking, &store, &asked).await?;
                match self.outdated_sole_voter(&asking, &store, asked).await {
                    None => *store,
                    Some(reason) => {
                        let cluster_id = Some(store.cluster_id().to_owned());
                        store.close().await?;
                        let empty = self.replacement(&storage, &reason);
                        self.form(&asking, empty, cluster_id).await?
                    }
                }
            }
            Opened::Empty(empty) => self.form(&asking, *empty, cluster_id).await?,
        };
        self.take_part(store, asking).await
    }

    async fn take_part(
        self: &Rc<Self>,
        store: MetadataStore,
        asking: Rc<Peers>,
    ) -> Result<Controller, EnterError> {
        let config = &self.own.config;
        self.cluster_id.replace(Some(store.cluster_id().to_owned()));
        self.peers.set_cluster_id(store.cluster_id());
        let mut options =
            QuorumOptions::beside_snapshots_every(config.metadata_snapshot_interval_bytes);
        if self.opened.borrow().is_some() {
            options.restart_timeout = config.controller_quorum_restart_timeout;
        }
        let quorum = Quorum::start(store, Rc::clone(&self.peers), options).await?;
        let controller = Controller::start(Rc::clone(&self.own), Rc::clone(&self.peers), quorum);
        if config.cluster_nodes.len() > 1 {
            controller.keep(Rc::clone(self).watch_neighbours(asking, controller.clone()));
        }
        self.controller.replace(Some(controller.clone()));
        self.is_forming.set(false);
        self.has_entered.set();
        Ok(controller)
    }

    fn member(&self) -> Member {
        Member {
            broker: self.own.config.broker_id,
            directory: self.own.directory,
            wants_vote: true,
        }
    }

    fn identity(&self) -> Identity {
        let controller = self.controller();
        let controller = controller.as_ref();
        let committed = match controller {
            Some(controller) => controller.quorum.committed(),
            None => self.opened.borrow().as_ref().and_then(|it| it.id),
        };
        Identity {
            broker: self.own.config.broker_id,
            directory: self.own.directory,
            incarnation: self.own.incarnation,
            may_vote: self.own.config.is_controller(),
            nodes: self.own.config.cluster_nodes.clone(),
            features: FeatureLevels::OWN,
            cluster: self.cluster_id.borrow().clone().map(|id| Belonging {
                id,
                members: controller.map_or(0, |it| it.quorum.members().nodes.len()),
                recoveries: controller.map_or(0, |it| it.quorum.node().recoveries()),
                committed: committed.map_or(0, |id| id.index),
                controller: controller.and_then(|it| {
                    let active = it.active()?;
                    Some((active, it.address_of(active)?))
                }),
            }),
        }
    }

    async fn form(
        &self,
        asking: &Peers,
        mut empty: EmptyStore,
        cluster_id: Option<String>,
    ) -> Result<MetadataStore, EnterError> {
        self.is_forming.set(true);
        let wanted = empty.former_cluster().map(str::to_owned).or(cluster_id);
        let (mut waiting, first_id) = (Waiting::new(&self.own), empty.directory());
        loop {
            let listed = self.own.config.cluster_nodes.address(self.member().broker);
            self.refuse_twin(asking, listed).await?;
            let (me, asked) = (self.identity(), self.ask_others(asking).await);
            let step = match empty.is_replacement() {
                true => next_step_to_rejoin(wanted.as_deref(), &asked),
                false => next_step(&me, wanted.as_deref(), &asked),
            };
            match step {
                Step::Found => {
                    let id = wanted.unwrap_or_else(|| random_id().to_string());
                    let others = asked.iter().filter_map(|it| it.answer.as_ref().ok());
                    let level = others.fold(me.features.highest, |level, it| {
                        level.min(it.features.highest)
                    });
                    return Ok(empty.found(&id, level).await?);
                }
                Step::Join {
                    cluster_id,
                    controller: (controller, address),
                } => {
                    let join = Join {
                        cluster_id,
                        member: Member {
                            directory: empty.directory(),
                            wants_vote: wants_vote(&me, &asked),
                            ..self.member()
                        },
                        folder: self.own.directory,
                        features: me.features,
                        address: self.own.address.clone(),
                    };
                    match asking
                        .call_at(Some(controller), &address, &join, JOIN_TIMEOUT)
                        .await
                    {
                        Ok(Ok(node)) => return Ok(empty.join(&join.cluster_id, node).await?),
                        // The folder may have been a member, and have nothing left that says so.
                        Ok(Err(error))
                            if error.code() == ErrorCode::InvalidRequest
                                && empty.directory() == first_id =>
                        {
                            tracing::warn!(
                                "asking to join as a new node, for the controller says: {error}"
                            );
                            empty.draw_directory();
                        }
                        Ok(Err(error)) => waiting.after(error).await?,
                        Err(error) => {
                            let words =
                                format!("waiting for the controller at {address} ({error})");
                            waiting.pause(words).await;
                        }
                    }
                }
                Step::Wait(words) => waiting.pause(words).await,
                Step::Refuse(words) => return Err(EnterError::Refused(words)),
            }
        }
    }

    /// Before a folder that is a member's takes part: a copy of it would vote a second time, and the folder of a
    /// broker that ran alone would stand beside the cluster that it was meant to join.
    async fn check_neighbours(
        &self,
        asking: &Peers,
        store: &MetadataStore,
        asked: &[Asked],
    ) -> Result<(), EnterError> {
        let me = self.member().broker;
        let listed = self.own.config.cluster_nodes.address(me);
        refuse_if_recovered(store, asked)?;
        if store.state().members.nodes.len() != 1 {
            let image = store.image();
            let registered = image.brokers.get(&me).map(|it| it.peer_address());
            let before = registered.as_ref().filter(|it| Some(*it) != listed);
            self.refuse_twin(asking, before).await?;
            return self.refuse_twin(asking, listed).await;
        }
        match other_cluster(store.cluster_id(), asked) {
            Some((members, words)) if members > 1 => Err(EnterError::Refused(words)),
            _ => Ok(()),
        }
    }

    /// For as long as none of the listed nodes has joined this one: they may have been down at its start, and belong
    /// together without it.
    async fn watch_neighbours(self: Rc<Self>, asking: Rc<Peers>, controller: Controller) {
        while controller.quorum.members().nodes.len() == 1 {
            let asked = self.ask_others(&asking).await;
            let other =
                other_cluster(&controller.image().cluster_id, &asked).map(|(_, words)| words);
            if controller.other_cluster.replace(other.clone()) != other
                && let Some(words) = other
            {
                tracing::error!("{words}");
            }
            sleep(NEIGHBOURS_INTERVAL).await;
        }
        controller.other_cluster.take();
    }

    /// Fails if another process answers there under this one's id.
    async fn refuse_twin(
        &self,
        asking: &Peers,
        address: Option<&ListenAddress>,
    ) -> Result<(), EnterError> {
        let Some(address) = address else {
            return Ok(());
        };
        let me = self.member().broker;
        match identify(asking, address).await {
            Ok(there) if there.broker == me && there.incarnation != self.own.incarnation => {
                Err(EnterError::Refused(id_in_use(me, address).to_string()))
            }
            _ => Ok(()),
        }
    }

    /// Each by its name: an answer says where to dial next, so it must be that node's own.
    async fn ask_others(&self, asking: &Peers) -> Vec<Asked> {
        let nodes = self.own.config.cluster_nodes.iter();
        let others = nodes.filter(|(broker, _)| *broker != self.member().broker);
        let asked = others.map(async |(broker, address)| Asked {
            broker,
            address: address.clone(),
            answer: asking
                .call_at(Some(broker), address, &Identify {}, IDENTIFY_TIMEOUT)
                .await
                .map_err(|error| match error {
                    LinkError::Refused(_) => "connection refused".to_owned(),
                    error => error.to_string(),
                }),
        });
        join_all(asked).await
    }

    async fn answer_peers(self: Rc<Self>, mut arrivals: Arrivals) {
        while let Some(incoming) = arrivals.next().await {
            let node = Rc::clone(&self);
            let served = async move {
                // The look itself closes a connection there. Were that a reason to look, two nodes would never stop.
                let has_beaten = Cell::new(false);
                let answer = |request: Request| {
                    let beats = [Heartbeat::KIND, AskingHeartbeat::KIND].contains(&request.kind);
                    has_beaten.set(has_beaten.get() || beats);
                    Rc::clone(&node).answer(request)
                };
                let whose = corelog_peer::serve(Rc::clone(&node.peers), incoming, answer).await;
                if let (Some(broker), Some(controller)) = (whose, node.controller())
                    && has_beaten.get()
                {
                    controller.look_for(broker).await;
                }
            };
            spawn(served).detach();
        }
    }

    async fn answer(self: Rc<Self>, request: Request) -> Reply {
        if request.kind == Identify::KIND {
            return request.answer::<Identify>(async |_| self.identity()).await;
        }
        if self.is_forming.get() && Quorum::is_election(request.kind) {
            return Quorum::answer_without_log(request).await;
        }
        // The controller calls a node that it has admitted before that has written its number down.
        if !self.has_entered.is_set() {
            let _ = timeout(ENTER_PATIENCE, self.has_entered.wait()).await;
        }
        match self.controller() {
            Some(controller) => controller.answer(request).await,
            None => request.too_early("this node is no member of the cluster yet"),
        }
    }
}

/// Old voters that start beside the cluster which was recovered without them would be a second one.
fn refuse_if_recovered(store: &MetadataStore, asked: &[Asked]) -> Result<(), EnterError> {
    let is_later =
        |it: &Belonging| it.id == store.cluster_id() && it.recoveries > store.node().recoveries();
    for Asked { broker, answer, .. } in asked {
        let cluster = answer.as_ref().ok().and_then(|it| it.cluster.as_ref());
        if cluster.is_some_and(is_later) {
            return Err(EnterError::Refused(format!(
                "the cluster was recovered without this node, as node {broker} says: run `corelog cluster recover \
                 --join` on this data folder, which keeps its partitions, and start again"
            )));
        }
    }
    Ok(())
}

/// Of the largest cluster other than `own` that a listed node belongs to: its members, and what to do.
fn other_cluster(own: &str, asked: &[Asked]) -> Option<(usize, String)> {
    let clusters = asked
        .iter()
        .filter_map(|it| Some((it.broker, it.answer.as_ref().ok()?.cluster.as_ref()?)));
    let (broker, other) = clusters
        .filter(|(_, it)| it.id != own)
        .max_by_key(|(_, it)| it.members)?;
    let words = format!(
        "node {broker} belongs to cluster `{}`, and this data folder to cluster `{own}`: two clusters cannot \
         become one. Start the node that is to join with an empty data folder",
        other.id
    );
    Some((other.members, words))
}

/// Asks whoever is there.
pub(super) async fn identify(peers: &Peers, at: &ListenAddress) -> Result<Identity, LinkError> {
    peers
        .call_at(None, at, &Identify {}, IDENTIFY_TIMEOUT)
        .await
}

pub(super) fn id_in_use(id: BrokerId, by: &ListenAddress) -> ControllerError {
    let address = by.to_string();
    RegistrationError::IdInUse { id, address }.into()
}

/// A start that waits for others, and says why.
pub(super) struct Waiting<'a> {
    own: &'a Own,
    told: String,
    in_use_since: Option<Instant>,
}

impl<'a> Waiting<'a> {
    pub(super) fn new(own: &'a Own) -> Self {
        Self {
            own,
            told: String::new(),
            in_use_since: None,
        }
    }

    /// Pauses after an answer that may be another one next time, and fails after any other.
    pub(super) async fn after(&mut self, error: ControllerError) -> Result<(), EnterError> {
        let is_final = match &error {
            // Whoever had the id may have died a moment ago.
            ControllerError::Refused {
                code: ErrorCode::DuplicateBrokerRegistration,
                ..
            } => {
                let since = *self.in_use_since.get_or_insert_with(now);
                since.elapsed() > self.own.config.broker_session_timeout * 2
            }
            ControllerError::Refused { code, .. } => !code.is_retriable(),
            _ => false,
        };
        if is_final {
            return Err(EnterError::Refused(error.to_string()));
        }
        self.pause(error.to_string()).await;
        Ok(())
    }

    pub(super) async fn pause(&mut self, words: String) {
        self.tell(words);
        sleep(PAUSE).await;
    }

    pub(super) fn tell(&mut self, words: String) {
        if words != self.told {
            tracing::info!("{words}");
            self.own.progress.wait(words.clone());
            self.told = words;
        }
    }
}
