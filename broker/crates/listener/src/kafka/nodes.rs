//! The brokers as Kafka's clients see them.
//!
//! They know brokers, not cores. With `kafka.shard.listeners`, each core (or group of cores) of a broker is shown as a node
//! of its own, with a port of its own: a client that sends each request to the node that leads its partition then sends it
//! to the core that owns it. How a broker is shown stands in its registration, so brokers may differ in that. Nothing
//! outside of this dialect knows such nodes.

use std::net::IpAddr;

use corelog_config::{BrokerConfig, THROTTLED_REPLICAS};
use corelog_metadata::{BrokerRegistration, KafkaPorts, MetadataImage, PartitionImage, shard_of};
use corelog_protocol::{BrokerId, ErrorCode, PartitionIndex, ShardId, TopicId};

use crate::reached_by::{ReachedBy, is_every_address};

/// How this broker's cores are shown.
#[derive(Clone, Debug)]
pub struct Nodes {
    broker: BrokerId,
    ports: Option<KafkaPorts>,
}

/// The nodes of all brokers, as one image has them and one client is told.
#[derive(Clone, Copy)]
pub(super) struct NodeMap<'a> {
    own: &'a Nodes,
    image: &'a MetadataImage,
    reached_by: &'a ReachedBy,
}

/// A broker, as Metadata names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Node<'a> {
    pub(super) id: i32,
    pub(super) host: &'a str,
    pub(super) port: u16,
    pub(super) rack: Option<&'a str>,
    pub(super) is_fenced: bool,
}

/// The nodes of one partition.
pub(super) struct PartitionNodes {
    /// `None`: it has none that Kafka's clients can reach.
    pub(super) leader: Option<i32>,
    pub(super) replicas: Vec<i32>,
    pub(super) in_sync: Vec<i32>,
    pub(super) offline: Vec<i32>,
}

impl Nodes {
    /// `listening`: the port of each node, as [`Nodes::count`] says how many there are.
    pub fn new(config: &BrokerConfig, listening: &[u16]) -> Self {
        Self {
            broker: config.broker_id,
            ports: KafkaPorts::advertised(config, listening),
        }
    }

    /// How many nodes a broker with so many shards is shown as.
    pub fn count(config: &BrokerConfig, shards: u16) -> u16 {
        match config.kafka_shard_listeners {
            true => shards.min(config.kafka_shard_nodes_max),
            false => 1,
        }
    }

    /// The node behind which a shard of this broker is.
    pub(super) fn of(&self, shard: ShardId) -> i32 {
        node_id(self.broker, self.ports.as_ref(), shard)
    }

    /// The shards behind a node, by its number on this broker.
    pub(super) fn shards_of(&self, node: usize, shards: u16) -> impl Iterator<Item = ShardId> {
        let nodes = self.ports.as_ref().map_or(1, |it| it.ports.len());
        (0..shards).skip(node).step_by(nodes).map(ShardId::new)
    }

    pub(super) fn among<'a>(
        &'a self,
        image: &'a MetadataImage,
        reached_by: &'a ReachedBy,
    ) -> NodeMap<'a> {
        NodeMap {
            own: self,
            image,
            reached_by,
        }
    }
}

impl<'a> NodeMap<'a> {
    /// Of all registered brokers that speak Kafka's protocol, in the order of the brokers' ids.
    pub(super) fn all(self) -> impl Iterator<Item = Node<'a>> {
        let brokers = self.image.brokers.keys();
        brokers.flat_map(move |broker| self.of_broker(*broker))
    }

    /// Those that clients are to use.
    pub(super) fn live(self) -> impl Iterator<Item = Node<'a>> {
        self.all().filter(|node| !node.is_fenced)
    }

    /// None if the broker is not registered, or does not speak Kafka's protocol.
    pub(super) fn of_broker(self, broker: BrokerId) -> impl Iterator<Item = Node<'a>> {
        let nodes = self.ports(broker).map_or(0, |it| it.ports.len());
        let shards = (0..=u16::MAX).take(nodes).map(ShardId::new);
        shards.filter_map(move |shard| self.of_shard(broker, shard))
    }

    /// The node at which a live broker serves a partition.
    pub(super) fn serving(
        self,
        topic: TopicId,
        partition: PartitionIndex,
        broker: BrokerId,
    ) -> Option<Node<'a>> {
        let node = self.of_shard(broker, self.shard(topic, partition, broker));
        node.filter(|node| !node.is_fenced)
    }

    /// The id of the node of a broker that has a partition: the one with the core that owns it there.
    pub(super) fn of_replica(
        self,
        topic: TopicId,
        partition: PartitionIndex,
        broker: BrokerId,
    ) -> i32 {
        node_id(
            broker,
            self.ports(broker),
            self.shard(topic, partition, broker),
        )
    }

    pub(super) fn of_replicas(
        self,
        topic: TopicId,
        partition: PartitionIndex,
        brokers: &[BrokerId],
    ) -> Vec<i32> {
        brokers
            .iter()
            .map(|broker| self.of_replica(topic, partition, *broker))
            .collect()
    }

    /// The value of a topic's setting as it is kept: a list of replicas names brokers there, not nodes.
    pub(super) fn kept_value(self, setting: &str, value: &str) -> String {
        renumbered(setting, value, |_, node| Some(self.member(node)?.get()))
    }

    /// The way back from [`kept_value`](Self::kept_value).
    pub(super) fn shown_value(self, topic: TopicId, setting: &str, value: &str) -> String {
        renumbered(setting, value, |partition, broker| {
            Some(self.of_replica(topic, partition, BrokerId::from_sentinel(broker)?))
        })
    }

    pub(super) fn of_partition(
        self,
        topic: TopicId,
        index: PartitionIndex,
        partition: &PartitionImage,
    ) -> PartitionNodes {
        let node = |broker: &BrokerId| self.of_replica(topic, index, *broker);
        let is_online =
            |broker: &BrokerId| self.image.is_live(*broker) && self.ports(*broker).is_some();
        let offline = partition.replicas.iter().filter(|it| !is_online(it));
        PartitionNodes {
            leader: partition.leader.filter(is_online).as_ref().map(node),
            replicas: partition.replicas.iter().map(node).collect(),
            in_sync: partition.in_sync_replicas.iter().map(node).collect(),
            offline: offline.map(node).collect(),
        }
    }

    /// The id that stands for a member of the cluster as a whole: that of its first node, or its own if it has none.
    pub(super) fn id_of(self, broker: BrokerId) -> i32 {
        node_id(broker, self.ports(broker), ShardId::new(0))
    }

    /// The registered broker that a node belongs to.
    pub(super) fn broker(self, node: i32) -> Option<BrokerId> {
        self.image
            .brokers
            .keys()
            .copied()
            .find(|broker| match self.ports(*broker) {
                Some(ports) => ports.node_ids(*broker).contains(&node.into()),
                None => broker.get() == node,
            })
    }

    /// Whom an operator means by this number: the broker of such a node, or else the member with that id.
    pub(super) fn member(self, id: i32) -> Option<BrokerId> {
        self.broker(id).or(BrokerId::from_sentinel(id))
    }

    /// Where clients are to send what concerns the cluster as a whole; -1 if there is nobody. Every broker takes
    /// that to the real controller, and this one is known to run.
    pub(super) fn controller(self) -> i32 {
        let own = self.of_broker(self.own.broker).find(|it| !it.is_fenced);
        own.or_else(|| self.live().next()).map_or(-1, |it| it.id)
    }

    fn ports(self, broker: BrokerId) -> Option<&'a KafkaPorts> {
        match broker == self.own.broker {
            true => self.own.ports.as_ref(),
            false => self.image.brokers.get(&broker)?.kafka.as_ref(),
        }
    }

    fn shard(self, topic: TopicId, partition: PartitionIndex, broker: BrokerId) -> ShardId {
        let shards = self.image.brokers.get(&broker).map_or(1, |it| it.shards);
        shard_of(topic, partition, shards)
    }

    fn of_shard(self, broker: BrokerId, shard: ShardId) -> Option<Node<'a>> {
        let (registration, kafka) = (self.image.brokers.get(&broker)?, self.ports(broker)?);
        let number = usize::from(shard.get()).checked_rem(kafka.ports.len())?;
        Some(Node {
            id: node_id(broker, Some(kafka), shard),
            host: self.host(registration, &kafka.host),
            port: kafka.ports[number],
            rack: registration.rack.as_deref(),
            is_fenced: registration.fenced,
        })
    }

    /// A broker that listens on all its addresses and advertises none is where the client reached this one only if
    /// both run on one machine. Else it is where its other clients find it, or other brokers.
    fn host(self, broker: &'a BrokerRegistration, told: &'a str) -> &'a str {
        if !is_every_address(told) || broker.id == self.own.broker || is_loopback(&broker.peer_host)
        {
            return self.reached_by.host(told);
        }
        match is_every_address(&broker.host) {
            true => &broker.peer_host,
            false => &broker.host,
        }
    }
}

impl PartitionNodes {
    pub(super) fn error(&self) -> ErrorCode {
        match self.leader {
            Some(_) => ErrorCode::None,
            None => ErrorCode::LeaderNotAvailable,
        }
    }
}

fn node_id(broker: BrokerId, kafka: Option<&KafkaPorts>, shard: ShardId) -> i32 {
    let id = kafka.and_then(|kafka| {
        let ids = kafka.node_ids(broker);
        let number = i64::from(shard.get()).checked_rem(ids.end - ids.start)?;
        i32::try_from(ids.start + number).ok()
    });
    id.unwrap_or(broker.get())
}

/// Gives the replicas of a list such as `0:1,1:2` other numbers. What cannot be read is left for the controller to refuse.
fn renumbered(
    setting: &str,
    value: &str,
    number: impl Fn(PartitionIndex, i32) -> Option<i32>,
) -> String {
    if !THROTTLED_REPLICAS.contains(&setting) {
        return value.to_owned();
    }
    let renumber = |replica: &str| {
        let (partition, holder) = replica.trim().split_once(':')?;
        let partition = PartitionIndex::from_sentinel(partition.parse().ok()?)?;
        Some(format!(
            "{partition}:{}",
            number(partition, holder.parse().ok()?)?
        ))
    };
    let replicas = value
        .split(',')
        .map(|it| renumber(it).unwrap_or_else(|| it.to_owned()));
    replicas.collect::<Vec<_>>().join(",")
}

fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|it| it.is_loopback())
}

#[cfg(test)]
mod tests;
