//! A request in a share session, and the checks of it as a whole.

use corelog_collections::DynSort;
use corelog_coordinator::share::Acknowledgement;
use corelog_protocol::kafka::messages::share_fetch::ForgottenTopic;
use corelog_protocol::{ErrorCode, TopicId};
use corelog_security::Operation;
use corelog_shard::share::ShareFetchParams;
use corelog_types::{ApiError, TopicPartition};

use super::sessions::{SessionKey, SessionNode};
use crate::access::Access;
use crate::groups::{check_share_groups, group_id, member_id};

pub(crate) struct ShareRequest {
    pub(crate) key: SessionKey,
    pub(crate) epoch: i32,
    pub(crate) is_renew: bool,
    /// `None` if the request acquires no records.
    pub(crate) fetch: Option<ShareFetchParams>,
    pub(crate) partitions: Vec<NamedPartition>,
    pub(crate) change: SessionChange,
}

pub(crate) struct NamedPartition {
    pub(crate) topic_id: TopicId,
    pub(crate) index: i32,
    pub(crate) batches: Vec<Acknowledgement>,
}

/// How a request changes the partitions that its session fetches from.
pub(crate) enum SessionChange {
    None,
    /// Adds the named partitions, and then removes these.
    AddAndForget(Vec<ForgottenTopic>),
    Replace(Vec<TopicPartition>),
}

impl SessionKey {
    /// Checks the right to the group too.
    pub(crate) fn new(
        access: &Access,
        node: SessionNode,
        group: Option<&str>,
        member: Option<&str>,
    ) -> Result<Self, ApiError> {
        check_share_groups(access)?;
        let group = group.ok_or_else(|| invalid("the group id is missing: set group.id"))?;
        access.check_group(Operation::Read, group)?;
        let member = member.filter(|it| !it.is_empty());
        Ok(Self {
            node,
            group: group_id(group)?,
            member: member_id(member.ok_or_else(|| invalid("the member id is missing"))?)?,
        })
    }
}

impl ShareRequest {
    /// A partition has one result, so all its acknowledgements must count or fail together.
    pub(super) fn merge_duplicates(&mut self) {
        self.partitions
            .dyn_sort_by_key(|it| (it.topic_id, it.index));
        self.partitions.dedup_by(|later, first| {
            let is_same = (later.topic_id, later.index) == (first.topic_id, first.index);
            if is_same {
                first.batches.append(&mut later.batches);
            }
            is_same
        });
    }
}

pub(crate) fn invalid(message: &'static str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}
