//! Maps brokers and shards to the nodes that Kafka clients see.
//!
//! Kafka clients know nothing of shards. With `kafka.shard.listeners`, each shard or group of
//! shards is advertised as a separate node with its own port, so a request for a partition's leader
//! arrives at the owning shard. The layout is part of each broker's registration and may differ
//! between brokers. These nodes exist only in the Kafka protocol.

use corelog_config::{BrokerConfig, THROTTLED_REPLICAS};
use corelog_metadata::{KafkaPorts, MetadataImage, PartitionImage};
use corelog_protocol::{BrokerId, ErrorCode, PartitionIndex, ShardId, TopicId};

use crate::local_address::LocalAddress;

/// This broker's node layout.
#[derive(Clone, Debug)]
pub struct Nodes {
    broker: BrokerId,
    ports: Option<KafkaPorts>,
}

/// All brokers' nodes in one metadata image, as advertised to one client.
#[derive(Clone, Copy)]
pub struct NodeMap<'a> {
    own: &'a Nodes,
    image: &'a MetadataImage,
    local_address: &'a LocalAddress,
}

/// A broker entry in a Metadata response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node<'a> {
    pub id: i32,
    pub host: &'a str,
    pub port: u16,
    pub rack: Option<&'a str>,
    pub is_fenced: bool,
}

/// The nodes of one partition.
pub struct PartitionNodes {
    /// `None` if there is no leader that Kafka clients can reach.
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
    pub offline: Vec<i32>,
    /// The leader is live, but does not have the client's listener.
    leader_lacks_listener: bool,
}

impl Nodes {
    /// `ports` are those of any Kafka listener: all have the same [`Nodes::count`] nodes.
    pub fn new(broker: BrokerId, ports: Option<KafkaPorts>) -> Self {
        Self { broker, ports }
    }

    /// The number of nodes advertised for a broker with `shards` shards.
    pub fn count(config: &BrokerConfig, shards: u16) -> u16 {
        match config.kafka_shard_listeners {
            true => shards.min(config.kafka_shard_nodes_max),
            false => 1,
        }
    }

    /// The node id of a local shard.
    pub(super) fn of(&self, shard: ShardId) -> i32 {
        node_id(self.broker, self.ports.as_ref(), shard)
    }

    /// The shards of the local node with index `node`.
    pub(super) fn shards_of(&self, node: usize, shards: u16) -> impl Iterator<Item = ShardId> {
        let nodes = self.ports.as_ref().map_or(1, |it| it.ports.len());
        (0..shards).skip(node).step_by(nodes).map(ShardId::new)
    }

    pub(super) fn among<'a>(
        &'a self,
        image: &'a MetadataImage,
        local_address: &'a LocalAddress,
    ) -> NodeMap<'a> {
        NodeMap {
            own: self,
            image,
            local_address,
        }
    }
}

impl<'a> NodeMap<'a> {
    /// The nodes of all registered brokers with the client's listener, by broker id.
    pub fn all(self) -> impl Iterator<Item = Node<'a>> {
        let brokers = self.image.brokers.keys();
        brokers.flat_map(move |broker| self.of_broker(*broker))
    }

    /// The nodes of unfenced brokers.
    pub(super) fn live(self) -> impl Iterator<Item = Node<'a>> {
        self.all().filter(|node| !node.is_fenced)
    }

    /// Empty if the broker is unregistered or lacks the client's listener.
    pub fn of_broker(self, broker: BrokerId) -> impl Iterator<Item = Node<'a>> {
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

    /// The id of the node whose shard owns the partition on `broker`.
    pub fn of_replica(self, topic: TopicId, partition: PartitionIndex, broker: BrokerId) -> i32 {
        node_id(
            broker,
            self.ports(broker),
            self.shard(topic, partition, broker),
        )
    }

    pub fn of_replicas(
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

    /// Converts a topic config for storage: node ids in replica lists become broker ids.
    pub fn stored_value(self, setting: &str, value: &str) -> String {
        renumbered(setting, value, |_, node| Some(self.member(node)?.get()))
    }

    /// The inverse of `stored_value`.
    pub fn shown_value(self, topic: TopicId, setting: &str, value: &str) -> String {
        renumbered(setting, value, |partition, broker| {
            Some(self.of_replica(topic, partition, BrokerId::from_sentinel(broker)?))
        })
    }

    pub fn of_partition(
        self,
        topic: TopicId,
        index: PartitionIndex,
        partition: &PartitionImage,
    ) -> PartitionNodes {
        let node = |broker: &BrokerId| self.of_replica(topic, index, *broker);
        let is_online =
            |broker: &BrokerId| self.image.is_live(*broker) && self.listener(*broker).is_some();
        let offline = partition.replicas.iter().filter(|it| !is_online(it));
        PartitionNodes {
            leader: partition.leader.filter(is_online).as_ref().map(node),
            replicas: partition.replicas.iter().map(node).collect(),
            in_sync: partition.in_sync_replicas.iter().map(node).collect(),
            offline: offline.map(node).collect(),
            leader_lacks_listener: partition
                .leader
                .is_some_and(|it| self.image.is_live(it) && self.listener(it).is_none()),
        }
    }

    /// The id that represents a whole broker: its first node's, or the broker id if it has no
    /// nodes.
    pub fn id_of(self, broker: BrokerId) -> i32 {
        node_id(broker, self.ports(broker), ShardId::new(0))
    }

    /// The registered broker that a node belongs to.
    pub fn broker(self, node: i32) -> Option<BrokerId> {
        self.image
            .brokers
            .keys()
            .copied()
            .find(|broker| match self.ports(*broker) {
                Some(ports) => ports.node_ids(*broker).contains(&node.into()),
                None => broker.get() == node,
            })
    }

    /// Resolves an id from an operator: as a node id if possible, else as a broker id.
    pub fn member(self, id: i32) -> Option<BrokerId> {
        self.broker(id).or(BrokerId::from_sentinel(id))
    }

    /// The controller id to advertise; -1 if no node is live. Any broker forwards admin requests to
    /// the real controller, so prefer this one, which is known to be up, unless it `is_outdated`.
    pub fn controller(self, is_outdated: bool) -> i32 {
        let preferred = match is_outdated {
            true => self
                .live()
                .find(|it| self.broker(it.id) != Some(self.own.broker)),
            false => self.of_broker(self.own.broker).find(|it| !it.is_fenced),
        };
        preferred
            .or_else(|| self.live().next())
            .map_or(-1, |it| it.id)
    }

    /// The listener at which the client reaches `broker`.
    fn listener(self, broker: BrokerId) -> Option<&'a KafkaPorts> {
        let registration = self.image.brokers.get(&broker)?;
        registration.kafka_listener(self.local_address.listener())
    }

    /// The ports that determine a broker's node ids, whatever the client's listener.
    fn ports(self, broker: BrokerId) -> Option<&'a KafkaPorts> {
        match broker == self.own.broker {
            true => self.own.ports.as_ref(),
            false => self.image.brokers.get(&broker)?.kafka.as_ref(),
        }
    }

    fn shard(self, topic: TopicId, partition: PartitionIndex, broker: BrokerId) -> ShardId {
        let is_one_node = self.ports(broker).is_some_and(|it| it.ports.len() == 1);
        match self.image.brokers.get(&broker).filter(|_| !is_one_node) {
            Some(it) => self.image.shard_of(topic, partition, it.shards),
            None => ShardId::new(0),
        }
    }

    fn of_shard(self, broker: BrokerId, shard: ShardId) -> Option<Node<'a>> {
        let (registration, kafka) = (self.image.brokers.get(&broker)?, self.listener(broker)?);
        let number = usize::from(shard.get()).checked_rem(kafka.ports.len())?;
        Some(Node {
            id: node_id(broker, Some(kafka), shard),
            host: self.local_address.host(registration, &kafka.host),
            port: kafka.ports[number],
            rack: registration.rack.as_deref(),
            is_fenced: registration.fenced,
        })
    }
}

impl PartitionNodes {
    /// The partition's error in a Metadata response of `version`.
    pub(super) fn metadata_error(&self, version: i16) -> ErrorCode {
        const FIRST_WITH_LISTENER_NOT_FOUND: i16 = 6;
        match self.leader_lacks_listener && version >= FIRST_WITH_LISTENER_NOT_FOUND {
            true => ErrorCode::ListenerNotFound,
            false => self.error(),
        }
    }

    pub fn error(&self) -> ErrorCode {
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

/// Maps the ids in a throttled replica list such as `0:1,1:2`. Malformed entries are left for the
/// controller to reject.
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

#[cfg(test)]
mod tests;
