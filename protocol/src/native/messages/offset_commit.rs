//! OffsetCommit: commits a group's offsets.

use super::group_parts::{MemberEpoch, OffsetPartitionError};
use crate::native::table::{OmitEmptyString, fields};
use crate::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, RouteHint, TopicId};

fields! {
    /// Commits offsets of a group.
    #[derive(Default)]
    pub struct OffsetCommitRequest: OffsetCommitRequestArgs {
        /// The group.
        pub group: String,
        /// The committing member. If `None`, the group must be empty.
        pub member: Option<MemberEpoch> as MemberEpoch(member_id, member_epoch),
        /// The partitions, grouped by topic.
        pub topics: Vec<OffsetCommitTopic>,
    }

    /// The offsets of one topic's partitions.
    pub struct OffsetCommitTopic: OffsetCommitTopicArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partitions.
        pub partitions: Vec<OffsetCommitPartition>,
    }

    /// One partition's offset.
    pub struct OffsetCommitPartition: OffsetCommitPartitionArgs {
        /// The partition.
        pub partition: PartitionIndex,
        /// The next offset to consume: the last processed offset plus one.
        pub offset: Offset,
        /// The leader epoch of the last record processed.
        pub leader_epoch: Option<LeaderEpoch>,
        /// Application-defined metadata.
        pub metadata: String as OmitEmptyString(metadata),
    }

    /// The result for each offset, in request order.
    pub struct OffsetCommitResponse: OffsetCommitResponseArgs {
        /// Why nothing was committed; `topics` is empty then.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The topics.
        pub topics: Vec<OffsetCommitTopicResponse>,
        /// Where the next request should go.
        pub hint: Option<RouteHint>,
    }

    /// The result for one topic.
    pub struct OffsetCommitTopicResponse: OffsetCommitTopicResponseArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partitions.
        pub partitions: Vec<OffsetPartitionError>,
    }
}

impl OffsetCommitResponse {
    /// A response with a top-level error.
    pub fn refused(error: ErrorCode, error_message: Option<String>) -> Self {
        Self {
            error,
            error_message,
            topics: Vec::new(),
            hint: None,
        }
    }
}
