//! The scenario of a run: inject faults, heal them, and compare the replicas.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{BrokerId, Offset};
use corelog_runtime::{sleep, spawn, timeout};
use futures_util::future::{join_all, join5, select};

use super::broker::run_process;
use super::model::read;
use super::{Cluster, clients, draw, one_in, pick, wait_up_to};

const FAULTS: u64 = 14;
/// Counted from when the last fault has healed.
const TIME_TO_CONVERGE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq)]
enum Crash {
    Kill,
    PowerCut,
    NewDisk,
}

/// Runs the scenario to its end or to the first violation.
pub(super) async fn run(cluster: &Rc<Cluster>) {
    let has_failed = async {
        while !cluster.has_failed() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    let scenario = async {
        cluster.brokers.iter().for_each(|it| start(cluster, it.id));
        converge(cluster).await;
        let busy = join5(
            inject_faults(cluster),
            clients::produce_plainly(cluster),
            clients::produce_idempotently(cluster),
            clients::produce_in_transactions(cluster),
            clients::delete_records(cluster),
        );
        if timeout(TIME_TO_CONVERGE, busy).await.is_err() {
            cluster.fail(format!("clients are not served: {}", describe(cluster)));
        }
        converge(cluster).await;
        compare(cluster).await;
    };
    select(pin!(scenario), pin!(has_failed)).await;
}

fn start(cluster: &Rc<Cluster>, id: BrokerId) {
    cluster
        .broker(id)
        .machine
        .spawn(run_process(Rc::clone(cluster), id));
}

async fn inject_faults(cluster: &Rc<Cluster>) {
    let mut faults = Vec::new();
    for _ in 0..FAULTS {
        wait_up_to(80).await;
        let id = cluster.any_broker();
        if one_in(4) {
            cluster.control(|it| it.elect());
        } else if !cluster.broker(id).has_fault.replace(true) {
            faults.push(spawn(inject_fault(Rc::clone(cluster), id)));
        }
    }
    join_all(faults).await;
    cluster.is_healing.set(true);
}

/// Injects a random fault into a broker, and heals it after a while.
async fn inject_fault(cluster: Rc<Cluster>, id: BrokerId) {
    let broker = cluster.broker(id);
    match draw(0..10) {
        // Leadership alternates, and each leader appends records that the other never receives.
        0 | 1 => {
            broker.is_cut_off.set(true);
            for _ in 0..draw(2..7) {
                cluster.control(|it| it.elect());
                wait_up_to(30).await;
            }
        }
        2 => {
            broker.is_cut_off.set(true);
            broker.is_metadata_stalled.set(one_in(2));
            wait_and_maybe_fence(&cluster, id).await;
        }
        3 => {
            broker.machine.pause();
            wait_and_maybe_fence(&cluster, id).await;
            broker.machine.resume();
        }
        4 => {
            broker.machine.disk().stall();
            wait_up_to(100).await;
            broker.machine.disk().resume();
        }
        _ => {
            crash(
                &cluster,
                id,
                pick(&[
                    Crash::Kill,
                    Crash::Kill,
                    Crash::PowerCut,
                    Crash::PowerCut,
                    Crash::NewDisk,
                ]),
            );
            wait_and_maybe_fence(&cluster, id).await;
            start(&cluster, id);
            // The next fault may hit it during startup.
            wait_up_to(30).await;
        }
    }
    if cluster.plan.is_unclean && one_in(2) {
        cluster.control(|it| it.elect_uncleanly(id));
    }
    broker.is_cut_off.set(false);
    broker.is_metadata_stalled.set(false);
    broker.has_fault.set(false);
}

/// Waits, during which the controller may fence the broker. A live broker is unfenced afterwards.
async fn wait_and_maybe_fence(cluster: &Cluster, id: BrokerId) {
    wait_up_to(30).await;
    if one_in(3) {
        return;
    }
    cluster.control(|it| it.fence(id));
    wait_up_to(pick(&[30, 300])).await;
    if let Some(process) = cluster.process(id) {
        cluster.control(|it| it.unfence(id, process.broker_epoch));
    }
}

/// Crashes a broker, but never destroys the last copy of committed records.
fn crash(cluster: &Cluster, id: BrokerId, mut crash: Crash) {
    let broker = cluster.broker(id);
    if crash == Crash::NewDisk || crash == Crash::PowerCut && !cluster.plan.survives_power_cuts() {
        let is_the_last = cluster.metadata.borrow().isr_and_elr().all(|it| it == id);
        match is_the_last {
            true => crash = Crash::Kill,
            false => cluster.control(|it| it.fence_after_data_loss(id)),
        }
    }
    match crash {
        Crash::Kill => broker.machine.kill(),
        Crash::PowerCut => broker.machine.cut_power(),
        Crash::NewDisk => broker.machine.replace_disk(),
    }
    broker.process.take();
}

/// Waits until all replicas are in the ISR and have committed the same log.
async fn converge(cluster: &Cluster) {
    let has_converged = || {
        let metadata = cluster.metadata.borrow();
        let leader = cluster.process(metadata.leader?)?;
        let end = leader.log.log_end_offset();
        let is_there = |id: &BrokerId| {
            cluster.process(*id).is_some_and(|process| {
                let marks = process.partition.offsets();
                // An unclean election may cost a transaction its marker.
                let is_stable = marks.last_stable_offset == end || cluster.plan.is_unclean;
                let is_busy = cluster.is_healing.get() && process.runs_housekeeping.get();
                let agrees = *id == leader.id || process.partition.reached().is_some();
                (marks.leader_epoch, marks.high_watermark) == (metadata.leader_epoch, end)
                    && process.log.log_end_offset() == end
                    && metadata.in_sync.contains(id)
                    && is_stable
                    && agrees
                    && !is_busy
            })
        };
        metadata.replicas.iter().all(is_there).then_some(())
    };
    let converged = async {
        while has_converged().is_none() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    if timeout(TIME_TO_CONVERGE, converged).await.is_err() {
        cluster.fail(format!(
            "the replicas do not converge: {}",
            describe(cluster)
        ));
    }
}

async fn compare(cluster: &Rc<Cluster>) {
    let Some(leader) = cluster
        .metadata
        .borrow()
        .leader
        .filter(|_| !cluster.has_failed())
    else {
        return;
    };
    let start_of = |id| cluster.process(id).unwrap().log.log_start_offset();
    for broker in &cluster.brokers {
        let start = start_of(broker.id);
        cluster.check_log(
            broker.id,
            start,
            &whole_log(cluster, broker.id, start).await,
        );
    }
    let mut followers: Vec<_> = cluster
        .brokers
        .iter()
        .map(|it| it.id)
        .filter(|it| *it != leader)
        .collect();
    if cluster.plan.compacts {
        // Replicas compact independently. Only a fresh copy has the same gaps as the leader.
        followers.truncate(1);
        crash(cluster, followers[0], Crash::NewDisk);
        start(cluster, followers[0]);
        converge(cluster).await;
    }
    for follower in followers.into_iter().filter(|_| !cluster.has_failed()) {
        // A leader that was deposed in the midst of a deletion leaves some replicas ahead.
        let start = start_of(leader).max(start_of(follower));
        if whole_log(cluster, follower, start).await != whole_log(cluster, leader, start).await {
            cluster.fail(format!(
                "broker {follower} differs from its leader: {}",
                describe(cluster)
            ));
        }
    }
}

async fn whole_log(cluster: &Cluster, id: BrokerId, from: Offset) -> Vec<u8> {
    let process = cluster.process(id).unwrap();
    let read = async move { read(&process.log, from, process.log.log_end_offset()).await };
    cluster
        .broker(id)
        .machine
        .run(read)
        .await
        .flatten()
        .unwrap()
}

fn describe(cluster: &Cluster) -> String {
    let processes = cluster
        .brokers
        .iter()
        .filter_map(|it| cluster.process(it.id));
    let replicas = processes.map(|process| {
        let (marks, end) = (process.partition.offsets(), process.log.log_end_offset());
        let (reached, is_writing) = (process.partition.reached(), process.partition.is_writing());
        let epochs = process.log.with_epochs(<[_]>::to_vec);
        format!(
            "\nbroker {}: {marks:?}, log end {end}, writing: {is_writing}, {reached:?}, {epochs:?}",
            process.id
        )
    });
    format!(
        "{:?}{}",
        cluster.metadata.borrow(),
        replicas.collect::<String>()
    )
}
