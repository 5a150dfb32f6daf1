//! Two copiers fill [mirrors](super::clients::mirror) under random faults, while the source appends,
//! compacts and deletes, and an operator promotes and reverses. Some seeds have a tiered mirror or full disks.
//!
//! - No offset holds other records than the source's, and none that the source keeps is missing.
//! - Nothing is produced before the promotion, and nothing is copied after it.
//! - A reversal removes all produced records, from every replica.
//! - A consumer continues with the source's leader epoch, and a group is never set back.

use std::cell::RefCell;
use std::rc::Rc;

use corelog_coordinator::group::coordinator;
use corelog_protocol::native::NewTopic;
use corelog_replica::partition;
use corelog_runtime::timeout;

use super::clients::mirror::Mirrors;
use super::clients::{self, admin, inspector};
use super::cluster::Cluster;
use super::plan::Plan;
use super::random::{any, once_in, pause, pick};
use super::runner::{self, RunReport, SETTLE_TIMEOUT};
use super::{caught, faults, run_seeds_with, tiered};

const COVERAGE: &[&str] = &[
    "aborts after a promotion",
    "aborts refused",
    "appends after a promotion",
    "appends at another end",
    "appends behind the source's start",
    "complete copies",
    "full disks",
    "logs truncated",
    "lost disks",
    "offsets copied after the move",
    "partitions added",
    "power cuts",
    "produces under faults",
    "promotions under faults",
    "reassignments",
    "reversals under faults",
    "tiered mirrors",
];

#[test]
fn a_mirror_holds_its_sources_batches() {
    run_seeds_with(4, &run, 1, COVERAGE);
}

#[test]
fn a_seed_is_deterministic() {
    assert_eq!(run(1), run(1));
}

caught! {
    an_unchecked_end_is_caught: partition::MirrorEndUnchecked, "lacks the source's batch", run;
    source_epochs_that_end_early_are_caught:
        partition::SourceEpochsEndAtStart, "a consumer back", run;
    producer_ids_from_zero_are_caught:
        corelog_controller::MirrorKeepsProducerIds, "OutOfOrder", run;
    an_abort_in_a_mirror_is_caught: partition::MirrorTransactionAborted, "other bytes", run;
    a_reversal_that_keeps_records_is_caught:
        partition::ReversalKeepsRecords, "after its reversal", run;
    an_overwritten_group_is_caught: coordinator::MovedGroupOverwritten, "is set back", run;
}

fn run(seed: u64) -> Result<RunReport, String> {
    runner::simulate(seed, Plan::mirrors, |cluster| {
        Box::pin(async move { cluster.check(copy_under_faults(cluster).await) })
    })
}

async fn copy_under_faults(cluster: &Rc<Cluster>) -> Result<(), String> {
    let _watching = cluster.watch();
    if once_in(8) {
        tiered::add_store(cluster);
        cluster.model().count("tiered mirrors");
    }
    cluster.nodes().for_each(|node| cluster.start(node));
    let created = timeout(SETTLE_TIMEOUT, async {
        while inspector::healthy_image(cluster).is_err() {
            pause(10..20).await;
        }
        Mirrors::create(cluster, topics(cluster)).await
    });
    let mirrors = created.await.map_err(|_| "no mirror can be created")?;
    let clients = mirrors.start();
    match once_in(12) {
        true => drop(timeout(cluster.plan.length, fill_disks(cluster)).await),
        false => faults::inject_faults(cluster).await,
    }
    drop(clients);
    faults::heal(cluster);
    let waits_for = RefCell::default();
    let finished = timeout(SETTLE_TIMEOUT, mirrors.finish(&waits_for)).await;
    runner::check_healthy_disks(cluster);
    finished.map_err(|_| format!("after the healing, {}", waits_for.take()))
}

fn topics(cluster: &Cluster) -> Vec<NewTopic> {
    let most = cluster.brokers().count().min(3);
    let safe = match cluster.store.get() {
        Some(_) => clients::tiered::topic("safe", 1, most, &[("durability", "sync")]),
        None => admin::topic("safe", 1, most, &[("durability", "sync")]),
    };
    let configs = [
        ("durability", pick(&["sync", "written", "memory"])),
        ("unclean.leader.election.enable", pick(&["true", "false"])),
    ];
    vec![
        safe,
        admin::topic("odd", 1, most.min(pick(&[1, 2, 3, 3])), &configs),
    ]
}

/// Without other faults, because a broker may need space to start.
async fn fill_disks(cluster: &Cluster) {
    loop {
        pause(50..300).await;
        let node = any(cluster.brokers()).unwrap();
        cluster.log_event(node, "has a full disk");
        cluster.model().count("full disks");
        cluster.machine(node).disk().leave_room(Some(0));
    }
}
