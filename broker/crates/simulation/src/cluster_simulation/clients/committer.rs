//! Commits offsets for two groups, and fetches them back.

use corelog_metadata::OFFSETS_TOPIC;
use corelog_protocol::native::{
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitResponse, OffsetCommitTopic,
    OffsetFetchRequest, OffsetFetchResponse, StableOffsetFetchRequest, StableOffsetFetchResponse,
};
use corelog_protocol::{ErrorCode, Offset, PartitionIndex, TopicId};

use super::super::random::{once_in, pause, pick};
use super::admin::LASTING;
use super::client::{Client, Target};

pub(crate) const GROUPS: [&str; 2] = ["readers", "archivists"];

pub(super) async fn run(mut client: Client) {
    let (topic, _) = client.any_partition(LASTING).await;
    for offset in 0..i64::MAX {
        let group = pick(&GROUPS);
        commit(&mut client, Target::Group(group), group, topic, offset).await;
        pause(20..250).await;
        if once_in(2) {
            // Also try arbitrary brokers, which may be stale coordinators.
            let target = pick(&[Target::Group(group), Target::Any]);
            check(&mut client, 1, target, group).await;
        }
    }
}

/// Commits once, and returns whether that was acknowledged.
pub(crate) async fn commit(
    client: &mut Client,
    target: Target,
    group: &str,
    topic: TopicId,
    offset: i64,
) -> bool {
    commit_with_metadata(client, target, group, topic, offset, String::new()).await
}

pub(crate) async fn commit_with_metadata(
    client: &mut Client,
    target: Target,
    group: &str,
    topic: TopicId,
    offset: i64,
    metadata: String,
) -> bool {
    let mut topics = commit_of(topic, offset);
    topics[0].partitions[0].metadata = metadata;
    let request = OffsetCommitRequest {
        group: group.to_owned(),
        member: None,
        topics,
    };
    client.cluster.model().groups.sent(group, offset);
    let response = client.call(1, (target, &request, &[]), error_of).await;
    let is_acknowledged =
        response.is_some_and(|it| client.expect("a commit", error_of(&it.message), &[]));
    if is_acknowledged {
        client.cluster.model().groups.acknowledged(group, offset);
        client.cluster.model().count("commits acknowledged");
    }
    is_acknowledged
}

/// Compares the group's offset with what was acknowledged.
pub(crate) async fn check(client: &mut Client, tries: u32, target: Target, group: &str) {
    if let Some(found) = fetch(client, tries, target, group).await {
        client.cluster.verify(|model| model.fetched(group, found));
    }
}

/// Fetches the group's only offset, waiting until it is stable. The outer `None` means no response.
pub(super) async fn fetch(
    client: &mut Client,
    tries: u32,
    target: Target,
    group: &str,
) -> Option<Option<i64>> {
    let request = OffsetFetchRequest {
        group: group.to_owned(),
        member: None,
        topics: None,
    };
    // An offset may stay pending forever if its transaction coordinator has lost data.
    let may_hang = {
        let model = client.cluster.model();
        model.has_lost_a_coordinator() || model.has_lost_some_of(OFFSETS_TOPIC)
    };
    let result = if may_hang {
        let call = (target, &request, &[][..]);
        client.call(tries, call, error_of_fetch).await?.message
    } else {
        let request = StableOffsetFetchRequest(request);
        let error_of = |it: &StableOffsetFetchResponse| error_of_fetch(&it.0);
        let call = (target, &request, &[][..]);
        client.call(tries, call, error_of).await?.message.0
    };
    client.expect(
        "a fetch of offsets",
        error_of_fetch(&result),
        &[ErrorCode::GroupIdNotFound],
    );
    let mut partitions = result.topics.iter().flat_map(|topic| &topic.partitions);
    Some(partitions.find_map(|it| it.offset).map(Offset::get))
}

fn error_of_fetch(response: &OffsetFetchResponse) -> ErrorCode {
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let mut errors = partitions.map(|it| it.error);
    errors
        .find(|it| *it != ErrorCode::None)
        .unwrap_or(response.error)
}

pub(super) fn commit_of(topic_id: TopicId, offset: i64) -> Vec<OffsetCommitTopic> {
    let partitions = vec![OffsetCommitPartition {
        partition: PartitionIndex::new(0),
        offset: Offset::new(offset),
        leader_epoch: None,
        metadata: String::new(),
    }];
    vec![OffsetCommitTopic {
        topic_id,
        partitions,
    }]
}

/// The top-level error, or else the partition's.
pub(super) fn error_of(response: &OffsetCommitResponse) -> ErrorCode {
    match response.error {
        ErrorCode::None => response.topics[0].partitions[0].error,
        error => error,
    }
}
