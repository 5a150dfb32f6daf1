//! OffsetFetch: fetches a group's committed offsets.

use super::group_parts::{MemberEpoch, TopicPartitions};
use crate::native::table::{OmitEmptyString, fields};
use crate::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, RouteHint, TopicId};

fields! {
    /// Asks for a group's committed offsets.
    #[derive(Default)]
    pub struct OffsetFetchRequest: OffsetFetchRequestArgs {
        /// The group.
        pub group: String,
        /// The requesting member. `None` skips the membership check.
        pub member: Option<MemberEpoch> as MemberEpoch(member_id, member_epoch),
        /// The partitions; `None` means all that have an offset.
        pub topics: Option<Vec<TopicPartitions>>,
    }

    /// The offsets: in request order, or all that there are.
    pub struct OffsetFetchResponse: OffsetFetchResponseArgs {
        /// Why nothing was looked up; `topics` is empty then.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The topics.
        pub topics: Vec<OffsetFetchTopicResponse>,
        /// Where the next request should go.
        pub hint: Option<RouteHint>,
    }

    /// The offsets of one topic's partitions.
    pub struct OffsetFetchTopicResponse: OffsetFetchTopicResponseArgs {
        /// The topic id; zero if the topic was deleted but its offsets remain.
        pub topic_id: TopicId,
        /// Its name; empty if the id is unknown.
        pub name: String,
        /// The partitions.
        pub partitions: Vec<OffsetFetchPartitionResponse>,
    }

    /// One partition's offset.
    pub struct OffsetFetchPartitionResponse: OffsetFetchPartitionResponseArgs {
        /// The partition.
        pub partition: PartitionIndex,
        /// Why it was not looked up.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The committed offset, if any.
        pub offset: Option<Offset>,
        /// The leader epoch of the last record processed.
        pub leader_epoch: Option<LeaderEpoch>,
        /// The metadata committed with the offset.
        pub metadata: String as OmitEmptyString(metadata),
    }
}

impl OffsetFetchResponse {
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
