//! What the cluster knows of a broker.

use std::ops::Range;

use corelog_config::{BrokerConfig, KAFKA_NODES_PER_BROKER, ListenAddress, Settings};
use corelog_protocol::BrokerId;
use serde::{Deserialize, Serialize};

use super::{DirectoryId, FeatureLevels, Incarnation};

/// A broker as the cluster knows it: what its last start said of itself, and whether it serves.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BrokerRegistration {
    pub id: BrokerId,
    /// What clients are told to connect to.
    pub host: String,
    pub port: u16,
    /// The shards that the broker runs; a partition's shard follows from it.
    pub shards: u16,
    /// The metadata offset of this registration: a later start of the broker has a higher one,
    /// which fences what an earlier start left behind. The controller sets it.
    pub broker_epoch: i64,
    pub incarnation: Incarnation,
    pub directory: DirectoryId,
    pub rack: Option<String>,
    /// What other brokers connect to.
    pub peer_host: String,
    pub peer_port: u16,
    /// `None`: it does not speak Kafka's protocol.
    pub kafka: Option<KafkaPorts>,
    pub features: FeatureLevels,
    /// What its configuration gives topics, where that is not the built-in default: [`topic_defaults_of`].
    ///
    /// [`topic_defaults_of`]: super::topic_defaults_of
    pub topic_defaults: Settings,
    /// It leads nothing, gets no new partitions, and clients are not told of it. The controller sets it.
    pub fenced: bool,
    /// By an operator's wish it leads, and gets new partitions, only where no other broker can. The controller sets
    /// it, and keeps it over the broker's restarts.
    #[serde(default)]
    pub draining: bool,
    /// This start is about to end: it is drained, and joins no in-sync set. The controller sets it.
    #[serde(default)]
    pub stopping: bool,
}

/// Where Kafka's clients reach a broker.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KafkaPorts {
    pub host: String,
    /// One for each of the nodes as which the broker is shown; never none.
    pub ports: Vec<u16>,
    /// `kafka.shard.listeners`. False: the broker is one node, under its own id.
    pub per_shard: bool,
}

impl BrokerRegistration {
    /// A broker of which no more is known than version 1 of the record says: it serves, and other brokers
    /// find it where clients do.
    pub fn new(id: BrokerId, host: &str, port: u16, shards: u16) -> Self {
        Self {
            id,
            host: host.to_owned(),
            port,
            shards,
            broker_epoch: 0,
            incarnation: Incarnation::UNKNOWN,
            directory: DirectoryId::UNKNOWN,
            rack: None,
            peer_host: host.to_owned(),
            peer_port: port,
            kafka: None,
            features: FeatureLevels::default(),
            topic_defaults: Settings::new(),
            fenced: false,
            draining: false,
            stopping: false,
        }
    }

    pub fn peer_address(&self) -> ListenAddress {
        ListenAddress::new(&*self.peer_host, self.peer_port)
    }

    /// The ids of the nodes as which Kafka's clients see it.
    pub fn kafka_node_ids(&self) -> Range<i64> {
        let id = i64::from(self.id.get());
        let kafka = self.kafka.as_ref();
        kafka.map_or(id..id + 1, |kafka| kafka.node_ids(self.id))
    }
}

impl KafkaPorts {
    /// What a broker tells that listens on these ports, one for each node; `None` if on none.
    pub fn advertised(config: &BrokerConfig, listening: &[u16]) -> Option<Self> {
        let ports = match config.kafka_advertised_port {
            0 => listening.to_vec(),
            first => (first..=u16::MAX).take(listening.len()).collect(),
        };
        (!ports.is_empty()).then(|| Self {
            host: config.kafka_advertised_host().to_owned(),
            ports,
            per_shard: config.kafka_shard_listeners,
        })
    }

    /// The ids of the nodes of the broker that has these ports.
    pub fn node_ids(&self, broker: BrokerId) -> Range<i64> {
        let first = match self.per_shard {
            true => i64::from(broker.get()) * i64::from(KAFKA_NODES_PER_BROKER),
            false => i64::from(broker.get()),
        };
        first..first + self.ports.len() as i64
    }
}
