//! A cluster without an operator. Under load, brokers join, restart, die, and fill their disks, and
//! bits flip in every replica. The model checks that nothing acknowledged is lost. In the end no
//! segment may be corrupt, and the [`rules`] must hold.
//!
//! The [`Incident`]s come in random order, and mostly before the cluster has dealt with the last.

mod rules;

use std::rc::Rc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_metadata::{BalanceRule, MetadataImage};
use corelog_runtime::spawn;

use super::bit_rot::BitRot;
use super::clients::client::Client;
use super::clients::{self, admin, moves};
use super::cluster::Cluster;
use super::model::{ExitKind, PartitionId};
use super::plan::{Node, Plan, node_of};
use super::random::{any, draw, once_in, pause, pick, shuffled};
use super::runner::{self, RunReport, SETTLE_TIMEOUT};
use super::waiting::poll_for;

const TOPIC: &str = "lasting-sync";
const PINNED_NODES: [Node; 3] = [0, 1, 2];
/// Journals take most of what is used, and the logs about a tenth. These limits are within reach of
/// moves, and leave room for all that a pinned partition may grow.
const HIGH_PERCENT: u64 = 20;
const LOW_PERCENT: u64 = 18;
const ROOMY_DISK_BYTES: u64 = 1 << 30;
const DEAD_AFTER: Duration = Duration::from_millis(1_000);
const FLIP_ROUNDS_MAX: usize = 10;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Incident {
    Join(Node),
    /// For good. At most one broker dies so, because the quorum may not have replaced it yet.
    Death,
    /// A broker is down for a moment, or for long enough to count as dead.
    Outage,
    /// A broker's disk is a little fuller than the high limit.
    FullDisk,
    /// Bits flip in every replica, in different batches.
    BitFlips,
}

#[test]
fn a_cluster_looks_after_itself() {
    let expected = [
        "changes of voters",
        "deaths for good",
        "flips that startup reads",
        "moves for counts",
        "moves for full disks",
        "moves for leaders",
        "moves for racks",
        "moves off dead brokers",
        "partitions corrupt on all replicas",
        "records acknowledged",
        "repairs with identical batches",
    ];
    super::run_seeds_with(3, &run_seed, 1, &expected);
}

fn run_seed(seed: u64) -> Result<RunReport, String> {
    runner::simulate(seed, Plan::self_care, |cluster| {
        // Behind a TCP window of a few bytes, a follower rightly never joins the ISR.
        cluster.set_window(1 << 30);
        Box::pin(runner::run_and_verify(cluster, |it| Box::pin(run(it))))
    })
}

/// Short times, so that they pass during a run.
pub(super) fn configure(config: &mut BrokerConfig) {
    config.balance_interval = Duration::from_millis(150);
    config.balance_dead_after = DEAD_AFTER;
    // Most racks have one broker.
    config.balance_dead_racks_enable = true;
    config.balance_stable_after = Duration::from_millis(300);
    config.balance_backoff = Duration::from_millis(400);
    config.balance_copy_timeout = Duration::from_secs(2);
    config.balance_disk_high_percent = HIGH_PERCENT as u16;
    config.balance_disk_low_percent = LOW_PERCENT as u16;
}

async fn run(cluster: &Rc<Cluster>) {
    cluster.model().metadata.has_moves = true;
    for server in &cluster.servers {
        server.machine.disk().set_capacity(Some(ROOMY_DISK_BYTES));
    }
    let mut capacities = vec![ROOMY_DISK_BYTES; cluster.plan.nodes];
    let incidents = draw_incidents(&cluster.plan);
    let pinned = create_topics(cluster, fewest_replicas(&incidents)).await;
    let _watching = spawn(watch_moves(Rc::clone(cluster), pinned));
    let load = clients::start_strict(cluster);
    let mut rot = BitRot::default();
    for (done, incident) in incidents.iter().enumerate() {
        pause(1..pick(&[100, 900])).await;
        let later = &incidents[done + 1..];
        cause(cluster, *incident, later, &mut capacities, &mut rot).await;
    }
    pause(300..900).await;
    drop(load);
    rot.until_healed(cluster).await;
    rules::until_all_hold(cluster, &capacities).await;
    super::log_verify::check_disks(cluster);
}

/// Returns the partition that is placed by hand.
async fn create_topics(cluster: &Rc<Cluster>, fewest_replicas: usize) -> PartitionId {
    let mut client = Client::new(cluster);
    let topics = vec![
        admin::topic(TOPIC, draw(2..5) as i32, 3, &[]),
        admin::topic("lasting-other", 2, fewest_replicas, &[]),
    ];
    let creation = async {
        let pinned = admin::set_up(&mut client, topics).await[0];
        while !cluster.state(pinned).unwrap().placement.is_pinned {
            moves::reassign(&mut client, pinned, Some(PINNED_NODES.into())).await;
            pause(5..10).await;
        }
        pinned
    };
    super::waiting::within(cluster, "the topics", creation).await
}

fn draw_incidents(plan: &Plan) -> Vec<Incident> {
    let mut incidents = Vec::from_iter((plan.founders..plan.nodes).map(Incident::Join));
    let others = [
        Incident::Death,
        Incident::Outage,
        Incident::FullDisk,
        Incident::BitFlips,
    ];
    incidents.extend(others.into_iter().filter(|_| !once_in(3)));
    shuffled(incidents)
}

/// The fewest replicas that survive the incidents. With fewer, a partition could wait for the dead
/// broker's log, and so for an operator.
fn fewest_replicas(incidents: &[Incident]) -> usize {
    let mut from_death = incidents.iter().skip_while(|it| **it != Incident::Death);
    match from_death.next() {
        None => 1,
        Some(_) if from_death.any(|it| *it == Incident::Outage) => 3,
        Some(_) => 2,
    }
}

async fn cause(
    cluster: &Rc<Cluster>,
    incident: Incident,
    later: &[Incident],
    capacities: &mut [u64],
    rot: &mut BitRot,
) {
    let serving = Vec::from_iter(cluster.nodes().filter(|it| cluster.serves(*it)));
    let controller = cluster.model().metadata.controller();
    let controller = controller.filter(|it| serving.contains(it) && once_in(3));
    let victim = controller.or_else(|| any(serving));
    let crash = pick(&[ExitKind::Kill, ExitKind::PowerCut]);
    match (incident, victim) {
        (Incident::Join(node), _) => {
            cluster.put_in_service(node);
        }
        (Incident::BitFlips, _) => {
            let copies = 2 + usize::from(later.contains(&Incident::Death));
            flip_bits(cluster, rot, copies).await;
        }
        (_, None) => {}
        (Incident::Death, Some(node)) => {
            cluster.model().count("deaths for good");
            cluster.servers[node].is_in_service.set(false);
            cluster.servers[node].is_abandoned.set(true);
            cluster.end(node, crash);
        }
        (Incident::Outage, Some(node)) => {
            until_all_is_in_sync(cluster).await;
            cluster.end(node, crash);
            pause(1..pick(&[200, DEAD_AFTER.as_millis() as u64 * 5 / 2])).await;
            cluster.start(node);
            until_all_is_in_sync(cluster).await;
        }
        (Incident::FullDisk, Some(node)) => {
            let disk = cluster.machine(node).disk();
            let permille = HIGH_PERCENT * 10 + draw(1..5);
            cluster.log_event(node, format_args!("has its disk {permille} per mille full"));
            capacities[node] = disk.used_bytes() * 1_000 / permille;
            disk.set_capacity(Some(capacities[node]));
        }
    }
}

/// Hits the partitions that have, and will keep, at least this many `copies`. Repeats that until all
/// replicas of one are hit at once, since a replica may have no checkpoint yet.
async fn flip_bits(cluster: &Cluster, rot: &mut BitRot, copies: usize) {
    for _ in 0..FLIP_ROUNDS_MAX {
        let (image, mut is_done) = (cluster.image(), false);
        for topic in image.topics() {
            for (index, state) in topic.indexed_partitions() {
                let in_sync = state.in_sync_replicas.iter();
                let live = in_sync.filter(|it| cluster.servers[node_of(**it)].is_in_service.get());
                if live.count().min(state.target().count()) >= copies {
                    is_done |= rot.flip_in_every_replica(cluster, topic, index);
                }
            }
        }
        if is_done {
            return;
        }
        pause(100..300).await;
    }
}

/// Keeps an outage apart from a death. Together they may take all of an ISR, and the partition then
/// rightly waits for an operator.
async fn until_all_is_in_sync(cluster: &Cluster) {
    let check = || clients::inspector::healthy_image(cluster).map(drop);
    cluster.check(poll_for(SETTLE_TIMEOUT, 10..20, &check).await);
}

/// Counts the controller's moves, and checks what no move may do.
async fn watch_moves(cluster: Rc<Cluster>, pinned: PartitionId) {
    let newest = || cluster.image();
    let mut before = newest();
    loop {
        cluster.next_state_change().await;
        let after = newest();
        cluster.check(check_moves(&cluster, &before, &after, pinned));
        before = after;
    }
}

fn check_moves(
    cluster: &Cluster,
    before: &MetadataImage,
    after: &MetadataImage,
    pinned: PartitionId,
) -> Result<(), String> {
    for topic in after.topics_differing_from(before) {
        for (index, state) in topic.indexed_partitions() {
            let Some((_, old)) = before.partition(topic.id, index) else {
                continue;
            };
            let name = topic.partition_dir_name(index);
            if state.target().count() < old.target().count() {
                return Err(format!("{name} loses a replica: {old:?}, then {state:?}"));
            }
            let rule = state.placement.moved_by;
            let Some(rule) = rule.filter(|_| !state.target().eq(old.target())) else {
                continue;
            };
            let mut named = old
                .origin()
                .filter(|it| old.placement.original_order.contains(it));
            let moves_a_replacement = rule == BalanceRule::Racks
                && old.departs_from_pin()
                && named.all(|named| state.target().any(|it| it == named));
            if (topic.id, index) == pinned && rule != BalanceRule::Dead && !moves_a_replacement {
                return Err(format!("{name} is pinned, and moves: {state:?}"));
            }
            cluster.model().count(match rule {
                BalanceRule::Dead => "moves off dead brokers",
                BalanceRule::Racks => "moves for racks",
                BalanceRule::Full => "moves for full disks",
                BalanceRule::Counts => "moves for counts",
                BalanceRule::Leaders => "moves for leaders",
            });
        }
    }
    Ok(())
}
