//! A replica that is in sync holds every record, however its log came to be.
//!
//! A seed runs either [`repaired_logs`] or [`recreated_topics`], on three brokers with up to three
//! shards, under load, with crashes and leader changes.

mod offline_repair;
mod recreated_topics;
mod repaired_logs;

use std::rc::Rc;

use super::clients::moves;
use super::cluster::Cluster;
use super::model::{ExitKind, PartitionId};
use super::plan::{Node, Plan};
use super::random::{pick, shuffled};
use super::runner::{self, RunReport};
use super::{CANARY_SEEDS, catch, caught, faults, run_seeds_with};
use offline_repair::Trace;

#[test]
fn in_sync_replicas_hold_every_record() {
    let run = |seed| match seed % 5 {
        0 | 1 => run_repairs(seed, Trace::Mark),
        2 if seed % 2 == 1 => run_repairs(seed, Trace::Checkpoint),
        2 => run_repairs(seed, Trace::Quarantine),
        3 => run_repairs(seed, Trace::Nothing),
        _ => run_recreations(seed),
    };
    let expected = [repaired_logs::COVERAGE, recreated_topics::COVERAGE].concat();
    run_seeds_with(5, &run, 1, &expected);
}

#[test]
fn a_repaired_replica_that_keeps_its_loss_is_caught() {
    use corelog_shard::canary::{Canary, plant};
    for (trace, words) in [(Trace::Mark, "differ"), (Trace::Quarantine, "starts late")] {
        let run = |seed| run_repairs(seed, trace);
        catch(plant, Canary::LostOffsetsIgnored, words, CANARY_SEEDS, &run);
    }
}

caught! {
    a_segment_of_a_deleted_topic_is_caught:
        corelog_log::DeletedLogLeavesSegment, "starts late", run_recreations;
}

fn run_repairs(seed: u64, trace: Trace) -> Result<RunReport, String> {
    let plan = || Plan::complete_replicas(trace == Trace::Nothing);
    runner::simulate(seed, plan, |cluster| {
        let scenario = Box::pin(repaired_logs::run(cluster, trace));
        Box::pin(runner::await_and_verify(cluster, scenario))
    })
}

fn run_recreations(seed: u64) -> Result<RunReport, String> {
    let plan = || Plan::complete_replicas(false);
    runner::run_scenario(seed, plan, |it| Box::pin(recreated_topics::run(it)))
}

/// Crashes one broker or all, and starts them again.
async fn crash(cluster: &Rc<Cluster>) {
    let mut nodes = shuffled(cluster.nodes());
    nodes.truncate(pick(&[1, 1, 1, 3]));
    faults::take_down(cluster, &nodes, pick(&[ExitKind::Kill, ExitKind::PowerCut])).await;
}

/// Asks once for a replica on every broker, and for `leader` to lead.
async fn prefer(cluster: &Rc<Cluster>, id: PartitionId, leader: Node) {
    let mut replicas = shuffled(cluster.nodes());
    replicas.sort_by_key(|it| *it != leader);
    moves::prefer(cluster, id, replicas).await;
}
