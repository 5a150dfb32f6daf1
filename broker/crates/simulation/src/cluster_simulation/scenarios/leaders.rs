//! Scenarios with leader and coordinator failover.

use std::rc::Rc;

use corelog_metadata::OFFSETS_TOPIC;
use corelog_protocol::Acks;
use futures_util::future::join;

use super::super::clients::client::{Client, Target, UNLIMITED_TRIES};
use super::super::clients::committer::{GROUPS, check, commit};
use super::super::clients::moves::{Drain, drain};
use super::super::clients::producer::{Batch, send};
use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::random::pause;
use super::fixture::{Fixture, within};

const GROUP: &str = GROUPS[0];
const NEIGHBOUR: &str = GROUPS[1];

/// Commits each offset until it is acknowledged, then points the fixture at the
/// `__consumer_offsets` partition.
async fn commit_all(fixture: &mut Fixture, topic: PartitionId, offsets: impl Iterator<Item = i64>) {
    let (cluster, client) = (&fixture.cluster, &mut fixture.client);
    within(cluster, "a commit", async {
        for offset in offsets {
            while !commit(client, Target::Group(GROUP), GROUP, topic.0, offset).await {}
        }
    })
    .await;
    fixture.partition_id = cluster.partitions_of(OFFSETS_TOPIC)[0];
}

/// KAFKA-20634. An offset commit and a produce are pending at an isolated leader. It becomes a
/// follower, and the new leader's records advance its high watermark past their offsets.
pub(super) async fn a_demoted_coordinator_confirms_nothing(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let topic = fixture.partition_id;
    commit_all(&mut fixture, topic, 0..1).await;
    let coordinator = fixture.replicas_leader_first()[0];
    let [mut committer, mut producer] = [(); 2].map(|()| Client::new(cluster));
    (committer.timeout_ms, producer.timeout_ms) = (5_000, 5_000);

    cluster.isolate(coordinator);
    let waiting = commit(&mut committer, Target::Node(coordinator), GROUP, topic.0, 1);
    let demotion = async {
        fixture.until_deposed(coordinator).await;
        for offset in 0..2 {
            let target = Target::Group(NEIGHBOUR);
            while !commit(&mut fixture.client, target, NEIGHBOUR, topic.0, offset).await {}
        }
        fixture.heal();
    };
    within(cluster, "the demotion", join(waiting, demotion)).await;
    fixture
        .until("all replicas", |it| it.in_sync_replicas.len() == 3)
        .await;
    check(
        &mut fixture.client,
        UNLIMITED_TRIES,
        Target::Group(GROUP),
        GROUP,
    )
    .await;

    fixture.partition_id = topic;
    fixture
        .until("all replicas", |it| it.in_sync_replicas.len() == 3)
        .await;
    fixture.write(1).await;
    let leader = fixture.replicas_leader_first()[0];
    let batch = Batch::new(&producer, topic, None, None);
    cluster.isolate(leader);
    let waiting = send(&mut producer, 1, Target::Node(leader), &batch, Acks::All);
    let demotion = async {
        fixture.until_deposed(leader).await;
        fixture.write(3).await;
        fixture.heal();
    };
    join(waiting, demotion).await;
}

/// The coordinator dies right after acknowledging an offset commit. Its successor has the record
/// above its high watermark, and no follower with which to advance it.
pub(super) async fn a_new_coordinator_knows_the_last_commit(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let topic = fixture.partition_id;
    commit_all(&mut fixture, topic, 0..1).await;
    let [coordinator, _, third] = fixture.replicas_leader_first();
    fixture.kill(third);
    commit_all(&mut fixture, topic, 1..3).await;
    fixture.kill(coordinator);
    fixture.until_deposed(coordinator).await;
    check(&mut fixture.client, 10, Target::Group(GROUP), GROUP).await;
}

/// redpanda#2954. A leader is paused for longer than its session, and resumes unaware that it was
/// deposed.
pub(super) async fn a_paused_leader_wakes_up(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let leader = fixture.replicas_leader_first()[0];
    fixture.list_end(leader).await;
    fixture.pause(leader);
    cluster.isolate(leader);
    let next = fixture.until_deposed(leader).await;
    fixture.write(1).await;
    fixture.list_end(next).await;
    pause(200..400).await;
    fixture.resume(leader);
    fixture.try_list_end(leader).await;
    fixture.try_write(leader, Acks::Leader).await;
}

/// A leader is partitioned from the controller, but its followers keep renewing its lease. It
/// learns late that they follow a new leader.
pub(super) async fn a_leader_learns_late_of_its_successor(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let replicas_leader_first = fixture.replicas_leader_first();
    let [leader, second, third] = replicas_leader_first;
    cluster.cut(
        leader,
        cluster
            .nodes()
            .filter(|it| !replicas_leader_first.contains(it)),
    );
    fixture.delay(second, leader, 500);
    fixture.delay(third, leader, 500);
    let next = fixture.until_deposed(leader).await;
    within(cluster, "an acknowledgement", async {
        while !fixture.try_write(next, Acks::All).await {
            pause(5..10).await;
        }
    })
    .await;
    fixture.try_list_end(next).await;
    fixture.try_list_end(leader).await;
}

/// Likewise for a coordinator, which serves reads on its lease alone. Its successor must accept no
/// commit until that lease has expired.
pub(super) async fn a_coordinator_learns_late_of_its_successor(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let topic = fixture.partition_id;
    commit_all(&mut fixture, topic, 0..1).await;
    let [coordinator, second, third] = fixture.replicas_leader_first();
    cluster.cut(coordinator, cluster.plan.dedicated.clone());
    fixture.delay(second, coordinator, 500);
    fixture.delay(third, coordinator, 500);
    let next = Target::Node(fixture.until_deposed(coordinator).await);
    within(cluster, "a commit", async {
        while !commit(&mut fixture.client, next, GROUP, topic.0, 1).await {}
    })
    .await;
    check(&mut fixture.client, 1, Target::Node(coordinator), GROUP).await;
}

/// KIP-207, redpanda#10921. A new leader's high watermark is lower than the last one's, and cannot rise yet.
pub(super) async fn a_new_leader_lists_no_old_end(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    fixture.kill(third);
    fixture.write(2).await;
    fixture.kill(leader);
    fixture.until_deposed(leader).await;
    for _ in 0..8 {
        fixture.try_list_end(second).await;
        pause(150..200).await;
    }
}

/// redpanda#13614. A broker starts with an image in which it is the leader, and is partitioned from
/// the controller before it registers.
pub(super) async fn a_slow_start_leads_nothing(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "written").await;
    let leader = fixture.replicas_leader_first()[0];
    fixture.cut_power(leader);
    for controller in cluster.plan.dedicated.clone() {
        fixture.delay(leader, controller, 20);
    }
    cluster.start(leader);
    let is_open = |_: &_| {
        cluster
            .model()
            .replicas
            .log(fixture.partition_id, leader)
            .is_some()
    };
    fixture
        .until("the start to open the partition", is_open)
        .await;
    cluster.cut(leader, cluster.plan.dedicated.clone());
    fixture.until_deposed(leader).await;
    fixture.write(1).await;
    fixture.try_write(leader, Acks::Leader).await;
}

/// KAFKA-20554. A leader is drained while records acknowledged with acks=1 are still being
/// replicated.
pub(super) async fn a_leader_transfer_loses_nothing(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    fixture.delay(leader, second, 60);
    fixture.delay(leader, third, 60);
    fixture.write_acks_one(leader, 1).await;
    let mut operator = Client::new(cluster);
    let draining = async { while !drain(&mut operator, leader, Drain::OfLeaders).await {} };
    let writing = async { while fixture.try_write(leader, Acks::Leader).await {} };
    within(cluster, "the leader transfer", join(draining, writing)).await;
    fixture.until_deposed(leader).await;
}
