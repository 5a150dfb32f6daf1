//! Every disk can hold its replicas at their retention, and most can hold little more. While the
//! topic grows, an [`Incident`] asks for replicas to be placed. The cluster may refuse, unless all
//! disks are large. No disk may run full, and every partition must take records throughout.

use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;

use corelog_protocol::ErrorCode;
use corelog_runtime::sleep;
use futures_util::future::select;

use super::super::clients::client::{Client, Target};
use super::super::clients::moves::{self, Drain};
use super::super::clients::{admin, operator, topics};
use super::super::cluster::Cluster;
use super::super::model::{ExitKind, PartitionId};
use super::super::plan::{Node, id_of, node_of, rack_of};
use super::super::random::{any, draw, once_in, pause, pick, shuffled};
use super::super::waiting::{poll, within};
use super::disks::Disks;
use super::workload::{self, BATCH_BYTES, BULK, SEGMENT_BATCHES};
use super::{BALANCE_INTERVAL, DEAD_AFTER, until_healthy};

const REPLICAS: usize = 3;
/// `retention.bytes`, in batches.
const RETAINED: u64 = 5;
/// Retention deletes only whole segments, and may come a batch late.
const PEAK_BATCHES: u64 = RETAINED + SEGMENT_BATCHES + 1;

pub(super) const COVERAGE: &[&str] = &[
    "brokers removed",
    "drains begun or ended",
    "outages with replicas replaced",
    "placements accepted beside small disks",
    "placements refused",
    "records deleted",
];

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Incident {
    /// Brokers are drained of their replicas, until three are left.
    Drain,
    /// A broker dies, and is removed with its replicas.
    Removal,
    NewTopics,
    /// Reassignments raise the replication factor.
    MoreReplicas,
    /// This and the next last longer than `balance.dead.after.ms`.
    BrokerOutage,
    ZoneOutage,
}

pub(super) async fn run(cluster: &Rc<Cluster>, disks: &Disks, incident: Incident) {
    select(
        pin!(grow_through(cluster, disks, incident)),
        pin!(watch(cluster, disks)),
    )
    .await;
}

async fn watch(cluster: &Cluster, disks: &Disks) {
    loop {
        pause(10..20).await;
        if let Some(broker) = cluster
            .nodes()
            .find(|it| disks.has_run_full(*it))
            .map(id_of)
        {
            return cluster.fail(format!("broker {broker} has run full, with {disks}"));
        }
    }
}

async fn grow_through(cluster: &Rc<Cluster>, disks: &Disks, incident: Incident) {
    let client = &mut Client::new(cluster);
    let topic = workload::topic(BULK, draw(3..5), REPLICAS, Some(RETAINED));
    admin::set_up(client, vec![topic]).await;
    workload::allow_retention(cluster, BULK, RETAINED);
    until_healthy(cluster, disks, "at the beginning").await;
    let mut partitions = cluster.partitions_of(BULK);
    let small = draw_small_disks(cluster, incident);
    shrink_disks(cluster, disks, &partitions, &small);
    let written = draw(1..RETAINED);
    workload::write(cluster, &partitions, written).await;
    // The controller learns the new sizes.
    sleep(BALANCE_INTERVAL).await;

    cluster.note(format_args!("the incident begins, with {disks}"));
    let verdicts = Verdicts {
        cluster,
        are_all_large: small.is_empty(),
    };
    let mut absent = Vec::new();
    match incident {
        Incident::Drain => {
            for node in shuffled(cluster.nodes()).split_off(REPLICAS) {
                verdicts.record(moves::drain(client, node, Drain::OfReplicas).await);
                pause(1..pick(&[5, 300])).await;
            }
        }
        Incident::Removal => verdicts.record(remove_a_broker(cluster).await),
        Incident::NewTopics => {
            let new = create_topics(client, &verdicts).await;
            workload::write(cluster, &new, written).await;
            partitions.extend(new);
        }
        Incident::MoreReplicas => {
            for &partition_id in &partitions {
                verdicts.record(add_a_replica(cluster, partition_id).await);
            }
        }
        Incident::BrokerOutage | Incident::ZoneOutage => {
            absent = begin_outage(cluster, incident).await
        }
    }
    workload::write(cluster, &partitions, PEAK_BATCHES - written).await;
    absent.into_iter().for_each(|node| cluster.start(node));
    until_healthy(cluster, disks, "at the retention").await;
    workload::write(cluster, &partitions, 1).await;
}

fn draw_small_disks(cluster: &Cluster, incident: Incident) -> Vec<Node> {
    let mut nodes = shuffled(cluster.nodes());
    match incident {
        // A new topic gets all its replicas and racks even if it may outgrow them, so each must have a
        // large disk to choose.
        Incident::NewTopics if cluster.plan.has_racks => {
            let mut racks = BTreeSet::new();
            nodes.retain(|node| !racks.insert(rack_of(*node)));
            nodes
        }
        Incident::NewTopics => nodes.split_off(REPLICAS),
        _ => nodes.split_off(pick(&[0, 0, 1, 2, 3, cluster.plan.nodes])),
    }
}

/// Gives the `small` disks a size that their replicas will fill to 65 to 88 %.
fn shrink_disks(cluster: &Cluster, disks: &Disks, partitions: &[PartitionId], small: &[Node]) {
    for &node in small {
        let peak =
            disks.used(node) + replicas_on(cluster, partitions, node) * PEAK_BATCHES * BATCH_BYTES;
        disks.resize(node, peak * 100 / draw(pick(&[65, 82])..89));
    }
}

fn replicas_on(cluster: &Cluster, partitions: &[PartitionId], node: Node) -> u64 {
    let states = partitions.iter().filter_map(|it| cluster.state(*it));
    states
        .filter(|it| it.replicas.contains(&id_of(node)))
        .count() as u64
}

/// Returns whether the removal was accepted. If not, the broker starts again.
async fn remove_a_broker(cluster: &Rc<Cluster>) -> bool {
    let voters = cluster.model().metadata.voters().clone();
    let node = any(cluster.nodes().filter(|it| !voters.contains(&id_of(*it)))).unwrap();
    cluster.servers[node].is_in_service.set(false);
    cluster.end(node, ExitKind::Kill);
    until_fenced(cluster, node).await;
    let is_removed = operator::remove(&mut Client::persistent(cluster, 5_000), node, false).await;
    cluster.servers[node].is_in_service.set(!is_removed);
    cluster.start(node);
    is_removed
}

/// Returns the partitions of the topics that were accepted.
async fn create_topics(client: &mut Client, verdicts: &Verdicts<'_>) -> Vec<PartitionId> {
    let mut partitions = Vec::new();
    for name in ["first", "second"] {
        let topic = workload::topic(name, 1, pick(&[2, REPLICAS]), Some(RETAINED));
        let error = topics::create_from(client, Target::Any, topic).await;
        verdicts.record(error == Some(ErrorCode::None));
        if error == Some(ErrorCode::None) && once_in(2) {
            verdicts.record(topics::grow(client, Target::Any, name).await == Some(ErrorCode::None));
        }
        workload::allow_retention(verdicts.cluster, name, RETAINED);
        partitions.extend(verdicts.cluster.partitions_of(name));
    }
    partitions
}

/// Returns whether the reassignment was accepted.
async fn add_a_replica(cluster: &Rc<Cluster>, partition_id: PartitionId) -> bool {
    let target = || Vec::from_iter(cluster.state(partition_id).unwrap().target().map(node_of));
    let mut replicas = target();
    replicas.extend(any(cluster.nodes().filter(|it| !replicas.contains(it))));
    moves::reassign(&mut Client::new(cluster), partition_id, Some(replicas)).await;
    target().len() > REPLICAS
}

/// Returns the absent nodes, once the controller has had the time to replace them.
async fn begin_outage(cluster: &Cluster, incident: Incident) -> Vec<Node> {
    let (one, bulk) = (any(cluster.nodes()).unwrap(), cluster.partitions_of(BULK));
    let is_hit =
        |it: &Node| *it == one || incident == Incident::ZoneOutage && rack_of(*it) == rack_of(one);
    let absent = Vec::from_iter(cluster.nodes().filter(is_hit));
    let held = replicas_on(cluster, &bulk, one);
    let exit_kind = pick(&[ExitKind::Kill, ExitKind::Kill, ExitKind::PowerCut]);
    absent.iter().for_each(|node| cluster.end(*node, exit_kind));
    until_fenced(cluster, one).await;
    sleep(DEAD_AFTER + 2 * BALANCE_INTERVAL).await;
    if replicas_on(cluster, &bulk, one) < held {
        cluster.model().count("outages with replicas replaced");
    }
    absent
}

async fn until_fenced(cluster: &Cluster, node: Node) {
    let image = || cluster.image();
    let is_fenced = || !image().is_live(id_of(node));
    within(
        cluster,
        "a dead broker to be fenced",
        poll(10..20, &is_fenced),
    )
    .await;
}

/// Checks and counts the controller's responses to requests that place replicas.
struct Verdicts<'a> {
    cluster: &'a Cluster,
    are_all_large: bool,
}

impl Verdicts<'_> {
    fn record(&self, is_accepted: bool) {
        let cluster = self.cluster;
        cluster.note(format_args!("the request is accepted: {is_accepted}"));
        match (is_accepted, self.are_all_large) {
            (true, true) => {}
            (true, false) => cluster
                .model()
                .count("placements accepted beside small disks"),
            (false, true) => cluster.fail("a request is refused, although it fits".to_owned()),
            (false, false) => cluster.model().count("placements refused"),
        }
    }
}
