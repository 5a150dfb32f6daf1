//! Takes one tiered partition through a fixed series of faults, each chosen to expose one
//! deliberately planted bug (canary).

use std::rc::Rc;
use std::time::Duration;

use corelog_objects::Call;
use corelog_protocol::{ShardId, TransactionOutcome};
use corelog_remote::ObjectName;
use corelog_replica::partition::canary::{Canary, plant};
use corelog_runtime::spawn;
use corelog_runtime::testing::seeds;

use super::super::clients::client::{Client, Target};
use super::super::clients::producer::{self, Batch};
use super::super::clients::{admin, moves, reader, tiered, transactions};
use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::plan::{Plan, id_of};
use super::super::progress::LastingFault;
use super::super::random::pause;
use super::super::runner::{self, RunReport, Scenario};
use super::super::store_setup::first_call;
use super::super::waiting::within;
use super::super::{CANARY_SEEDS, catch, caught};
use super::{add_store, recorded, store_of};

#[test]
fn tiered_topics_with_a_faulty_replica_are_caught() {
    for (canary, words) in [
        (Canary::LocalStartPassesRemoteEnd, "passes the recorded end"),
        (Canary::FullDiskPassesRemoteEnd, "passes the recorded end"),
        (Canary::NewReplicaWithoutProducers, "holds a record twice"),
        (Canary::RemoteReadAwaited, "does not respond"),
    ] {
        catch(plant, canary, words, CANARY_SEEDS, &run);
    }
}

caught! {
    tiered_topics_whose_deposed_leader_records_an_end_are_caught:
        corelog_controller::RemoteEpochUnchecked, "a deposed leader",
        |seed| run_script(seed, Plan::combined_nodes, |it| Box::pin(propose_late(it)));
    tiered_topics_whose_merges_forget_aborts_are_caught:
        corelog_tiering::MergeForgetsAborts, "is not whole",
        |seed| run_script(seed, || Plan::bucket(1), |it| Box::pin(abort_in_small_objects(it)));
}

#[test]
fn a_new_replica_gets_the_history_from_a_leader_that_cannot_move_to_its_shard() {
    let plan = || {
        let mut plan = Plan::combined_nodes();
        plan.shard_counts = &[2];
        plan
    };
    for seed in seeds(2) {
        let report = run_script(seed, plan, |it| Box::pin(add_replica_during_move(it)));
        report.unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
}

/// The leader's full disk keeps its replica on the old shard, while the metadata names the new one.
async fn add_replica_during_move(cluster: &Rc<Cluster>) {
    let client = &mut Client::new(cluster);
    let id = admin::set_up(client, vec![tiered::topic("lasting", 1, 1, &[])]).await[0];
    let image = cluster.image();
    abort(cluster, client, id, &[6_000; 7]).await;
    until_all_is_remote(cluster, id).await;
    producer::produce(client, id, None, None).await;

    let leader = cluster.leader(id).unwrap();
    LastingFault::FullDisk.begin(cluster, leader);
    let other = ShardId::new(1 - image.shard_of(id.0, id.1, 2).get());
    moves::move_to_shard(client, id, other).await;
    let next = (leader + 1) % cluster.plan.nodes;
    while !(cluster.state(id).unwrap().in_sync_replicas).contains(&id_of(next)) {
        moves::reassign(client, id, Some(vec![leader, next])).await;
        pause(200..300).await;
    }
}

async fn abort_in_small_objects(cluster: &Rc<Cluster>) {
    let client = &mut Client::new(cluster);
    let id = admin::set_up(client, vec![tiered::topic("lasting", 1, 1, &[])]).await[0];
    for _ in 0..12 {
        abort(cluster, client, id, &[20]).await;
        pause(150..250).await;
    }
    until_all_is_remote(cluster, id).await;
    let end = cluster.model().partitions.committed_end(id);
    tiered::read_committed(client, id, end).await;
}

/// A leader that is cut off uploads a record. Its proposal arrives after its successor is elected,
/// whose objects would void the recorded one.
async fn propose_late(cluster: &Rc<Cluster>) {
    let (client, store) = (&mut Client::new(cluster), store_of(cluster));
    let topics = vec![tiered::topic("lasting", 3, 3, &[])];
    let mut ids = admin::set_up(client, topics).await.into_iter();
    pause(1_000..1_001).await;
    let _watching = spawn(recorded::watch(Rc::clone(cluster)));
    let controller = cluster.model().metadata.controller();
    let id = ids.find(|id| cluster.leader(*id) != controller).unwrap();
    let leader = cluster.leader(id).unwrap();

    producer::produce(client, id, None, None).await;
    cluster.isolate(leader);
    while cluster.leader(id) == Some(leader) {
        pause(1..2).await;
    }
    store.change_faults(|it| it.denies = true);
    cluster.world.heal_all();
    pause(2_000..2_001).await;
    store.heal();
}

pub(super) fn run(seed: u64) -> Result<RunReport, String> {
    run_script(seed, Plan::combined_nodes, |it| Box::pin(script(it)))
}

fn run_script(seed: u64, plan: fn() -> Plan, script: Scenario) -> Result<RunReport, String> {
    runner::simulate(seed, plan, |cluster| {
        add_store(cluster);
        let scenario = within(cluster, "the script", async move { script(cluster).await });
        Box::pin(runner::await_and_verify(cluster, Box::pin(scenario)))
    })
}

async fn script(cluster: &Rc<Cluster>) {
    let (client, store) = (&mut Client::new(cluster), store_of(cluster));
    let id = admin::set_up(client, vec![tiered::topic("lasting", 1, 1, &[])]).await[0];
    let _watching = spawn(recorded::watch(Rc::clone(cluster)));
    let mut sequences = producer::new_producer(client).await;
    let first = Batch::new(client, id, Some(&mut sequences), None);
    producer::deliver(client, &first).await;
    // The transaction is larger than an object, so its marker is not beside its first record.
    abort(cluster, client, id, &[6_000; 7]).await;
    until_all_is_remote(cluster, id).await;

    cluster.note("the store refuses all calls, and a disk fills");
    store.change_faults(|it| it.denies = true);
    let leader = cluster.leader(id).unwrap();
    let disk = cluster.machine(leader).disk();
    producer::produce(client, id, None, None).await;
    disk.set_capacity(Some(disk.used_bytes() * 100 / 80));
    pause(1_000..1_001).await;
    disk.set_capacity(None);

    cluster.note("the leader's put takes effect, and is not recorded");
    store.change_faults(|it| it.denies = false);
    let is_upload = |call, key: &str| {
        call == Call::Put && key.rsplit('/').next().and_then(ObjectName::parse).is_some()
    };
    store.change_faults(|it| it.latency = Duration::from_millis(2)..=Duration::from_millis(2));
    first_call(&store, is_upload).await;
    store.change_faults(|it| it.denies = true);
    producer::produce(client, id, None, None).await;

    cluster.note("a new replica leads, and gets a late retry");
    let next = (leader + 1) % cluster.plan.nodes;
    while cluster.state(id).unwrap().replicas[..] != [id_of(next)] {
        moves::reassign(client, id, Some(vec![next])).await;
        pause(50..100).await;
    }
    producer::deliver(client, &first).await;

    pause(500..501).await;
    store.heal();
    until_all_is_remote(cluster, id).await;
    // After a sweep, the next upload has all objects checked.
    pause(1_300..1_301).await;
    producer::produce(client, id, None, None).await;
    until_all_is_remote(cluster, id).await;

    cluster.note("the store is slow");
    store.change_faults(|it| it.latency = Duration::from_secs(1)..=Duration::from_secs(1));
    client.requires_responses = true;
    reader::probe(client, Target::Leader(id), id).await;
    store.heal();
    let end = cluster.model().partitions.committed_end(id);
    tiered::read_committed(client, id, end).await;
}

/// Aborts a transaction with one batch for each of `sizes`.
async fn abort(cluster: &Cluster, client: &mut Client, id: PartitionId, sizes: &[usize]) {
    let mut sequences = transactions::take_over(client).await;
    let number = cluster.model().transactions.begin();
    let transaction = Some((transactions::ID, number));
    for &size in sizes {
        let batch = Batch::of_sizes(client, id, Some(&mut sequences), transaction, [size]);
        producer::deliver(client, &batch).await;
    }
    transactions::end(client, &sequences, number, TransactionOutcome::Abort).await;
}

async fn until_all_is_remote(cluster: &Cluster, id: PartitionId) {
    let committed_end = || cluster.model().partitions.committed_end(id);
    while tiered::local_start(cluster, id) < committed_end() {
        pause(20..40).await;
    }
}
