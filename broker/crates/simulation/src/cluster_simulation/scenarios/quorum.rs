//! Scenarios about the metadata quorum.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{Acks, PartitionIndex};
use corelog_runtime::{now, spawn, timeout};

use super::super::clients::client::Client;
use super::super::clients::{admin, operator};
use super::super::cluster::Cluster;
use super::super::faults::replace_the_disk;
use super::super::plan::{Node, id_of};
use super::super::random::pause;
use super::fixture::{Fixture, within};

async fn led_by_the_controller(cluster: &Rc<Cluster>) -> (Fixture, Node) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let controller = cluster.model().metadata.controller().unwrap();
    let mut partition_ids =
        (0..3).map(|index| (fixture.partition_id.0, PartitionIndex::new(index)));
    let led =
        partition_ids.find(|it| cluster.state(*it).unwrap().leader == Some(id_of(controller)));
    fixture.partition_id = led.unwrap();
    (fixture, controller)
}

/// Connections to the dead controller are refused, so failover must not wait for a timeout.
pub(super) async fn the_controller_is_killed(cluster: &Rc<Cluster>) {
    let (fixture, controller) = led_by_the_controller(cluster).await;
    let killed = now();
    fixture.kill(controller);
    fixture.until_deposed(controller).await;
    if killed.elapsed() > Duration::from_millis(400) {
        cluster.fail(format!("the next leader took {:?}", killed.elapsed()));
    }
}

/// KAFKA-15489. The controller is partitioned from the other voters. The broker on the same node
/// leads a partition, and still gets heartbeat responses from it.
pub(super) async fn the_controller_alone(cluster: &Rc<Cluster>) {
    let (mut fixture, controller) = led_by_the_controller(cluster).await;
    fixture.list_end(controller).await;
    cluster.isolate(controller);
    // Whichever side gets this request, an acknowledged creation must survive.
    let topic = admin::topic("meanwhile", 1, 1, &[]);
    admin::create(&mut fixture.client, 1, vec![topic]).await;
    let next = fixture.until_deposed(controller).await;
    fixture.write(1).await;
    fixture.list_end(next).await;
    pause(200..400).await;
    fixture.try_list_end(controller).await;
    fixture.try_write(controller, Acks::Leader).await;
}

/// KAFKA-10533. All nodes lose power just as one applies a new entry. The others restart first and
/// hold an election.
///
/// The quorum's test of the same name cuts the power during a vote.
pub(super) async fn votes_survive_power_loss(cluster: &Rc<Cluster>) {
    let fixture = Fixture::set(cluster, "sync").await;
    for round in 0..2 {
        let (mut client, name) = (Client::new(cluster), format!("last-{round}"));
        let topic = admin::topic(&name, 1, 1, &[]);
        let _asking = spawn(async move { admin::create(&mut client, 20, vec![topic]).await });
        let first = within(cluster, "the topic", async {
            loop {
                let node = cluster.next_state_change().await;
                if cluster.image().topic(&name).is_some() {
                    break node;
                }
            }
        });
        let first = first.await;
        cluster.nodes().for_each(|node| fixture.cut_power(node));
        let others = || cluster.nodes().filter(|it| *it != first);
        others().for_each(|node| cluster.start(node));
        for node in others().chain([first]) {
            fixture.start(node).await;
        }
    }
}

/// nats-server#7545. While one voter is down, an isolated node is proposed as a fourth, which would
/// leave no majority. Then a voter returns with an empty disk, having forgotten its votes and
/// entries.
pub(super) async fn members_change_while_links_break(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, _, third] = fixture.replicas_leader_first();
    let controller = cluster.model().metadata.controller().unwrap();
    let voter = cluster
        .plan
        .dedicated
        .clone()
        .find(|it| *it != controller)
        .unwrap();
    fixture.kill(voter);
    cluster.isolate(third);
    fixture
        .until("a broker to be fenced", |it| it.in_sync_replicas.len() == 2)
        .await;
    pause(1_000..1_100).await;
    for _ in 0..3 {
        operator::change_voter(&mut fixture.client, id_of(third), true).await;
    }
    fixture.kill(leader);
    fixture.until_deposed(leader).await;
    fixture.heal();
    replace_the_disk(cluster, voter);
    fixture.start(voter).await;
}

/// Two voters hold an entry. One returns with an empty disk, and the other dies before replicating
/// to it. If the empty one kept its Raft node id, it would elect the third voter, which lacks the
/// entry.
pub(super) async fn an_empty_voter_elects_nobody(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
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
    fixture.kill(absent);
    let topic = admin::topic("meanwhile", 1, 3, &[]);
    admin::set_up(&mut fixture.client, vec![topic]).await;
    replace_the_disk(cluster, emptied);
    cluster.start(emptied);
    let admission = async {
        while !cluster.model().process_runs.serves(emptied) {
            pause(1..3).await;
        }
    };
    let _ = timeout(Duration::from_millis(500), admission).await;
    fixture.kill(controller);
    cluster.start(absent);
    pause(2_000..2_100).await;
    if cluster.model().metadata.controller() == Some(absent) {
        cluster.fail("a voter is elected that lacks a committed entry".to_owned());
    }
}
