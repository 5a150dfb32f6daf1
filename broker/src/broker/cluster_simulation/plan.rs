//! What kind of cluster a seed has, and the configuration of its nodes.

use std::net::IpAddr;
use std::time::Duration;

use corelog_protocol::BrokerId;

use super::chance::{draw, once_in, pick};
use crate::config::{BrokerConfig, ByteSize, ConfigLayers};

pub(super) const PORT: u16 = 9190;

/// Nodes are counted from 0, their ids from 1.
pub(super) type Node = usize;

pub(super) fn id_of(node: Node) -> BrokerId {
    BrokerId::new(node as i32 + 1)
}

pub(super) fn node_of(broker: BrokerId) -> Node {
    broker.get() as usize - 1
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) nodes: usize,
    /// The first node begins as a single broker, and the others join it in the course of the story.
    pub(super) grows: bool,
    pub(super) dedicated_controller: Option<Node>,
    /// Faults do not wait until the cluster stands.
    pub(super) has_early_faults: bool,
    /// One disk may be lost. Then three voters are kept, so that the quorum outlives it.
    pub(super) loses_a_disk: bool,
    /// How long faults go on.
    pub(super) length: Duration,
    has_secret: bool,
    session_ms: u64,
    snapshot_interval: ByteSize,
}

impl Plan {
    pub(super) fn cluster() -> Self {
        let grows = once_in(5);
        Self {
            nodes: pick(&[3, 3, 3, 4, 4, 5]),
            grows,
            dedicated_controller: once_in(5).then(|| draw(u64::from(grows)..3) as usize),
            has_early_faults: once_in(5),
            loses_a_disk: once_in(3),
            length: Duration::from_millis(draw(1_500..4_000)),
            // A broker without a list knows its peers by nothing else.
            has_secret: grows || once_in(2),
            session_ms: pick(&[1_000, 1_000, 3_000]),
            snapshot_interval: ByteSize::kib(pick(&[16, 64, 1_024])),
        }
    }

    pub(super) fn single_broker() -> Self {
        Self {
            nodes: 1,
            grows: false,
            dedicated_controller: None,
            loses_a_disk: false,
            has_secret: false,
            ..Self::cluster()
        }
    }

    /// The same for all nodes, but for the id and what is about the machine. No `list`: a single broker.
    pub(super) fn config(&self, node: Node, address: IpAddr, list: &[IpAddr]) -> BrokerConfig {
        let listed = list.iter().enumerate();
        let listed = listed.map(|(node, address)| format!("{}@{address}:{PORT}", id_of(node)));
        let mut settings = vec![
            ("broker.id", id_of(node).to_string()),
            ("listen", format!("{address}:{PORT}")),
            ("kafka.listen", String::new()),
            ("broker.session.timeout.ms", self.session_ms.to_string()),
        ];
        if !list.is_empty() {
            settings.push(("cluster.nodes", listed.collect::<Vec<_>>().join(",")));
        }
        if self.has_secret {
            settings.push((
                "cluster.secret",
                "what every node of the story knows".into(),
            ));
        }
        if self.dedicated_controller == Some(node) {
            settings.push(("process.roles", "controller".into()));
        }
        let mut layers = ConfigLayers::new();
        for (key, value) in settings {
            layers.flag(key, &value).unwrap();
        }
        // Smaller than a user may set them, so that a few records bring checkpoints and cost little.
        let mut config = layers.build().unwrap();
        config.metadata_snapshot_interval_bytes = self.snapshot_interval;
        config.journal_file_bytes = ByteSize::mib(1);
        config.journal_files = 2;
        config.journal_checkpoint_bytes = ByteSize::kib(pick(&[32, 256]));
        config.shard_mesh_messages = 16;
        config.offsets_topic_num_partitions = 3;
        config.transaction_state_log_num_partitions = 3;
        config
    }
}
