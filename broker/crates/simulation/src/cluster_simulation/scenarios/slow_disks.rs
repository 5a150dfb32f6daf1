//! Scenarios in which all disks are slow, as when cloud volumes use up their credits together.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Acks;
use corelog_runtime::now;
use corelog_runtime::testing::seeds;

use super::super::cluster::Cluster;
use super::super::plan::{Plan, id_of};
use super::super::random::{pause, pick};
use super::super::runner::simulate;
use super::fixture::Fixture;
use super::passing;

/// The default timeouts.
fn plan() -> Plan {
    Plan::half_dead::<3>()
}

fn set_fsyncs(cluster: &Cluster, delay: Duration) {
    for node in cluster.nodes() {
        cluster.slow_disk(node, delay);
    }
}

async fn until(cluster: &Cluster, limit: Duration, what: &str, holds: impl Fn() -> bool) {
    let began = now();
    while !holds() {
        if began.elapsed() > limit {
            return cluster.fail(format!("no {what} within {limit:?}"));
        }
        pause(50..60).await;
    }
}

/// An fsync outlasts a session.
async fn all_stay_in_service(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    fixture.until_in_sync(&[0, 1, 2]).await;
    let (before, [leader, ..]) = (fixture.state(), fixture.replicas_leader_first());
    set_fsyncs(cluster, Duration::from_secs(4));
    let began = now();
    while began.elapsed() < Duration::from_secs(30) {
        fixture.try_write(leader, Acks::All).await;
        pause(100..200).await;
    }
    if fixture.state() != before {
        return cluster.fail(format!("slow disks change {:?}", fixture.state()));
    }

    set_fsyncs(cluster, Duration::ZERO);
    pause(12_000..12_001).await;
    cluster.machine(leader).disk().stall();
    let stalled_at = now();
    fixture.try_write(leader, Acks::All).await;
    fixture.until_deposed(leader).await;
    if stalled_at.elapsed() > Duration::from_secs(7) {
        cluster.fail("a hung disk is found late after the others have recovered".to_owned());
    }
    fixture.cut_power(leader);
}

async fn the_controller_dies_and_returns(cluster: &Rc<Cluster>) {
    let fixture = Fixture::set(cluster, "sync").await;
    let fsync = Duration::from_millis(pick(&[300, 600, 1_500, 4_000]));
    set_fsyncs(cluster, fsync);
    let old = cluster.model().metadata.controller().unwrap();
    cluster.servers[old].is_in_service.set(false);
    fixture.cut_power(old);
    let is_replaced = || {
        let state = fixture.state();
        let in_sync = &state.in_sync_replicas;
        state.leader.is_some() && in_sync.len() == 2 && !in_sync.contains(&id_of(old))
    };
    let limit = Duration::from_secs(8) + fsync * 15;
    until(cluster, limit, "failover", is_replaced).await;
    cluster.put_in_service(old);
    let is_back = || fixture.state().in_sync_replicas.len() == 3;
    until(cluster, limit * 6, "return to the ISR", is_back).await;
}

async fn form(cluster: &Rc<Cluster>) {
    let _watching = cluster.watch();
    let fsync = Duration::from_millis(pick(&[600, 1_500, 4_000]));
    set_fsyncs(cluster, fsync);
    cluster.nodes().for_each(|node| cluster.start(node));
    until(cluster, fsync * 150, "start", || cluster.have_all_started()).await;
}

/// Too fast to lose its lease, and no broker that could be demoted.
async fn only_the_controller_is_slow(cluster: &Rc<Cluster>) {
    let controller = || cluster.model().metadata.controller().unwrap();
    let old = controller();
    cluster.slow_disk(old, Duration::from_millis(600));
    Fixture::set(cluster, "sync").await;
    until(cluster, Duration::from_secs(15), "other controller", || {
        controller() != old
    })
    .await;
}

passing! {
    a_dedicated_controller_with_the_only_slow_disk_resigns:
        only_the_controller_is_slow, Plan::dedicated_controllers, 1;
    slow_disks_fence_nobody_and_a_hung_one_is_found_after_them:
        all_stay_in_service, plan, 1;
    a_controller_is_replaced_and_returns_on_slow_disks:
        the_controller_dies_and_returns, plan, 1;
}

#[test]
fn a_cluster_forms_on_slow_disks() {
    for seed in seeds(1) {
        let formed = simulate(seed, plan, |cluster| Box::pin(form(cluster)));
        formed.unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
}
