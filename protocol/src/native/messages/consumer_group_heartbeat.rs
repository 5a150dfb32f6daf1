//! ConsumerGroupHeartbeat: joining, staying in and leaving a group (KIP-848).

use super::group_parts::TopicPartitions;
use crate::native::table::fields;
use crate::{ErrorCode, RouteHint};

fields! {
    /// A group member's heartbeat. `None` means that a field is unchanged.
    #[derive(Default)]
    pub struct ConsumerGroupHeartbeatRequest: ConsumerGroupHeartbeatRequestArgs {
        /// The group.
        pub group: String,
        /// A random id that the client generates, and keeps for its lifetime.
        pub member_id: String,
        /// The epoch that the last heartbeat response returned;
        /// [`JOIN_EPOCH`](Self::JOIN_EPOCH), [`LEAVE_EPOCH`](Self::LEAVE_EPOCH) and
        /// [`LEAVE_FOR_NOW_EPOCH`](Self::LEAVE_FOR_NOW_EPOCH) have meanings of their own.
        pub member_epoch: i32,
        /// `group.instance.id`, for a static member.
        pub instance_id: Option<String>,
        /// The member's `client.rack`.
        pub rack_id: Option<String>,
        /// The time allowed for revoking partitions.
        pub rebalance_timeout_ms: Option<u32>,
        /// The topics subscribed to.
        pub topic_names: Option<Vec<String>>,
        /// The subscription regex. An empty string clears it.
        pub topic_pattern: Option<String>,
        /// The assignor that the member wants.
        pub assignor: Option<String>,
        /// The partitions that the member has.
        pub owned: Option<Vec<TopicPartitions>>,
        /// The long-poll timeout: how long the coordinator may hold the response while it has no
        /// update. It responds early if the member sends another heartbeat, and may always respond
        /// immediately.
        pub wait_ms: u32,
    }

    /// The member's epoch and assignment.
    pub struct ConsumerGroupHeartbeatResponse: ConsumerGroupHeartbeatResponseArgs {
        /// Why the heartbeat was rejected.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The epoch to send in the next heartbeat.
        pub member_epoch: i32,
        /// When the next heartbeat is due.
        pub heartbeat_interval_ms: u32,
        /// The session timeout.
        pub session_timeout_ms: u32,
        /// The member's new assignment; `None` if unchanged.
        pub assignment: Option<Vec<TopicPartitions>>,
        /// Where the next request should go.
        pub hint: Option<RouteHint>,
    }
}

impl ConsumerGroupHeartbeatRequest {
    /// The member joins.
    pub const JOIN_EPOCH: i32 = 0;
    /// The member leaves.
    pub const LEAVE_EPOCH: i32 = -1;
    /// The static member leaves and will be back: its partitions are kept for it.
    pub const LEAVE_FOR_NOW_EPOCH: i32 = -2;
}

impl ConsumerGroupHeartbeatResponse {
    /// An error response.
    pub fn refused(error: ErrorCode, error_message: Option<String>) -> Self {
        Self {
            error,
            error_message,
            member_epoch: 0,
            heartbeat_interval_ms: 0,
            session_timeout_ms: 0,
            assignment: None,
            hint: None,
        }
    }
}
