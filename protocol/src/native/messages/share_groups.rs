//! ShareGroups: lists, describes and resets share groups, which the other APIs of groups omit.

use super::{ConfigChange, ConfigDescription, GroupMember, GroupState};
use crate::native::table::{choices, fields};
use crate::{ErrorCode, Offset, PartitionIndex, TopicId};

choices! {
    /// What a [`ShareGroupsRequest`] does.
    #[derive(Default)]
    #[non_exhaustive]
    pub enum ShareGroupsAction {
        /// Returns the name and state of each share group that the broker coordinates.
        #[default]
        List = list,
        /// Returns the members, start offsets and lag of the groups.
        Describe = describe,
        /// Sets start offsets of one empty group, which is created if necessary. The group forgets
        /// all deliveries and acknowledgements in those partitions.
        ResetOffsets = reset_offsets,
        /// Deletes the start offsets of topics from one empty group.
        DeleteOffsets = delete_offsets,
        /// Returns the settings of one group, which may be of any kind and need not exist.
        DescribeConfigs = describe_configs,
        /// Changes the settings of one group, which may be of any kind and need not exist.
        AlterConfigs = alter_configs,
    }
}

fields! {
    /// Acts on share groups that the broker coordinates, on whichever shard. Any broker serves settings.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct ShareGroupsRequest: ShareGroupsRequestArgs {
        /// What to do.
        pub action: ShareGroupsAction,
        /// The groups. A listing ignores them.
        pub groups: Vec<String>,
        /// The offsets of [`ShareGroupsAction::ResetOffsets`].
        pub start_offsets: Vec<ShareStartOffset>,
        /// The topics of [`ShareGroupsAction::DeleteOffsets`].
        pub topics: Vec<String>,
        /// The changes of [`ShareGroupsAction::AlterConfigs`].
        pub changes: Vec<ConfigChange>,
        /// True to check `changes` and apply none.
        pub validate_only: bool,
    }

    /// A share group's new start offset in one partition.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct ShareStartOffset: ShareStartOffsetArgs {
        /// The topic's name.
        pub topic: String,
        /// The partition.
        pub partition: PartitionIndex,
        /// The first offset to deliver.
        pub offset: Offset,
    }

    /// The result of a [`ShareGroupsRequest`].
    #[non_exhaustive]
    pub struct ShareGroupsResponse: ShareGroupsResponseArgs {
        /// Why the request failed. An unknown or denied topic fails a whole reset or deletion.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The listed groups by name, or the described groups in request order.
        pub groups: Vec<ShareGroupDescription>,
        /// The result of [`ShareGroupsAction::DescribeConfigs`].
        pub configs: Vec<ConfigDescription>,
    }

    /// One share group.
    #[non_exhaustive]
    pub struct ShareGroupDescription: ShareGroupDescriptionArgs {
        /// Its name.
        pub group: String,
        /// Why it is not described.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// Empty or stable.
        pub state: GroupState,
        /// Its epoch.
        pub epoch: i32,
        /// Its members, several of which may have the same partition.
        pub members: Vec<GroupMember>,
        /// The partitions that have a start offset, by topic name and index.
        pub partitions: Vec<SharePartitionDescription>,
    }

    /// A share group's progress in one partition.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct SharePartitionDescription: SharePartitionDescriptionArgs {
        /// The topic's name.
        pub topic: String,
        /// The topic's id.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// No record below this offset will be delivered again.
        pub start_offset: Offset,
        /// How many records the group has yet to finish. `None` if the partition's leader did not
        /// respond.
        pub lag: Option<u64>,
    }
}

impl ShareStartOffset {
    /// Starts the partition at `offset`.
    pub fn new(topic: String, partition: PartitionIndex, offset: Offset) -> Self {
        Self {
            topic,
            partition,
            offset,
        }
    }
}

impl Default for ShareGroupsResponse {
    fn default() -> Self {
        Self {
            error: ErrorCode::None,
            error_message: None,
            groups: Vec::new(),
            configs: Vec::new(),
        }
    }
}

impl ShareGroupDescription {
    /// An empty group without start offsets.
    pub fn new(group: String) -> Self {
        Self {
            group,
            error: ErrorCode::None,
            error_message: None,
            state: GroupState::Empty,
            epoch: 0,
            members: Vec::new(),
            partitions: Vec::new(),
        }
    }
}
