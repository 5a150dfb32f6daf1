//! The messages of mirrors.

use corelog_protocol::native::*;
use corelog_protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId};

use super::{offset_commit_request, topic_id};

const SOURCE: TopicId = TopicId::from_bytes([7; 16]);
const FIRST_EPOCH: LeaderEpoch = LeaderEpoch::new(1_000_004);

pub(crate) fn mirrors_request() -> MirrorsRequest {
    let (mut request, mut it) = (MirrorsRequest::default(), NewMirror::default());
    (it.topic.name, it.first_epoch) = ("orders".to_owned(), FIRST_EPOCH);
    (it.source_cluster_id, it.source_topic_id) = ("kafka".to_owned(), SOURCE);
    (request.validate_only, request.to_create) = (true, vec![it]);
    request.to_promote = vec![TopicSelector::Id(topic_id())];
    request
}

pub(crate) fn mirrors_request_to_reverse() -> MirrorsRequest {
    let (mut request, mut it) = (MirrorsRequest::default(), MirrorReversal::default());
    (it.id, it.first_epoch) = (topic_id(), FIRST_EPOCH);
    (it.source_cluster_id, it.source_topic_id) = ("standby".to_owned(), SOURCE);
    it.end_offsets = [100, 0].map(Offset::new).into();
    request.to_reverse = vec![it];
    request
}

pub(crate) fn mirrors_response() -> MirrorsResponse {
    let (mut result, mut it) = (MirrorResult::default(), Mirror::default());
    result.error = ErrorCode::TopicAlreadyExists;
    result.error_message = Some("exists".to_owned());
    (it.name, it.id, it.partitions) = ("orders".to_owned(), topic_id(), 3);
    (it.source_cluster_id, it.source_topic_id) = ("kafka".to_owned(), SOURCE);
    (it.first_epoch, it.promoted_epoch) = (FIRST_EPOCH, Some(LeaderEpoch::new(1_000_009)));
    let mut response = MirrorsResponse::default();
    (response.results, response.mirrors) = (vec![result], vec![it]);
    response
}

pub(crate) fn mirror_append_request() -> MirrorAppendRequest {
    let mut it = MirrorAppendPartition::default();
    (it.topic_id, it.partition, it.length) = (topic_id(), PartitionIndex::new(2), 61);
    [it.source_start, it.expected_end, it.source_end] = [10, 70, 100].map(Offset::new);
    let mut request = MirrorAppendRequest::default();
    (request.timeout_ms, request.partitions) = (15_000, vec![it]);
    request
}

pub(crate) fn mirror_append_response() -> MirrorAppendResponse {
    let mut it = MirrorAppended::default();
    (it.error, it.error_message) = (ErrorCode::OffsetOutOfRange, Some("ends at 80".to_owned()));
    [it.log_start_offset, it.end_offset] = [10, 80].map(Offset::new);
    let mut response = MirrorAppendResponse::default();
    response.partitions = vec![it];
    response
}

pub(crate) fn mirror_offset_commit_request() -> MirrorOffsetCommitRequest {
    let mut request = MirrorOffsetCommitRequest::default();
    (request.group, request.may_lower) = ("billing".to_owned(), true);
    request.topics = offset_commit_request().topics;
    request
}
