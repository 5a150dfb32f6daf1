//! Faults of a node's disk, clock or process. Each returns what the cluster must do about it.

use std::ffi::OsStr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::{Task, sleep, spawn};

use super::super::clients::client::Client;
use super::super::cluster::Cluster;
use super::super::disk_corruption::{BadDisk, CorruptionScope};
use super::super::model::ExitKind;
use super::super::plan::Node;
use super::super::random::{draw, once_in, pause, pick, shuffled};
use super::super::waiting::within;
use super::workload::Producer;
use super::{Expectation, Kind, Workload, bulk_load};

const HOUR_MS: i64 = 3_600_000;
const CRASHES: [ExitKind; 2] = [ExitKind::Kill, ExitKind::PowerCut];

/// What must be undone, beyond the healing of disks and routes.
pub(super) enum ActiveFault {
    UntilHealed,
    Repeated(Task<()>),
    WrongClock(Node, i64),
    FailedDisk(Node),
}

impl ActiveFault {
    pub(super) fn end(self, cluster: &Cluster) {
        match self {
            Self::UntilHealed => {}
            Self::Repeated(task) => drop(task),
            Self::WrongClock(node, millis) => cluster.step_wall_clock(node, -millis),
            Self::FailedDisk(node) => {
                let server = &cluster.servers[node];
                server.will_lose_power.set(false);
                server.machine.disk().clear_faults();
                cluster.end(node, ExitKind::PowerCut);
                server.may_fail.set(false);
            }
        }
    }
}

/// No fault: one broker takes most records, and its fsyncs take longer for it.
pub(super) async fn skew_load(cluster: &Rc<Cluster>) -> (Expectation, ActiveFault) {
    let (rate, millis) = pick(&[(bulk_load::LIGHT, 0..5), (bulk_load::HEAVY, 50..90)]);
    let (node, load) = bulk_load::start(cluster, 1, rate).await;
    cluster.slow_disk(node, Duration::from_millis(draw(millis)));
    let mut expectation = Expectation::blames(cluster, &[]);
    expectation.length_min += expectation.window;
    (expectation, ActiveFault::Repeated(load))
}

pub(super) fn slow_one_disk(cluster: &Cluster, node: Node) -> Expectation {
    cluster.slow_disk(
        node,
        Duration::from_millis(pick(&[60, 200, 600, 1_500, 4_000])),
    );
    Expectation::blames(cluster, &[node])
}

/// How slow all disks become. It follows from the seed, so that clients can allow for it beforehand.
pub(super) fn common_fsync_ms(cluster: &Cluster) -> u64 {
    let choices = [600, 100, 1_000, 600, 2_500, 100, 600, 4_000];
    choices[cluster.world.seed() as usize / Kind::ALL.len() % choices.len()]
}

pub(super) fn slow_all_disks(cluster: &Cluster) -> Expectation {
    let millis = common_fsync_ms(cluster);
    for node in cluster.nodes() {
        cluster.slow_disk(node, Duration::from_millis(millis + draw(0..millis / 5)));
    }
    let latency_max = Duration::from_millis(1_000 + 5 * millis);
    Expectation {
        latency_max,
        window: latency_max,
        deadline: Duration::from_millis(60 * millis.max(1_000)),
        ..Expectation::blames(cluster, &[])
    }
}

pub(super) async fn end_controller_on_slow_disks(cluster: &Cluster) -> Expectation {
    let slow = slow_all_disks(cluster);
    pause(0..pick(&[100, 5_000])).await;
    let node = cluster.model().metadata.controller().unwrap();
    cluster.end(node, pick(&CRASHES));
    Expectation {
        latency_max: slow.latency_max,
        window: slow.window,
        deadline: slow.deadline,
        ..Expectation::blames(cluster, &[node])
    }
}

/// The pauses are shorter or longer than a session.
pub(super) fn keep_pausing(cluster: &Cluster, node: Node) -> (Expectation, ActiveFault) {
    let paused = Duration::from_millis(pick(&[400, 1_000, 2_000, 3_500]));
    let running = Duration::from_millis(draw(300..2_000));
    cluster.log_event(
        node,
        format_args!("pauses for {paused:?} after every {running:?}"),
    );
    let machine = cluster.machine(node).clone();
    let pauses = spawn(async move {
        loop {
            machine.pause();
            sleep(paused).await;
            machine.resume();
            sleep(running).await;
        }
    });
    let mut expectation = Expectation::blames(cluster, &[node]);
    expectation.window += paused + running;
    (expectation, ActiveFault::Repeated(pauses))
}

pub(super) fn stop_accepting(cluster: &Rc<Cluster>, node: Node) -> (Expectation, ActiveFault) {
    cluster.set_can_accept(node, false);
    let closing = Rc::clone(cluster);
    let reconnects = spawn(async move {
        loop {
            closing.close_idle_connections(node);
            pause(200..400).await;
        }
    });
    (
        Expectation::blames(cluster, &[node]),
        ActiveFault::Repeated(reconnects),
    )
}

pub(super) fn step_clock(cluster: &Cluster, node: Node) -> (Expectation, ActiveFault) {
    let millis = pick(&[-HOUR_MS, HOUR_MS]) * pick::<i64>(&[2, 30 * 24, 3_650 * 24]);
    cluster.step_wall_clock(node, millis);
    (
        Expectation::blames(cluster, &[node]),
        ActiveFault::WrongClock(node, millis),
    )
}

/// Every write and fsync fails, with or without those of the metadata. The process keeps running.
pub(super) fn fail_disk(cluster: &Cluster, node: Node) -> (Expectation, ActiveFault) {
    let (server, directory) = (&cluster.servers[node], pick(&["", "", "journal"]));
    cluster.log_event(node, format_args!("cannot write below ./{directory}"));
    server.may_fail.set(true);
    server.will_lose_power.set(true);
    server
        .machine
        .disk()
        .set_fault_hook(move |operation, path| {
            let writes = matches!(operation, Operation::Write | Operation::SyncData);
            (writes && path.starts_with(directory)).then_some(Fault::Device)
        });
    (
        Expectation::blames(cluster, &[node]),
        ActiveFault::FailedDisk(node),
    )
}

pub(super) fn abandon(cluster: &Cluster, node: Node) -> Expectation {
    cluster.end(node, pick(&CRASHES));
    cluster.log_event(node, "never returns");
    cluster.servers[node].is_in_service.set(false);
    cluster.servers[node].is_abandoned.set(true);
    Expectation::blames(cluster, &[node])
}

pub(super) async fn abandon_after_outage(cluster: &Rc<Cluster>, node: Node) -> Expectation {
    let usual = abandon(cluster, node);
    cluster
        .nodes()
        .for_each(|it| cluster.end(it, ExitKind::PowerCut));
    let (others, has_bad_disk) = (shuffled(cluster.nodes()), once_in(4));
    if has_bad_disk {
        BadDisk::new(cluster, pick(&others), CorruptionScope::Everything)
            .flip_in_last_write("journal");
    }
    for other in others {
        pause(0..pick(&[10, 2_000])).await;
        cluster.start(other);
    }
    if has_bad_disk {
        // With two faults a partition may wait, but must lose nothing. Healing starts the third node.
        cluster.servers[node].is_abandoned.set(false);
        cluster.servers[node].is_in_service.set(true);
        return Expectation {
            majorities: Vec::new(),
            unaffected: Vec::new(),
            length_min: Duration::from_secs(25),
            ..usual
        };
    }
    Expectation {
        unaffected: Vec::new(),
        deadline: Duration::from_secs(60),
        ..usual
    }
}

/// Corrupts all of the workload's replicas on a disk that cannot hold them twice.
pub(super) async fn corrupt_full_disk(
    cluster: &Rc<Cluster>,
    node: Node,
    workload: &Workload,
) -> Expectation {
    let server = &cluster.servers[node];
    within(cluster, "records and a stop", async {
        for partition_id in workload.partitions() {
            let mut producer = Producer::new(Client::new(cluster), partition_id).await;
            for _ in 0..10 {
                producer.send(60_000).await;
            }
        }
        server.is_in_service.set(false);
        cluster.ask_to_stop(node);
        while cluster.is_running(node) {
            cluster.close_idle_connections(node);
            pause(20..50).await;
        }
    })
    .await;
    let disk = BadDisk::new(cluster, node, CorruptionScope::Everything);
    cluster.fill_disk_to(node, draw(85..92));
    if once_in(2) {
        disk.flip(Path::new("journal/start.checkpoint"), 20);
    } else {
        let first_segment = Some(OsStr::new("00000000000000000000.log"));
        let files = server.machine.disk().files();
        for (path, _) in files.iter().filter(|it| it.0.file_name() == first_segment) {
            disk.lose(path);
        }
    }
    cluster.put_in_service(node);
    Expectation {
        culprits: Vec::new(),
        ends_repairs: true,
        deadline: Duration::from_secs(60),
        ..Expectation::blames(cluster, &[node])
    }
}
