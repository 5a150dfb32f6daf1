//! State shared by a producer's handles and background tasks.

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use corelog_protocol::{PartitionIndex, TopicId};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use super::clock::Lingering;
use super::identity::IdentitySource;
use super::lane::{Lane, Route};
use super::latency::Latencies;
use super::memory::Memory;
use super::node::{self, NodeQueue};
use super::partitioner::CustomPartitioner;
use super::settle::fail_gone;
use super::transaction::Transactions;
use crate::cluster::{Cluster, ClusterImage, Node, Topic};
use crate::config::ProducerSettings;
use crate::record::TopicPartition;
use crate::troubles::NO_LEADER;

/// Numbers the producers of this process.
static PRODUCERS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// Caches this thread's most recent topic, which saves most records a lock, a hash lookup and a
    /// reference count update. After a producer is dropped, it retains only empty accumulators.
    static LAST_TOPIC: Cell<Option<Arc<TopicLanes>>> = const { Cell::new(None) };
}

pub(super) struct Shared {
    /// Unique within the process.
    number: u64,
    pub(super) settings: ProducerSettings,
    /// Overrides the `partitioner` setting.
    pub(super) partitioner: Option<CustomPartitioner>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) memory: Memory,
    pub(super) metrics: Counters,
    pub(super) identity: IdentitySource,
    /// Present if the producer has a `transactional.id`.
    pub(super) transactions: Option<Transactions>,
    pub(super) lingering: Lingering,
    pub(super) closed: AtomicBool,
    /// Set when a batch fills. The next `send` yields, so that a sender task on the same thread can
    /// send it while the next batch fills.
    pub(super) yield_due: AtomicBool,
    topics: RwLock<HashMap<Arc<str>, Arc<TopicLanes>>>,
    nodes: Mutex<HashMap<Node, Arc<NodeQueue>>>,
    /// Partitions with batches to send but no known leader.
    leaderless: Mutex<Vec<Arc<Lane>>>,
    pub(super) metadata_wanted: Notify,
    /// The runtime of `Producer::new`: a task started during a caller's `send` must not end with
    /// that caller's runtime.
    runtime: Handle,
    tasks: Mutex<Vec<AbortHandle>>,
}

/// A topic's accumulators, one per partition. Replaced when the topic grows or is recreated;
/// partitions that still exist keep their accumulators.
pub(super) struct TopicLanes {
    /// The number of the producer that they belong to.
    producer: u64,
    id: TopicId,
    /// The metadata version at creation. Older images are ignored.
    version: u64,
    pub(super) lanes: Vec<Arc<Lane>>,
    /// The partition that records without a key go to at the moment.
    pub(super) sticky: AtomicU32,
    pub(super) next_round: AtomicU32,
    /// The partitions that have a leader, sorted. Read only if `is_partly_available`.
    led: RwLock<Vec<usize>>,
    /// Some partitions have a leader, and some have none.
    are_some_led: AtomicBool,
    replaced: AtomicBool,
}

impl TopicLanes {
    /// Whether this cached value is still what `shared.topic(name)` would return.
    fn are_of(&self, shared: &Shared, name: &str) -> bool {
        self.producer == shared.number
            && !self.replaced.load(Ordering::Acquire)
            && self
                .lanes
                .first()
                .is_some_and(|lane| *lane.partition().topic == *name)
    }

    /// Whether this covers all partitions of `topic`. Stale metadata may list fewer.
    fn fits(&self, topic: &Topic) -> bool {
        self.id == topic.id && self.lanes.len() >= topic.partitions.len()
    }

    /// The round-robin partition for `turn`. Skips leaderless partitions, unless all are.
    #[inline]
    pub(super) fn in_turn(&self, turn: usize) -> usize {
        if self.are_some_led.load(Ordering::Relaxed) {
            let led = self.led.read().unwrap_or_else(PoisonError::into_inner);
            if !led.is_empty() {
                return led[turn % led.len()];
            }
        }
        turn % self.lanes.len()
    }

    /// Returns `index`, or an available partition if `index` has no leader.
    #[inline]
    pub(super) fn or_led(&self, index: usize) -> usize {
        match self.are_some_led.load(Ordering::Relaxed) && !self.lanes[index].has_route() {
            true => self.in_turn(index),
            false => index,
        }
    }

    fn note_leaders(&self, topic: &Topic) {
        let partitions = topic.partitions.iter().take(self.lanes.len()).enumerate();
        let led = partitions.filter_map(|(index, it)| it.leader.map(|_| index));
        let led: Vec<usize> = led.collect();
        let are_some_led = !led.is_empty() && led.len() < self.lanes.len();
        *self.led.write().unwrap_or_else(PoisonError::into_inner) = led;
        self.are_some_led.store(are_some_led, Ordering::Relaxed);
    }

    /// The accumulator of a partition, if the topic is known to have it.
    pub(super) fn lane(&self, partition: PartitionIndex) -> Option<&Arc<Lane>> {
        self.lanes.get(usize::try_from(partition.get()).ok()?)
    }
}

#[derive(Default)]
pub(super) struct Counter(AtomicU64);

impl Counter {
    pub(super) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
pub(super) struct Counters {
    pub(super) records: Counter,
    pub(super) batches: Counter,
    pub(super) bytes: Counter,
    pub(super) requests: Counter,
    pub(super) retries: Counter,
    pub(super) errors: Counter,
    pub(super) latencies: Latencies,
}

impl Shared {
    /// Its tasks run on the runtime of this call.
    pub(super) fn new(
        settings: ProducerSettings,
        partitioner: Option<CustomPartitioner>,
        cluster: Arc<Cluster>,
    ) -> Self {
        Self {
            number: PRODUCERS.fetch_add(1, Ordering::Relaxed),
            partitioner,
            memory: Memory::new(settings.buffer_bytes),
            lingering: Lingering::new(settings.linger),
            transactions: (settings.transactions.clone())
                .map(|it| Transactions::new(it, Arc::clone(&cluster))),
            settings,
            cluster,
            metrics: Counters::default(),
            identity: IdentitySource::default(),
            closed: AtomicBool::new(false),
            yield_due: AtomicBool::new(false),
            topics: RwLock::new(HashMap::new()),
            nodes: Mutex::new(HashMap::new()),
            leaderless: Mutex::new(Vec::new()),
            metadata_wanted: Notify::new(),
            runtime: Handle::current(),
            tasks: Mutex::new(Vec::new()),
        }
    }

    /// The accumulators of a topic, if its metadata is known.
    pub(super) fn topic(&self, name: &str) -> Option<Arc<TopicLanes>> {
        let topics = self.topics.read().unwrap_or_else(PoisonError::into_inner);
        topics.get(name).cloned()
    }

    /// Calls `act` with a topic's accumulators, if its metadata is known. Fastest for the same
    /// topic as the previous call.
    #[inline]
    pub(super) fn with_topic<T>(
        &self,
        name: &str,
        act: impl FnOnce(&TopicLanes) -> T,
    ) -> Option<T> {
        // Take the cached value out, because `act` runs the user's partitioner, which may re-enter.
        // Both `try_with` calls fail during thread teardown.
        let last = LAST_TOPIC.try_with(Cell::take).ok().flatten();
        let topic = match last.filter(|last| last.are_of(self, name)) {
            Some(last) => last,
            None => self.topic(name)?,
        };
        let done = act(&topic);
        let _ = LAST_TOPIC.try_with(|last| last.set(Some(topic)));
        Some(done)
    }

    /// The accumulators of all topics.
    pub(super) fn lanes(&self) -> Vec<Arc<Lane>> {
        let topics = self.topics.read().unwrap_or_else(PoisonError::into_inner);
        topics
            .values()
            .flat_map(|topic| topic.lanes.iter().cloned())
            .collect()
    }

    /// Schedules a partition that has batches to send: adds it to its node's ready list, or
    /// requests metadata if it has no leader.
    pub(super) fn list(&self, lane: &Arc<Lane>) {
        match lane.claim_listing() {
            None => {}
            Some(Some(queue)) => queue.push(Arc::clone(lane)),
            Some(None) => {
                self.leaderless().push(Arc::clone(lane));
                self.want_metadata();
            }
        }
    }

    pub(super) fn transactional_id(&self) -> Option<&str> {
        Some(&self.transactions.as_ref()?.settings.id)
    }

    pub(super) fn want_metadata(&self) {
        self.metadata_wanted.notify_one();
    }

    /// Requests metadata if a broker is unresponsive, since it may have been fenced.
    pub(super) fn ask_about_silent_brokers(&self) {
        let image = self.cluster.image();
        let nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        for (node, queue) in nodes.iter() {
            let is_listed = image.brokers.contains_key(&node.broker);
            if queue.is_silent() && is_listed && image.has_others(node.broker) {
                self.want_metadata();
            }
        }
    }

    /// Whether a broker is unresponsive or unreachable, but still listed as live.
    pub(super) fn misses_a_broker(&self, image: &ClusterImage) -> bool {
        let nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let mut missed = nodes.values().filter(|queue| queue.is_missed());
        image.brokers.len() > 1 && missed.any(|it| image.brokers.contains_key(&it.node.broker))
    }

    pub(super) fn has_leaderless_lanes(&self) -> bool {
        !self.leaderless().is_empty()
    }

    /// Creates accumulators for a new topic or its new partitions. Removes the surplus ones if the
    /// topic was recreated with fewer partitions.
    pub(super) fn learn_topic(self: &Arc<Self>, topic: &Topic, version: u64) -> Arc<TopicLanes> {
        let known = self.topic(&topic.name);
        if let Some(known) = known.clone().filter(|known| known.version > version) {
            return known;
        }
        let lanes = known
            .filter(|known| known.fits(topic))
            .unwrap_or_else(|| self.replace_topic(topic, version));
        self.route_topic(&lanes, topic);
        lanes
    }

    fn replace_topic(self: &Arc<Self>, topic: &Topic, version: u64) -> Arc<TopicLanes> {
        let mut topics = self.topics.write().unwrap_or_else(PoisonError::into_inner);
        let known = topics.get(&topic.name);
        // Another caller may have been faster.
        if let Some(known) = known.filter(|it| it.version > version || it.fits(topic)) {
            return Arc::clone(known);
        }
        let mut lanes = known.map_or_else(Vec::new, |known| {
            known.replaced.store(true, Ordering::Release);
            known.lanes.clone()
        });
        let gone = lanes.split_off(lanes.len().min(topic.partitions.len()));
        for index in lanes.len()..topic.partitions.len() {
            let index = i32::try_from(index).expect("partition counts are i32 on the wire");
            let partition =
                TopicPartition::new(Arc::clone(&topic.name), PartitionIndex::new(index));
            lanes.push(Arc::new(match self.transactions {
                Some(_) => Lane::new(partition, None).outside_of_transactions(),
                None => Lane::new(partition, self.identity.current()),
            }));
        }
        let lanes = Arc::new(TopicLanes {
            producer: self.number,
            id: topic.id,
            version,
            lanes,
            sticky: AtomicU32::new(0),
            next_round: AtomicU32::new(0),
            led: RwLock::default(),
            are_some_led: AtomicBool::new(false),
            replaced: AtomicBool::new(false),
        });
        topics.insert(Arc::clone(&topic.name), Arc::clone(&lanes));
        drop(topics);
        for lane in gone {
            fail_gone(lane.partition_removed(topic.partitions.len()), self);
        }
        lanes
    }

    /// Routes every partition to its current leader.
    pub(super) fn route_all(self: &Arc<Self>, image: &ClusterImage) {
        for topic in image.topics.values() {
            if self.topic(&topic.name).is_some() && !topic.partitions.is_empty() {
                self.learn_topic(topic, image.version);
            }
        }
        // To preserve order, nothing goes to a new leader while requests to the old one are in
        // flight. Abandon them if that broker is no longer live.
        for queue in self.lanes().iter().filter_map(|lane| lane.held_up_by()) {
            if !image.brokers.contains_key(&queue.node.broker) {
                queue.given_up.notify_one();
            }
        }
        // A separate statement: in the `for` expression, the guard would live until the loop ends.
        let leaderless = std::mem::take(&mut *self.leaderless());
        for lane in leaderless {
            if image.is_leaderless(lane.partition()) {
                let troubles = self.cluster.troubles();
                troubles.refused(lane.partition(), &NO_LEADER);
            }
            lane.unlist();
            self.list(&lane);
        }
    }

    fn route_topic(self: &Arc<Self>, lanes: &TopicLanes, topic: &Topic) {
        lanes.note_leaders(topic);
        for (lane, partition) in lanes.lanes.iter().zip(&topic.partitions) {
            lane.set_route(partition.leader.map(|node| Route {
                queue: self.node_queue(node),
                topic_id: topic.id,
                leader_epoch: partition.leader_epoch,
            }));
            self.list(lane);
        }
    }

    /// Follows a broker's hint that another shard, or another broker, has the partition.
    pub(super) fn reroute(self: &Arc<Self>, lane: &Arc<Lane>, node: Node, old: &Route) {
        let is_same_leader = node.broker == old.queue.node.broker;
        lane.set_route(Some(Route {
            queue: self.node_queue(node),
            topic_id: old.topic_id,
            leader_epoch: old.leader_epoch.filter(|_| is_same_leader),
        }));
        self.want_metadata();
        self.list(lane);
    }

    /// Returns a node's queue, spawning its sender task on first use.
    fn node_queue(self: &Arc<Self>, node: Node) -> Arc<NodeQueue> {
        let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(nodes.entry(node).or_insert_with(|| {
            let queue = Arc::new(NodeQueue::new(node));
            self.keep_task(self.spawn(node::run(Arc::clone(&queue), Arc::clone(self))));
            queue
        }))
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        self.runtime.spawn(task).abort_handle()
    }

    pub(super) fn keep_task(&self, task: AbortHandle) {
        self.tasks
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(task);
    }

    /// Stops all tasks and fails unacknowledged records.
    pub(super) fn shut_down(&self) {
        self.closed.store(true, Ordering::Release);
        let tasks = std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        for task in tasks {
            task.abort();
        }
        for lane in self.lanes() {
            lane.close();
        }
    }

    fn leaderless(&self) -> MutexGuard<'_, Vec<Arc<Lane>>> {
        self.leaderless
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}
