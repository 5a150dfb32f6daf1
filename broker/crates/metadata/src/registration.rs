//! Broker registrations.

use std::collections::BTreeMap;
use std::ops::Range;

use corelog_config::{
    BrokerConfig, ConfigError, KAFKA_NODES_PER_BROKER, ListenAddress, Listener, PLAINTEXT, Settings,
};
use corelog_protocol::BrokerId;
use serde::{Deserialize, Serialize};

use super::{DirectoryId, FeatureLevels, Incarnation, LISTENERS_LEVEL};

/// What a broker's latest incarnation registered, and its fencing and drain state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BrokerRegistration {
    pub id: BrokerId,
    /// The address advertised to clients.
    pub host: String,
    pub port: u16,
    /// The shard count, which determines each partition's shard.
    pub shards: u16,
    /// The metadata offset of this registration. A later incarnation has a higher one, which fences
    /// the earlier. Set by the controller.
    pub broker_epoch: i64,
    pub incarnation: Incarnation,
    pub directory: DirectoryId,
    pub rack: Option<String>,
    /// The inter-broker address.
    pub peer_host: String,
    pub peer_port: u16,
    /// The first Kafka listener, if there is any.
    pub kafka: Option<KafkaPorts>,
    pub features: FeatureLevels,
    /// Its static topic defaults that differ from the built-in ones: [`topic_defaults_of`].
    ///
    /// [`topic_defaults_of`]: super::topic_defaults_of
    pub topic_defaults: Settings,
    /// A fenced broker leads nothing, is the last choice for new replicas, and is hidden from
    /// clients. Set by the controller.
    pub fenced: bool,
    /// Drained by an operator: it leads and gets new partitions only if no other broker can. Set by
    /// the controller, and kept across restarts.
    #[serde(default)]
    pub draining: bool,
    /// In controlled shutdown: it is drained and joins no ISR. Set by the controller.
    #[serde(default)]
    pub stopping: bool,
    /// The Kafka listeners that have names. Each has the nodes of `kafka`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub kafka_listeners: BTreeMap<String, KafkaPorts>,
    /// The native listeners that have names, including controller listeners.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub native_listeners: BTreeMap<String, ListenAddress>,
}

/// What one Kafka listener advertises.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KafkaPorts {
    pub host: String,
    /// One port per node that Kafka clients see. Never empty.
    pub ports: Vec<u16>,
    /// `kafka.shard.listeners`. False: the broker is one node, under its own id.
    pub per_shard: bool,
}

impl BrokerRegistration {
    /// A registration with only the fields of record version 1: unfenced, and with the client
    /// address as inter-broker address.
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
            kafka_listeners: BTreeMap::new(),
            native_listeners: BTreeMap::new(),
        }
    }

    pub fn peer_address(&self) -> ListenAddress {
        ListenAddress::new(&*self.peer_host, self.peer_port)
    }

    /// The listener for Kafka clients that came by the listener `name`, or by `kafka.listen`. Where
    /// either side has no names any listener will do, so that brokers can get names one at a time.
    pub fn kafka_listener(&self, name: Option<&str>) -> Option<&KafkaPorts> {
        match self.kafka_listeners.get(name.unwrap_or(PLAINTEXT)) {
            None if name.is_none() || self.kafka_listeners.is_empty() => self.kafka.as_ref(),
            named => named,
        }
    }

    /// The host and port of the native listener `name`, or else of `listen`.
    pub fn native_listener(&self, name: Option<&str>) -> (&str, u16) {
        match name.and_then(|name| self.native_listeners.get(name)) {
            Some(address) => (address.host(), address.port()),
            None => (&self.host, self.port),
        }
    }

    /// This registration as a cluster at feature level `level` can store it.
    ///
    /// # Errors
    /// Clients would be told the addresses of another listener than their own.
    pub fn at_level(mut self, level: u16, config: &BrokerConfig) -> Result<Self, ConfigError> {
        if level >= LISTENERS_LEVEL {
            return Ok(self);
        }
        if self.kafka_listeners.len() > 1 || !config.native_listeners.is_empty() {
            let what = format!(
                "`native.listeners` and several `listeners` for Kafka clients need feature level \
                 {LISTENERS_LEVEL}, and the cluster is at {level}: start without them, run `corelog cluster \
                 upgrade --finalize` once all nodes have this version, then add them"
            );
            return Err(ConfigError::Contradiction { what });
        }
        self.kafka_listeners.clear();
        self.native_listeners.clear();
        Ok(self)
    }

    /// The node ids under which Kafka clients see this broker.
    pub fn kafka_node_ids(&self) -> Range<i64> {
        let id = i64::from(self.id.get());
        let kafka = self.kafka.as_ref();
        kafka.map_or(id..id + 1, |kafka| kafka.node_ids(self.id))
    }
}

impl KafkaPorts {
    /// What `listener` advertises for the bound ports `listening`, one per node.
    pub fn advertised(config: &BrokerConfig, listener: &Listener<'_>, listening: &[u16]) -> Self {
        Self {
            host: listener.advertised_host.to_owned(),
            ports: match listener.advertised_port {
                0 => listening.to_vec(),
                first => (first..=u16::MAX).take(listening.len()).collect(),
            },
            per_shard: config.kafka_shard_listeners,
        }
    }

    /// The Kafka node ids of `broker`, one per port.
    pub fn node_ids(&self, broker: BrokerId) -> Range<i64> {
        let first = match self.per_shard {
            true => i64::from(broker.get()) * i64::from(KAFKA_NODES_PER_BROKER),
            false => i64::from(broker.get()),
        };
        first..first + self.ports.len() as i64
    }
}
