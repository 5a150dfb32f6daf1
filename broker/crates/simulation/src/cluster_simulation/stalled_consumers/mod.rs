//! Consumers stop reading in the middle of a response, and one [`Event`] happens to their topic.
//!
//! While they are stalled, the broker must hold no fetch memory. Then each gets exactly the bytes that
//! a prompt consumer got before the event. Its connection may close instead only if the event has
//! removed or changed records.

mod consumer;
mod event;
mod topic;

use std::rc::Rc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_objects::SimulatedStore;
use corelog_protocol::ProducerEpoch;
use corelog_replica::partition;
use corelog_runtime::random_u64;
use corelog_shard::observer::{ObservedEvent as ShardEvent, watch};
use corelog_tiering::Limits;
use futures_util::future::join_all;

use super::cluster::Cluster;
use super::overrides::Overrides;
use super::plan::Plan;
use super::random::{draw, pick};
use super::runner::{self, RunReport};
use super::store_setup::StoreSetup;
use super::waiting::{poll, within};
use super::{caught, run_seeds_with};
use crate::observer::ObservedEvent;
use consumer::{Reference, StalledConsumer};
use event::Event;
use topic::Topic;

/// No write blocks on such a connection.
const WIDE_WINDOW: usize = 1 << 40;

#[test]
fn a_stalled_consumer_gets_the_announced_bytes_or_is_disconnected() {
    let expected = [
        "connections closed",
        "reads by Kafka's sessionless fetches",
        "reads by fetch sessions",
        "reads by native fetches",
        "reads by subscriptions",
        "runs that read again",
        "topics in the store",
        "topics with gaps",
    ];
    run_seeds_with(Event::ALL.len() as u64, &run, 1, &expected);
}

caught! {
    records_that_are_read_again_without_a_check_are_caught:
        partition::RereadNotVerified, "other bytes", run;
}

pub(super) fn run(seed: u64) -> Result<RunReport, String> {
    let event = Event::ALL[seed as usize % Event::ALL.len()];
    let plan = || Plan::stalled_consumers(event.nodes(), event == Event::Repair);
    runner::simulate(seed, plan, |cluster| Box::pin(stall(cluster, event)))
}

async fn stall(cluster: &Rc<Cluster>, event: Event) {
    let observed = Rc::clone(cluster);
    let _watching = watch(move |event| {
        if matches!(event, ShardEvent::Applied(_)) {
            observed.observe(ObservedEvent::Shard(event));
        }
    });
    start(cluster).await;
    let mut topic = event.prepare(cluster).await;
    let reference = within(cluster, "all records", Reference::read(&topic)).await;
    let metric = |name| cluster.metric(reference.node, name);

    cluster.set_window(pick(&[16 << 10, 100 << 10]));
    let consumers =
        join_all((0..draw(2..6)).map(|_| StalledConsumer::connect(cluster, &reference)));
    let mut consumers = consumers.await;
    cluster.set_window(WIDE_WINDOW);
    let stalls = join_all(consumers.iter_mut().map(StalledConsumer::stall));
    within(cluster, "the first bytes", stalls).await;
    until(cluster, "free fetch memory", &|| {
        metric("memory_lent_bytes") == 0
    })
    .await;

    cluster.note(format_args!("{event:?}"));
    event.happen(&mut topic).await;
    join_all(consumers.iter_mut().map(|it| it.resume(event))).await;
    if metric("fetch_reread_bytes") > 0 {
        cluster.model().count("runs that read again");
    }
    until(cluster, "free fetch memory", &|| {
        metric("memory_lent_bytes") == 0
    })
    .await;
}

async fn start(cluster: &Rc<Cluster>) {
    cluster.set_window(WIDE_WINDOW);
    cluster.overrides.set(Some(Overrides {
        first_epoch: ProducerEpoch::new(0),
        group_session_timeout: Duration::from_secs(10),
        cleaner_backoff: Some(Duration::from_millis(100)),
    }));
    let piece_bytes = pick(&[10_000, 200_000]);
    let configure = move |config: &mut BrokerConfig| {
        config.log_retention_check_interval = Duration::from_millis(150);
        let mut limits = Limits::new(config);
        limits.piece_bytes = piece_bytes;
        limits.object_bytes = piece_bytes * pick(&[3, 30]);
        limits.lease_interval = Duration::from_millis(200);
        limits
    };
    let store = StoreSetup::new(SimulatedStore::new(random_u64()), configure);
    cluster.store.get_or_init(|| store);
    cluster.nodes().for_each(|node| cluster.start(node));
    until(cluster, "a cluster", &|| cluster.have_all_started()).await;
}

async fn until(cluster: &Cluster, what: &str, condition: &dyn Fn() -> bool) {
    within(cluster, what, poll(20..80, condition)).await;
}
