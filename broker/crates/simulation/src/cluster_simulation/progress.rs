//! The scenario that checks progress.
//!
//! A seed draws a [`Load`] and one [`LastingFault`] of one broker of three. Before the fault and
//! while it lasts, every partition must acknowledge a batch within three session timeouts, every
//! request must get its response by its deadline, each broker's heap must stay within its budget,
//! and a shutdown must end. [`Consumers`] tail the partitions throughout.
//!
//! Most loads are small. The others go up to one default limit: 10,000 partitions, 20,000
//! connections, or batches of 100 MiB or half the memory.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{BrokerId, PartitionIndex, TopicId};
use corelog_runtime::{BLOCK, now, spawn, timeout};
use futures_util::future::{join, join_all};

use super::clients::client::{Client, Target};
use super::clients::producer::{self, Batch, Sequences};
use super::clients::{admin, inspector, reader};
use super::cluster::Cluster;
use super::consumers::{self, ConsumedTopic, ConsumerOptions, Consumers};
use super::load::{BATCH_OVERHEAD, Load};
use super::model::PartitionId;
use super::plan::{Node, id_of, node_of};
use super::random::{any, draw, once_in, pause, pick};
use super::waiting::{poll, within};

const TOPIC: &str = "lasting-sync";
/// `controlled.shutdown.timeout.ms`, plus time for the later shutdown phases.
const STOP_TIMEOUT: Duration = Duration::from_secs(45);
/// A connection sends one batch at a time. With thousands of partitions, the last may first be sent
/// when the three session timeouts are over. It then has this long, which no failover fits in.
const LATE_BATCH_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub(super) enum LastingFault {
    FullDisk,
    StalledDisk,
    CannotSendTo(Node),
    CannotHear(Node),
    CannotDial(Node),
    CannotBeDialledBy(Node),
}

/// Idempotent producers, each with connections of its own.
pub(super) struct Producers {
    cluster: Rc<Cluster>,
    load: Load,
    pub(super) topic: TopicId,
    producers: Vec<(Client, Sequences)>,
    /// Mostly idle clients, all connected to the first broker.
    bystanders: Vec<Client>,
}

pub(super) async fn check_under_permanent_fault(cluster: &Rc<Cluster>) {
    let (kind, load) = Load::draw(&cluster.plan);
    cluster.model().count(kind);
    let mut producers = Producers::start(cluster, load).await;
    let node = any(cluster.nodes()).unwrap();
    let (kind, faults) = LastingFault::draw(cluster, node);
    cluster.model().count(kind);
    let stalled = matches!(faults[..], [LastingFault::StalledDisk]).then_some(node);
    let consumers = start_consumers(cluster, producers.topic, load, stalled);
    if once_in(2) {
        producers.must_progress().await;
    }
    // A fetch's deadline does not bound disk I/O. A hung read must end with the leadership.
    let timeout_ms = stalled.map_or(1_500, |_| 3 * cluster.plan.session_ms as u32);
    // The fault may hit batches in flight.
    let harm = async {
        pause(0..pick(&[1, 20])).await;
        faults
            .into_iter()
            .for_each(|fault| fault.begin(cluster, node));
    };
    let reader = {
        let (cluster, topic) = (Rc::clone(cluster), producers.topic);
        spawn(async move { read_from(&cluster, node, topic, load, timeout_ms).await })
    };
    join(harm, producers.must_progress()).await;
    for _ in 0..pick(&[1, 1, 2]) {
        pause(0..pick(&[10, 10, 10, 6_000])).await;
        producers.must_progress().await;
    }
    reader.await;
    if once_in(4) {
        // No process ends while a write to its disk hangs.
        cluster.machine(node).disk().resume();
        let load = async {
            // A broker that shuts down may close a connection without a response.
            producers.bystanders.clear();
            for (client, _) in &mut producers.producers {
                client.requires_responses = false;
            }
            producers.must_progress().await;
            drop(producers);
        };
        join(load, must_stop(cluster, node)).await;
    }
    consumers.finish().await;
}

/// A shard takes 15 s to create 10,000 logs on a simulated disk, and replicates none of them meanwhile.
/// Fewer logs may still be in creation when the fault begins.
async fn until_created(cluster: &Cluster, partitions: &[PartitionId]) {
    for thousand in partitions.as_chunks::<1_000>().0 {
        let created = async {
            for &id in thousand {
                let path = PathBuf::from(format!("data/{TOPIC}-{}/partition.metadata", id.1));
                let replicas = cluster.state(id).unwrap().replicas;
                let has_log = |it: &BrokerId| {
                    let machine = cluster.machine(node_of(*it));
                    machine.disk().contents(&path).is_some()
                };
                poll(5..10, &|| replicas.iter().all(has_log)).await;
            }
        };
        within(cluster, "the logs of 1,000 partitions", created).await;
    }
}

fn start_consumers(
    cluster: &Rc<Cluster>,
    topic: TopicId,
    load: Load,
    stalled: Option<Node>,
) -> Consumers {
    let max_delay = |node| match load.is_heavy() || stalled == Some(node) {
        true => Duration::from_millis(3 * cluster.plan.session_ms),
        false => consumers::MAX_DELAY,
    };
    let consumed = ConsumedTopic {
        name: TOPIC,
        is_compacted: false,
    };
    let checked = Rc::clone(cluster);
    let options = ConsumerOptions {
        topics: [(topic, consumed)].into(),
        max_delays: (0..cluster.plan.nodes).map(max_delay).collect(),
        check: Box::new(move |delivery| reader::check_delivery(&checked, delivery)),
    };
    Consumers::start(cluster, if load.is_heavy() { 2 } else { 4 }, options)
}

/// Reads from the faulty broker, before and after the cluster has noticed the fault.
async fn read_from(cluster: &Rc<Cluster>, node: Node, topic: TopicId, load: Load, timeout_ms: u32) {
    let mut client = Client::new(cluster);
    (client.timeout_ms, client.requires_responses) = (timeout_ms, true);
    for longest_pause in [20, 200, 2_000] {
        pause(0..longest_pause).await;
        let index = PartitionIndex::new(draw(0..load.partitions as u64) as i32);
        reader::probe(&mut client, Target::Node(node), (topic, index)).await;
        cluster.model().count("reads under a fault");
    }
}

async fn must_stop(cluster: &Cluster, node: Node) {
    let server = &cluster.servers[node];
    server.is_in_service.set(false);
    cluster.ask_to_stop(node);
    let has_stopped = || !cluster.is_running(node);
    if timeout(STOP_TIMEOUT, poll(10..20, &has_stopped))
        .await
        .is_err()
    {
        cluster.fail(format!("the stop of broker {} does not end", id_of(node)));
    }
    server.is_in_service.set(true);
}

impl LastingFault {
    /// Draws a fault of the disk, or of the link to one or both other brokers.
    fn draw(cluster: &Cluster, node: Node) -> (&'static str, Vec<Self>) {
        let (kind, of_link): (_, fn(Node) -> Self) = match draw(0..7) {
            0..2 => return ("full disks", vec![Self::FullDisk]),
            2 => return ("stalled disks", vec![Self::StalledDisk]),
            3 => ("one-way cuts", Self::CannotSendTo),
            4 => ("one-way cuts", Self::CannotHear),
            5 => ("closed ports", Self::CannotDial),
            _ => ("closed ports", Self::CannotBeDialledBy),
        };
        let spared = any(cluster.nodes());
        let others = cluster
            .nodes()
            .filter(|it| *it != node && Some(*it) != spared);
        (kind, others.map(of_link).collect())
    }

    /// Injects the fault, which lasts until everything heals.
    pub(super) fn begin(self, cluster: &Cluster, node: Node) {
        let (world, here) = (&cluster.world, cluster.machine(node));
        let there = |what, other| {
            cluster.log_event(node, format_args!("{what} {} from now on", id_of(other)));
            cluster.machine(other)
        };
        match self {
            Self::FullDisk => {
                cluster.log_event(node, "has a full disk from now on");
                here.disk().leave_room(Some(0));
            }
            Self::StalledDisk => {
                cluster.log_event(node, "has a stalled disk from now on");
                here.disk().stall();
            }
            Self::CannotSendTo(other) => world.cut_one_way(here, there("cannot send to", other)),
            Self::CannotHear(other) => world.cut_one_way(there("cannot hear", other), here),
            Self::CannotDial(other) => world.close_port(here, there("cannot dial", other)),
            Self::CannotBeDialledBy(other) => {
                world.close_port(there("cannot be dialled by", other), here)
            }
        }
    }
}

impl Producers {
    /// Creates the topic, whose segments are so small that most batches need new disk space.
    pub(super) async fn start(cluster: &Rc<Cluster>, load: Load) -> Self {
        cluster.note(format_args!("{load:?}"));
        cluster.load.set(Some(load));
        let bytes = (load.value_bytes + BATCH_OVERHEAD)
            .max(16 << 10)
            .to_string();
        let configs = [("segment.bytes", &*bytes), ("max.message.bytes", &*bytes)];
        let topic = admin::plain_topic(TOPIC, load.partitions as i32, 3, &configs);
        let partitions = admin::set_up(&mut Client::new(cluster), vec![topic]).await;
        until_created(cluster, &partitions).await;
        let producers = within(cluster, "the topic's producers", async {
            poll(5..10, &|| inspector::is_complete(cluster)).await;
            let producers = (0..load.connections).map(async |_| {
                let mut client = Client::new(cluster);
                let sequences = producer::new_producer(&mut client).await;
                (client.timeout_ms, client.requires_responses) = (1_500, true);
                (client, sequences)
            });
            join_all(producers).await
        });
        let producers = producers.await;
        let image = cluster.image();
        let bystander = |_| {
            let mut client = Client::new(cluster);
            client.requires_responses = true;
            client
        };
        let mut started = Self {
            bystanders: (0..load.bystanders).map(bystander).collect(),
            cluster: Rc::clone(cluster),
            load,
            topic: image.topic(TOPIC).unwrap().id,
            producers,
        };
        started.ping_bystanders().await;
        started
    }

    async fn ping_bystanders(&mut self) {
        for group in self.bystanders.chunks_mut(25) {
            let served = join_all(group.iter_mut().map(|client| client.ping(0))).await;
            if served.contains(&false) {
                return self
                    .cluster
                    .fail("a connection below max.connections is closed".into());
            }
        }
    }

    pub(super) fn set_timeout_ms(&mut self, timeout_ms: u32) {
        for (client, _) in &mut self.producers {
            client.timeout_ms = timeout_ms;
        }
    }

    pub(super) async fn must_progress(&mut self) {
        self.cluster.note("a round of produces begins");
        let stalled = self.send_to_all().await;
        self.cluster.note("the round ends");
        if let Some(&(index, _)) = stalled.first() {
            let state = self.cluster.state((self.topic, index));
            self.cluster.fail(format!(
                "partition {index} stands still for three sessions: {state:?}"
            ));
        }
        self.ping_bystanders().await;
    }

    /// Sends a batch to each partition, and one over each connection. Returns the partitions and numbers of those that
    /// are not acknowledged within three session timeouts.
    pub(super) async fn send_to_all(&mut self) -> BTreeSet<(PartitionIndex, usize)> {
        let (load, topic) = (self.load, self.topic);
        let batches = load.partitions.max(load.connections);
        let blocks = batches * load.value_bytes.div_ceil(BLOCK) + load.bystanders;
        *self
            .cluster
            .model()
            .counts
            .entry("blocks of load")
            .or_default() += blocks as u64;
        let deadline = now() + Duration::from_millis(3 * self.cluster.plan.session_ms);
        let pending = RefCell::new(BTreeSet::new());
        let producers = self.producers.iter_mut().enumerate();
        let sending = producers.map(async |(first, (client, sequences))| {
            for number in (first..batches).step_by(load.connections) {
                let index = PartitionIndex::new((number % load.partitions) as i32);
                let partition_id = (topic, index);
                let batch = Batch::of_sizes(
                    client,
                    partition_id,
                    Some(sequences),
                    None,
                    [load.value_bytes],
                );
                let send = producer::deliver(client, &batch);
                let allowed = deadline.duration_since(now()).max(LATE_BATCH_TIMEOUT);
                if !matches!(timeout(allowed, send).await, Ok(true)) {
                    pending.borrow_mut().insert((index, number));
                    return;
                }
            }
        });
        join_all(sending).await;
        pending.take()
    }
}
