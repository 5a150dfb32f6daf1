//! DescribeQuorum (KIP-595, KIP-853). Its offsets count the entries of the metadata log.

use corelog_config::METADATA_TOPIC;
use corelog_listener::kafka::{NodeMap, RequestContext, Response};
use corelog_listener::{CloseReason, duplicates};
use corelog_metadata::cluster::{ClusterView, ControllerError, MemberView};
use corelog_protocol::kafka::messages::describe_quorum::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use corelog_protocol::kafka::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use corelog_protocol::{ErrorCode, TopicId};
use corelog_runtime::unix_millis;

use crate::operations::cluster;

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let mut request: DescribeQuorumRequest<'_> = context.decode()?;
    let view = match cluster::quorum(context.access()).await {
        Ok(view) => view,
        Err(error) => {
            return Ok(context.reply(&DescribeQuorumResponse {
                error_code: context.record_error(error.code),
                error_message: Some(&error.message),
                ..Default::default()
            }));
        }
    };
    duplicates::limit(&mut request.topics, |topic| topic.topic_name);
    for topic in &mut request.topics {
        duplicates::limit(&mut topic.partitions, |it| it.partition_index);
    }
    let image = context.router().image();
    let nodes = context.nodes(&image);
    let no_controller = ControllerError::NoController.to_string();
    let partition = |topic: &str, index: i32| {
        let (error, message) = match view.controller {
            _ if topic != METADATA_TOPIC || index != 0 => (
                ErrorCode::UnknownTopicOrPartition,
                "only partition 0 of __cluster_metadata has a quorum",
            ),
            None => (ErrorCode::NotLeaderOrFollower, &*no_controller),
            Some(controller) => return describe(nodes, &view, nodes.id_of(controller)),
        };
        PartitionData {
            partition_index: index,
            error_code: context.record_error(error),
            error_message: Some(message),
            ..Default::default()
        }
    };
    let topics = request.topics.iter().map(|topic| TopicData {
        topic_name: topic.topic_name,
        partitions: topic
            .partitions
            .iter()
            .map(|asked| partition(topic.topic_name, asked.partition_index))
            .collect(),
    });
    let voters = view.members.iter().filter(|member| member.is_voter);
    Ok(context.reply(&DescribeQuorumResponse {
        topics: topics.collect(),
        nodes: voters.map(|voter| node(nodes, voter)).collect(),
        ..Default::default()
    }))
}

fn describe(nodes: NodeMap<'_>, view: &ClusterView, leader_id: i32) -> PartitionData<'static> {
    let now = unix_millis();
    let state = |member: &MemberView| {
        let silent_for = member
            .silent_for
            .and_then(|it| i64::try_from(it.as_millis()).ok());
        let heard = silent_for.map_or(-1, |millis| now - millis);
        let has_caught_up = member.holds >= Some(view.committed);
        ReplicaState {
            replica_id: nodes.id_of(member.broker),
            replica_directory_id: TopicId::from_bytes(*member.directory.as_bytes()),
            log_end_offset: member.holds.map_or(-1, offset),
            last_fetch_timestamp: heard,
            last_caught_up_timestamp: if has_caught_up { heard } else { -1 },
        }
    };
    let members = |votes: bool| {
        let members = view.members.iter().filter(|it| it.is_voter == votes);
        members.map(state).collect()
    };
    PartitionData {
        leader_id,
        leader_epoch: i32::try_from(view.term).unwrap_or(i32::MAX),
        high_watermark: offset(view.committed),
        current_voters: members(true),
        observers: members(false),
        ..Default::default()
    }
}

/// A voter's Kafka listener or, for a dedicated controller, its inter-broker address.
fn node<'a>(nodes: NodeMap<'a>, voter: &'a MemberView) -> Node<'a> {
    let for_clients = nodes
        .of_broker(voter.broker)
        .next()
        .map(|it| (it.host, it.port));
    let for_members = voter.address.as_ref().map(|it| (it.host(), it.port()));
    let listener = for_clients.or(for_members).map(|(host, port)| Listener {
        name: "CONTROLLER",
        host,
        port,
    });
    Node {
        node_id: nodes.id_of(voter.broker),
        listeners: listener.into_iter().collect(),
    }
}

fn offset(entries: u64) -> i64 {
    i64::try_from(entries).unwrap_or(i64::MAX)
}
