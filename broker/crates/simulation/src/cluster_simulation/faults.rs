//! Random fault injection. Each fault is a task that reverts it after a while, so faults overlap.

use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::DirectoryId;
use corelog_runtime::sim::{Fault, NetworkFaults, Operation};
use corelog_runtime::{Task, sleep, spawn, timeout};

use super::clients::operator;
use super::cluster::Cluster;
use super::model::ExitKind;
use super::plan::{Node, id_of, node_of};
use super::random::{any, draw, once_in, pause, pick};
use super::shard_moves;

/// Injects faults for the plan's duration.
pub(super) async fn inject_faults(cluster: &Rc<Cluster>) {
    let mut active_faults: Vec<Task<()>> = Vec::new();
    if cluster.plan.grows {
        let joiners = 1..cluster.plan.nodes;
        active_faults.extend(joiners.map(|node| spawn(join_later(Rc::clone(cluster), node))));
    }
    if cluster.plan.moves_shards {
        active_faults.push(spawn(shard_moves::crash_at_steps(Rc::clone(cluster))));
    }
    cluster.world.set_weather(network_faults());
    let injection = async {
        loop {
            pause(20..pick(&[100, 600, 1_200])).await;
            let node = victim(cluster).await;
            active_faults.push(spawn(one_fault(Rc::clone(cluster), node)));
        }
    };
    let _ = timeout(cluster.plan.length, injection).await;
}

fn network_faults() -> NetworkFaults {
    NetworkFaults {
        delay: Duration::from_micros(pick(&[50, 300, 3_000])),
        cut_percent: pick(&[0, 0, 20]),
        silent_percent: pick(&[0, 0, 0, 5]),
        life: Duration::from_secs(2),
        ..NetworkFaults::FAIR
    }
}

/// Ends all faults, and starts every node.
pub(super) fn heal(cluster: &Rc<Cluster>) {
    cluster.note("everything heals");
    cluster.shard_moves.end();
    cluster.are_relays_healed.set(true);
    cluster.world.set_weather(NetworkFaults::FAIR);
    cluster.world.heal_all();
    for (node, server) in cluster.servers.iter().enumerate() {
        if cluster.model().process_runs.has_never_run(node) {
            server.is_in_service.set(true);
        }
        server.machine.resume();
        server.machine.set_can_accept(true);
        server
            .machine
            .disk()
            .set_delays(Duration::ZERO, Duration::ZERO);
        server.machine.disk().resume();
        server.machine.disk().leave_room(None);
        cluster.start(node);
    }
}

async fn join_later(cluster: Rc<Cluster>, node: Node) {
    pause(100..1_500).await;
    cluster.put_in_service(node);
}

/// Picks a random node, the controller, the leader of an under-replicated partition, or a node that
/// has just changed state.
async fn victim(cluster: &Cluster) -> Node {
    let chosen = match draw(0..4) {
        0 => None,
        1 => cluster.model().metadata.controller(),
        2 => under_replicated_leader(cluster),
        _ => {
            let seen = timeout(Duration::from_millis(300), cluster.next_state_change()).await;
            sleep(Duration::from_micros(pick(&[0, 100, 1_000]))).await;
            seen.ok()
        }
    };
    let chosen = chosen.filter(|node| cluster.servers[*node].is_in_service.get());
    chosen.or_else(|| any(cluster.nodes())).unwrap()
}

fn under_replicated_leader(cluster: &Cluster) -> Option<Node> {
    let image = cluster.model().metadata.newest()?;
    let partitions = image.topics().flat_map(|it| &it.partitions);
    let weak = partitions.filter(|it| it.in_sync_replicas.len() < it.replicas.len());
    any(weak.filter_map(|it| it.leader)).map(node_of)
}

/// Sleeps for anything from less than an election timeout to more than a session timeout.
async fn fault_duration() {
    pause(1..pick(&[50, 600, 2_500])).await;
}

pub(super) async fn one_fault(cluster: Rc<Cluster>, node: Node) {
    let cluster = &cluster;
    let machine = cluster.machine(node);
    let is_alone = cluster.plan.nodes == 1;
    if cluster.plan.loses_a_disk && once_in(3) && cluster.model().metadata.can_lose_a_disk() {
        return lose_the_disk(cluster, node).await;
    }
    match draw(0..if is_alone { 10 } else { 19 }) {
        0..3 => take_down(cluster, &[node], ExitKind::PowerCut).await,
        3..6 => take_down(cluster, &[node], ExitKind::Kill).await,
        6 => cluster.ask_to_stop(node),
        7 => {
            cluster.log_event(node, "has a stalled disk");
            cluster.model().count("stalled disks");
            let disk = machine.disk();
            disk.stall();
            fault_duration().await;
            cluster.log_event(node, "has its disk back");
            disk.resume();
        }
        // Detached, to outlive `heal`: a broker needs a restart after a disk failure.
        8 => spawn(fail_the_disk(Rc::clone(cluster), node)).detach(),
        9 => {
            cluster.log_event(node, "has its wall clock set");
            machine.step_wall_clock(draw(0..20_000) as i64 - 10_000);
        }
        10 => {
            let all: Vec<Node> = cluster.nodes().collect();
            take_down(cluster, &all, ExitKind::PowerCut).await;
        }
        11..13 => {
            cluster.log_event(node, "is paused");
            cluster.model().count("pauses");
            machine.pause();
            fault_duration().await;
            cluster.log_event(node, "goes on");
            machine.resume();
        }
        13 => crash_ahead_of_the_followers(cluster, node).await,
        _ => inject_network_fault(cluster, node).await,
    }
}

/// Blocks the node's outgoing traffic and then kills it, so that it must truncate its unreplicated
/// appends.
async fn crash_ahead_of_the_followers(cluster: &Rc<Cluster>, node: Node) {
    let (world, here) = (&cluster.world, cluster.machine(node));
    let others = || {
        cluster
            .nodes()
            .filter(|it| *it != node)
            .map(|it| cluster.machine(it))
    };
    cluster.log_event(node, "cannot send to any node");
    others().for_each(|there| world.cut_one_way(here, there));
    pause(50..400).await;
    cluster.end(node, ExitKind::Kill);
    pause(1..600).await;
    others().for_each(|there| world.heal(here, there));
    cluster.start(node);
}

/// Stops the node cleanly, and takes it out of service so that it stays down.
pub(super) async fn stop(cluster: &Cluster, node: Node) {
    cluster.servers[node].is_in_service.set(false);
    cluster.ask_to_stop(node);
    while cluster.is_running(node) {
        cluster.close_idle_connections(node);
        pause(1..5).await;
    }
}

pub(super) async fn take_down(cluster: &Rc<Cluster>, nodes: &[Node], exit_kind: ExitKind) {
    nodes.iter().for_each(|node| cluster.end(*node, exit_kind));
    for node in nodes {
        pause(1..pick(&[20, 300, 1_500]) / nodes.len() as u64).await;
        cluster.start(*node);
    }
}

/// Cuts or delays the routes between this node and some or all others.
async fn inject_network_fault(cluster: &Cluster, node: Node) {
    let (world, here) = (&cluster.world, cluster.machine(node));
    let is_all = once_in(2);
    let others = (0..cluster.plan.nodes).filter(|it| *it != node && (is_all || once_in(2)));
    let others: Vec<Node> = others.collect();
    let kind = pick(&[
        "is cut from",
        "is cut from",
        "cannot send to",
        "cannot hear",
        "is far from",
    ]);
    for there in others.iter().map(|other| cluster.machine(*other)) {
        match kind {
            "is cut from" => world.cut(here, there),
            "cannot send to" => world.cut_one_way(here, there),
            "cannot hear" => world.cut_one_way(there, here),
            _ => world.delay(here, there, Duration::from_millis(draw(10..700))),
        }
    }
    let ids: Vec<i32> = others.iter().map(|other| id_of(*other).get()).collect();
    cluster.log_event(node, format_args!("{kind} {ids:?}"));
    cluster.model().count("cuts and delays");
    fault_duration().await;
    cluster.log_event(node, format_args!("has its routes to {ids:?} back"));
    for other in others {
        world.heal(here, cluster.machine(other));
    }
}

/// Fails one write or fsync, and cuts the power a little later.
async fn fail_the_disk(cluster: Rc<Cluster>, node: Node) {
    let server = &cluster.servers[node];
    if server.may_fail.replace(true) {
        return;
    }
    let (disk, operation) = (
        server.machine.disk(),
        pick(&[Operation::Write, Operation::SyncData]),
    );
    cluster.log_event(node, format_args!("will see a {operation:?} fail"));
    cluster.model().count("failing disks");
    disk.fail_nth(operation, draw(1..6), Fault::Device);
    server.will_lose_power.set(true);
    pause(50..800).await;
    server.will_lose_power.set(false);
    disk.clear_faults();
    cluster.end(node, ExitKind::PowerCut);
    server
        .may_fail
        .set(cluster.model().metadata.is_given_up(node));
    cluster.start(node);
}

/// The node returns with an empty disk, or never. An operator then removes its old registration.
async fn lose_the_disk(cluster: &Rc<Cluster>, node: Node) {
    let server = &cluster.servers[node];
    // A new cluster waits for every listed node, and no simulated operator edits the list.
    let image = cluster.model().metadata.newest();
    let is_formed = image.is_some_and(|it| !it.brokers.is_empty());
    let is_permanent = cluster.brokers().count() > 3 && once_in(2) && is_formed;
    replace_the_disk(cluster, node);
    if is_permanent {
        cluster.log_event(node, "is gone for good");
    }
    server.is_in_service.set(!is_permanent);
    spawn(operator::give_up(Rc::clone(cluster), node)).detach();
    fault_duration().await;
    cluster.start(node);
}

/// Installs an empty disk. The node stays down until started.
pub(super) fn replace_the_disk(cluster: &Cluster, node: Node) {
    let server = &cluster.servers[node];
    cluster.end(node, ExitKind::PowerCut);
    cluster.log_event(node, "loses its disk");
    cluster.model().count("lost disks");
    cluster.model().metadata.loses_its_disk(node);
    server.machine.replace_disk();
    server.directory.set(DirectoryId::draw());
    server.may_fail.set(true);
}
