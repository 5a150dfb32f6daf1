//! One run of a simulated broker process: it recovers its log, registers, and acts as the
//! partition's shard.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use corelog_log::{
    CompactionOptions, JournalOptions, KnownTopics, LogConfig, LogOptions, PartitionLog, ShardLog,
    recover,
};
use corelog_protocol::{BrokerId, ShardId};
use corelog_replica::partition::{Partition, VerificationQueue};
use corelog_runtime::{BufferPool, Storage, queue, sleep, spawn};
use futures_util::future::join4;

use super::controller::Metadata;
use super::stream::{self, FollowerStream};
use super::{Cluster, draw, one_in, pick, wait_up_to};
use crate::following::ID;

const DIRECTORY: &str = "topic-0";
/// `replica.lag.time.max.ms`
const LAG_MAX: Duration = Duration::from_millis(40);

pub(super) struct BrokerProcess {
    pub(super) id: BrokerId,
    pub(super) broker_epoch: i64,
    pub(super) partition: Partition,
    pub(super) log: Rc<PartitionLog>,
    pub(super) verification_queue: Rc<VerificationQueue>,
    /// The latest metadata it received from the controller.
    pub(super) metadata: RefCell<Metadata>,
    /// Accepts follower connections.
    pub(super) acceptor: queue::Sender<FollowerStream>,
    /// It may still delete or compact records.
    pub(super) runs_housekeeping: Cell<bool>,
    shard_log: ShardLog,
}

/// Runs until its machine crashes.
pub(super) async fn run_process(cluster: Rc<Cluster>, id: BrokerId) {
    let (shard_log, log) = match open(&cluster, id).await {
        Ok(opened) => opened,
        Err(error) => return cluster.fail(format!("broker {id} does not start: {error}")),
    };
    let metadata = cluster.metadata.borrow().clone();
    let partition = Partition::open(
        &metadata.assignment(id, None),
        &cluster.plan.config,
        Rc::clone(&log),
        shard_log.clone(),
        Rc::default(),
        16,
    );
    let (acceptor, mut dials) = queue::bounded(4);
    let process = Rc::new(BrokerProcess {
        id,
        broker_epoch: cluster.control(|it| it.register(id)),
        partition,
        log,
        verification_queue: Rc::default(),
        metadata: RefCell::new(metadata),
        acceptor,
        runs_housekeeping: Cell::new(true),
        shard_log,
    });
    cluster
        .broker(id)
        .process
        .replace(Some(Rc::clone(&process)));
    let (cluster, process) = (&cluster, &process);
    let feed = async {
        while let Some(wire) = dials.recv().await {
            spawn(stream::feed(Rc::clone(cluster), Rc::clone(process), wire)).detach();
        }
    };
    let add_to_transaction = async {
        loop {
            for request in process.verification_queue.take().await {
                request.respond(&Ok(()));
            }
        }
    };
    join4(
        join4(
            apply_metadata(cluster, process),
            review(cluster, process),
            run_housekeeping(cluster, process),
            add_to_transaction,
        ),
        stream::follow(cluster, process),
        feed,
        cluster.watch(process),
    )
    .await;
}

async fn open(
    cluster: &Cluster,
    id: BrokerId,
) -> Result<(ShardLog, Rc<PartitionLog>), Box<dyn std::error::Error>> {
    let storage = Storage::simulated(cluster.broker(id).machine.disk());
    let mut known = KnownTopics::default();
    known.partitions.insert(ID, DIRECTORY.to_owned());
    let recovered = recover(&storage, &known).await?;
    if let Some(suspect) = recovered.suspects.first() {
        return Err(format!("{suspect:?}").into());
    }
    let options = LogOptions {
        journal: JournalOptions {
            file_bytes: 1 << 20,
            files: 2,
            checkpoint_bytes: 1 << draw(14..18),
            ..JournalOptions::default()
        },
        write_out_bytes: 8 << 10,
        cache_bytes_per_partition: pick(&[0, 64 << 10]),
        bypass_bytes: pick(&[8 << 10, 64 << 10]),
        read_bytes: 16 << 10,
        compaction: CompactionOptions {
            map_bytes: 24 * 100,
            io_bytes: 16 << 10,
            ..CompactionOptions::default()
        },
        ..LogOptions::default()
    };
    let pool = BufferPool::new(8 << 20);
    let shard_log = ShardLog::start_alone(
        storage,
        pool,
        options,
        ShardId::new(0),
        recovered.generation,
    )
    .await?;
    let config = LogConfig::from(&cluster.plan.config);
    let start = recovered.partitions.get(&ID).cloned();
    let log = shard_log.load_log(ID, DIRECTORY, config, start).await?;
    Ok((shard_log, log))
}

/// Applies metadata changes with a delay, skipping some.
async fn apply_metadata(cluster: &Cluster, process: &BrokerProcess) {
    loop {
        let changed = cluster.metadata_changed.notified();
        let metadata = cluster.metadata.borrow().clone();
        wait_up_to(if one_in(8) { 30 } else { 3 }).await;
        if cluster.broker(process.id).is_metadata_stalled.get() {
            continue;
        }
        let assignment = metadata.assignment(process.id, Some(process.broker_epoch));
        process.partition.assign(&assignment, &cluster.plan.config);
        process.metadata.replace(metadata);
        changed.await;
    }
}

/// Sends the leader's ISR changes to the controller, dropping some.
async fn review(cluster: &Cluster, process: &BrokerProcess) {
    loop {
        sleep(LAG_MAX / 5).await;
        let is_live = |broker, epoch| process.metadata.borrow().is_live(broker, epoch);
        let Some(change) = process.partition.review_in_sync(LAG_MAX, is_live) else {
            continue;
        };
        wait_up_to(10).await;
        let is_lost = cluster.broker(process.id).is_metadata_stalled.get() || one_in(4);
        if !is_lost && !cluster.control(|it| it.change(&change)) {
            process.partition.isr_change_rejected(&change);
        }
    }
}

async fn run_housekeeping(cluster: &Cluster, process: &BrokerProcess) {
    while !cluster.is_healing.get() {
        wait_up_to(50).await;
        if let Err(rejection) = process.partition.enforce_retention().await {
            cluster.fail(format!("retention on broker {}: {rejection:?}", process.id));
        }
        if cluster.plan.compacts && !cluster.is_healing.get() {
            let readable = |_| Some(process.partition.offsets().last_stable_offset);
            if let Err(error) = process.shard_log.compact_next(readable).await {
                cluster.fail(format!("compaction on broker {}: {error}", process.id));
            }
        }
    }
    process.runs_housekeeping.set(false);
}
