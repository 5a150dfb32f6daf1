//! Scenarios in which a partition waits for its move to another shard.

use std::rc::Rc;

use corelog_metadata::PartitionImage;
use corelog_protocol::{Acks, ShardId};

use super::super::clients::moves;
use super::super::cluster::Cluster;
use super::super::plan::Plan;
use super::super::progress::LastingFault;
use super::fixture::{Fixture, within};

pub(super) fn plan() -> Plan {
    let mut plan = Plan::dedicated_controllers();
    plan.shard_counts = &[2];
    plan
}

/// The leader cannot move until its disk has space, and has no successor until its followers have
/// found its old shard.
pub(super) async fn followers_start_while_the_leader_cannot_move(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    fixture.kill(second);
    fixture.kill(third);
    fixture.until_in_sync(&[leader]).await;
    LastingFault::FullDisk.begin(cluster, leader);
    let fill = async { while fixture.try_write(leader, Acks::Leader).await {} };
    within(cluster, "a full disk", fill).await;

    let image = cluster.image();
    let (topic, partition) = fixture.partition_id;
    let other = ShardId::new(1 - image.shard_of(topic, partition, 2).get());
    moves::move_to_shard(&mut fixture.client, fixture.partition_id, other).await;
    let has_slot = |it: &PartitionImage| it.placement.moved_slot.is_some();
    fixture.until("a new slot", has_slot).await;

    fixture.start(second).await;
    fixture.start(third).await;
    fixture.until_deposed(leader).await;
    fixture.write(1).await;
}
