//! A share group under all [`faults`], with resets, transactions, and a topic that is tiered, is
//! compacted, expires, or allows unclean elections. Its members speak Kafka's protocol. They accept,
//! release, reject and renew records, let locks expire, and vanish. The [`model`] checks that:
//!
//! - every record is in the end accepted, a dead letter or deleted, and the lag is 0;
//! - no record returns after its acceptance or rejection was answered;
//! - one leader never locks a record twice at a time, and ends no lock early;
//! - delivery counts survive failovers, and only a record that has failed becomes a dead letter.
//!
//! A record may return after a reset, or after a permitted loss of its offset or of the group's
//! state. A leader may drop its locks when it warns of a failed write.
//!
//! [`scripted`] drives single sessions through rare races, and plants the canaries. In
//! [`operations`] members work while disks fill up, replicas move and the cluster is upgraded.

mod connection;
mod member;
mod model;
mod operations;
mod queue;
mod restore;
mod scripted;
mod session;
mod settings;

use std::rc::Rc;

use corelog_coordinator::share::canary::{Canary, plant};
use corelog_metadata::OFFSETS_TOPIC;
use corelog_runtime::spawn;
use futures_util::future::join;

use super::cluster::Cluster;
use super::plan::{Plan, node_of};
use super::random::{once_in, pause, pause_micros, pick};
use super::runner::{self, RunReport};
use super::{CANARY_SEEDS, catch, faults, run_seeds_with, tiered};
use queue::Queue;
pub(super) use settings::ShareSettings;
use settings::Special;

const COVERAGE: &[&str] = &[
    "aborted records skipped",
    "acknowledgements in doubt",
    "acknowledgements without a lock",
    "clean stops",
    "cuts and delays",
    "dead letters",
    "dead letters at the limit",
    "dead letters repeated",
    "deletions of records",
    "deliveries from the store",
    "failing disks",
    "faults during a write",
    "gaps acknowledged",
    "kills",
    "leader transfers",
    "locks renewed",
    "lost disks",
    "members that join again",
    "pauses",
    "power cuts",
    "reassignments",
    "records accepted",
    "records compacted away",
    "records deleted",
    "records lost as allowed",
    "records rejected",
    "records released",
    "redeliveries",
    "redeliveries by another leader",
    "resets",
    "sessions that vanish with locks",
    "stalled disks",
    "transactions committed",
];

#[test]
fn a_share_group_keeps_its_promises() {
    run_seeds_with(6, &run_seed, 1, COVERAGE);
}

#[test]
fn a_seed_is_deterministic() {
    run_seeds_with(1, &run_seed, 2, &[]);
}

#[test]
fn random_faults_catch_an_answer_before_its_write() {
    let words = "returns after its acknowledgement";
    catch(
        plant,
        Canary::AnsweredBeforeWrite,
        words,
        CANARY_SEEDS,
        &run_seed,
    );
}

pub(super) fn run_seed(seed: u64) -> Result<RunReport, String> {
    let plan = || Plan::share_groups().with_share_group(ShareSettings::draw());
    runner::simulate(seed, plan, |cluster| {
        if cluster.plan.share_settings.unwrap().special == Some(Special::Tiered) {
            tiered::add_store(cluster);
        }
        Box::pin(runner::run_and_verify(cluster, |it| {
            Box::pin(run_under_faults(it))
        }))
    })
}

async fn run_under_faults(cluster: &Rc<Cluster>) {
    let queue = Queue::create(cluster).await;
    cluster.has_client_faults.set(true);
    let mut tasks = queue.start_producers();
    if matches!(
        queue.settings.special,
        Some(Special::Tiered | Special::Compacted)
    ) {
        // So that the members meet records that have left the disk, or their batch.
        pause(1..1_000).await;
    }
    if cluster.store.get().is_some() {
        tasks.push(spawn(tiered::change_store_faults(
            Rc::clone(cluster),
            false,
        )));
    }
    tasks.push(spawn(hit_writes(Rc::clone(&queue))));
    let members = async {
        if once_in(4) {
            let members = member::start_all(&queue);
            pause(200..1_000).await;
            drop(members);
            queue.reset().await;
        }
        member::start_all(&queue)
    };
    let faults = async {
        pause(50..300).await;
        faults::inject_faults(cluster).await;
        drop(tasks);
    };
    let (_members, ()) = join(members, faults).await;
    if cluster.store.get().is_some() {
        tiered::store_of(cluster).heal();
    }
    queue.finish().await;
}

/// Faults at random times would seldom hit a leader or the coordinator while state is written.
async fn hit_writes(queue: Rc<Queue>) {
    let cluster = &queue.cluster;
    loop {
        pause(200..1_200).await;
        let leader = queue.next_acknowledgement().await;
        pause_micros(0..pick(&[300, 3_000, 10_000])).await;
        let state = cluster.state(queue.first_partition(OFFSETS_TOPIC)).unwrap();
        let coordinator = state.leader.map_or(leader, node_of);
        cluster.model().count("faults during a write");
        faults::one_fault(Rc::clone(cluster), pick(&[leader, coordinator])).await;
    }
}
