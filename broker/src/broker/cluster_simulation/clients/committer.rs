//! Commits offsets for two groups, and asks for them again.

use corelog_protocol::native::{
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitResponse, OffsetCommitTopic,
    OffsetFetchRequest, OffsetFetchResponse, StableOffsetFetchRequest, StableOffsetFetchResponse,
};
use corelog_protocol::{ErrorCode, Offset, PartitionIndex, TopicId};

use super::super::chance::{once_in, pause, pick};
use super::admin::LASTING;
use super::client::{Client, Target};

pub(super) const GROUPS: [&str; 2] = ["readers", "archivists"];

pub(super) async fn run(mut client: Client) {
    let (topic, _) = client.any_place(LASTING).await;
    for offset in 0.. {
        let group = pick(&GROUPS);
        let request = OffsetCommitRequest {
            group: group.to_owned(),
            member: None,
            topics: commit_of(topic, offset),
        };
        client.cluster.model().commits.sent(group, offset);
        if let Some(answer) = client
            .ask(1, (Target::Group(group), &request, &[]), error_of)
            .await
            && client.expect("a commit", error_of(&answer.message), &[])
        {
            client.cluster.model().commits.acknowledged(group, offset);
            client.cluster.model().count("commits acknowledged");
        }
        pause(20..250).await;
        if once_in(3) {
            check(&mut client, 1, group).await;
        }
    }
}

/// Compares the group's offset with what was acknowledged.
pub(super) async fn check(client: &mut Client, tries: u32, group: &'static str) {
    if let Some(found) = fetch(client, tries, group).await {
        let checked = client.cluster.model().fetched(group, found);
        client.cluster.check(checked);
    }
}

/// The one offset that the group has, if it has one, once no transaction may change it; `None` without an answer.
pub(super) async fn fetch(
    client: &mut Client,
    tries: u32,
    group: &'static str,
) -> Option<Option<i64>> {
    let request = OffsetFetchRequest {
        group: group.to_owned(),
        member: None,
        topics: None,
    };
    // An offset may stay pending for ever where its transaction's coordinator has lost its disk.
    let told = if client.cluster.model().has_lost_a_coordinator() {
        let asked = (Target::Group(group), &request, &[][..]);
        client.ask(tries, asked, error_of_fetch).await?.message
    } else {
        let request = StableOffsetFetchRequest(request);
        let error_of = |it: &StableOffsetFetchResponse| error_of_fetch(&it.0);
        let asked = (Target::Group(group), &request, &[][..]);
        client.ask(tries, asked, error_of).await?.message.0
    };
    client.expect(
        "a fetch of offsets",
        error_of_fetch(&told),
        &[ErrorCode::GroupIdNotFound],
    );
    let mut partitions = told.topics.iter().flat_map(|topic| &topic.partitions);
    Some(partitions.find_map(|it| it.offset).map(Offset::get))
}

fn error_of_fetch(answer: &OffsetFetchResponse) -> ErrorCode {
    let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    let mut errors = partitions.map(|it| it.error);
    errors
        .find(|it| *it != ErrorCode::None)
        .unwrap_or(answer.error)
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

/// That of the request, or else that of its partition.
pub(super) fn error_of(answer: &OffsetCommitResponse) -> ErrorCode {
    match answer.error {
        ErrorCode::None => answer.topics[0].partitions[0].error,
        error => error,
    }
}
