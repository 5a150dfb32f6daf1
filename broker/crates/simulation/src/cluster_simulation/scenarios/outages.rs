//! Scenarios in which all brokers die at once, and a minority stays away until the end.

use std::path::Path;
use std::rc::Rc;

use super::super::clients::admin;
use super::super::cluster::Cluster;
use super::super::disk_corruption::{BadDisk, CorruptionScope};
use super::super::model::ExitKind;
use super::super::plan::{Node, Plan};
use super::super::random::{draw, pause, pick, shuffled};
use super::fixture::Fixture;
use super::{assert_passes, passing};

#[test]
fn a_majority_serves_again_after_each_outage() {
    let five_nodes = || {
        let mut plan = Plan::combined_nodes();
        plan.nodes = 5;
        plan
    };
    let plans: [fn() -> Plan; 3] = [
        Plan::combined_nodes,
        Plan::dedicated_controllers,
        five_nodes,
    ];
    for plan in plans {
        assert_passes(1, plan, |cluster| Box::pin(a_minority_stays_away(cluster)));
    }
}

passing! {
    a_majority_with_a_corrupt_disk_loses_nothing_while_the_third_is_late:
        one_is_corrupt_and_one_is_late, Plan::dedicated_controllers, 2;
}

async fn a_minority_stays_away(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let all = shuffled(cluster.brokers());
    let topic = admin::topic("everywhere", 1, all.len(), &[]);
    fixture.partition_id = admin::set_up(&mut fixture.client, vec![topic]).await[0];
    fixture.write(2).await;
    fixture.until_in_sync(&all).await;

    // Of five nodes, the first three vote.
    let absent = match all.len() {
        5 => vec![pick(&[0, 1, 2]), pick(&[3, 4])],
        _ => vec![all[0]],
    };
    let majority: Vec<Node> = all
        .iter()
        .copied()
        .filter(|it| !absent.contains(it))
        .collect();
    for dying in [&all, &majority] {
        crash(cluster, dying);
        restart(cluster, &majority).await;
        fixture.write(2).await;
    }
    restart(cluster, &absent).await;
}

/// The model fails the run if the leader that two replicas elect lacks a committed record.
async fn one_is_corrupt_and_one_is_late(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let all = shuffled(fixture.replicas_leader_first());
    let mut disk = BadDisk::new(cluster, all[0], CorruptionScope::Everything);
    disk.take_snapshot();
    fixture.write(4).await;
    fixture.until_in_sync(&all).await;
    crash(cluster, &all);
    match draw(0..3) {
        0 => disk.roll_back(Path::new("")),
        1 => disk.flip_in_last_write("journal"),
        _ => disk.corrupt_while_down(),
    }
    restart(cluster, &all[..2]).await;
    // A replica that notices its corruption does not count, and then nobody is elected.
    pause(4_000..4_500).await;
    restart(cluster, &all[2..]).await;
    fixture.write(1).await;
}

fn crash(cluster: &Cluster, nodes: &[Node]) {
    let exit_kind = pick(&[ExitKind::Kill, ExitKind::PowerCut]);
    for &node in nodes {
        cluster.servers[node].is_in_service.set(false);
        cluster.end(node, exit_kind);
    }
}

/// In any order, before or after the sessions have expired.
async fn restart(cluster: &Rc<Cluster>, nodes: &[Node]) {
    for node in shuffled(nodes.iter().copied()) {
        pause(0..pick(&[5, 300, 1_500])).await;
        cluster.put_in_service(node);
    }
}
