//! Leader hints in Produce and Fetch responses (KIP-951), which save the client a metadata refresh.

use corelog_metadata::MetadataImage;
use corelog_protocol::kafka::messages::{FetchResponse, ProduceResponse, fetch, produce};
use corelog_protocol::{ErrorCode, PartitionIndex, TopicId};

use super::context::RequestContext;
use super::nodes::Node;

/// The first versions with `node_endpoints`.
const FIRST_PRODUCE: i16 = 10;
const FIRST_FETCH: i16 = 16;

/// Whether the error means that the client's leader or leader epoch is stale.
fn is_behind(error: i16) -> bool {
    error == ErrorCode::NotLeaderOrFollower.code() || error == ErrorCode::FencedLeaderEpoch.code()
}

pub(super) fn produce_needs_hints(
    context: &RequestContext,
    response: &ProduceResponse<'_>,
) -> bool {
    let mut partitions = response
        .responses
        .iter()
        .flat_map(|it| &it.partition_responses);
    context.version >= FIRST_PRODUCE && partitions.any(|it| is_behind(it.error_code))
}

pub(super) fn fetch_needs_hints(context: &RequestContext, response: &FetchResponse<'_>) -> bool {
    let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
    context.version >= FIRST_FETCH && partitions.any(|it| is_behind(it.error_code))
}

pub(super) fn in_produce<'a>(
    context: &'a RequestContext,
    image: &'a MetadataImage,
    mut response: ProduceResponse<'a>,
) -> ProduceResponse<'a> {
    let mut leaders = Leaders::new(context, image);
    for topic in &mut response.responses {
        let id = image.topic(topic.name).map_or(topic.topic_id, |it| it.id);
        for it in &mut topic.partition_responses {
            if let Some((leader_id, leader_epoch)) = leaders.of(id, it.index, it.error_code) {
                it.current_leader = produce::LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                };
            }
        }
    }
    let endpoints = leaders.named.iter().map(|node| produce::NodeEndpoint {
        node_id: node.id,
        host: node.host,
        port: node.port.into(),
        rack: node.rack,
    });
    response.node_endpoints = endpoints.collect();
    response
}

pub(super) fn in_fetch<'a>(
    context: &'a RequestContext,
    image: &'a MetadataImage,
    mut response: FetchResponse<'a>,
) -> FetchResponse<'a> {
    let mut leaders = Leaders::new(context, image);
    for topic in &mut response.responses {
        for it in &mut topic.partitions {
            let leader = leaders.of(topic.topic_id, it.partition_index, it.error_code);
            if let Some((leader_id, leader_epoch)) = leader {
                it.current_leader = fetch::LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                };
            }
        }
    }
    let endpoints = leaders.named.iter().map(|node| fetch::NodeEndpoint {
        node_id: node.id,
        host: node.host,
        port: node.port.into(),
        rack: node.rack,
    });
    response.node_endpoints = endpoints.collect();
    response
}

/// Collects the leaders hinted at in one response.
struct Leaders<'a> {
    context: &'a RequestContext,
    image: &'a MetadataImage,
    /// Without duplicates.
    named: Vec<Node<'a>>,
}

impl<'a> Leaders<'a> {
    fn new(context: &'a RequestContext, image: &'a MetadataImage) -> Self {
        Self {
            context,
            image,
            named: Vec::new(),
        }
    }

    /// The leader's node id and epoch, if they help the client recover from `error`.
    fn of(&mut self, topic: TopicId, partition: i32, error: i16) -> Option<(i32, i32)> {
        if !is_behind(error) || self.image.brokers.len() == 1 {
            return None;
        }
        let index = PartitionIndex::from_sentinel(partition)?;
        let partition = self.image.topic_by_id(topic)?.partition(index)?;
        let leader = partition.leader?;
        // This broker is about to become leader. A hint would make the client retry without
        // backoff.
        let is_here = leader == self.context.server().router.broker_id();
        if is_here && error == ErrorCode::NotLeaderOrFollower.code() {
            return None;
        }
        let node = self
            .context
            .nodes(self.image)
            .serving(topic, index, leader)?;
        if !self.named.contains(&node) {
            self.named.push(node);
        }
        Some((node.id, partition.leader_epoch.get()))
    }
}
