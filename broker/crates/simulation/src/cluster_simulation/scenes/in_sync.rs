//! Scenes about who counts for the high watermark, and who may lead next.

use std::rc::Rc;

use corelog_protocol::Acks;

use super::super::cluster::Cluster;
use super::stage::Stage;

/// KIP-966. The set shrinks to the leader, which loses what it had not flushed and is the first to come back. Were
/// it to lead, the others would cut away the only copies that are left.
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

/// Kafka 0.8, as Jepsen found it in 2013. The set shrinks to the leader, which goes on acknowledging, and dies.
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

/// KIP-497. The leader wants a follower out of the set, and the controller never hears of it. It elects that one.
pub(super) async fn a_shrink_is_awaited(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let [leader, second, _] = stage.cast();
    stage.cut(leader, cluster.plan.dedicated.clone().chain([second]));
    stage.try_write(leader, Acks::All).await;
    stage.try_write(leader, Acks::All).await;
    stage.until_deposed(leader).await;
    stage.write(1).await;
}

/// KAFKA-19996. The high watermark stands still below the minimum, and a follower that is far behind comes back.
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

/// Bufstream 0.1.0, as Jepsen found it: no fault at all, and offsets are told that nothing stands behind.
pub(super) async fn an_offset_is_told_after_its_commit(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "memory").await;
    let [leader, second, _] = stage.cast();
    stage.delay(leader, second, 20);
    stage.write(4).await;
}
