//! Scenarios with system clocks that are wrong by more than records and offsets are kept.

use std::rc::Rc;

use corelog_metadata::OFFSETS_TOPIC;
use corelog_protocol::PartitionIndex;
use corelog_runtime::{expiry_millis, unix_millis};

use super::super::clients::client::{Target, UNLIMITED_TRIES};
use super::super::clients::committer::{GROUPS, check, commit};
use super::super::clients::operator::cluster_status;
use super::super::cluster::Cluster;
use super::super::plan::{Node, node_of};
use super::super::random::pause;
use super::fixture::{Fixture, within};

const GROUP: &str = GROUPS[0];
const HOUR: i64 = 3_600_000;
const MONTH: i64 = 30 * 24 * HOUR;

/// A leader and coordinator would delete new records and offsets, on all replicas. Its clock stays
/// wrong through a restart, and while no other node responds.
pub(super) async fn a_clock_is_a_month_ahead(cluster: &Rc<Cluster>) {
    let (mut fixture, node) = with_offsets(cluster).await;
    cluster.step_wall_clock(node, MONTH);
    let at_once = hours_ahead(cluster, node);
    check_offsets_after_expiry(&mut fixture).await;
    until_blamed(&mut fixture, &[node], "30 days ahead").await;
    assert_eq!(at_once, [0, 0]);

    fixture.kill(node);
    fixture.start(node).await;
    assert_eq!(hours_ahead(cluster, node), [0, 0]);
    cluster.isolate(node);
    pause(3_500..4_000).await;
    assert_eq!(hours_ahead(cluster, node), [0, 0]);
    fixture.heal();
    cluster.step_wall_clock(node, -MONTH);
    until_blamed(&mut fixture, &[], "").await;
}

/// A leader would reject all timestamps, and a coordinator store times by which its successor
/// expires the offsets.
pub(super) async fn a_clock_is_a_month_behind(cluster: &Rc<Cluster>) {
    let (mut fixture, node) = with_offsets(cluster).await;
    cluster.step_wall_clock(node, -MONTH);
    commit_offset(&mut fixture, 1).await;
    write_to_all(&mut fixture).await;
    until_blamed(&mut fixture, &[node], "30 days behind").await;
    fixture.kill(node);
    check_offsets_after_expiry(&mut fixture).await;
}

/// The clocks of brokers and clients were all wrong, and are corrected at once. No produce fails
/// before the brokers have compared them again.
pub(super) async fn all_clocks_are_corrected(cluster: &Rc<Cluster>) {
    let (mut fixture, _) = with_offsets(cluster).await;
    let all_show = |hours| {
        cluster
            .nodes()
            .all(|it| hours_ahead(cluster, it) == [hours; 2])
    };
    cluster
        .nodes()
        .for_each(|it| cluster.step_wall_clock(it, -5 * HOUR));
    fixture.until("the wrong time", |_| all_show(-5)).await;
    cluster
        .nodes()
        .for_each(|it| cluster.step_wall_clock(it, 5 * HOUR));
    write_to_all(&mut fixture).await;
    fixture.until("the right time", |_| all_show(0)).await;
    until_blamed(&mut fixture, &[], "").await;
}

/// Also returns the group's coordinator.
async fn with_offsets(cluster: &Rc<Cluster>) -> (Fixture, Node) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    write_to_all(&mut fixture).await;
    commit_offset(&mut fixture, 0).await;
    let offsets = cluster.partitions_of(OFFSETS_TOPIC)[0];
    (fixture, cluster.leader(offsets).unwrap())
}

async fn write_to_all(fixture: &mut Fixture) {
    for index in 0..3 {
        fixture.partition_id.1 = PartitionIndex::new(index);
        fixture.write(1).await;
    }
}

async fn commit_offset(fixture: &mut Fixture, offset: i64) {
    let (client, topic) = (&mut fixture.client, fixture.partition_id.0);
    within(&fixture.cluster, "a commit", async {
        while !commit(client, Target::Group(GROUP), GROUP, topic, offset).await {}
    })
    .await;
}

/// The first check waits for a coordinator, which then looks for expired offsets every second.
async fn check_offsets_after_expiry(fixture: &mut Fixture) {
    let client = &mut fixture.client;
    within(&fixture.cluster, "the offsets", async {
        check(client, UNLIMITED_TRIES, Target::Group(GROUP), GROUP).await;
        pause(2_200..2_500).await;
        check(client, UNLIMITED_TRIES, Target::Group(GROUP), GROUP).await;
    })
    .await;
}

/// Waits until the controller reports exactly `nodes`, each with `words`.
async fn until_blamed(fixture: &mut Fixture, nodes: &[Node], words: &str) {
    let client = &mut fixture.client;
    within(&fixture.cluster, "the report of the clocks", async {
        loop {
            let status = cluster_status(client, 0).await;
            if let Some(status) = status.filter(|it| it.controller == Some(it.seen_by))
                && status.members.iter().all(|it| {
                    let has_words = it.trouble.as_ref().map(|text| text.contains(words));
                    has_words == nodes.contains(&node_of(it.id)).then_some(true)
                })
            {
                return;
            }
            pause(100..200).await;
        }
    })
    .await;
}

/// How far the node's times for expiry and for timestamps are from the clients' time.
fn hours_ahead(cluster: &Cluster, node: Node) -> [i64; 2] {
    let times = cluster
        .machine(node)
        .enter(|| [expiry_millis(), unix_millis()]);
    times.map(|it| (it - unix_millis() + HOUR / 2).div_euclid(HOUR))
}
