//! Scenarios about the metadata quorum.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{Acks, PartitionIndex};
use corelog_runtime::{now, spawn, timeout};

use super::super::chance::pause;
use super::super::clients::client::{Client, FOR_EVER};
use super::super::clients::{admin, operator};
use super::super::cluster::Cluster;
use super::super::faults::replace_the_disk;
use super::super::plan::{Node, id_of};
use super::stage::{Stage, within};

async fn led_by_the_controller(cluster: &Rc<Cluster>) -> (Stage, Node) {
    let mut stage = Stage::set(cluster, "sync").await;
    let controller = cluster.model().metadata.controller().unwrap();
    let mut places = (0..3).map(|index| (stage.place.0, PartitionIndex::new(index)));
    let led = places.find(|it| cluster.state(*it).unwrap().leader == Some(id_of(controller)));
    stage.place = led.unwrap();
    (stage, controller)
}

/// Connections to the dead controller are refused, so failover must not wait for a timeout.
pub(super) async fn the_controller_is_killed(cluster: &Rc<Cluster>) {
    let (stage, controller) = led_by_the_controller(cluster).await;
    let killed = now();
    stage.kill(controller);
    stage.until_deposed(controller).await;
    if killed.elapsed() > Duration::from_millis(400) {
        cluster.fail(format!("the next leader took {:?}", killed.elapsed()));
    }
}

/// KAFKA-15489. The controller is partitioned from the other voters. The broker on the same node
/// leads a partition, and still gets heartbeat responses from it.
pub(super) async fn the_controller_alone(cluster: &Rc<Cluster>) {
    let (mut stage, controller) = led_by_the_controller(cluster).await;
    stage.list_end(controller).await;
    stage.isolate(controller);
    // Whichever side gets this request, an acknowledged creation must survive.
    let topic = admin::topic("meanwhile", 1, 1, &[]);
    admin::create(&mut stage.client, 1, vec![topic]).await;
    let next = stage.until_deposed(controller).await;
    stage.write(1).await;
    stage.list_end(next).await;
    pause(200..400).await;
    stage.try_list_end(controller).await;
    stage.try_write(controller, Acks::Leader).await;
}

/// KAFKA-10533. All nodes lose power just as one applies a new entry. The others restart first and
/// hold an election.
///
/// The quorum's test of the same name cuts the power during a vote.
pub(super) async fn votes_survive_power(cluster: &Rc<Cluster>) {
    let stage = Stage::set(cluster, "sync").await;
    for round in 0..2 {
        let (mut client, name) = (Client::new(cluster), format!("last-{round}"));
        let topic = admin::topic(&name, 1, 1, &[]);
        let _asking = spawn(async move { admin::create(&mut client, 20, vec![topic]).await });
        let first = within(cluster, "the topic", async {
            loop {
                let node = cluster.next_seen().await;
                if cluster
                    .model()
                    .metadata
                    .newest()
                    .unwrap()
                    .topic(&name)
                    .is_some()
                {
                    break node;
                }
            }
        });
        let first = first.await;
        cluster.nodes().for_each(|node| stage.cut_power(node));
        let others = || cluster.nodes().filter(|it| *it != first);
        others().for_each(|node| cluster.start(node));
        for node in others().chain([first]) {
            stage.start(node).await;
        }
    }
}

/// nats-server#7545. While one voter is down, an isolated node is proposed as a fourth, which would
/// leave no majority. Then a voter returns with an empty disk, having forgotten its votes and
/// entries.
pub(super) async fn members_change_while_links_break(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let [leader, _, third] = stage.cast();
    let controller = cluster.model().metadata.controller().unwrap();
    let voter = cluster
        .plan
        .dedicated
        .clone()
        .find(|it| *it != controller)
        .unwrap();
    stage.kill(voter);
    stage.isolate(third);
    stage
        .until("a broker to be fenced", |it| it.in_sync_replicas.len() == 2)
        .await;
    pause(1_000..1_100).await;
    for _ in 0..3 {
        operator::change_voter(&mut stage.client, id_of(third), true).await;
    }
    stage.kill(leader);
    stage.until_deposed(leader).await;
    stage.heal();
    replace_the_disk(cluster, voter);
    stage.start(voter).await;
}

/// Two voters hold an entry. One returns with an empty disk, and the other dies before replicating
/// to it. If the empty one kept its Raft node id, it would elect the third voter, which lacks the
/// entry.
pub(super) async fn an_empty_voter_elects_nobody(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let controller = cluster.model().metadata.controller().unwrap();
    let others = cluster
        .plan
        .dedicated
        .clone()
        .filter(|it| *it != controller);
    let [absent, emptied] = others.collect::<Vec<_>>().try_into().unwrap();
    while cluster.model().metadata.voters().len() < 3 {
        pause(10..20).await;
    }
    stage.kill(absent);
    let topic = admin::topic("meanwhile", 1, 3, &[]);
    within(
        cluster,
        "a topic",
        admin::create(&mut stage.client, FOR_EVER, vec![topic]),
    )
    .await;
    replace_the_disk(cluster, emptied);
    cluster.start(emptied);
    let admission = async {
        while !cluster.model().lives.serves(emptied) {
            pause(1..3).await;
        }
    };
    let _ = timeout(Duration::from_millis(500), admission).await;
    stage.kill(controller);
    cluster.start(absent);
    pause(2_000..2_100).await;
    if cluster.model().metadata.controller() == Some(absent) {
        cluster.fail("a voter is elected that lacks a committed entry".to_owned());
    }
}
