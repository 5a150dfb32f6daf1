//! Scenarios with leader and coordinator failover.

use std::rc::Rc;

use corelog_metadata::OFFSETS_TOPIC;
use corelog_protocol::{Acks, PartitionIndex};
use futures_util::future::join;

use super::super::chance::pause;
use super::super::clients::client::{Client, FOR_EVER, Target};
use super::super::clients::committer::{GROUPS, check, commit};
use super::super::clients::moves::{Drain, drain};
use super::super::clients::producer::{Batch, send};
use super::super::cluster::Cluster;
use super::super::model::Place;
use super::stage::{Stage, within};

const GROUP: &str = GROUPS[0];
const NEIGHBOUR: &str = GROUPS[1];

/// Commits each offset until it is acknowledged, then points the fixture at the
/// `__consumer_offsets` partition.
async fn commit_all(stage: &mut Stage, topic: Place, offsets: impl Iterator<Item = i64>) {
    let (cluster, client) = (&stage.cluster, &mut stage.client);
    within(cluster, "a commit", async {
        for offset in offsets {
            while !commit(client, Target::Group(GROUP), GROUP, topic.0, offset).await {}
        }
    })
    .await;
    let model = cluster.model();
    let ledgers = model
        .metadata
        .newest()
        .unwrap()
        .topic(OFFSETS_TOPIC)
        .unwrap()
        .id;
    stage.place = (ledgers, PartitionIndex::new(0));
}

/// KAFKA-20634. An offset commit and a produce are pending at an isolated leader. It becomes a
/// follower, and the new leader's records advance its high watermark past their offsets.
pub(super) async fn a_demoted_coordinator_confirms_nothing(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let topic = stage.place;
    commit_all(&mut stage, topic, 0..1).await;
    let coordinator = stage.cast()[0];
    let [mut committer, mut producer] = [(); 2].map(|()| Client::new(cluster));
    (committer.timeout_ms, producer.timeout_ms) = (5_000, 5_000);

    stage.isolate(coordinator);
    let waiting = commit(&mut committer, Target::Node(coordinator), GROUP, topic.0, 1);
    let demotion = async {
        stage.until_deposed(coordinator).await;
        for offset in 0..2 {
            let target = Target::Group(NEIGHBOUR);
            while !commit(&mut stage.client, target, NEIGHBOUR, topic.0, offset).await {}
        }
        stage.heal();
    };
    within(cluster, "the demotion", join(waiting, demotion)).await;
    stage
        .until("all replicas", |it| it.in_sync_replicas.len() == 3)
        .await;
    check(&mut stage.client, FOR_EVER, Target::Group(GROUP), GROUP).await;

    stage.place = topic;
    stage
        .until("all replicas", |it| it.in_sync_replicas.len() == 3)
        .await;
    stage.write(1).await;
    let leader = stage.cast()[0];
    let batch = Batch::new(&producer, topic, None, None);
    stage.isolate(leader);
    let waiting = send(&mut producer, 1, Target::Node(leader), &batch, Acks::All);
    let demotion = async {
        stage.until_deposed(leader).await;
        stage.write(3).await;
        stage.heal();
    };
    join(waiting, demotion).await;
}

/// The coordinator dies right after acknowledging an offset commit. Its successor has the record
/// above its high watermark, and no follower with which to advance it.
pub(super) async fn a_new_coordinator_knows_the_last_commit(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let topic = stage.place;
    commit_all(&mut stage, topic, 0..1).await;
    let [coordinator, _, third] = stage.cast();
    stage.kill(third);
    commit_all(&mut stage, topic, 1..3).await;
    stage.kill(coordinator);
    stage.until_deposed(coordinator).await;
    check(&mut stage.client, 10, Target::Group(GROUP), GROUP).await;
}

/// redpanda#2954. A leader is paused for longer than its session, and resumes unaware that it was
/// deposed.
pub(super) async fn a_paused_leader_wakes_up(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let leader = stage.cast()[0];
    stage.list_end(leader).await;
    stage.pause(leader);
    stage.isolate(leader);
    let next = stage.until_deposed(leader).await;
    stage.write(1).await;
    stage.list_end(next).await;
    pause(200..400).await;
    stage.resume(leader);
    stage.try_list_end(leader).await;
    stage.try_write(leader, Acks::Leader).await;
}

/// A leader is partitioned from the controller, but its followers keep renewing its lease. It
/// learns late that they follow a new leader.
pub(super) async fn a_leader_hears_late_of_the_next(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let cast = stage.cast();
    let [leader, second, third] = cast;
    stage.cut(leader, cluster.nodes().filter(|it| !cast.contains(it)));
    stage.delay(second, leader, 500);
    stage.delay(third, leader, 500);
    let next = stage.until_deposed(leader).await;
    within(cluster, "an acknowledgement", async {
        while !stage.try_write(next, Acks::All).await {
            pause(5..10).await;
        }
    })
    .await;
    stage.try_list_end(next).await;
    stage.try_list_end(leader).await;
}

/// Likewise for a coordinator, which serves reads on its lease alone. Its successor must accept no
/// commit until that lease has expired.
pub(super) async fn a_coordinator_hears_late_of_the_next(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let topic = stage.place;
    commit_all(&mut stage, topic, 0..1).await;
    let [coordinator, second, third] = stage.cast();
    stage.cut(coordinator, cluster.plan.dedicated.clone());
    stage.delay(second, coordinator, 500);
    stage.delay(third, coordinator, 500);
    let next = Target::Node(stage.until_deposed(coordinator).await);
    within(cluster, "a commit", async {
        while !commit(&mut stage.client, next, GROUP, topic.0, 1).await {}
    })
    .await;
    check(&mut stage.client, 1, Target::Node(coordinator), GROUP).await;
}

/// KIP-207, redpanda#10921. A new leader's high watermark is lower than the last one's, and cannot rise yet.
pub(super) async fn a_new_leader_lists_no_old_end(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let [leader, second, third] = stage.cast();
    stage.kill(third);
    stage.write(2).await;
    stage.kill(leader);
    stage.until_deposed(leader).await;
    for _ in 0..8 {
        stage.try_list_end(second).await;
        pause(150..200).await;
    }
}

/// redpanda#13614. A broker starts with an image in which it is the leader, and is partitioned from
/// the controller before it registers.
pub(super) async fn a_slow_start_leads_nothing(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "written").await;
    let leader = stage.cast()[0];
    stage.cut_power(leader);
    for controller in cluster.plan.dedicated.clone() {
        stage.delay(leader, controller, 20);
    }
    cluster.start(leader);
    let is_open = |_: &_| cluster.model().replicas.log(stage.place, leader).is_some();
    stage
        .until("the start to open the partition", is_open)
        .await;
    stage.cut(leader, cluster.plan.dedicated.clone());
    stage.until_deposed(leader).await;
    stage.write(1).await;
    stage.try_write(leader, Acks::Leader).await;
}

/// KAFKA-20554. A leader is drained while records acknowledged with acks=1 are still being
/// replicated.
pub(super) async fn a_hand_over_loses_nothing(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let [leader, second, third] = stage.cast();
    stage.delay(leader, second, 60);
    stage.delay(leader, third, 60);
    stage.write_alone(leader, 1).await;
    let mut operator = Client::new(cluster);
    let draining = async { while !drain(&mut operator, leader, Drain::OfLeaders).await {} };
    let writing = async { while stage.try_write(leader, Acks::Leader).await {} };
    within(cluster, "the hand-over", join(draining, writing)).await;
    stage.until_deposed(leader).await;
}
