//! The clients. They follow the leaders, and so does the load that they cause.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Acks;
use corelog_runtime::{now, sleep, sleep_until, timeout};
use futures_util::future::{join, select_all};

use super::super::clients::client::{Client, Target};
use super::super::clients::producer::{self, Batch};
use super::super::clients::reader;
use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::plan::node_of;
use super::super::random::{pause, pick};
use super::setup::HOUR;

/// The size of the record that readers of a backlog fetch.
pub(super) const BACKLOG_BYTES: usize = 64_000;
/// Likewise for readers by the hour. They then read eight times a partition's least weight.
pub(super) const HOURLY_BYTES: usize = 8_000;
const READS_AN_HOUR: u32 = 8;
/// Each sends one batch a second, so a burst keeps its rate up to that latency.
pub(super) const BURST_PRODUCERS: u32 = 5;
const SECOND: Duration = Duration::from_secs(1);
/// Allows for a handshake and a request through full queues.
const TIMEOUT_MS: u32 = 1_500;

fn client_of(cluster: &Rc<Cluster>, timeout_ms: u32) -> Client {
    let mut client = Client::new(cluster);
    client.timeout_ms = timeout_ms;
    client
}

async fn produce(client: &mut Client, id: PartitionId, bytes: usize, acks: Acks) -> bool {
    let batch = Batch::of_sizes(client, id, None, None, [bytes]);
    producer::send(client, 1, Target::Leader(id), &batch, acks).await
}

/// Produces records of this size until one is acknowledged. They go to the leader in the newest
/// metadata, so that the time does not depend on which broker a client happens to ask.
pub(super) async fn write(cluster: &Rc<Cluster>, id: PartitionId, bytes: usize, acks: Acks) {
    write_with(client_of(cluster, TIMEOUT_MS), cluster, id, bytes, acks).await;
}

/// Whether a small record is acknowledged within `limit`. One client retries, and so finds a new
/// leader. Another waits for the whole time, so that a full link does not count as an outage.
pub(super) async fn probe(
    cluster: &Rc<Cluster>,
    id: PartitionId,
    acks: Acks,
    limit: Duration,
) -> bool {
    let writes = [TIMEOUT_MS, limit.as_millis() as u32]
        .map(|it| Box::pin(write_with(client_of(cluster, it), cluster, id, 20, acks)));
    timeout(limit, select_all(writes)).await.is_ok()
}

async fn write_with(
    mut client: Client,
    cluster: &Cluster,
    id: PartitionId,
    bytes: usize,
    acks: Acks,
) {
    loop {
        let Some(leader) = cluster.state(id).and_then(|it| it.leader) else {
            pause(50..100).await;
            continue;
        };
        let batch = Batch::of_sizes(&client, id, None, None, [bytes]);
        if producer::send(&mut client, 1, Target::Node(node_of(leader)), &batch, acks).await {
            return;
        }
    }
}

/// Produces about two small records a second.
pub(super) async fn produce_sparsely(cluster: Rc<Cluster>, ids: Vec<PartitionId>, acks: Acks) {
    let mut client = client_of(&cluster, TIMEOUT_MS);
    loop {
        pause(1..1_000).await;
        let id = pick(&ids);
        if acks != Acks::None {
            produce(&mut client, id, 20, acks).await;
        } else if let Some(leader) = cluster.state(id).and_then(|it| it.leader) {
            let batch = Batch::of_sizes(&client, id, None, None, [20]);
            producer::send_unacknowledged(&mut client, node_of(leader), &batch).await;
        }
    }
}

/// Sends the share of producer `number` in a burst of `rate` bytes a second.
pub(super) async fn produce_burst(cluster: Rc<Cluster>, id: PartitionId, number: u32, rate: u64) {
    let mut client = client_of(&cluster, TIMEOUT_MS);
    let bytes = rate as usize / BURST_PRODUCERS as usize;
    sleep(SECOND * number / BURST_PRODUCERS).await;
    loop {
        let sending = produce(&mut client, id, bytes, Acks::Leader);
        if join(sending, sleep(SECOND)).await.0 {
            cluster.model().count("batches of bursts");
        }
    }
}

pub(super) async fn read_backlog(cluster: Rc<Cluster>, id: PartitionId) {
    let mut client = client_of(&cluster, TIMEOUT_MS * 4);
    loop {
        if reader::fetch_oldest(&mut client, id, BACKLOG_BYTES as u32 * 9 / 8).await {
            cluster.model().count("backlog fetches");
        }
    }
}

/// `cycle` has the busy partitions of each hour. Reads that a leader change delays are made up for.
pub(super) async fn read_by_the_hour(cluster: Rc<Cluster>, cycle: Vec<Vec<PartitionId>>) {
    let (mut client, mut due) = (client_of(&cluster, TIMEOUT_MS), now());
    for busy in cycle.iter().cycle() {
        for _ in 0..READS_AN_HOUR {
            for id in busy {
                while !reader::fetch_oldest(&mut client, *id, HOURLY_BYTES as u32 * 9 / 8).await {}
            }
            due += HOUR / READS_AN_HOUR;
            sleep_until(due).await;
        }
        if cycle.len() > 1 {
            cluster.model().count("shifts of the load");
        }
    }
}
