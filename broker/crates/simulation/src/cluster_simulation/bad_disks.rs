//! The scenario for [silent disk corruption](super::disk_corruption).
//!
//! All topics have `sync` durability and three replicas. In each round, disks are corrupted while
//! their brokers run. Then those brokers, or all, stop or crash; the disks are corrupted again; and
//! the brokers restart in random order. A healthy broker may go down first, which leaves only one
//! other copy of the newest records. Rounds do not wait for the cluster to recover.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use corelog_protocol::PartitionIndex;
use corelog_runtime::{spawn, timeout};
use futures_util::future::join_all;

use super::clients::client::{Client, UNLIMITED_TRIES};
use super::clients::inspector::healthy_image;
use super::clients::{self, admin, moves};
use super::cluster::Cluster;
use super::disk_corruption::{BadDisk, CorruptionScope};
use super::faults;
use super::model::ExitKind;
use super::plan::Node;
use super::random::{any, draw, once_in, pause, pick, shuffled};
use super::runner::SETTLE_TIMEOUT;
use super::waiting::poll;

/// A service manager kills a broker that takes longer to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
const TOPIC: &str = "lasting-sync";

pub(super) async fn run(cluster: &Rc<Cluster>) {
    let mut topics = vec![admin::topic(TOPIC, 2, 3, &[])];
    if once_in(4) {
        topics.push(admin::topic("compacted", 1, 3, &admin::COMPACTED));
    }
    admin::create(&mut Client::new(cluster), UNLIMITED_TRIES, topics).await;
    let mut tasks = clients::start_strict(cluster);
    if timeout(SETTLE_TIMEOUT, until_ready(cluster)).await.is_err() {
        return cluster.fail("the internal topics are not made".to_owned());
    }
    tasks.push(spawn(change_metadata(Rc::clone(cluster))));

    let mut disks = choose_disks(cluster);
    for _ in 0..cluster.plan.rounds {
        round(cluster, &mut disks).await;
    }
    if cluster.plan.rounds == 0 {
        pause(1..300).await;
        disks[0].lose_any();
        pause(1..pick(&[30, 600])).await;
    }
    pause(1..300).await;
    drop(tasks);
    for disk in &disks {
        cluster.machine(disk.node).disk().clear_faults();
    }
    // Restart, or the final reads may be served from memory and miss the corruption.
    if cluster.plan.rounds > 0 && once_in(2) {
        let nodes: Vec<Node> = disks.iter().map(|it| it.node).collect();
        take_down(cluster, &nodes).await;
        start(cluster, nodes).await;
    }
}

/// Waits until the internal topics exist and every ISR is full.
async fn until_ready(cluster: &Cluster) {
    let internal = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC];
    while !healthy_image(cluster)
        .is_ok_and(|it| internal.iter().all(|name| it.topic(name).is_some()))
    {
        pause(5..10).await;
    }
}

fn choose_disks(cluster: &Rc<Cluster>) -> Vec<BadDisk> {
    let partition = Path::new("data").join(format!("{TOPIC}-{}", draw(0..2)));
    let nodes = shuffled(cluster.nodes())
        .into_iter()
        .take(cluster.plan.bad_disks);
    let scopes = [CorruptionScope::Everything].into_iter();
    let scopes = scopes.chain(std::iter::repeat(CorruptionScope::Partition(partition)));
    let disks = nodes.zip(scopes);
    disks
        .map(|(node, scope)| BadDisk::new(cluster, node, scope))
        .collect()
}

/// Moves a replica and creates a topic, so that rolled-back metadata is really stale.
async fn change_metadata(cluster: Rc<Cluster>) {
    let mut client = Client::new(&cluster);
    pause(1..400).await;
    if cluster.plan.nodes > 3 {
        let image = cluster.image();
        let partition_id = (image.topic(TOPIC).unwrap().id, PartitionIndex::new(0));
        let replicas = shuffled(0..cluster.plan.nodes)[..3].to_vec();
        moves::reassign(&mut client, partition_id, Some(replicas)).await;
    }
    if once_in(2) {
        let topic = admin::topic("lasting-late", 1, 3, &[]);
        admin::create(&mut client, UNLIMITED_TRIES, vec![topic]).await;
    }
}

async fn round(cluster: &Rc<Cluster>, disks: &mut [BadDisk]) {
    for _ in 0..2 {
        disks.iter_mut().for_each(BadDisk::take_snapshot);
        pause(1..pick(&[30, 300])).await;
    }
    let bad: Vec<Node> = disks.iter().map(|it| it.node).collect();
    let mut down = Vec::new();
    if let Some(node) = any(cluster.nodes().filter(|it| *it != bad[0])).filter(|_| once_in(3)) {
        down.push(node);
        take_down(cluster, &down).await;
        pause(20..pick(&[100, 600])).await;
    }

    for disk in disks.iter() {
        match draw(0..4) {
            0 => disk.corrupt_while_running(),
            1 => drop(timeout(Duration::from_millis(200), disk.lose_a_write().wait()).await),
            _ => {}
        }
    }
    pause(0..pick(&[3, 200])).await;

    let is_corrupted = cluster.model().bad_disks.is_corrupted(bad[0]);
    let dying: Vec<Node> = match draw(0..6) {
        0 if is_corrupted => Vec::new(),
        0..3 => cluster.nodes().filter(|it| bad.contains(it)).collect(),
        _ => {
            cluster.model().count("deaths of all brokers");
            cluster.nodes().collect()
        }
    };
    take_down(cluster, &dying).await;
    down.extend(dying);
    for disk in disks.iter_mut().filter(|it| down.contains(&it.node)) {
        for _ in 0..pick(&[u8::from(!is_corrupted), 1, 1, 2]) {
            disk.corrupt_while_down();
        }
        disk.take_snapshot();
        if once_in(8) {
            // Lose a write during startup.
            disk.lose_a_write();
        }
    }
    start(cluster, down).await;
    let all_serve = || cluster.have_all_started();
    let _ = timeout(
        Duration::from_millis(pick(&[30, 2_000, 2_000])),
        poll(5..20, &all_serve),
    )
    .await;
}

/// Stops or crashes the nodes concurrently, mostly in the same way. They stay down until
/// [started](start).
async fn take_down(cluster: &Rc<Cluster>, nodes: &[Node]) {
    let exit_kinds = [
        ExitKind::Stop,
        ExitKind::Kill,
        ExitKind::Kill,
        ExitKind::PowerCut,
        ExitKind::PowerCut,
    ];
    let usual = pick(&exit_kinds);
    let ends = nodes.iter().map(async |&node| {
        let exit_kind = if once_in(5) { pick(&exit_kinds) } else { usual };
        cluster.servers[node].is_in_service.set(false);
        if exit_kind != ExitKind::Stop {
            return cluster.end(node, exit_kind);
        }
        let stopping = faults::stop(cluster, node);
        if timeout(STOP_TIMEOUT, stopping).await.is_err() {
            cluster.end(node, ExitKind::Kill);
        }
    });
    join_all(ends).await;
}

/// Starts the nodes in random order, sometimes so far apart that the first can hold an election
/// without the last.
async fn start(cluster: &Rc<Cluster>, nodes: Vec<Node>) {
    let mut nodes = shuffled(nodes);
    // Starting voters wait for a voter, so only the fourth node can miss a log comparison.
    let late = (nodes.len() > 3 && once_in(3)).then_some(3);
    nodes.sort_by_key(|it| Some(*it) == late);
    for node in nodes {
        if Some(node) == late && !cluster.is_running(node) {
            pause(3_000..4_500).await;
        }
        pause(0..pick(&[5, 5, 100, 1_500])).await;
        cluster.put_in_service(node);
    }
}
