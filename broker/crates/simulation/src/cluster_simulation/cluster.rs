//! The simulated cluster. Each machine has a service manager that restarts its broker when it
//! exits.

use std::cell::{Cell, OnceCell, Ref, RefCell, RefMut};
use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use corelog_metadata::{DirectoryId, Incarnation, MetadataImage, PartitionImage};
use corelog_replica::observer::ObservedEvent as ReplicaEvent;
use corelog_runtime::sim::{Machine, World, unmetered};
use corelog_runtime::{Event, Notify, spawn};
use corelog_server::broker::shard_thread::ShardHooks;
use corelog_shard::Router;

use super::clients::client::ConnectionPool;
use super::consumers::LeaderOffsets;
use super::event_log::EventLog;
use super::following::relay;
use super::load::Load;
use super::model::{ExitKind, Model, PartitionId};
use super::overrides::{Hooks, Overrides};
use super::plan::{Node, PORT, Plan, id_of, node_of};
use super::process::Process;
use super::random::{once_in, pause, pick};
use super::shard_moves::{self, ShardMoves};
use super::store_setup::StoreSetup;
use crate::observer::{self, ObservedEvent};

const FAILED_STARTS_MAX: u32 = 5;

pub(super) struct Cluster {
    pub(super) world: World,
    pub(super) plan: Plan,
    pub(super) servers: Vec<Server>,
    /// Set where progress and memory are checked.
    pub(super) load: Cell<Option<Load>>,
    /// Applied to every process that starts from now on.
    pub(super) overrides: Cell<Option<Overrides>>,
    /// Enables [`Self::should_inject_fault`].
    pub(super) has_client_faults: Cell<bool>,
    /// Whether the relays have stopped flipping bits.
    pub(super) are_relays_healed: Rc<Cell<bool>>,
    pub(super) shard_moves: ShardMoves,
    /// Set before the first start, where topics are [tiered](super::tiered).
    pub(super) store: OnceCell<StoreSetup>,
    model: RefCell<Model>,
    leader_offsets: RefCell<LeaderOffsets>,
    pub(super) event_log: EventLog,
    /// The connection pools of all clients.
    pub(super) idle_connections: RefCell<Vec<Weak<ConnectionPool>>>,
    fault: RefCell<Option<String>>,
    has_failed: Event,
    /// The node that emitted the latest notable event, and the waiters for the next.
    last_seen: Cell<Node>,
    seen: Notify,
}

pub(super) struct Server {
    pub(super) machine: Machine,
    pub(super) shards: Cell<u16>,
    /// False before the node joins and after it leaves.
    pub(super) is_in_service: Cell<bool>,
    /// The node never returns, and no operator replaces its replicas.
    pub(super) is_abandoned: Cell<bool>,
    /// The broker is allowed to fail, because its disk is faulty or was replaced.
    pub(super) may_fail: Cell<bool>,
    /// The disk has failed, and a power loss is scheduled.
    pub(super) will_lose_power: Cell<bool>,
    pub(super) directory: Cell<DirectoryId>,
    /// The cluster id in `meta.properties`. Tracked only in corruption scenarios, where `metadata`
    /// can be lost on its own.
    pub(super) cluster_id: RefCell<Option<String>>,
    /// Failures since the last successful startup.
    pub(super) failed_starts: Cell<u32>,
    /// The shutdown signal of the running process.
    stop: RefCell<Option<Rc<Event>>>,
    hooks: RefCell<Weak<Hooks>>,
    started: Notify,
}

impl Cluster {
    pub(super) fn new(world: World, plan: Plan, event_log: EventLog) -> Rc<Self> {
        let server = |node| Server {
            machine: world.add_machine(),
            shards: Cell::new(0),
            is_in_service: Cell::new(node == 0 || !plan.grows && node < plan.founders),
            is_abandoned: Cell::new(false),
            may_fail: Cell::new(false),
            will_lose_power: Cell::new(false),
            directory: Cell::new(DirectoryId::draw()),
            cluster_id: RefCell::new(None),
            failed_starts: Cell::new(0),
            stop: RefCell::new(None),
            hooks: RefCell::default(),
            started: Notify::new(),
        };
        let mut model = Model::default();
        model.records.are_moves_planned = plan.is_planned_only;
        model.metadata.drops_old_images = plan.checks_progress;
        Rc::new(Self {
            servers: (0..plan.nodes).map(server).collect(),
            model: RefCell::new(model),
            leader_offsets: RefCell::default(),
            store: OnceCell::new(),
            load: Cell::new(None),
            overrides: Cell::new(None),
            has_client_faults: Cell::new(false),
            are_relays_healed: Rc::default(),
            shard_moves: ShardMoves::default(),
            world,
            plan,
            event_log,
            idle_connections: RefCell::default(),
            fault: RefCell::default(),
            has_failed: Event::new(),
            last_seen: Cell::new(0),
            seen: Notify::new(),
        })
    }

    pub(super) fn model(&self) -> RefMut<'_, Model> {
        self.model.borrow_mut()
    }

    /// Empty unless the plan has consumers.
    pub(super) fn leader_offsets(&self) -> Ref<'_, LeaderOffsets> {
        self.leader_offsets.borrow()
    }

    pub(super) fn machine(&self, node: Node) -> &Machine {
        &self.servers[node].machine
    }

    pub(super) fn address(&self, node: Node) -> SocketAddr {
        SocketAddr::new(self.machine(node).address(), PORT)
    }

    /// The nodes in service.
    pub(super) fn nodes(&self) -> impl Iterator<Item = Node> {
        (0..self.plan.nodes).filter(|node| self.servers[*node].is_in_service.get())
    }

    pub(super) fn brokers(&self) -> impl Iterator<Item = Node> {
        (self.nodes()).filter(|node| !self.plan.dedicated.contains(node))
    }

    pub(super) fn is_running(&self, node: Node) -> bool {
        self.servers[node].stop.borrow().is_some()
    }

    /// Whether the node has started, and was not asked to stop.
    pub(super) fn serves(&self, node: Node) -> bool {
        let stop = self.servers[node].stop.borrow();
        stop.as_ref().is_some_and(|it| !it.is_set()) && self.model().process_runs.serves(node)
    }

    pub(super) fn have_all_started(&self) -> bool {
        self.nodes()
            .all(|node| self.model().process_runs.serves(node))
    }

    /// Waits until the node serves, and returns a random shard's router. It needs [`Overrides`].
    /// Only a task on the node's machine may use or keep the router.
    pub(super) async fn router(&self, node: Node) -> Router {
        let server = &self.servers[node];
        loop {
            let is_serving = self.model().process_runs.serves(node);
            let hooks = server.hooks.borrow().upgrade();
            if let Some(hooks) = hooks.filter(|_| is_serving) {
                return hooks.any_router();
            }
            server.started.notified().await;
        }
    }

    /// The sum of a counter or gauge over a running node's shards. It needs [`Overrides`].
    pub(super) fn metric(&self, node: Node, name: &str) -> u64 {
        let hooks = self.servers[node].hooks.borrow().upgrade().unwrap();
        self.machine(node).enter(|| hooks.metric(name))
    }

    /// Whether a client misbehaves now: once in `times`, while client faults are enabled.
    pub(super) fn should_inject_fault(&self, times: u64) -> bool {
        self.has_client_faults.get() && once_in(times)
    }

    /// The newest that any node has applied. The cluster must have formed.
    pub(super) fn image(&self) -> Arc<MetadataImage> {
        self.model().metadata.newest().unwrap()
    }

    /// Empty if the topic does not exist.
    pub(super) fn partitions_of(&self, name: &str) -> Vec<PartitionId> {
        let image = self.image();
        let topic = image.topic(name).into_iter();
        let partitions =
            topic.flat_map(|it| it.indexed_partitions().map(|(index, _)| (it.id, index)));
        partitions.collect()
    }

    pub(super) fn leader(&self, partition_id: PartitionId) -> Option<Node> {
        self.state(partition_id)?.leader.map(node_of)
    }

    /// Finds a warning or an error of the node that contains `words`.
    pub(super) fn find_logged(&self, node: Node, words: &str) -> Option<String> {
        self.event_log.find(self.machine(node).address(), words)
    }

    /// The partition's state in the newest image.
    pub(super) fn state(&self, (topic, index): PartitionId) -> Option<PartitionImage> {
        let image = self.model().metadata.newest()?;
        Some(image.partition(topic, index)?.1.clone())
    }

    /// Starts the node's process, unless it is running or out of service.
    pub(super) fn start(self: &Rc<Self>, node: Node) {
        let server = &self.servers[node];
        if self.is_running(node) || !server.is_in_service.get() {
            return;
        }
        let stop = Rc::new(Event::new());
        server.stop.replace(Some(Rc::clone(&stop)));
        let incarnation = Incarnation::draw();
        self.model().process_runs.begin(node, incarnation);
        let shards = pick(self.plan.shard_counts);
        server.shards.set(shards);
        server.machine.reset_heap_meter();
        self.log_event(node, format_args!("starts with {shards} shards"));
        let list = self.list_of(node);
        let mut config = self.plan.config(node, server.machine.address(), &list);
        let hooks = self.overrides.get().map(|it| it.apply(self, &mut config));
        server
            .hooks
            .replace(hooks.as_ref().map_or_else(Weak::new, Rc::downgrade));
        let remote_store = self.store.get().map(|it| it.open(node, &mut config));
        let process = Process {
            remote_store,
            machine: server.machine.clone(),
            config,
            hooks: shard_moves::add_hooks(self, hooks.map(|it| it as Rc<dyn ShardHooks>)),
            shards,
            incarnation,
            directory: server.directory.get(),
            cluster_id: match list.is_empty() {
                true => Some("of-a-single-broker".to_owned()),
                false => server.cluster_id.borrow().clone(),
            },
        };
        if self.plan.has_relays {
            let is_healed = Rc::clone(&self.are_relays_healed);
            server
                .machine
                .spawn(relay::run(server.machine.address(), is_healed));
        }
        let cluster = Rc::clone(self);
        let process = async move { process.run(|| cluster.has_started(node), &stop).await };
        let process = server.machine.run(process);
        let (cluster, process_run) = (Rc::clone(self), self.model().process_runs.now(node));
        spawn(async move {
            let Some(result) = process.await else { return };
            if cluster.is_running(node) && cluster.model().process_runs.now(node) == process_run {
                cluster.has_ended(node, result);
                pause(1..500).await;
                if !cluster.has_given_up_on(node) {
                    cluster.start(node);
                }
            }
        })
        .detach();
    }

    /// Starts a node that is out of service.
    pub(super) fn put_in_service(self: &Rc<Self>, node: Node) {
        self.servers[node].is_in_service.set(true);
        self.start(node);
    }

    /// The node's `cluster.nodes`. A broker that began standalone may leave it empty after others
    /// have joined.
    fn list_of(&self, node: Node) -> Vec<IpAddr> {
        let is_joined = self.model().metadata.voters().len() > 1;
        let was_single = self.plan.grows && node == 0 && !self.model().metadata.is_given_up(node);
        if self.plan.nodes == 1 || was_single && (!is_joined || once_in(2)) {
            return Vec::new();
        }
        let listed = self.servers.iter().take(self.plan.founders.max(node + 1));
        listed.map(|it| it.machine.address()).collect()
    }

    fn has_started(&self, node: Node) {
        self.log_event(node, "serves");
        self.model().process_runs.has_started(node);
        self.model().count("starts");
        let (server, image) = (&self.servers[node], self.model().metadata.newest());
        if server.will_lose_power.get() {
            let last_runs = server.machine.disk().contents(Path::new("last_runs"));
            let last_runs = last_runs.unwrap_or_default();
            self.model().process_runs.read_last_runs(node, &last_runs);
        }
        server.failed_starts.set(0);
        server.started.notify_waiters();
        if let Some(image) = image.filter(|_| self.plan.bad_disks > 0) {
            server
                .cluster_id
                .replace(Some(image.cluster_id.to_string()));
        }
    }

    /// Whether restarts have been abandoned, because the disk is corrupted and startup keeps
    /// failing.
    pub(super) fn has_given_up_on(&self, node: Node) -> bool {
        self.model().bad_disks.is_corrupted(node)
            && self.servers[node].failed_starts.get() >= FAILED_STARTS_MAX
    }

    fn has_ended(&self, node: Node, result: Result<(), String>) {
        match result {
            Ok(()) => self.end(node, ExitKind::Stop),
            Err(error) => {
                self.log_event(node, format_args!("fails: {error}"));
                let server = &self.servers[node];
                server.failed_starts.set(server.failed_starts.get() + 1);
                let needs_an_operator = self.has_given_up_on(node) && self.plan.bad_disks < 2;
                if !server.may_fail.get() || needs_an_operator {
                    self.fail(format!("node {} has failed: {error}", id_of(node)));
                }
                self.end(node, ExitKind::Kill);
            }
        }
    }

    /// SIGTERM. The service manager starts it again.
    pub(super) fn ask_to_stop(&self, node: Node) {
        if let Some(stop) = &*self.servers[node].stop.borrow() {
            self.log_event(node, "is asked to stop");
            stop.set();
        }
    }

    /// Closes all clients' idle connections to the node. Its shutdown would otherwise wait two
    /// seconds for them.
    pub(super) fn close_idle_connections(&self, node: Node) {
        for idle_connections in self
            .idle_connections
            .borrow()
            .iter()
            .filter_map(Weak::upgrade)
        {
            idle_connections.borrow_mut().remove(&node);
        }
    }

    /// Terminates the node's process. It stays down until started.
    pub(super) fn end(&self, node: Node, exit_kind: ExitKind) {
        let server = &self.servers[node];
        let (message, counted) = match exit_kind {
            ExitKind::Stop => ("has stopped", "clean stops"),
            ExitKind::Kill => ("is killed", "kills"),
            ExitKind::PowerCut => ("loses power", "power cuts"),
        };
        self.check_memory(node);
        self.log_event(node, message);
        self.model().count(counted);
        self.model().end(node, exit_kind);
        self.leader_offsets.borrow_mut().forget(node);
        if exit_kind == ExitKind::Kill && server.will_lose_power.get() {
            self.model().process_runs.is_killed_on_a_failing_disk(node);
        }
        server.stop.take();
        match exit_kind {
            ExitKind::Stop | ExitKind::Kill => server.machine.kill(),
            ExitKind::PowerCut => server.machine.cut_power(),
        }
    }

    /// Fails if the heap of the node's current process has ever exceeded its budget.
    pub(super) fn check_memory(&self, node: Node) {
        let Some(load) = self.load.get() else { return };
        let server = &self.servers[node];
        let peak = server.machine.peak_heap_bytes();
        assert!(peak > 0, "the global allocator measures the heap");
        let budget = load.memory_budget(&self.plan, server.shards.get().into());
        self.log_event(node, format_args!("has used {peak} of {budget} bytes"));
        if peak > budget {
            let broker = id_of(node);
            self.fail(format!(
                "broker {broker} exceeds its memory budget: {peak} of {budget} bytes"
            ));
        }
    }

    /// Passes the events of all crates to the model, until the result is dropped.
    pub(super) fn watch(self: &Rc<Self>) -> impl Sized + use<> {
        let cluster = Rc::clone(self);
        observer::watch(move |event| unmetered(|| cluster.observe(event)))
    }

    /// Passes an event from the current machine to the model.
    pub(super) fn observe(&self, event: ObservedEvent) {
        let (_, address) = World::here().unwrap();
        let is_here = |it: &Server| it.machine.address() == address;
        let node = self.servers.iter().position(is_here).unwrap();
        if let ObservedEvent::Replica(event) = &event {
            self.observe_offsets(node, event);
        }
        if let ObservedEvent::Shard(event) = &event {
            self.shard_moves.observe(node, event);
        }
        let checked = self.model().observe(node, event);
        if checked == Ok(true) {
            self.last_seen.set(node);
            self.seen.notify_waiters();
        }
        self.check(checked.map(drop));
    }

    pub(super) fn observe_offsets(&self, node: Node, event: &ReplicaEvent) {
        if self.plan.has_consumers {
            self.leader_offsets
                .borrow_mut()
                .observe(node, event, self.world.age());
        }
    }

    /// Waits for the next node to apply an image or take on a role, which is when faults do most
    /// harm.
    pub(super) async fn next_state_change(&self) -> Node {
        self.seen.notified().await;
        self.last_seen.get()
    }

    pub(super) fn log_event(&self, node: Node, what: impl Display) {
        self.note(format_args!("node {} {what}", id_of(node)));
    }

    pub(super) fn note(&self, what: impl Display) {
        tracing::info!("{what}");
        self.event_log.note(what);
    }

    /// Runs a model check, and fails the run on a violation.
    pub(super) fn verify(&self, check: impl FnOnce(&mut Model) -> Result<(), String>) {
        let checked = check(&mut self.model());
        self.check(checked);
    }

    pub(super) fn check(&self, checked: Result<(), String>) {
        checked.unwrap_or_else(|fault| self.fail(fault));
    }

    /// Fails the run. Only the first violation is kept.
    pub(super) fn fail(&self, fault: String) {
        if !self.has_failed.is_set() {
            self.note("the violation is detected");
            let (plan, event_log) = (&self.plan, self.event_log.text());
            self.fault
                .replace(Some(format!("{fault}\n{plan:?}\n{event_log}")));
            self.has_failed.set();
        }
    }

    pub(super) async fn failed(&self) {
        self.has_failed.wait().await;
    }

    pub(super) fn fault(&self) -> Option<String> {
        self.fault.borrow().clone()
    }
}
