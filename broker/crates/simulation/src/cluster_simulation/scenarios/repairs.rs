//! Scenarios in which a repair must end, and free its space, without an operator.

use std::path::Path;
use std::rc::Rc;

use super::super::clients::moves;
use super::super::cluster::Cluster;
use super::super::disk_corruption::{BadDisk, CorruptionScope};
use super::super::plan::{Node, Plan};
use super::fixture::{Fixture, within};
use super::passing;

/// The bytes in the partition's files below `parent`.
fn bytes_in(cluster: &Cluster, node: Node, parent: &str) -> u64 {
    let prefix = format!("{parent}/scene-0");
    let files = cluster.machine(node).disk().files().into_iter();
    let files = files.filter(|(path, _)| path.to_string_lossy().starts_with(&prefix));
    files.map(|(_, bytes)| bytes).sum()
}

async fn replica_moves_from_a_dead_leader(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    cluster.servers[leader].is_in_service.set(false);
    fixture.cut_power(leader);
    fixture.until_in_sync(&[second, third]).await;
    within(cluster, "the move", async {
        while fixture.state().replicas.len() > 2 {
            moves::reassign(
                &mut fixture.client,
                fixture.partition_id,
                Some(vec![second, third]),
            )
            .await;
        }
    })
    .await;
    assert!(bytes_in(cluster, leader, "data") > 0);
    cluster.servers[leader].is_in_service.set(true);
    fixture.start(leader).await;
    for parent in ["data", "quarantine"] {
        assert_eq!(bytes_in(cluster, leader, parent), 0, "{parent}");
    }
}

/// The follower cannot reach its leader, so the space is freed before the new copy is in sync.
async fn bit_flips_on_a_nearly_full_disk(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let all @ [leader, _, follower] = fixture.replicas_leader_first();
    fixture.write(4).await;
    fixture.stop(follower).await;
    BadDisk::new(cluster, follower, CorruptionScope::Everything)
        .flip(Path::new("journal/start.checkpoint"), 20);
    cluster.cut(follower, [leader]);
    fixture.start(follower).await;
    let is_quarantined = || bytes_in(cluster, follower, "quarantine") > 0;
    fixture.until("the quarantine", |_| is_quarantined()).await;
    // The broker's own use varies, with its probes for space.
    let disk = cluster.machine(follower).disk();
    let is_freed = || {
        disk.leave_room(Some(disk.used_bytes() / 4));
        !is_quarantined()
    };
    fixture.until("the space", |_| is_freed()).await;
    fixture.heal();
    fixture.until_in_sync(&all).await;
}

passing! {
    a_replica_that_moved_while_its_broker_was_down_is_deleted:
        replica_moves_from_a_dead_leader, Plan::dedicated_controllers, 1;
    a_corrupt_replica_gives_its_space_to_the_new_copy:
        bit_flips_on_a_nearly_full_disk, Plan::dedicated_controllers, 1;
}
