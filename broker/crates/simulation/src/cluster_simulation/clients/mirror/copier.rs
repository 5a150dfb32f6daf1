//! A copier that knows nothing of the other, and may take a lost append for a successful one.

use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_protocol::native::{
    MirrorAppendPartition, MirrorAppendRequest, MirrorAppendResponse, MirrorOffsetCommitRequest,
    MirrorOffsetCommitResponse,
};
use corelog_protocol::{ErrorCode, Offset, TopicId};

use super::super::client::{Client, TIMEOUT_MS, Target};
use super::super::committer;
use super::source::SOURCE_EPOCH;
use super::{GROUP, Mirrors, users};
use crate::cluster_simulation::model::PartitionId;
use crate::cluster_simulation::random::{any, once_in, pause, pick};

pub(super) async fn copy_records(mirrors: Rc<Mirrors>, mut client: Client, topic: TopicId) {
    let mut ends = BTreeMap::new();
    loop {
        let id = any(mirrors.partitions().into_iter().filter(|it| it.0 == topic)).unwrap();
        let (end, most) = (ends.entry(id).or_default(), pick(&[0, 1, 5, 50, 50]));
        for _ in 0..2 {
            if mirrors.is_being_reversed(topic)
                || append(&mirrors, &mut client, id, end, most).await
                    != Some(ErrorCode::OffsetOutOfRange)
            {
                break;
            }
        }
        pause(1..150).await;
    }
}

/// Copies the rest of a source that has stopped changing.
pub(super) async fn catch_up(mirrors: &Mirrors, client: &mut Client, id: PartitionId) {
    let mut end = Offset::ZERO;
    loop {
        match append(mirrors, client, id, &mut end, usize::MAX).await {
            Some(ErrorCode::PolicyViolation | ErrorCode::InvalidRecord) => return,
            Some(ErrorCode::None) => {}
            _ => continue,
        }
        let found = users::fetch(client, id, end, None).await;
        let is_like_source = found.is_some_and(|(it, _)| {
            let source = mirrors.source(id);
            (it.log_start_offset, it.high_watermark) == (source.start, source.end)
                && it.last_stable_offset >= source.open_since.unwrap_or(source.end)
        });
        if is_like_source {
            return mirrors.cluster.model().count("complete copies");
        }
        pause(10..50).await;
    }
}

/// Sends up to `most` batches once, and moves `end` to where the next append begins.
async fn append(
    mirrors: &Mirrors,
    client: &mut Client,
    id: PartitionId,
    end: &mut Offset,
    most: usize,
) -> Option<ErrorCode> {
    let (cluster, mut entry, mut payload) = (
        &mirrors.cluster,
        MirrorAppendPartition::default(),
        Vec::new(),
    );
    let mut sent_end = *end;
    {
        let source = mirrors.source(id);
        for batch in source.read(*end).take(most) {
            payload.extend_from_slice(batch.bytes());
            sent_end = batch.next_offset();
        }
        (entry.source_start, entry.source_end) = (source.start, source.end);
    }
    ((entry.topic_id, entry.partition), entry.expected_end) = (id, *end);
    entry.length = payload.len() as u32;
    cluster
        .model()
        .partitions
        .may_be_deleted(id, entry.source_start);
    let mut request = MirrorAppendRequest::default();
    (request.timeout_ms, request.partitions) = (TIMEOUT_MS, vec![entry]);
    if once_in(4) {
        // The source changes meanwhile.
        pause(1..100).await;
    }
    let error_of = |it: &MirrorAppendResponse| it.partitions[0].error;
    let Some(response) = client
        .call(1, (Target::Leader(id), &request, &payload), error_of)
        .await
    else {
        *end = pick(&[*end, sent_end]);
        return None;
    };
    let result = &response.message.partitions[0];
    let counted = match result.error {
        ErrorCode::None if entry.source_start > *end => "appends behind the source's start",
        ErrorCode::None => "appends",
        ErrorCode::OffsetOutOfRange => "appends at another end",
        ErrorCode::PolicyViolation
            if mirrors.promoted_epoch(id).is_some()
                || mirrors.reversals.borrow().contains_key(&id.0) =>
        {
            "appends after a promotion"
        }
        // The new leader had no record, and its log start offset lies inside a batch.
        ErrorCode::InvalidRecord if !mirrors.is_lossless(id) => "mirrors that end inside a batch",
        _ => {
            mirrors.fail(id, format!("answers {entry:?} with {result:?}"));
            return None;
        }
    };
    cluster.model().count(counted);
    if !matches!(result.error, ErrorCode::None | ErrorCode::OffsetOutOfRange) {
        return Some(result.error);
    }
    *end = result.end_offset;
    if mirrors.is_lossless(id) && *end > cluster.model().partitions.committed_end(id) {
        mirrors.fail(id, format!("reports the end {end}, which is not committed"));
    }
    Some(result.error)
}

pub(super) async fn copy_offsets(mirrors: Rc<Mirrors>, mut client: Client) {
    loop {
        let (offset, mut request) = (
            mirrors.source_offset.get(),
            MirrorOffsetCommitRequest::default(),
        );
        (request.group, request.topics) = (
            GROUP.to_owned(),
            committer::commit_of(mirrors.topics[0], offset),
        );
        request.topics[0].partitions[0].leader_epoch = pick(&[None, Some(SOURCE_EPOCH)]);
        // The other copier overtakes it meanwhile.
        pause(1..500).await;
        request.may_lower = mirrors.least_offset.get() >= Some(users::MOVED_OFFSET);
        let error_of = |it: &MirrorOffsetCommitResponse| committer::error_of(&it.0);
        let response = client
            .call(1, (Target::Group(GROUP), &request, &[]), error_of)
            .await;
        if response.is_some_and(|it| client.expect("a copy of offsets", error_of(&it.message), &[]))
        {
            mirrors.least_offset.update(|it| it.max(Some(offset)));
            mirrors.cluster.model().count(match request.may_lower {
                true => "offsets copied after the move",
                false => "offsets copied",
            });
        }
    }
}
