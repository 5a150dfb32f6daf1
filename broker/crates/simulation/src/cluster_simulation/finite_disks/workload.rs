//! The topics that fill the disks, their producers, and a group that commits offsets.

use std::cell::Cell;
use std::rc::Rc;

use corelog_protocol::Acks;
use corelog_protocol::native::NewTopic;
use corelog_runtime::sleep;
use futures_util::future::join_all;

use super::super::clients::client::{Client, Target};
use super::super::clients::producer::{self, Batch};
use super::super::clients::{admin, committer};
use super::super::cluster::Cluster;
use super::super::load::BATCH_OVERHEAD;
use super::super::model::PartitionId;
use super::super::waiting::within;
use super::RETENTION_INTERVAL;

/// The topic that takes most of the space.
pub(super) const BULK: &str = "bulk";
/// No batch is larger. Large batches fill a disk in few steps.
pub(super) const BATCH_BYTES: u64 = 160 << 10;
pub(super) const SEGMENT_BATCHES: u64 = 2;
const REFUSALS_MAX: u32 = 2;
/// So large that many commits fit the reserve only if compaction goes on.
const COMMIT_BYTES: usize = 4_000;

/// A topic whose `retention.bytes`, if any, is `retained` batches.
pub(super) fn topic(
    name: &str,
    partitions: u64,
    replicas: usize,
    retained: Option<u64>,
) -> NewTopic {
    let sizes = [
        ("segment.bytes", Some(SEGMENT_BATCHES)),
        ("retention.bytes", retained),
    ];
    let configs = sizes
        .into_iter()
        .filter_map(|(name, batches)| Some((name.into(), (batches? * BATCH_BYTES).to_string())));
    NewTopic {
        configs: configs.collect(),
        ..admin::topic(name, partitions as i32, replicas, &[])
    }
}

/// Tells the model that retention must keep only this many batches in each partition.
pub(super) fn allow_retention(cluster: &Cluster, name: &str, batches: u64) {
    for partition_id in cluster.partitions_of(name) {
        cluster
            .model()
            .partitions
            .retains(partition_id, batches as i64);
    }
}

/// Sends each partition up to this many batches of `bytes` each, until it has refused a few.
pub(super) async fn offer(
    cluster: &Rc<Cluster>,
    partitions: &[PartitionId],
    batches: u64,
    bytes: u64,
) {
    let producers = partitions.iter().map(async |partition_id| {
        let (mut client, mut refused) = (Client::new(cluster), 0);
        for _ in 0..batches {
            cluster.model().count("unpaced requests");
            refused += u32::from(!send(&mut client, *partition_id, bytes).await);
            if refused == REFUSALS_MAX {
                break;
            }
        }
    });
    join_all(producers).await;
}

/// Each partition must take this many batches. They come slowly enough for retention to keep up.
pub(super) async fn write(cluster: &Rc<Cluster>, partitions: &[PartitionId], batches: u64) {
    let producers = partitions.iter().map(async |partition_id| {
        let mut client = Client::new(cluster);
        let what = format!("{} to take records", cluster.model().name_of(*partition_id));
        for _ in 0..batches {
            // The inspector reads all batches at once, and the network may cut each into many pieces.
            cluster.model().count("unpaced requests");
            let acknowledged = async {
                while is_beyond_retention(cluster, *partition_id) {
                    sleep(RETENTION_INTERVAL / 4).await;
                }
                while !send(&mut client, *partition_id, BATCH_BYTES).await {}
            };
            within(cluster, &what, acknowledged).await;
            sleep(RETENTION_INTERVAL).await;
        }
    });
    join_all(producers).await;
}

/// Whether a replica has a whole segment more than `retention.bytes`, which retention is yet to delete.
fn is_beyond_retention(cluster: &Cluster, partition_id: PartitionId) -> bool {
    let image = cluster.image();
    let retained = image
        .topic_by_id(partition_id.0)
        .unwrap()
        .config
        .retention_bytes;
    let size = cluster.model().largest_replica(partition_id);
    retained.is_some_and(|it| size > it.get() + SEGMENT_BATCHES * BATCH_BYTES)
}

async fn send(client: &mut Client, partition_id: PartitionId, bytes: u64) -> bool {
    let size = bytes as usize - BATCH_OVERHEAD;
    let batch = Batch::of_sizes(client, partition_id, None, None, [size]);
    producer::send(client, 1, Target::Leader(partition_id), &batch, Acks::All).await
}

/// A group whose offset rises with each attempt to commit.
#[derive(Default)]
pub(super) struct Group {
    offset: Cell<i64>,
}

impl Group {
    /// Tries until a commit is acknowledged.
    pub(super) async fn commit(&self, client: &mut Client, (topic, _): PartitionId) {
        let name = committer::GROUPS[0];
        let next = || self.offset.replace(self.offset.get() + 1);
        let (target, metadata) = (Target::Group(name), || "m".repeat(COMMIT_BYTES));
        while !committer::commit_with_metadata(client, target, name, topic, next(), metadata())
            .await
        {}
    }
}
