//! Sparse clients that never give up: a timed producer for each partition, an exactly-once job, and
//! one that asks arbitrary brokers for offsets. A fatal error to any of them fails the run.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::TransactionOutcome;
use corelog_runtime::{Task, spawn};
use futures_util::future::join_all;

use super::super::clients::client::{Client, Target};
use super::super::clients::committer::{self, GROUPS};
use super::super::clients::producer::{self, Batch, Sequences};
use super::super::clients::{admin, inspector, reader, transactions};
use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::random::{any, once_in, pause};
use super::super::waiting::{poll, within};
use super::Kind;

const TOPIC_NAME_BYTES_MAX: usize = 249;
const RECORD_BYTES: usize = 100;
/// For each partition. Only a few of them meet a batch of the bulk load.
const SAMPLES_UNDER_LOAD: usize = 150;
/// About ten times the usual.
const P99_UNDER_LOAD_MAX: Duration = Duration::from_millis(100);

pub(super) struct Workload {
    state: Rc<State>,
    tasks: Vec<Task<()>>,
    /// The p99 before the fault, where the kind bounds it.
    pub(super) usual_p99: Option<Duration>,
}

struct State {
    cluster: Rc<Cluster>,
    produces: BTreeMap<PartitionId, RefCell<Vec<Produce>>>,
    /// When the last committed transaction began.
    last_transaction: Cell<Duration>,
    is_stopping: Cell<bool>,
}

/// The times of a batch, over all its tries.
struct Produce {
    sent: Duration,
    acknowledged: Option<Duration>,
}

/// An idempotent producer of one partition.
pub(super) struct Producer {
    client: Client,
    sequences: Sequences,
    partition_id: PartitionId,
}

impl Workload {
    /// Creates a topic with one partition for each broker, and measures its latency.
    pub(super) async fn start(cluster: &Rc<Cluster>, kind: Kind, is_long: bool) -> Self {
        let client = || Client::persistent(cluster, kind.timeout_ms(cluster));
        let (mut prober, mut job) = (client(), client());
        let partitions = create_topic(cluster, &mut prober, kind).await;
        // Nothing renews these offsets, so they are lost if they expire.
        let (group, topic) = (GROUPS[0], partitions[0].0);
        while !committer::commit(&mut prober, Target::Group(group), group, topic, 0).await {}
        let sequences = transactions::take_over(&mut job).await;
        poll(10..20, &|| inspector::is_complete(cluster)).await;
        let state = Rc::new(State {
            cluster: Rc::clone(cluster),
            produces: partitions
                .iter()
                .map(|it| (*it, RefCell::default()))
                .collect(),
            last_transaction: Cell::default(),
            is_stopping: Cell::new(false),
        });
        let mut tasks = vec![
            spawn(Rc::clone(&state).transact(job, sequences)),
            spawn(Rc::clone(&state).probe(prober)),
        ];

        let bytes = if kind == Kind::LargePacketsLost {
            2_000
        } else {
            RECORD_BYTES
        };
        let samples = match (kind.bounds_p99(), is_long) {
            (false, _) => 0,
            (true, false) => 8,
            (true, true) => 40,
        };
        let mut latencies = Vec::new();
        for partition_id in partitions {
            let mut producer = Producer::new(client(), partition_id).await;
            latencies.extend(producer.measure(cluster, bytes, samples).await);
            tasks.push(spawn(Rc::clone(&state).produce(producer, bytes)));
        }
        pause(0..if is_long { 5_000 } else { 1_000 }).await;
        let usual_p99 = p99(latencies);
        Self {
            state,
            tasks,
            usual_p99,
        }
    }

    /// Measures the usual latency again, because another load has begun.
    pub(super) async fn measure_under_load(&mut self) {
        let (cluster, mut latencies) = (&self.state.cluster, Vec::new());
        for partition_id in self.partitions() {
            let mut producer =
                Producer::new(Client::persistent(cluster, 2_000), partition_id).await;
            latencies.extend(
                producer
                    .measure(cluster, RECORD_BYTES, SAMPLES_UNDER_LOAD)
                    .await,
            );
        }
        self.usual_p99 = p99(latencies);
        cluster.note(format_args!(
            "under the load, the p99 is {:?}",
            self.usual_p99
        ));
        if self.usual_p99 > Some(P99_UNDER_LOAD_MAX) {
            cluster.fail("small produces wait behind the bulk load".to_owned());
        }
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.state.produces.keys().copied()
    }

    /// The latencies of the batches that were unacknowledged at any time after `since`. One that
    /// still is counts with its age.
    pub(super) fn latencies(&self, partition_id: PartitionId, since: Duration) -> Vec<Duration> {
        let now = self.state.cluster.world.age();
        let produces = self.state.produces[&partition_id].borrow();
        let times = produces
            .iter()
            .rev()
            .map(|it| (it.sent, it.acknowledged.unwrap_or(now)));
        times
            .take_while(|(_, end)| *end >= since)
            .map(|(sent, end)| end - sent)
            .collect()
    }

    /// Whether a transaction that began after `time` has committed.
    pub(super) fn has_committed_since(&self, time: Duration) -> bool {
        self.state.last_transaction.get() > time
    }

    /// Lets each client end after its current batch or transaction.
    pub(super) fn stop(&self) {
        self.state.is_stopping.set(true);
    }

    pub(super) async fn finish(self) {
        self.stop();
        within(
            &self.state.cluster,
            "the clients' last requests",
            join_all(self.tasks),
        )
        .await;
    }
}

/// By nearest rank, so of fewer than 100 latencies it is the highest.
pub(super) fn p99(mut latencies: Vec<Duration>) -> Option<Duration> {
    latencies.sort_unstable();
    latencies.iter().rev().nth(latencies.len() / 100).copied()
}

async fn create_topic(cluster: &Cluster, client: &mut Client, kind: Kind) -> Vec<PartitionId> {
    let name = match kind == Kind::RepairOnFullDisk && once_in(4) {
        true => "n".repeat(TOPIC_NAME_BYTES_MAX),
        false => "orders".to_owned(),
    };
    let segment_bytes = if kind.bounds_p99() {
        "1048576"
    } else {
        "131072"
    };
    let configs = [("segment.bytes", segment_bytes)];
    let topic = admin::plain_topic(&name, cluster.plan.nodes as i32, 3, &configs);
    admin::set_up(client, vec![topic]).await
}

impl State {
    async fn produce(self: Rc<Self>, mut producer: Producer, bytes: usize) {
        let (produces, world) = (&self.produces[&producer.partition_id], &self.cluster.world);
        while !self.is_stopping.get() {
            produces.borrow_mut().push(Produce {
                sent: world.age(),
                acknowledged: None,
            });
            producer.send(bytes).await;
            produces.borrow_mut().last_mut().unwrap().acknowledged = Some(world.age());
            pause(100..600).await;
        }
    }

    /// A transaction is open nearly always, so that a deposed coordinator is left with one.
    async fn transact(self: Rc<Self>, mut client: Client, mut sequences: Sequences) {
        let client = &mut client;
        while !self.is_stopping.get() {
            let (began, partition_id) = (
                self.cluster.world.age(),
                *any(self.produces.keys()).unwrap(),
            );
            let number = self.cluster.model().transactions.begin();
            let transaction = Some((transactions::ID, number));
            let is_whole =
                producer::produce(client, partition_id, Some(&mut sequences), transaction).await
                    && transactions::commit_offset(client, &sequences, partition_id.0, number)
                        .await
                        .is_some();
            pause(500..1_800).await;
            let (commit, abort) = (TransactionOutcome::Commit, TransactionOutcome::Abort);
            if is_whole
                && let Some(next) = transactions::end(client, &sequences, number, commit).await
            {
                self.last_transaction.set(began);
                sequences = next;
            } else if let Some(next) = transactions::end(client, &sequences, number, abort).await {
                sequences = next;
            } else {
                return self
                    .cluster
                    .fail("a transaction cannot be aborted".to_owned());
            }
        }
    }

    /// Gives the model responses of brokers that may be deposed.
    async fn probe(self: Rc<Self>, mut client: Client) {
        let (client, group) = (&mut client, GROUPS[1]);
        for offset in (0..).take_while(|_| !self.is_stopping.get()) {
            let partition_id = *any(self.produces.keys()).unwrap();
            if offset % 4 == 0 {
                committer::commit(client, Target::Group(group), group, partition_id.0, offset)
                    .await;
            }
            committer::check(client, 1, Target::Any, group).await;
            reader::list_end(client, 1, Target::Any, partition_id).await;
            pause(500..1_500).await;
        }
    }
}

impl Producer {
    pub(super) async fn new(mut client: Client, partition_id: PartitionId) -> Self {
        let sequences = producer::new_producer(&mut client).await;
        Self {
            client,
            sequences,
            partition_id,
        }
    }

    async fn measure(&mut self, cluster: &Cluster, bytes: usize, samples: usize) -> Vec<Duration> {
        // The first batch also finds the leader and connects.
        self.send(bytes).await;
        let mut latencies = Vec::new();
        for _ in 0..samples {
            let sent = cluster.world.age();
            self.send(bytes).await;
            latencies.push(cluster.world.age() - sent);
        }
        latencies
    }

    /// Returns when a record of this size is acknowledged at `acks=all`.
    pub(super) async fn send(&mut self, bytes: usize) {
        let (client, sequences) = (&mut self.client, Some(&mut self.sequences));
        let batch = Batch::of_sizes(client, self.partition_id, sequences, None, [bytes]);
        producer::deliver(client, &batch).await;
    }
}
