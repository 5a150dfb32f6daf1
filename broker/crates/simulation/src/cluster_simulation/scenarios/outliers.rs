//! Scenarios with a broker that loses its leaderships for being much slower than its peers, or must
//! keep them.

use std::rc::Rc;
use std::time::Duration;

use super::super::clients::operator;
use super::super::cluster::Cluster;
use super::super::plan::{Node, id_of, node_of};
use super::super::random::pause;
use super::fixture::{Fixture, within};

fn demoted(cluster: &Cluster) -> Vec<Node> {
    let image = cluster.image();
    image.demotions.keys().copied().map(node_of).collect()
}

async fn assert_demoted_for_a_while(cluster: &Cluster, nodes: &[Node]) {
    for _ in 0..120 {
        pause(100..101).await;
        if demoted(cluster) != nodes {
            return cluster.fail(format!("{:?} are demoted, not {nodes:?}", demoted(cluster)));
        }
    }
}

async fn demote(cluster: &Cluster, fixture: &mut Fixture, slow: Node) {
    cluster.slow_disk(slow, Duration::from_millis(200));
    within(cluster, "the demotion", async {
        while fixture.state().in_sync_replicas.contains(&id_of(slow)) {
            fixture.write(1).await;
            pause(200..400).await;
        }
    })
    .await;
}

/// The demotion outlasts the load and the controller. The broker stands in while another is down.
pub(super) async fn a_slow_disk_is_in_the_isr_only_when_needed(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [slow, second, third] = fixture.replicas_leader_first();
    demote(cluster, &mut fixture, slow).await;
    assert_demoted_for_a_while(cluster, &[slow]).await;

    let controller = cluster.model().metadata.controller().unwrap();
    fixture.kill(controller);
    fixture.write(1).await;
    fixture.start(controller).await;
    fixture.until_in_sync(&[second, third]).await;
    cluster.slow_disk(slow, Duration::ZERO);
    fixture.until_in_sync(&[slow, second, third]).await;
}

/// A broker starts in another region, 200 ms from its peers.
pub(super) async fn a_broker_is_distant(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [first, second, distant] = fixture.replicas_leader_first();
    fixture.kill(distant);
    for other in [first, second] {
        fixture.delay(other, distant, 100);
        fixture.delay(distant, other, 100);
    }
    fixture.start(distant).await;
    fixture.write(2).await;
    assert_demoted_for_a_while(cluster, &[]).await;
    fixture.until_in_sync(&[first, second, distant]).await;
}

pub(super) async fn a_sound_follower_stops(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [_, follower, slow] = fixture.replicas_leader_first();
    demote(cluster, &mut fixture, slow).await;
    fixture.write(2).await;
    cluster.ask_to_stop(follower);
    fixture
        .until("the ISR change", |it| {
            !it.in_sync_replicas.contains(&id_of(follower))
        })
        .await;
    if fixture.state().in_sync_replicas.len() < 2 {
        cluster.fail("a controlled shutdown leaves one replica in sync".to_owned());
    }
    cluster.slow_disk(slow, Duration::ZERO);
    fixture.stop(follower).await;
}

/// The demoted voter is on probation, so it is as quick as the other.
pub(super) async fn the_controller_dies_beside_a_demoted_voter(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let controller = || cluster.model().metadata.controller();
    let slow = cluster
        .nodes()
        .find(|it| Some(*it) != controller())
        .unwrap();
    demote(cluster, &mut fixture, slow).await;
    cluster.slow_disk(slow, Duration::ZERO);
    pause(2_000..2_500).await;
    let killed = controller().unwrap();
    fixture.kill(killed);
    fixture
        .until("the next controller", |_| {
            controller().is_some_and(|it| it != killed)
        })
        .await;
    if controller() == Some(slow) {
        cluster.fail("the demoted voter is elected".to_owned());
    }
    fixture.start(killed).await;
}

pub(super) async fn a_broker_restarts_on_its_slow_disk(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [first, second, slow] = fixture.replicas_leader_first();
    demote(cluster, &mut fixture, slow).await;
    fixture.kill(slow);
    cluster.start(slow);
    for _ in 0..2 {
        assert_demoted_for_a_while(cluster, &[slow]).await;
    }
    cluster.slow_disk(slow, Duration::ZERO);
    fixture.until_in_sync(&[first, second, slow]).await;
}

/// Its session expires some time before the other brokers learn that it is fenced.
pub(super) async fn a_demoted_broker_falls_silent(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let controller = cluster.model().metadata.controller();
    let followers = Vec::from_iter(cluster.nodes().filter(|it| Some(*it) != controller));
    let (slow, asked) = (followers[0], followers[1]);
    demote(cluster, &mut fixture, slow).await;
    fixture.pause(slow);
    within(cluster, "the fencing", async {
        loop {
            pause(1..3).await;
            let Some(status) = operator::cluster_status(&mut fixture.client, asked).await else {
                continue;
            };
            let id = id_of(slow);
            if status.brokers.iter().any(|it| it.id == id && it.fenced) {
                return;
            }
            if (status.members.iter()).any(|it| it.id == id && it.trouble.is_none()) {
                return cluster.fail("health shows a demoted broker as sound".to_owned());
            }
        }
    })
    .await;
    fixture.resume(slow);
    cluster.slow_disk(slow, Duration::ZERO);
}
