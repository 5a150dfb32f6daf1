//! DescribeGroups: state, members and assignment of groups.

use super::group_parts::{GroupKind, GroupState, TopicPartitions};
use crate::ErrorCode;
use crate::native::table::fields;

fields! {
    /// Describes groups.
    #[derive(Default)]
    pub struct DescribeGroupsRequest: DescribeGroupsRequestArgs {
        /// The groups.
        pub groups: Vec<String>,
    }

    /// The groups asked for, in request order.
    pub struct DescribeGroupsResponse: DescribeGroupsResponseArgs {
        /// The groups.
        pub groups: Vec<GroupDescription>,
    }

    /// The description of one group.
    pub struct GroupDescription: GroupDescriptionArgs {
        /// Its name.
        pub group: String,
        /// The error code.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// Which protocol its members speak.
        pub kind: GroupKind,
        /// The group's state.
        pub state: GroupState,
        /// Its epoch; a classic group's generation.
        pub epoch: i32,
        /// The epoch for which the members' targets were computed; a classic group's generation.
        pub assignment_epoch: i32,
        /// The assignor. For a classic group, the selected protocol, or empty if there is none.
        pub assignor: String,
        /// Its members.
        pub members: Vec<GroupMember>,
    }

    /// One member of a group.
    #[derive(Default)]
    pub struct GroupMember: GroupMemberArgs {
        /// Its id.
        pub member_id: String,
        /// `group.instance.id`, for a static member.
        pub instance_id: Option<String>,
        /// The member's `client.rack`.
        pub rack_id: Option<String>,
        /// The member's `client.id`.
        pub client_id: String,
        /// The address of its connection.
        pub client_host: String,
        /// Its epoch; a classic group's generation.
        pub epoch: i32,
        /// The topics that it subscribes to.
        pub topic_names: Vec<String>,
        /// A regular expression over the names of further topics.
        pub topic_pattern: Option<String>,
        /// The current assignment, including the partitions that it has yet to revoke.
        pub assigned: Vec<TopicPartitions>,
        /// The target assignment.
        pub target: Vec<TopicPartitions>,
    }
}

impl GroupDescription {
    /// An error result for one group.
    pub fn refused(group: String, error: ErrorCode, error_message: Option<String>) -> Self {
        Self {
            group,
            error,
            error_message,
            kind: GroupKind::default(),
            state: GroupState::default(),
            epoch: 0,
            assignment_epoch: 0,
            assignor: String::new(),
            members: Vec::new(),
        }
    }
}
