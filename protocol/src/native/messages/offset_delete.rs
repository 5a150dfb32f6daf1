//! OffsetDelete: deletes a group's committed offsets.

use super::group_parts::OffsetPartitionError;
use crate::native::table::fields;
use crate::{ErrorCode, PartitionIndex, RouteHint};

fields! {
    /// Deletes committed offsets of topics that no member of the group subscribes to.
    #[derive(Default)]
    pub struct OffsetDeleteRequest: OffsetDeleteRequestArgs {
        /// The group.
        pub group: String,
        /// The partitions, grouped by topic.
        pub topics: Vec<OffsetDeleteTopic>,
    }

    /// Partitions of one topic.
    pub struct OffsetDeleteTopic: OffsetDeleteTopicArgs {
        /// The topic, which need not exist any more.
        pub name: String,
        /// The partitions.
        pub partitions: Vec<PartitionIndex>,
    }

    /// The result for each offset, in request order.
    pub struct OffsetDeleteResponse: OffsetDeleteResponseArgs {
        /// Why nothing was deleted; `topics` is empty then.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The topics.
        pub topics: Vec<OffsetDeleteTopicResponse>,
        /// Where the next request should go.
        pub hint: Option<RouteHint>,
    }

    /// The result for one topic.
    pub struct OffsetDeleteTopicResponse: OffsetDeleteTopicResponseArgs {
        /// The topic.
        pub name: String,
        /// The partitions.
        pub partitions: Vec<OffsetPartitionError>,
    }
}

impl OffsetDeleteResponse {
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
