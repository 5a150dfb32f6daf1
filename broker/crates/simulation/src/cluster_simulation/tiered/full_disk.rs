//! A scenario in which the object store is unreachable, and a single broker's disk fills.

use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::RemoteRange;
use corelog_protocol::Offset;

use super::super::clients::client::Client;
use super::super::clients::producer::{self, Batch};
use super::super::clients::{admin, tiered};
use super::super::cluster::Cluster;
use super::super::model::{ExitKind, PartitionId};
use super::super::plan::Plan;
use super::super::runner::{self, Scenario};
use super::super::waiting::{poll, within};
use super::{add_store, store_of};

/// Scenario: the store returns, and one segment becomes a hundred objects. The metadata must
/// record them on the full disk before the segment can go.
#[test]
fn tiered_topics_free_a_full_disk_when_the_store_returns() {
    run(|it| Box::pin(store_returns(it)));
}

/// Scenario: the broker has restarted, and cannot list the objects that precede its segments.
#[test]
fn tiered_topics_expire_on_a_full_disk_without_the_store() {
    run(|it| Box::pin(within(it, "retention", store_stays_away(it))));
}

fn run(scenario: Scenario) {
    let plan = || {
        let mut plan = Plan::single_broker();
        plan.has_early_faults = false;
        plan
    };
    let report = runner::simulate(0, plan, move |cluster| {
        add_store(cluster);
        Box::pin(runner::run_and_verify(cluster, scenario))
    });
    report.unwrap_or_else(|fault| panic!("{fault}"));
}

async fn store_returns(cluster: &Rc<Cluster>) {
    let (client, store) = (&mut Client::new(cluster), store_of(cluster));
    let id = create(cluster, &[("local.retention.bytes", "1")], "3145728").await;
    store.change_faults(|it| it.denies = true);
    for _ in 0..110 {
        append(client, id, 31_000).await;
    }
    let disk = cluster.machine(0).disk();
    disk.leave_room(Some(0));
    let used_bytes = disk.used_bytes();
    store.heal();
    store.change_faults(|it| it.latency = Duration::ZERO..=Duration::from_millis(100));
    let recorded = until(|| range(cluster, id).is_some_and(|it| it.end > Offset::ZERO));
    within(cluster, "a recorded end", recorded).await;
    let freed = until(|| disk.used_bytes() + 2_000_000 < used_bytes);
    within(cluster, "free space", freed).await;
    within(cluster, "an append", append(client, id, 100)).await;
}

async fn store_stays_away(cluster: &Rc<Cluster>) {
    let (client, store) = (&mut Client::new(cluster), store_of(cluster));
    let configs = [("local.retention.ms", "1"), ("retention.ms", "5000")];
    let id = create(cluster, &configs, "16384").await;
    append(client, id, 100).await;
    until(|| tiered::local_start(cluster, id) > Offset::ZERO).await;
    store.change_faults(|it| it.denies = true);
    cluster.end(0, ExitKind::Kill);
    cluster.start(0);
    until(|| cluster.serves(0)).await;
    append(client, id, 100).await;
    assert_eq!(range(cluster, id).unwrap().start, Offset::ZERO);
    cluster.machine(0).disk().leave_room(Some(0));
    until(|| range(cluster, id).unwrap().start == Offset::new(2)).await;
    store.heal();
}

/// Returns once the partition's range is recorded.
async fn create(
    cluster: &Rc<Cluster>,
    configs: &[(&str, &str)],
    segment_bytes: &str,
) -> PartitionId {
    let tiered = [
        ("remote.storage.enable", "true"),
        ("segment.bytes", segment_bytes),
    ];
    let topic = admin::plain_topic("lasting", 1, 1, &[configs, &tiered].concat());
    let id = admin::set_up(&mut Client::new(cluster), vec![topic]).await[0];
    until(|| range(cluster, id).is_some()).await;
    id
}

async fn append(client: &mut Client, id: PartitionId, bytes: usize) {
    let mut sequences = producer::new_producer(client).await;
    let batch = Batch::of_sizes(client, id, Some(&mut sequences), None, [bytes]);
    producer::deliver(client, &batch).await;
}

fn range(cluster: &Cluster, (topic, index): PartitionId) -> Option<RemoteRange> {
    cluster
        .model()
        .metadata
        .newest()?
        .remote
        .range(topic, index)
}

async fn until(condition: impl Fn() -> bool) {
    poll(5..10, &condition).await;
}
