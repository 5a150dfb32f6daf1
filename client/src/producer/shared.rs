//! State shared by a producer's handles and background tasks.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use corelog_protocol::{PartitionIndex, TopicId};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tracing::{Instrument, debug_span};

use super::accumulator::{Accumulator, Route};
use super::clock::LingerQueue;
use super::identity::ProducerIdState;
use super::latency::Latencies;
use super::memory::Memory;
use super::node::{self, NodeQueue};
use super::partitioner::CustomPartitioner;
use super::send_order::SendOrder;
use super::settle::{deny_queued, fail_batches};
use super::transaction::Transactions;
use crate::cluster::{Cluster, ClusterImage, Node, Topic};
use crate::config::ProducerSettings;
use crate::error::ProduceError;
use crate::record::TopicPartition;
use crate::stalls::NO_LEADER;

/// Numbers the producers of this process.
static PRODUCERS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// Caches this thread's most recent topic, which saves most records a lock, a hash lookup and a
    /// reference count update. After a producer is dropped, it retains only empty accumulators.
    static LAST_TOPIC: Cell<Option<Arc<TopicAccumulators>>> = const { Cell::new(None) };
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
    pub(super) identity: ProducerIdState,
    /// Present if the producer has a `transactional.id`.
    pub(super) transactions: Option<Transactions>,
    pub(super) lingering: LingerQueue,
    pub(super) send_order: SendOrder,
    pub(super) closed: AtomicBool,
    /// Set before `closed`, if that is the reason.
    pub(super) has_runtime_ended: AtomicBool,
    /// Set when a batch fills. The next `send` yields, so that a sender task on the same thread can
    /// send it while the next batch fills.
    pub(super) yield_due: AtomicBool,
    topics: RwLock<BTreeMap<Arc<str>, Arc<TopicAccumulators>>>,
    nodes: Mutex<HashMap<Node, Arc<NodeQueue>>>,
    /// Partitions with batches to send but no known leader.
    leaderless: Mutex<Vec<Arc<Accumulator>>>,
    pub(super) metadata_wanted: Notify,
    /// The runtime of `Producer::new`: a task started during a caller's `send` must not end with
    /// that caller's runtime.
    runtime: Handle,
    tasks: Mutex<Vec<AbortHandle>>,
}

/// A topic's accumulators, one per partition. Replaced when the topic grows or is recreated;
/// partitions that still exist keep their accumulators.
pub(super) struct TopicAccumulators {
    /// The number of the producer that they belong to.
    producer: u64,
    id: TopicId,
    /// The metadata version at creation. Older images are ignored.
    version: u64,
    pub(super) accumulators: Vec<Arc<Accumulator>>,
    /// The partition that records without a key go to at the moment.
    pub(super) sticky: AtomicU32,
    pub(super) next_round: AtomicU32,
    /// The partitions that have a leader, sorted. Read only if `is_partly_available`.
    available: RwLock<Vec<usize>>,
    /// Some partitions have a leader, and some have none.
    is_partly_available: AtomicBool,
    replaced: AtomicBool,
}

impl TopicAccumulators {
    /// Whether this cached value is still what `shared.topic(name)` would return.
    fn are_of(&self, shared: &Shared, name: &str) -> bool {
        self.producer == shared.number
            && !self.replaced.load(Ordering::Acquire)
            && self
                .accumulators
                .first()
                .is_some_and(|accumulator| *accumulator.partition().topic == *name)
    }

    /// Whether this covers all partitions of `topic`. Stale metadata may list fewer.
    fn fits(&self, topic: &Topic) -> bool {
        self.id == topic.id && self.accumulators.len() >= topic.partitions.len()
    }

    /// The round-robin partition for `turn`. Skips leaderless partitions, unless all are.
    #[inline]
    pub(super) fn round_robin_index(&self, turn: usize) -> usize {
        if self.is_partly_available.load(Ordering::Relaxed) {
            let available = self
                .available
                .read()
                .unwrap_or_else(PoisonError::into_inner);
            if !available.is_empty() {
                return available[turn % available.len()];
            }
        }
        turn % self.accumulators.len()
    }

    /// Returns `index`, or an available partition if `index` has no leader.
    #[inline]
    pub(super) fn or_available(&self, index: usize) -> usize {
        match self.is_partly_available.load(Ordering::Relaxed)
            && !self.accumulators[index].has_route()
        {
            true => self.round_robin_index(index),
            false => index,
        }
    }

    fn record_leaders(&self, topic: &Topic) {
        let partitions = topic
            .partitions
            .iter()
            .take(self.accumulators.len())
            .enumerate();
        let available = partitions.filter_map(|(index, it)| it.leader.map(|_| index));
        let available: Vec<usize> = available.collect();
        let is_partly_available =
            !available.is_empty() && available.len() < self.accumulators.len();
        *self
            .available
            .write()
            .unwrap_or_else(PoisonError::into_inner) = available;
        self.is_partly_available
            .store(is_partly_available, Ordering::Relaxed);
    }

    /// The accumulator of a partition, if the topic is known to have it.
    pub(super) fn accumulator(&self, partition: PartitionIndex) -> Option<&Arc<Accumulator>> {
        self.accumulators
            .get(usize::try_from(partition.get()).ok()?)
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
            lingering: LingerQueue::new(settings.linger),
            transactions: (settings.transactions.clone())
                .map(|it| Transactions::new(it, Arc::clone(&cluster))),
            settings,
            cluster,
            metrics: Counters::default(),
            identity: ProducerIdState::default(),
            send_order: SendOrder::default(),
            closed: AtomicBool::new(false),
            has_runtime_ended: AtomicBool::new(false),
            yield_due: AtomicBool::new(false),
            topics: RwLock::default(),
            nodes: Mutex::new(HashMap::new()),
            leaderless: Mutex::new(Vec::new()),
            metadata_wanted: Notify::new(),
            runtime: Handle::current(),
            tasks: Mutex::new(Vec::new()),
        }
    }

    pub(super) fn check_open(&self) -> Result<(), ProduceError> {
        match self.closed.load(Ordering::Acquire) {
            false => Ok(()),
            true if self.has_runtime_ended.load(Ordering::Acquire) => {
                Err(ProduceError::RuntimeEnded)
            }
            true => Err(ProduceError::Closed),
        }
    }

    /// The accumulators of a topic, if its metadata is known.
    pub(super) fn topic(&self, name: &str) -> Option<Arc<TopicAccumulators>> {
        let topics = self.topics.read().unwrap_or_else(PoisonError::into_inner);
        topics.get(name).cloned()
    }

    /// Calls `act` with a topic's accumulators, if its metadata is known. Fastest for the same
    /// topic as the previous call.
    #[inline]
    pub(super) fn with_topic<T>(
        &self,
        name: &str,
        act: impl FnOnce(&TopicAccumulators) -> T,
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
    pub(super) fn accumulators(&self) -> Vec<Arc<Accumulator>> {
        let topics = self.topics.read().unwrap_or_else(PoisonError::into_inner);
        topics
            .values()
            .flat_map(|topic| topic.accumulators.iter().cloned())
            .collect()
    }

    /// Schedules a partition that has batches to send: adds it to its node's ready list, or
    /// requests metadata if it has no leader.
    pub(super) fn list(&self, accumulator: &Arc<Accumulator>) {
        match accumulator.claim_listing() {
            None => {}
            Some(Some(queue)) => queue.push(Arc::clone(accumulator)),
            Some(None) => {
                self.leaderless().push(Arc::clone(accumulator));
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
    pub(super) fn check_unresponsive_brokers(&self) {
        let image = self.cluster.image();
        let nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        for (node, queue) in nodes.iter() {
            let is_listed = image.brokers.contains_key(&node.broker);
            if queue.is_silent() && is_listed && image.has_other_brokers(node.broker) {
                self.want_metadata();
            }
        }
    }

    /// Whether a broker is unresponsive or unreachable, but still listed as live.
    pub(super) fn has_unresponsive_broker(&self, image: &ClusterImage) -> bool {
        let nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let mut missed = nodes.values().filter(|queue| queue.is_unresponsive());
        image.brokers.len() > 1 && missed.any(|it| image.brokers.contains_key(&it.node.broker))
    }

    pub(super) fn has_leaderless_partitions(&self) -> bool {
        !self.leaderless().is_empty()
    }

    /// Creates accumulators for a new topic or its new partitions. Removes the surplus ones if the
    /// topic was recreated with fewer partitions.
    pub(super) fn learn_topic(
        self: &Arc<Self>,
        topic: &Topic,
        version: u64,
    ) -> Arc<TopicAccumulators> {
        let known = self.topic(&topic.name);
        if let Some(known) = known.clone().filter(|known| known.version > version) {
            return known;
        }
        let accumulators = known
            .filter(|known| known.fits(topic))
            .unwrap_or_else(|| self.replace_topic(topic, version));
        self.route_topic(&accumulators, topic);
        accumulators
    }

    fn replace_topic(self: &Arc<Self>, topic: &Topic, version: u64) -> Arc<TopicAccumulators> {
        let mut topics = self.topics.write().unwrap_or_else(PoisonError::into_inner);
        let known = topics.get(&topic.name);
        // Another caller may have been faster.
        if let Some(known) = known.filter(|it| it.version > version || it.fits(topic)) {
            return Arc::clone(known);
        }
        let mut accumulators = known.map_or_else(Vec::new, |known| {
            known.replaced.store(true, Ordering::Release);
            known.accumulators.clone()
        });
        let gone = accumulators.split_off(accumulators.len().min(topic.partitions.len()));
        for index in accumulators.len()..topic.partitions.len() {
            let index = i32::try_from(index).expect("partition counts are i32 on the wire");
            let partition =
                TopicPartition::new(Arc::clone(&topic.name), PartitionIndex::new(index));
            accumulators.push(Arc::new(match self.transactions {
                Some(_) => Accumulator::new(partition, None).outside_of_transactions(),
                None => Accumulator::new(partition, self.identity.current()),
            }));
        }
        let accumulators = Arc::new(TopicAccumulators {
            producer: self.number,
            id: topic.id,
            version,
            accumulators,
            sticky: AtomicU32::new(0),
            next_round: AtomicU32::new(0),
            available: RwLock::default(),
            is_partly_available: AtomicBool::new(false),
            replaced: AtomicBool::new(false),
        });
        topics.insert(Arc::clone(&topic.name), Arc::clone(&accumulators));
        drop(topics);
        for accumulator in gone {
            fail_batches(accumulator.partition_removed(topic.partitions.len()), self);
        }
        accumulators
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
        for queue in self
            .accumulators()
            .iter()
            .filter_map(|accumulator| accumulator.blocking_old_leader())
        {
            if !image.brokers.contains_key(&queue.node.broker) {
                queue.abandon();
            }
        }
        // A separate statement: in the `for` expression, the guard would live until the loop ends.
        let leaderless = std::mem::take(&mut *self.leaderless());
        for accumulator in leaderless {
            if image.is_leaderless(accumulator.partition()) {
                let stalls = self.cluster.stalls();
                stalls.record_rejection(accumulator.partition(), &NO_LEADER);
            }
            if let Err(error) = image.check_authorized(&accumulator.partition().topic) {
                deny_queued(&accumulator, &error, self);
            }
            accumulator.unlist();
            self.list(&accumulator);
        }
    }

    fn route_topic(self: &Arc<Self>, accumulators: &TopicAccumulators, topic: &Topic) {
        accumulators.record_leaders(topic);
        for (accumulator, partition) in accumulators.accumulators.iter().zip(&topic.partitions) {
            accumulator.set_route(partition.leader.map(|node| Route {
                queue: self.node_queue(node),
                topic_id: topic.id,
                leader_epoch: partition.leader_epoch,
            }));
            self.list(accumulator);
        }
    }

    /// Follows a broker's hint that another shard, or another broker, has the partition.
    pub(super) fn reroute(
        self: &Arc<Self>,
        accumulator: &Arc<Accumulator>,
        node: Node,
        old: &Route,
    ) {
        let is_same_leader = node.broker == old.queue.node.broker;
        accumulator.set_route(Some(Route {
            queue: self.node_queue(node),
            topic_id: old.topic_id,
            leader_epoch: old.leader_epoch.filter(|_| is_same_leader),
        }));
        self.want_metadata();
        self.list(accumulator);
    }

    /// Returns a node's queue, spawning its sender task on first use.
    fn node_queue(self: &Arc<Self>, node: Node) -> Arc<NodeQueue> {
        let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(nodes.entry(node).or_insert_with(|| {
            let queue = Arc::new(NodeQueue::new(node, self.settings.acks));
            self.keep_task(self.spawn(node::run(Arc::clone(&queue), Arc::clone(self))));
            queue
        }))
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        let client_id = &self.settings.connection.client_id;
        let span = debug_span!(parent: None, "producer", client_id);
        // Entering even a disabled span costs each request time.
        match span.is_disabled() {
            true => self.runtime.spawn(task).abort_handle(),
            false => self.runtime.spawn(task.instrument(span)).abort_handle(),
        }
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
        for accumulator in self.accumulators() {
            accumulator.close();
        }
    }

    fn leaderless(&self) -> MutexGuard<'_, Vec<Arc<Accumulator>>> {
        self.leaderless
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}
