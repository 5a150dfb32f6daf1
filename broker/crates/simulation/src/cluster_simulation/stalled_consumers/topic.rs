//! The topic that the consumers read. One node leads all its partitions.

use std::path::PathBuf;
use std::rc::Rc;

use corelog_metadata::PartitionImage;
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{Compression, Offset, Timestamp};
use corelog_runtime::{random_u64, unix_millis};

use super::super::clients::client::Client;
use super::super::clients::{admin, unchecked};
use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::plan::{Node, node_of};
use super::super::random::{draw, pick};
use super::super::waiting::within;
use super::until;

pub(super) const NAME: &str = "stalled";
const SEGMENT_BYTES: usize = 256 << 10;

pub(super) struct Topic {
    pub(super) cluster: Rc<Cluster>,
    pub(super) client: Client,
    pub(super) partitions: Vec<PartitionId>,
    /// Of every partition.
    pub(super) log_start: Offset,
    /// The size of the two values in each batch of [`Topic::fill`].
    pub(super) sizes: Vec<usize>,
}

impl Topic {
    pub(super) async fn create(cluster: &Rc<Cluster>, configs: &[(&str, &str)]) -> Self {
        let (partitions, replicas) = match cluster.plan.nodes {
            1 => (pick(&[1, 2]), 1),
            _ => (1, 2),
        };
        let segment_bytes = SEGMENT_BYTES.to_string();
        let configs = [configs, &[("segment.bytes", &segment_bytes)]].concat();
        let new = admin::plain_topic(NAME, partitions, replicas, &configs);
        let mut client = Client::new(cluster);
        let partitions = admin::set_up(&mut client, vec![new]).await;
        let mut sizes = Vec::new();
        while 2 * sizes.iter().sum::<usize>() <= SEGMENT_BYTES {
            sizes.push(draw(8..pick(&[100, 10_000, 30_000, 120_000])) as usize);
        }
        Self {
            cluster: Rc::clone(cluster),
            client,
            partitions,
            log_start: Offset::ZERO,
            sizes,
        }
    }

    /// Appends more than a segment to each partition. Each call has the same sizes, and other bytes.
    pub(super) async fn fill(&mut self) {
        for &id in &self.partitions {
            for &size in &self.sizes {
                let mut batch = BatchBuilder::new(Compression::None, 2 * size);
                for _ in 0..2 {
                    // An odd period shows bytes that are out of place.
                    let value = random_u64().to_le_bytes()[..7].repeat(size / 7 + 1);
                    let (time, key) = (Timestamp::new(unix_millis()), [draw(0..10) as u8]);
                    batch.append(time, Some(&key), Some(&value), &[]).unwrap();
                }
                let (batch, client) = (batch.finish(None), &mut self.client);
                within(&self.cluster, "an acknowledgement", async {
                    while unchecked::produce_batch(client, id, &batch).await.is_none() {}
                })
                .await;
            }
        }
    }

    pub(super) async fn configure(&mut self, configs: &[(&str, &str)]) {
        within(&self.cluster, "new settings", async {
            while !admin::configure(&mut self.client, NAME, configs).await {}
        })
        .await;
    }

    pub(super) async fn delete_records(&mut self, below: Offset) {
        self.log_start = below;
        within(&self.cluster, "a new log start", async {
            for &id in &self.partitions {
                while !unchecked::delete_records(&mut self.client, id, below).await {}
            }
        })
        .await;
    }

    pub(super) async fn compact(&mut self) {
        self.configure(&admin::COMPACTED[..2]).await;
        let compactions = || self.cluster.metric(self.leader(), "compactions") as usize;
        until(&self.cluster, "compaction", &|| {
            compactions() >= self.partitions.len()
        })
        .await;
    }

    /// Waits until `retention_setting` has removed the leader's first segment.
    pub(super) async fn expire(&mut self, retention_setting: &str) {
        self.configure(&[(retention_setting, "1")]).await;
        until(&self.cluster, "retention", &|| {
            self.first_segment(self.leader()).is_none()
        })
        .await;
    }

    /// The file with offset 0 of the first partition.
    pub(super) fn first_segment(&self, node: Node) -> Option<PathBuf> {
        let name = format!("{NAME}-0/{:020}.log", 0);
        let files = self.cluster.machine(node).disk().files().into_iter();
        files.map(|it| it.0).find(|path| path.ends_with(&name))
    }

    pub(super) fn state(&self) -> PartitionImage {
        self.cluster.state(self.partitions[0]).unwrap()
    }

    pub(super) fn leader(&self) -> Node {
        node_of(self.state().leader.unwrap())
    }

    pub(super) fn follower(&self) -> Node {
        let state = self.state();
        let mut replicas = state.replicas.iter().copied().map(node_of);
        replicas.find(|it| *it != self.leader()).unwrap()
    }
}
