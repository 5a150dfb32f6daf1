//! Topic requests without retries, for scenarios that check the responses themselves.

use corelog_protocol::ErrorCode;
use corelog_protocol::native::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    MetadataRequest, MetadataResponse, MorePartitions, NewTopic, TopicSelector,
};

use super::admin::topic;
use super::client::{Client, Target};

/// Creates a topic with one partition.
pub(crate) async fn create(client: &mut Client, target: Target, name: &str) -> Option<ErrorCode> {
    create_from(client, target, topic(name, 1, 2, &[("durability", "sync")])).await
}

pub(crate) async fn create_from(
    client: &mut Client,
    target: Target,
    topic: NewTopic,
) -> Option<ErrorCode> {
    let request = CreateTopicsRequest {
        timeout_ms: client.timeout_ms,
        validate_only: false,
        topics: vec![topic],
    };
    let never_retry = |_: &CreateTopicsResponse| ErrorCode::None;
    let response = client.call(1, (target, &request, &[]), never_retry).await?;
    Some(response.message.topics[0].error)
}

/// Grows a topic to two partitions.
pub(crate) async fn grow(client: &mut Client, target: Target, name: &str) -> Option<ErrorCode> {
    let request = CreatePartitionsRequest {
        timeout_ms: client.timeout_ms,
        validate_only: false,
        topics: vec![MorePartitions {
            name: name.to_owned(),
            count: 2,
        }],
    };
    let never_retry = |_: &CreatePartitionsResponse| ErrorCode::None;
    let response = client.call(1, (target, &request, &[]), never_retry).await?;
    Some(response.message.topics[0].error)
}

/// The topic's error in the metadata, and the number of its partitions.
pub(crate) async fn look_up(
    client: &mut Client,
    target: Target,
    name: &str,
) -> Option<(ErrorCode, usize)> {
    let request = MetadataRequest {
        topics: Some(vec![TopicSelector::Name(name.to_owned())]),
    };
    let never_retry = |_: &MetadataResponse| ErrorCode::None;
    let response = client.call(1, (target, &request, &[]), never_retry).await?;
    let result = &response.message.topics[0];
    Some((result.error, result.partitions.len()))
}
