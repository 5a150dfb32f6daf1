//! Scenarios about the ISR, the ELR and the high watermark.

use std::rc::Rc;

use corelog_protocol::Acks;

use super::super::cluster::Cluster;
use super::stage::Stage;

/// KIP-966. The ISR shrinks to the leader, which loses its unsynced writes and restarts first. If
/// it were elected, the others would truncate the only remaining copies.
pub(super) async fn the_last_replica_loses_power(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "written").await;
    let [leader, second, third] = stage.cast();
    stage.kill(third);
    stage.write(8).await;
    stage.kill(second);
    stage.until_in_sync(&[leader]).await;
    stage.cut_power(leader);
    stage.start(leader).await;
    stage.try_write(leader, Acks::Leader).await;
}

/// Jepsen's 2013 finding in Kafka 0.8. The ISR shrinks to the leader, which keeps acknowledging,
/// and then dies.
pub(super) async fn a_lonely_leader_dies(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let [leader, second, third] = stage.cast();
    stage.cut(leader, [second, third]);
    stage.try_write(leader, Acks::All).await;
    stage.until_in_sync(&[leader]).await;
    stage.try_write(leader, Acks::All).await;
    stage.kill(leader);
    stage.until_deposed(leader).await;
    stage.write(1).await;
}

/// KIP-497. The leader's ISR shrink never reaches the controller, which then elects the lagging
/// follower.
pub(super) async fn a_shrink_is_awaited(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let [leader, second, _] = stage.cast();
    stage.cut(leader, cluster.plan.dedicated.clone().chain([second]));
    stage.try_write(leader, Acks::All).await;
    stage.try_write(leader, Acks::All).await;
    stage.until_deposed(leader).await;
    stage.write(1).await;
}

/// KAFKA-19996. The high watermark is stuck because the ISR is below `min.insync.replicas`, and a
/// follower that is far behind returns.
pub(super) async fn joining_below_the_minimum(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let [leader, second, third] = stage.cast();
    stage.kill(third);
    stage.write(4).await;
    stage.kill(second);
    stage.until_in_sync(&[leader]).await;
    stage.write_alone(leader, 2).await;
    stage.cut(leader, [third]);
    stage.start(third).await;
    stage.heal();
    stage.delay(leader, third, 60);
    cluster.machine(third).disk().stall();
    for _ in 0..10 {
        stage.try_write(leader, Acks::All).await;
    }
    cluster.machine(third).disk().resume();
    stage.until_in_sync(&[leader, third]).await;
    stage.kill(leader);
    stage.until_deposed(leader).await;
}

/// Jepsen's finding in Bufstream 0.1.0: even without faults, offsets are acknowledged before they
/// are committed.
pub(super) async fn an_offset_is_told_after_its_commit(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "memory").await;
    let [leader, second, _] = stage.cast();
    stage.delay(leader, second, 20);
    stage.write(4).await;
}
