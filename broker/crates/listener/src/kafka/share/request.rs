//! Decodes ShareFetch and ShareAcknowledge into one form, and checks them as a whole.

use std::time::Duration;

use corelog_collections::DynSort;
use corelog_coordinator::share::Acknowledgement;
use corelog_protocol::kafka::messages::share_fetch::{self, ForgottenTopic};
use corelog_protocol::kafka::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use corelog_protocol::{ErrorCode, TopicId};
use corelog_security::Operation;
use corelog_shard::share::ShareFetchParams;
use corelog_types::ApiError;

use super::sessions::{CLOSING_EPOCH, OPENING_EPOCH, SessionKey};
use crate::fetch_limits;
use crate::groups::{check_share_groups, group_id, member_id};
use crate::kafka::context::RequestContext;

/// Values of `share_acquire_mode` (KIP-1206).
const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;

pub(super) struct ShareRequest {
    pub(super) key: SessionKey,
    pub(super) epoch: i32,
    pub(super) is_renew: bool,
    /// `None` if the request acquires no records.
    pub(super) fetch: Option<ShareFetchParams>,
    pub(super) partitions: Vec<NamedPartition>,
    pub(super) forgotten: Vec<ForgottenTopic>,
}

pub(super) struct NamedPartition {
    pub(super) topic_id: TopicId,
    pub(super) index: i32,
    pub(super) batches: Vec<Acknowledgement>,
}

impl ShareRequest {
    pub(super) fn of_fetch(
        context: &RequestContext,
        request: ShareFetchRequest<'_>,
    ) -> Result<Self, ApiError> {
        let key = session_key(context, request.group_id, request.member_id)?;
        let (epoch, fetch) = (
            request.share_session_epoch,
            fetch_params(context, &request)?,
        );
        let mut partitions = Vec::new();
        for topic in request.topics {
            for it in topic.partitions {
                partitions.push(named(
                    topic.topic_id,
                    it.partition_index,
                    it.acknowledgement_batches,
                ));
            }
        }
        if epoch == OPENING_EPOCH && partitions.iter().any(|it| !it.batches.is_empty()) {
            return Err(invalid(
                "a fetch that opens a share session cannot acknowledge records",
            ));
        }
        Ok(Self {
            key,
            epoch,
            is_renew: request.is_renew_ack,
            fetch,
            partitions: merge_duplicates(partitions),
            forgotten: request.forgotten_topics_data,
        })
    }

    pub(super) fn of_acknowledge(
        context: &RequestContext,
        request: ShareAcknowledgeRequest<'_>,
    ) -> Result<Self, ApiError> {
        let key = session_key(context, request.group_id, request.member_id)?;
        if request.share_session_epoch == OPENING_EPOCH {
            return Err(ApiError::new(
                ErrorCode::InvalidShareSessionEpoch,
                "only a fetch can open a share session",
            ));
        }
        let mut partitions = Vec::new();
        for topic in request.topics {
            for it in topic.partitions {
                partitions.push(named(
                    topic.topic_id,
                    it.partition_index,
                    it.acknowledgement_batches,
                ));
            }
        }
        Ok(Self {
            key,
            epoch: request.share_session_epoch,
            is_renew: request.is_renew_ack,
            fetch: None,
            partitions: merge_duplicates(partitions),
            forgotten: Vec::new(),
        })
    }
}

/// Checks the right to the group too.
fn session_key(
    context: &RequestContext,
    group: Option<&str>,
    member: Option<&str>,
) -> Result<SessionKey, ApiError> {
    check_share_groups(context.access())?;
    let group = group.ok_or_else(|| invalid("the group id is missing: set group.id"))?;
    context.access().check_group(Operation::Read, group)?;
    let member = member.filter(|it| !it.is_empty());
    Ok(SessionKey {
        node: context.node_of(context.router().shard_id()),
        group: group_id(group)?,
        member: member_id(member.ok_or_else(|| invalid("the member id is missing"))?)?,
    })
}

fn fetch_params(
    context: &RequestContext,
    request: &ShareFetchRequest<'_>,
) -> Result<Option<ShareFetchParams>, ApiError> {
    let limits = [
        request.max_wait_ms,
        request.min_bytes,
        request.max_bytes,
        request.max_records,
    ];
    if request.is_renew_ack && limits != [0; 4] {
        return Err(invalid(
            "a fetch that renews locks must have 0 in MaxWaitMs, MinBytes, MaxBytes and MaxRecords",
        ));
    }
    let is_record_limit = match request.share_acquire_mode {
        BATCH_OPTIMIZED => false,
        RECORD_LIMIT => true,
        _ => return Err(invalid("the acquire mode is neither 0 nor 1")),
    };
    let at_least_0 = |number: i32| u32::try_from(number).unwrap_or(0);
    let [max_wait_ms, min_bytes, max_bytes, max_records] = limits.map(at_least_0);
    if max_records == 0 || request.share_session_epoch == CLOSING_EPOCH {
        return Ok(None);
    }
    let max_bytes =
        fetch_limits::max_bytes(max_bytes as usize, context.router(), context.options());
    Ok(Some(ShareFetchParams {
        max_wait: Duration::from_millis(max_wait_ms.into()).min(fetch_limits::MAX_WAIT),
        min_bytes: min_bytes as usize,
        // A limit of 0 still returns the first batch.
        max_bytes: max_bytes.clamp(1, context.access().max_fetch_bytes()),
        max_records,
        batch_size: at_least_0(request.batch_size),
        is_record_limit,
    }))
}

fn named(
    topic_id: TopicId,
    index: i32,
    batches: Vec<share_fetch::AcknowledgementBatch>,
) -> NamedPartition {
    let batches = batches.into_iter().map(|it| Acknowledgement {
        first_offset: it.first_offset,
        last_offset: it.last_offset,
        types: it.acknowledge_types,
    });
    NamedPartition {
        topic_id,
        index,
        batches: batches.collect(),
    }
}

/// A partition has one result, so all its acknowledgements must count or fail together.
fn merge_duplicates(mut partitions: Vec<NamedPartition>) -> Vec<NamedPartition> {
    partitions.dyn_sort_by_key(|it| (it.topic_id, it.index));
    partitions.dedup_by(|later, first| {
        let is_same = (later.topic_id, later.index) == (first.topic_id, first.index);
        if is_same {
            first.batches.append(&mut later.batches);
        }
        is_same
    });
    partitions
}

fn invalid(message: &'static str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}
