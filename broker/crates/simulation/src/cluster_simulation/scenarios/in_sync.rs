//! Scenarios about the ISR, the ELR and the high watermark.

use std::rc::Rc;

use corelog_protocol::Acks;

use super::super::cluster::Cluster;
use super::fixture::Fixture;

/// KIP-966. The ISR shrinks to the leader, which loses its unsynced writes and restarts first. If
/// it were elected, the others would truncate the only remaining copies.
pub(super) async fn the_last_replica_loses_power(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "written").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    fixture.kill(third);
    fixture.write(8).await;
    fixture.kill(second);
    fixture.until_in_sync(&[leader]).await;
    fixture.cut_power(leader);
    fixture.start(leader).await;
    fixture.try_write(leader, Acks::Leader).await;
}

/// Jepsen's 2013 finding in Kafka 0.8. The ISR shrinks to the leader, which keeps acknowledging,
/// and then dies.
pub(super) async fn the_only_isr_member_crashes(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    cluster.cut(leader, [second, third]);
    fixture.try_write(leader, Acks::All).await;
    fixture.until_in_sync(&[leader]).await;
    fixture.try_write(leader, Acks::All).await;
    fixture.kill(leader);
    fixture.until_deposed(leader).await;
    fixture.write(1).await;
}

/// KIP-497. The leader's ISR shrink never reaches the controller, which then elects the lagging
/// follower.
pub(super) async fn a_shrink_is_awaited(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, _] = fixture.replicas_leader_first();
    cluster.cut(leader, cluster.plan.dedicated.clone().chain([second]));
    fixture.try_write(leader, Acks::All).await;
    fixture.try_write(leader, Acks::All).await;
    fixture.until_deposed(leader).await;
    fixture.write(1).await;
}

/// KAFKA-19996. The high watermark is stuck because the ISR is below `min.insync.replicas`, and a
/// follower that is far behind returns.
pub(super) async fn joining_below_the_minimum(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    fixture.kill(third);
    fixture.write(4).await;
    fixture.kill(second);
    fixture.until_in_sync(&[leader]).await;
    fixture.write_acks_one(leader, 2).await;
    cluster.cut(leader, [third]);
    fixture.start(third).await;
    fixture.heal();
    fixture.delay(leader, third, 60);
    cluster.machine(third).disk().stall();
    for _ in 0..10 {
        fixture.try_write(leader, Acks::All).await;
    }
    cluster.machine(third).disk().resume();
    fixture.until_in_sync(&[leader, third]).await;
    fixture.kill(leader);
    fixture.until_deposed(leader).await;
}

/// Jepsen's finding in Bufstream 0.1.0: even without faults, offsets are acknowledged before they
/// are committed.
pub(super) async fn an_offset_is_exposed_only_after_its_commit(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "memory").await;
    let [leader, second, _] = fixture.replicas_leader_first();
    fixture.delay(leader, second, 20);
    fixture.write(4).await;
}
