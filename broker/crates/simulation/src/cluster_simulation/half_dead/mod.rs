//! The simulation of brokers that are slow or partly reachable, with the default timeouts.
//!
//! The seed names a [`Kind`] of fault, which begins under a sparse [`Workload`] and gives an
//! [`Expectation`]. The cluster must meet that by a deadline, while the fault lasts. Most runs heal
//! as soon as it does; in long runs it must go on doing so. After healing, every broker that runs
//! must be back in its ISRs and leaderships, and the usual checks of the model follow.
//!
//! If a majority of healthy voters all reach each other, then by the deadline:
//!
//! - every partition with two replicas among them acknowledges within a second, plus five fsyncs if
//!   all disks are slow. Transactions commit if that covers all partitions;
//! - for most kinds of fault, the producers' p99 is at most twice what it was. These disks have no
//!   random slow operations, and a short run's p99 is the highest of about 20 latencies;
//! - the cluster's health names the faulty broker, or either end of a single bad link;
//! - repairs have ended, and left nothing in quarantine.
//!
//! No client may get a fatal error. No healthy broker may be reported or leave an ISR, except with
//! network cuts, a single bad link, or an outage of all brokers.

mod acks_one;
mod bulk_load;
mod expectation;
mod kind;
mod links;
mod monitor;
mod nodes;
mod workload;

use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::sim::NetworkFaults;

use super::cluster::Cluster;
use super::model::Counts;
use super::plan::Plan;
use super::random::{draw, once_in, pause};
use super::runner::{self, RunReport};
use super::waiting::within;
use super::{faults, run_seeds_with};
use expectation::Expectation;
use kind::Kind;
use monitor::Monitor;
use workload::Workload;

/// `CORELOG_TEST_FAULT` names the kinds to run, separated by commas; other seeds are skipped.
#[test]
fn a_half_dead_broker_stops_nothing() {
    let named = std::env::var("CORELOG_TEST_FAULT").ok();
    let kinds = named.map_or(Kind::ALL.to_vec(), |it| {
        it.split(',').map(Kind::named).collect()
    });
    let run = |seed| match kinds.contains(&Kind::of(seed)) {
        true => run_seed(seed),
        false => Ok(RunReport {
            counts: Counts::new(),
            trace: 0,
        }),
    };
    run_seeds_with(Kind::ALL.len() as u64, &run, 1, &["transactions committed"]);
}

fn run_seed(seed: u64) -> Result<RunReport, String> {
    let kind = Kind::of(seed);
    let plan: fn() -> Plan = match kind {
        Kind::CutAmongFive | Kind::TwoOfFiveCutOff => Plan::half_dead::<5>,
        _ => Plan::half_dead::<3>,
    };
    runner::simulate(seed, plan, |cluster| {
        set_conditions(cluster, kind);
        Box::pin(runner::run_and_verify(cluster, |cluster| {
            Box::pin(run(cluster))
        }))
    })
    .map_err(|fault| format!("{kind:?}: {fault}"))
}

/// Tiny TCP windows would pass a packet size limit. With them or with rare slow fsyncs, a percentile
/// of few samples would also measure chance.
fn set_conditions(cluster: &Cluster, kind: Kind) {
    cluster.world.set_weather(NetworkFaults {
        delay: Duration::from_millis(1),
        window: 1 << 30,
        ..NetworkFaults::FAIR
    });
    links::keep_writes_whole(cluster);
    for server in &cluster.servers {
        server.machine.disk().set_has_outliers(!kind.bounds_p99());
    }
}

async fn run(cluster: &Rc<Cluster>) {
    let (kind, is_long) = (Kind::of(cluster.world.seed()), once_in(10));
    let mut workload = within(
        cluster,
        "the clients",
        Workload::start(cluster, kind, is_long),
    )
    .await;
    // A load that the cluster has carried with ease is no excuse for a slow broker.
    let mut bulk_load = None;
    if matches!(kind, Kind::SlowDisk | Kind::SlowLinks) && once_in(8) {
        bulk_load = Some(bulk_load::start(cluster, 3, bulk_load::HEAVY).await);
        pause(1_000..3_000).await;
        within(
            cluster,
            "produces under load",
            workload.measure_under_load(),
        )
        .await;
    }
    let (expectation, fault) = kind.begin(cluster, &workload).await;
    cluster.note(format_args!("{expectation:?}"));

    let mut monitor = Monitor::new(cluster, &workload, expectation);
    monitor.until_met().await;
    if is_long {
        cluster.model().count("long faults");
        monitor.stays_met(Duration::from_secs(draw(12..30))).await;
    }
    fault.end(cluster);
    drop(bulk_load);
    faults::heal(cluster);
    links::keep_writes_whole(cluster);
    // A broker must also return to an idle cluster.
    if !once_in(4) {
        workload.stop();
    }
    monitor.until_all_return().await;
    workload.finish().await;
}
