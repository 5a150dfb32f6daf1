//! Exactly-once semantics on a cluster of one broker, under power loss, process crashes, disk
//! errors and a full disk. Each start draws one to eight shards.
//!
//! Producers of both transaction protocols write to `input` and to the compacted `table`; two of
//! them compete for one transactional id. Three jobs in one group consume `input`, and commit one
//! output per record together with their offsets. Clients may outlive the broker or die with it,
//! and their requests may be lost or delayed. Consumers at both isolation levels run throughout,
//! and the [`model`] checks what they see.
//!
//! Bugs in this area show only when a fault hits a narrow window. Deliberate bugs (canaries) prove
//! that the seeds hit those windows.

mod job;
mod member;
mod model;
mod producer;
mod readers;
mod workload;

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_coordinator::group::coordinator;
use corelog_coordinator::transaction;
use corelog_protocol::ProducerEpoch;
use corelog_replica::{observer, partition};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::{Task, spawn, timeout};
use futures_util::future::{join_all, select};

use super::cluster::Cluster;
use super::model::ExitKind;
use super::overrides::Overrides;
use super::plan::Plan;
use super::random::{draw, once_in, pause};
use super::runner::{RunReport, simulate};
use super::{caught, consumers, run_seeds_with};
use workload::{BROKER, Workload};

const SEEDS: u64 = 10;
const COVERAGE: &[&str] = &[
    "commits without a response",
    "fenced producers",
    "late requests",
    "outputs",
    "rebalances",
    "records compacted away",
    "stale members",
    "transactions aborted",
    "transactions committed",
    "transactions timed out",
];
/// Three transactions before the producer epoch is exhausted.
const LATE_EPOCH: i16 = 32_764;
/// In virtual time. Ample for everything except a hanging transaction.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn every_transaction_is_whole_and_every_input_has_one_output() {
    run_seeds(0);
}

#[test]
fn the_same_holds_when_epochs_run_out() {
    run_seeds(LATE_EPOCH);
}

fn run_seeds(first_epoch: i16) {
    let expected = [COVERAGE, consumers::COVERAGE].concat();
    let totals = run_seeds_with(SEEDS, &|seed| run_seed(seed, first_epoch), 1, &expected);
    assert_eq!(
        totals.contains_key("exhausted epochs"),
        first_epoch == LATE_EPOCH
    );
}

#[test]
fn a_seed_is_deterministic() {
    assert_eq!(run_seed(1, 0), run_seed(1, 0));
}

caught! {
    markers_before_the_decision_is_durable_are_caught:
        transaction::MarkersBeforePrepareIsDurable, "", run_early;
    an_unverified_batch_is_caught: partition::VerificationSkipped, "", run_early;
    a_stable_offset_past_an_unflushed_marker_is_caught:
        corelog_log::StablePastUnflushedMarker, "", run_early;
    a_transaction_index_lost_at_a_checkpoint_is_caught:
        corelog_log::TxnIndexLostAtCheckpoint, "", run_early;
    an_open_transaction_lost_at_a_replay_is_caught:
        corelog_log::OpenTransactionLostAtReplay, "", run_early;
    pending_offsets_that_are_shown_are_caught: coordinator::PendingOffsetsShown, "", run_early;
    an_accepted_late_end_txn_is_caught: transaction::StaleEndTxnAccepted, "", run_early;
    an_epoch_that_is_not_raised_is_caught: transaction::EpochNotRaised, "", run_early;
    a_marker_compacted_before_its_records_is_caught:
        corelog_log::MarkerCompactedBeforeItsRecords, "", run_early;
    a_stale_transaction_index_is_caught: corelog_log::StaleTxnIndexKept, "", run_early;
    a_lost_wake_up_between_shards_is_caught: corelog_shard::LostFetchWakeUp, "withholds", run_early;
}

fn run_early(seed: u64) -> Result<RunReport, String> {
    run_seed(seed, 0)
}

pub(super) fn run_seed(seed: u64, first_epoch: i16) -> Result<RunReport, String> {
    simulate(seed, Plan::exactly_once, move |cluster| {
        Box::pin(async move { cluster.check(run(cluster, first_epoch).await) })
    })
}

async fn run(cluster: &Rc<Cluster>, first_epoch: i16) -> Result<(), String> {
    let start = |cleaner_backoff: Option<Duration>| {
        cluster.overrides.set(Some(Overrides {
            first_epoch: ProducerEpoch::new(first_epoch),
            group_session_timeout: member::SESSION,
            cleaner_backoff,
        }));
        cluster.start(BROKER);
    };
    let observed = Rc::clone(cluster);
    let _watching = observer::watch(move |event| observed.observe_offsets(BROKER, &event));
    let disk = cluster.machine(BROKER).disk();
    disk.set_flushes_as_one(cluster.world.seed().is_multiple_of(2));
    start(None);
    let workload = timeout(SETTLE_TIMEOUT, Workload::create(cluster)).await;
    let workload = workload.map_err(|_| "no topic can be created")?;
    cluster.end(BROKER, ExitKind::Kill);

    cluster.has_client_faults.set(true);
    let clients = start_clients(&workload);
    for _ in 0..draw(2..4) {
        start(Some(Duration::from_millis(5)));
        // The timeout may also interrupt startup.
        let uptime = timeout(Duration::from_millis(draw(20..250)), async {
            inject_disk_fault(cluster).await;
            cluster.router(BROKER).await;
            let _consumers = readers::start_consumers(&workload, 1);
            workload.crash_point().await;
        });
        let _ = uptime.await;
        crash(&workload)?;
    }
    drop(clients);
    cluster.has_client_faults.set(false);

    start(Some(Duration::from_secs(2)));
    let settled = timeout(SETTLE_TIMEOUT, async {
        let consumers = readers::start_consumers(&workload, 2);
        readers::all_are_stable(&workload).await;
        let jobs = join_all((0..job::JOBS).map(|number| job::run(&workload, number)));
        select(jobs, pin!(readers::all_inputs_are_consumed(&workload))).await;
        readers::all_are_stable(&workload).await;
        consumers.finish().await;
    });
    let is_settled = settled.await.is_ok();
    crash(&workload)?;
    if !is_settled {
        let offsets = workload.model().describe_offsets();
        return Err(format!(
            "a transaction stays open, or the jobs make no progress: {offsets}"
        ));
    }

    start(None);
    let read = timeout(SETTLE_TIMEOUT, async {
        readers::all_are_stable(&workload).await;
        readers::read_everything(&workload).await
    });
    let read = read
        .await
        .map_err(|_| "a transaction that had ended is open again")?;
    let counts = workload.model().check_final_state(&read)?;
    cluster.model().counts.extend(counts);
    Ok(())
}

/// Starts the clients, which run until dropped.
fn start_clients(workload: &Rc<Workload>) -> Vec<Task<()>> {
    let mut clients = readers::start(workload);
    for number in 0..4 {
        let workload = Rc::clone(workload);
        clients.push(spawn(async move { producer::run(&workload, number).await }));
    }
    for number in 0..job::JOBS {
        let workload = Rc::clone(workload);
        clients.push(spawn(async move { job::run(&workload, number).await }));
    }
    let workload = Rc::clone(workload);
    clients.push(spawn(async move {
        producer::run_without_transactions(&workload).await
    }));
    clients
}

/// Gives one in three runs of the broker an I/O error or a full disk.
async fn inject_disk_fault(cluster: &Cluster) {
    use Operation::{Allocate, Read, SyncData, Write};
    let Some(&operation) = [SyncData, Write, Read, Allocate].get(draw(0..12) as usize) else {
        return;
    };
    let server = &cluster.servers[BROKER];
    let disk = server.machine.disk();
    cluster.log_event(BROKER, format_args!("will see a {operation:?} fail"));
    server.may_fail.set(operation != Read);
    match operation {
        Read => {
            // Only after startup, which would take an unreadable partition offline.
            cluster.router(BROKER).await;
            disk.fail_nth(Read, draw(1..100), Fault::Device);
        }
        Allocate => server.machine.spawn(async move {
            pause(10..60).await;
            disk.leave_room(Some(draw(0..100_000)));
            pause(1..60).await;
            disk.leave_room(None);
        }),
        _ => disk.fail_nth(operation, draw(1..200), Fault::Device),
    }
}

/// Crashes the broker and ends its disk faults. Returns the model's first violation, if any.
fn crash(workload: &Workload) -> Result<(), String> {
    let exit_kind = match once_in(4) {
        true => ExitKind::Kill,
        false => ExitKind::PowerCut,
    };
    workload.cluster.end(BROKER, exit_kind);
    let server = &workload.cluster.servers[BROKER];
    server.machine.disk().clear_faults();
    server.machine.disk().set_capacity(None);
    server.may_fail.set(false);
    workload.model().fault()
}
