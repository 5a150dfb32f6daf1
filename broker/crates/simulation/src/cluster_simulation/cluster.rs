//! The machines of one story, each with a service manager that starts its broker again when it has ended.

use std::cell::{Cell, RefCell, RefMut};
use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::rc::{Rc, Weak};

use corelog_metadata::{DirectoryId, Incarnation, PartitionImage};
use corelog_runtime::sim::{Machine, World};
use corelog_runtime::{Event, Notify, spawn};

use super::chance::{once_in, pause, pick};
use super::clients::client::Wires;
use super::diary::Diary;
use super::model::{Ending, Model, Place};
use super::plan::{Node, PORT, Plan, id_of};
use super::process::Process;
use crate::witness::Sight;

const FAILED_STARTS_MAX: u32 = 5;

pub(super) struct Cluster {
    pub(super) world: World,
    pub(super) plan: Plan,
    pub(super) servers: Vec<Server>,
    model: RefCell<Model>,
    pub(super) diary: Diary,
    /// Those of all clients.
    pub(super) wires: RefCell<Vec<Weak<Wires>>>,
    fault: RefCell<Option<String>>,
    has_failed: Event,
    /// The node of which something was seen last, and who waits for the next.
    last_seen: Cell<Node>,
    seen: Notify,
}

pub(super) struct Server {
    pub(super) machine: Machine,
    /// Not before it has joined the story, and not after it has left it.
    pub(super) is_in_service: Cell<bool>,
    /// It has a reason not to start, or to end: a disk that fails, or that is not the one the cluster knows.
    pub(super) may_fail: Cell<bool>,
    /// Its disk has failed, and the plug is yet to be pulled.
    pub(super) will_lose_power: Cell<bool>,
    pub(super) directory: Cell<DirectoryId>,
    /// What its `meta.properties` says. Only stories with bad disks keep it, since only they lose `metadata` alone.
    pub(super) cluster_id: RefCell<Option<String>>,
    /// Starts that have failed since it last served.
    pub(super) failed_starts: Cell<u32>,
    /// While its process runs: what asks it to stop.
    stop: RefCell<Option<Rc<Event>>>,
}

impl Cluster {
    pub(super) fn new(world: World, plan: Plan, diary: Diary) -> Rc<Self> {
        let server = |node| Server {
            machine: world.add_machine(),
            is_in_service: Cell::new(node == 0 || !plan.grows),
            may_fail: Cell::new(false),
            will_lose_power: Cell::new(false),
            directory: Cell::new(DirectoryId::draw()),
            cluster_id: RefCell::new(None),
            failed_starts: Cell::new(0),
            stop: RefCell::new(None),
        };
        let mut model = Model::default();
        model.records.are_moves_planned = plan.is_gentle;
        Rc::new(Self {
            servers: (0..plan.nodes).map(server).collect(),
            model: RefCell::new(model),
            world,
            plan,
            diary,
            wires: RefCell::default(),
            fault: RefCell::default(),
            has_failed: Event::new(),
            last_seen: Cell::new(0),
            seen: Notify::new(),
        })
    }

    pub(super) fn model(&self) -> RefMut<'_, Model> {
        self.model.borrow_mut()
    }

    pub(super) fn machine(&self, node: Node) -> &Machine {
        &self.servers[node].machine
    }

    pub(super) fn address(&self, node: Node) -> SocketAddr {
        SocketAddr::new(self.machine(node).address(), PORT)
    }

    /// Those in service.
    pub(super) fn nodes(&self) -> impl Iterator<Item = Node> {
        (0..self.plan.nodes).filter(|node| self.servers[*node].is_in_service.get())
    }

    pub(super) fn brokers(&self) -> impl Iterator<Item = Node> {
        (self.nodes()).filter(|node| !self.plan.dedicated.contains(node))
    }

    pub(super) fn is_running(&self, node: Node) -> bool {
        self.servers[node].stop.borrow().is_some()
    }

    pub(super) fn have_all_started(&self) -> bool {
        self.nodes().all(|node| self.model().lives.serves(node))
    }

    /// As the newest image has it.
    pub(super) fn state(&self, (topic, index): Place) -> Option<PartitionImage> {
        let image = self.model().metadata.newest()?;
        Some(image.partition(topic, index)?.1.clone())
    }

    /// Starts its process, unless that runs.
    pub(super) fn start(self: &Rc<Self>, node: Node) {
        let server = &self.servers[node];
        if self.is_running(node) || !server.is_in_service.get() {
            return;
        }
        let stop = Rc::new(Event::new());
        server.stop.replace(Some(Rc::clone(&stop)));
        let incarnation = Incarnation::draw();
        self.model().lives.begin(node, incarnation);
        let shards = pick(&[1, 1, 2]);
        self.tell(node, format_args!("starts with {shards} shards"));
        let list = self.list_of(node);
        let process = Process {
            machine: server.machine.clone(),
            config: self.plan.config(node, server.machine.address(), &list),
            shards,
            incarnation,
            directory: server.directory.get(),
            cluster_id: match list.is_empty() {
                true => Some("of-a-single-broker".to_owned()),
                false => server.cluster_id.borrow().clone(),
            },
        };
        let cluster = Rc::clone(self);
        let process = async move { process.run(|| cluster.has_started(node), &stop).await };
        let process = server.machine.run(process);
        let (cluster, life) = (Rc::clone(self), self.model().lives.now(node));
        spawn(async move {
            let Some(result) = process.await else { return };
            if cluster.is_running(node) && cluster.model().lives.now(node) == life {
                cluster.has_ended(node, result);
                pause(1..500).await;
                if !cluster.has_given_up_on(node) {
                    cluster.start(node);
                }
            }
        })
        .detach();
    }

    /// Its `cluster.nodes`. A broker that others have joined may do without.
    fn list_of(&self, node: Node) -> Vec<IpAddr> {
        let is_joined = self.model().metadata.voters().len() > 1;
        let was_single = self.plan.grows && node == 0 && !self.model().metadata.is_given_up(node);
        if self.plan.nodes == 1 || was_single && (!is_joined || once_in(2)) {
            return Vec::new();
        }
        self.servers.iter().map(|it| it.machine.address()).collect()
    }

    fn has_started(&self, node: Node) {
        self.tell(node, "serves");
        self.model().lives.has_started(node);
        self.model().count("starts");
        let (server, image) = (&self.servers[node], self.model().metadata.newest());
        server.failed_starts.set(0);
        if let Some(image) = image.filter(|_| self.plan.bad_disks > 0) {
            server
                .cluster_id
                .replace(Some(image.cluster_id.to_string()));
        }
    }

    /// Its service manager does not start it again: its disk has lied, and start after start fails.
    pub(super) fn has_given_up_on(&self, node: Node) -> bool {
        self.model().bad_disks.has_lied(node)
            && self.servers[node].failed_starts.get() >= FAILED_STARTS_MAX
    }

    fn has_ended(&self, node: Node, result: Result<(), String>) {
        match result {
            Ok(()) => self.end(node, Ending::Stop),
            Err(error) => {
                self.tell(node, format_args!("fails: {error}"));
                let server = &self.servers[node];
                server.failed_starts.set(server.failed_starts.get() + 1);
                let needs_an_operator = self.has_given_up_on(node) && self.plan.bad_disks < 2;
                if !server.may_fail.get() || needs_an_operator {
                    self.fail(format!("node {} has failed: {error}", id_of(node)));
                }
                self.end(node, Ending::Kill);
            }
        }
    }

    /// SIGTERM. The service manager starts it again.
    pub(super) fn ask_to_stop(&self, node: Node) {
        if let Some(stop) = &*self.servers[node].stop.borrow() {
            self.tell(node, "is asked to stop");
            stop.set();
        }
    }

    /// Clients close their idle connections to it. A broker that stops waits two seconds for that.
    pub(super) fn hang_up(&self, node: Node) {
        for wires in self.wires.borrow().iter().filter_map(Weak::upgrade) {
            wires.borrow_mut().remove(&node);
        }
    }

    /// Ends all that runs there. It stays down until it is started.
    pub(super) fn end(&self, node: Node, ending: Ending) {
        let server = &self.servers[node];
        let (told, counted) = match ending {
            Ending::Stop => ("has stopped", "clean stops"),
            Ending::Kill => ("is killed", "kills"),
            Ending::PowerCut => ("loses power", "power cuts"),
        };
        self.tell(node, told);
        self.model().count(counted);
        self.model().end(node, ending);
        if ending == Ending::Kill && server.will_lose_power.get() {
            self.model().lives.is_killed_on_a_failing_disk(node);
        }
        server.stop.take();
        match ending {
            Ending::Stop | Ending::Kill => server.machine.kill(),
            Ending::PowerCut => server.machine.cut_power(),
        }
    }

    /// A node shows something of itself.
    pub(super) fn see(&self, sight: Sight) {
        let (_, address) = World::here().unwrap();
        let is_here = |it: &Server| it.machine.address() == address;
        let node = self.servers.iter().position(is_here).unwrap();
        let checked = self.model().see(node, sight);
        if checked == Ok(true) {
            self.last_seen.set(node);
            self.seen.notify_waiters();
        }
        self.check(checked.map(drop));
    }

    /// The next node that applies an image or takes over something: most can go wrong then.
    pub(super) async fn next_seen(&self) -> Node {
        self.seen.notified().await;
        self.last_seen.get()
    }

    pub(super) fn tell(&self, node: Node, what: impl Display) {
        self.note(format_args!("node {} {what}", id_of(node)));
    }

    pub(super) fn note(&self, what: impl Display) {
        tracing::info!("{what}");
        self.diary.note(what);
    }

    /// Tells the model something that it may find fault with.
    pub(super) fn judge(&self, tell: impl FnOnce(&mut Model) -> Result<(), String>) {
        let checked = tell(&mut self.model());
        self.check(checked);
    }

    pub(super) fn check(&self, checked: Result<(), String>) {
        checked.unwrap_or_else(|fault| self.fail(fault));
    }

    /// The first fault ends the story.
    pub(super) fn fail(&self, fault: String) {
        if !self.has_failed.is_set() {
            self.note("the fault shows");
            let (plan, diary) = (&self.plan, self.diary.text());
            self.fault
                .replace(Some(format!("{fault}\n{plan:?}\n{diary}")));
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
