//! Runs one seed: starts the cluster, runs the workload under faults, heals them, and verifies all
//! data.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::sim::World;
use corelog_runtime::timeout;
use futures_util::future::{LocalBoxFuture, select};

use super::clients::{self, auditor, inspector, moves};
use super::cluster::Cluster;
use super::event_log::EventLog;
use super::model::Counts;
use super::plan::{Plan, id_of};
use super::random::{once_in, pause, set_pace};
use super::waiting::poll;
use super::{bad_disks, faults, progress, shard_moves};

/// Virtual time allowed for the cluster to form, and to recover after healing.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Three times a busy cluster's steps per virtual second. More indicates a busy loop.
const STEPS_A_SECOND_MAX: u64 = 30_000;
/// Extra steps allowed per startup, which takes little virtual time.
const STEPS_A_START_MAX: u64 = 3_000;
/// Extra steps allowed per 4 KiB, rounded up, of each batch in [`progress`].
const STEPS_A_BLOCK_MAX: u64 = 1_000;
/// Extra steps allowed per change of users, ACLs or quotas, which every node replicates and applies.
const STEPS_A_SECURITY_CHANGE_MAX: u64 = 1_000;
/// Extra steps allowed per command that moves partitions: each replica writes three checkpoints.
const STEPS_A_SHARD_MOVE_MAX: u64 = 2_000;
/// Extra steps allowed per request that is large, or is sent without a pause.
const STEPS_A_REQUEST_MAX: u64 = 1_500;
/// Extra steps allowed per write that a TCP window has cut short.
const STEPS_A_SHORT_WRITE_MAX: u64 = 5;

#[derive(PartialEq, Eq, Debug)]
pub(super) struct RunReport {
    pub(super) counts: Counts,
    pub(super) trace: u64,
}

/// What runs between cluster formation and healing. Boxed, so that the runner is compiled once.
pub(super) type Scenario = fn(&Rc<Cluster>) -> LocalBoxFuture<'_, ()>;

/// Runs the plan's random workload and faults.
pub(super) fn run(seed: u64, plan: fn() -> Plan) -> Result<RunReport, String> {
    run_scenario(seed, plan, |cluster| Box::pin(random_scenario(cluster)))
}

async fn random_scenario(cluster: &Rc<Cluster>) {
    if cluster.plan.bad_disks > 0 {
        return bad_disks::run(cluster).await;
    }
    if cluster.plan.checks_progress {
        return progress::check_under_permanent_fault(cluster).await;
    }
    let _clients = clients::start(cluster).await;
    match cluster.plan.is_planned_only {
        true => moves::roll(cluster).await,
        false => faults::inject_faults(cluster).await,
    }
}

pub(super) fn run_scenario(
    seed: u64,
    plan: fn() -> Plan,
    scenario: Scenario,
) -> Result<RunReport, String> {
    simulate(seed, plan, |cluster| {
        Box::pin(run_and_verify(cluster, scenario))
    })
}

/// Runs `test` on a cluster whose nodes have not started. An error describes the violation or
/// panic, followed by the event log.
pub(super) fn simulate(
    seed: u64,
    plan: impl FnOnce() -> Plan,
    test: impl FnOnce(&Rc<Cluster>) -> LocalBoxFuture<'_, ()>,
) -> Result<RunReport, String> {
    let event_log = EventLog::default();
    let _listening = event_log.listen();
    let run = AssertUnwindSafe(|| {
        World::run(seed, async |world| {
            let cluster = Cluster::new(world.clone(), shard_moves::vary(plan()), event_log.clone());
            set_pace(cluster.plan.pace);
            select(test(&cluster), pin!(cluster.failed())).await;
            let mut counts = std::mem::take(&mut cluster.model().counts);
            counts.insert("steps", world.steps());
            counts.insert("virtual ms", world.age().as_millis() as u64);
            let trace = world.trace();
            cluster.fault().map_or(Ok(RunReport { counts, trace }), Err)
        })
    });
    catch_unwind(run)
        .unwrap_or_else(|_| Err(format!("it has panicked: see above\n{}", event_log.text())))
}

/// Forms the cluster, runs the scenario, heals all faults and checks the result.
pub(super) async fn run_and_verify(cluster: &Rc<Cluster>, scenario: Scenario) {
    await_and_verify(cluster, Box::pin(async move { scenario(cluster).await })).await;
}

/// Like [`run_and_verify`], for a scenario that has state.
pub(super) async fn await_and_verify(cluster: &Rc<Cluster>, scenario: LocalBoxFuture<'_, ()>) {
    let _watching = cluster.watch();
    for node in cluster.nodes() {
        cluster.start(node);
        if once_in(4) {
            pause(0..300).await;
        }
    }
    let may_begin = || cluster.plan.has_early_faults || cluster.have_all_started();
    if timeout(SETTLE_TIMEOUT, poll(10..20, &may_begin))
        .await
        .is_err()
    {
        return cluster.fail("the cluster does not form".to_owned());
    }
    scenario.await;
    check_healthy_disks(cluster);
    faults::heal(cluster);

    let waits_for = RefCell::default();
    // The inspector visits one partition after the other.
    let partitions = cluster.load.get().map_or(0, |load| load.partitions as u32);
    let inspection_timeout = SETTLE_TIMEOUT + partitions * Duration::from_millis(20);
    let inspected = timeout(inspection_timeout, async {
        let may_have_lost = cluster.model().bad_disks.are_several();
        match may_have_lost {
            true => auditor::audit(cluster).await,
            false => inspector::inspect(cluster, &waits_for).await,
        }
    });
    if inspected.await.is_err() {
        cluster.fail(format!(
            "{inspection_timeout:?} after the healing, {}",
            waits_for.take()
        ));
    }
    check_healthy_disks(cluster);
    let (steps, age) = (cluster.world.steps(), cluster.world.age());
    let starts = cluster.model().counts.get("starts").copied().unwrap_or(0);
    let of_load = STEPS_A_BLOCK_MAX * cluster.model().counts.get("blocks of load").unwrap_or(&0);
    let of_load = of_load + STEPS_A_SHORT_WRITE_MAX * cluster.world.tiny_window_writes();
    let changes = cluster.model().counts.get("security changes").copied();
    let of_load = of_load + STEPS_A_SECURITY_CHANGE_MAX * changes.unwrap_or(0);
    let requests = cluster.model().counts.get("unpaced requests").copied();
    let of_load = of_load + STEPS_A_REQUEST_MAX * requests.unwrap_or(0);
    let moves = cluster.model().counts.get("slots changed").copied();
    let of_load = of_load + STEPS_A_SHARD_MOVE_MAX * moves.unwrap_or(0);
    let of_time = STEPS_A_SECOND_MAX * cluster.plan.pace * (age.as_secs() + 1);
    if steps > of_time + STEPS_A_START_MAX * starts + of_load {
        cluster.fail(format!("busy loop: {steps} steps in {age:?}"));
    }
}

/// Fails if a broker found corruption on a healthy disk. Automatic repair would otherwise mask
/// corruption caused by the broker itself.
pub(super) fn check_healthy_disks(cluster: &Cluster) {
    let mut findings = vec!["the metadata of this node cannot be used"];
    // In other scenarios a disk may fail, or a replica may lose what its durability allows.
    if cluster.plan.bad_disks > 0 {
        findings.extend([".damaged", "found corruption"]);
    }
    for node in 0..cluster.plan.nodes {
        let found = findings.iter().find_map(|it| cluster.find_logged(node, it));
        if let Some(found) = found.filter(|_| !cluster.model().bad_disks.is_corrupted(node)) {
            cluster.fail(format!(
                "node {} finds corruption on a healthy disk:{found}",
                id_of(node)
            ));
        }
    }
}
