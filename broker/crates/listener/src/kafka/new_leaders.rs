//! Leader hints in responses (KIP-951), which save the client a metadata refresh.

use corelog_metadata::MetadataImage;
use corelog_protocol::{ErrorCode, PartitionIndex, TopicId};

use super::connection::Connection;
use super::nodes::Node;

/// The first versions with `node_endpoints`.
pub(super) const FIRST_PRODUCE: i16 = 10;
pub(super) const FIRST_FETCH: i16 = 16;

/// Whether the error means that the client's leader or leader epoch is stale.
pub(super) fn is_behind(error: i16) -> bool {
    error == ErrorCode::NotLeaderOrFollower.code() || error == ErrorCode::FencedLeaderEpoch.code()
}

/// Collects the leaders hinted at in one response.
pub(super) struct Leaders<'a> {
    connection: &'a Connection,
    image: &'a MetadataImage,
    /// Without duplicates.
    pub(super) named: Vec<Node<'a>>,
}

impl<'a> Leaders<'a> {
    pub(super) fn new(connection: &'a Connection, image: &'a MetadataImage) -> Self {
        Self {
            connection,
            image,
            named: Vec::new(),
        }
    }

    /// The leader's node id and epoch, if they help the client recover from `error`.
    pub(super) fn of(&mut self, topic: TopicId, partition: i32, error: i16) -> Option<(i32, i32)> {
        if !is_behind(error) || self.image.brokers.len() == 1 {
            return None;
        }
        let index = PartitionIndex::from_sentinel(partition)?;
        let partition = self.image.topic_by_id(topic)?.partition(index)?;
        let leader = partition.leader?;
        // This broker is about to become leader. A hint would make the client retry without
        // backoff.
        let is_here = leader == self.connection.server.router.broker_id();
        if is_here && error == ErrorCode::NotLeaderOrFollower.code() {
            return None;
        }
        let node = self
            .connection
            .nodes(self.image)
            .serving(topic, index, leader)?;
        if !self.named.contains(&node) {
            self.named.push(node);
        }
        Some((node.id, partition.leader_epoch.get()))
    }
}
