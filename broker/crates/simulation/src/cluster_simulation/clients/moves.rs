//! An operator that reassigns partitions, elects leaders, drains brokers and does rolling restarts.
//!
//! Any rejection is accepted, because this client does not model the controller's rules.

use std::rc::Rc;

use corelog_protocol::native::{
    DrainBrokerRequest, DrainBrokerResponse, ElectLeadersRequest, ElectLeadersResponse, Election,
    MoveToShardsRequest, MoveToShardsResponse, ReassignRequest, ReassignResponse, Reassignment,
    ShardMove,
};
use corelog_protocol::{ErrorCode, ShardId};

use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::plan::{Node, id_of};
use super::super::random::{any, draw, once_in, pause, pick};
use super::super::runner::SETTLE_TIMEOUT;
use super::super::waiting::poll_for;
use super::client::{Client, Target, UNLIMITED_TRIES};
use super::inspector::healthy_image;

pub(super) async fn run(mut client: Client) {
    let cluster = Rc::clone(&client.cluster);
    loop {
        pause(50..pick(&[200, 1_000])).await;
        // Includes the internal topics.
        let image = cluster.model().metadata.newest();
        let topics = image.iter().flat_map(|image| image.topics());
        let partition_ids =
            topics.flat_map(|topic| topic.indexed_partitions().map(|it| (topic.id, it.0)));
        let Some(partition_id) = any(partition_ids) else {
            continue;
        };
        match draw(0..if cluster.plan.is_planned_only { 5 } else { 7 }) {
            0..3 => {
                reassign(&mut client, partition_id, Some(any_replicas(&cluster))).await;
                if once_in(4) {
                    reassign(&mut client, partition_id, None).await;
                }
            }
            3..5 => elect_preferred(&mut client, partition_id).await,
            _ => {
                let node = any(cluster.brokers()).unwrap();
                drain(&mut client, node, Drain::any()).await;
                pause(1..1_000).await;
                drain(&mut client, node, Drain::Ends).await;
            }
        }
    }
}

/// Drains or restarts one broker at a time for the plan's duration, waiting for a healthy cluster
/// after each.
pub(crate) async fn roll(cluster: &Rc<Cluster>) {
    let (mut client, until) = (
        Client::new(cluster),
        cluster.world.age() + cluster.plan.length,
    );
    while cluster.world.age() < until {
        pause(50..400).await;
        let node = any(cluster.brokers()).unwrap();
        let process_run = cluster.model().process_runs.now(node);
        if once_in(3) {
            drain(&mut client, node, Drain::any()).await;
            pause(1..1_000).await;
            while !drain(&mut client, node, Drain::Ends).await {}
        } else {
            cluster.ask_to_stop(node);
            wait(cluster, || {
                match cluster.model().process_runs.now(node) == process_run {
                    true => Err(format!("broker {} does not stop", id_of(node))),
                    false => Ok(()),
                }
            })
            .await;
        }
        wait(cluster, || healthy_image(cluster).map(drop)).await;
    }
}

async fn wait(cluster: &Cluster, check: impl Fn() -> Result<(), String>) {
    cluster.check(poll_for(SETTLE_TIMEOUT, 10..20, &check).await);
}

/// A random replica set, usually of three.
fn any_replicas(cluster: &Cluster) -> Vec<Node> {
    let fewest = if cluster.plan.is_planned_only { 2 } else { 1 };
    let mut replicas = Vec::new();
    for _ in 0..pick(&[fewest, 2, 3, 3, 3, 3, 3, 4]) {
        replicas.extend(any(cluster.brokers().filter(|it| !replicas.contains(it))));
    }
    replicas
}

/// `None` cancels the reassignment in progress.
pub(crate) async fn reassign(
    client: &mut Client,
    partition_id: PartitionId,
    replicas: Option<Vec<Node>>,
) {
    let Some(topic) = name_of(client, partition_id) else {
        return;
    };
    let replicas: Option<Vec<_>> = replicas.map(|nodes| nodes.into_iter().map(id_of).collect());
    let what = format!("{topic}-{} is to be on {replicas:?}", partition_id.1);
    let request = ReassignRequest {
        validate_only: false,
        partitions: vec![Reassignment {
            topic,
            partition: partition_id.1,
            replicas,
        }],
    };
    client.cluster.model().metadata.has_moves = true;
    client.cluster.note(&what);
    let error_of = |it: &ReassignResponse| it.partitions[0].error;
    let response = client.call(1, (Target::Any, &request, &[]), error_of).await;
    record_response(
        client,
        &what,
        "reassignments",
        response.map(|it| error_of(&it.message)),
    );
}

/// Asks once for these replicas, and for the first to lead.
pub(crate) async fn prefer(cluster: &Rc<Cluster>, partition_id: PartitionId, replicas: Vec<Node>) {
    let mut client = Client::new(cluster);
    reassign(&mut client, partition_id, Some(replicas)).await;
    elect_preferred(&mut client, partition_id).await;
}

pub(crate) async fn elect_preferred(client: &mut Client, partition_id: PartitionId) {
    elect(client, partition_id, false, None).await;
}

/// Without a `leader`, the controller chooses one.
pub(crate) async fn elect_uncleanly(
    client: &mut Client,
    partition_id: PartitionId,
    leader: Option<Node>,
) {
    elect(client, partition_id, true, leader).await;
}

async fn elect(
    client: &mut Client,
    partition_id: PartitionId,
    unclean: bool,
    leader: Option<Node>,
) {
    let Some(topic) = name_of(client, partition_id) else {
        return;
    };
    let what = format!(
        "{topic}-{} is to elect a leader; uncleanly: {unclean}",
        partition_id.1
    );
    let request = ElectLeadersRequest {
        unclean,
        validate_only: false,
        partitions: vec![Election {
            topic,
            partition: partition_id.1,
            leader: leader.map(id_of),
        }],
    };
    if unclean {
        client
            .cluster
            .model()
            .partitions
            .may_be_elected_uncleanly(partition_id);
    }
    client.cluster.note(&what);
    let error_of = |it: &ElectLeadersResponse| it.partitions[0].error;
    let response = client.call(1, (Target::Any, &request, &[]), error_of).await;
    record_response(
        client,
        &what,
        "elections by hand",
        response.map(|it| error_of(&it.message)),
    );
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Drain {
    OfLeaders,
    OfReplicas,
    Ends,
}

impl Drain {
    fn any() -> Self {
        pick(&[Self::OfLeaders, Self::OfLeaders, Self::OfReplicas])
    }
}

/// Returns whether the request succeeded.
pub(crate) async fn drain(client: &mut Client, node: Node, drain: Drain) -> bool {
    let request = DrainBrokerRequest {
        id: id_of(node),
        draining: drain != Drain::Ends,
        replicas: drain == Drain::OfReplicas,
        validate_only: false,
    };
    let what = format!("node {} has its drain: {drain:?}", request.id);
    client.cluster.model().metadata.has_moves |= request.replicas;
    client.cluster.note(&what);
    let error_of = |it: &DrainBrokerResponse| it.error;
    let response = client.call(1, (Target::Any, &request, &[]), error_of).await;
    record_response(
        client,
        &what,
        "drains begun or ended",
        response.map(|it| it.message.error),
    )
}

fn name_of(client: &Client, (topic, _): PartitionId) -> Option<String> {
    let image = client.cluster.model().metadata.newest()?;
    Some(image.topic_by_id(topic)?.name.to_string())
}

/// Counts a success or logs the failure. Returns true on success.
fn record_response(
    client: &Client,
    what: &str,
    counted: &'static str,
    error: Option<ErrorCode>,
) -> bool {
    let is_success = error == Some(ErrorCode::None);
    match is_success {
        true => client.cluster.model().count(counted),
        false => client
            .cluster
            .note(format_args!("{what}: the response is {error:?}")),
    }
    is_success
}

pub(crate) async fn move_to_shard(client: &mut Client, partition_id: PartitionId, shard: ShardId) {
    let topic = name_of(client, partition_id).unwrap();
    let mut request = MoveToShardsRequest::default();
    request.partitions = vec![ShardMove::new(topic, partition_id.1, shard)];
    let error_of = |it: &MoveToShardsResponse| it.partitions[0].error;
    let call = (Target::Any, &request, &[][..]);
    client.call(UNLIMITED_TRIES, call, error_of).await;
}
