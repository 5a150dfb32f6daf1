//! Classic protocol requests, with wire sentinels converted to `Option`.

use std::time::Duration;

use bytes::Bytes;
use corelog_runtime::Instant;
use corelog_types::MemberId;

/// Identifies a request until its response is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// The current time: monotonic for deadlines, wall clock for records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestContext {
    pub now: Instant,
    pub unix_millis: i64,
}

/// An assignor that a member supports, and the member's metadata for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocol {
    pub name: String,
    /// A subscription, when the group's type is `consumer`.
    pub metadata: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    /// `None` on the first join.
    pub member_id: Option<MemberId>,
    /// `group.instance.id`: a static member (KIP-345).
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout: Duration,
    /// How long the member may take to rejoin. Version 0 uses the session timeout.
    pub rebalance_timeout: Duration,
    pub protocol_type: String,
    /// In order of preference.
    pub protocols: Vec<Protocol>,
    /// The client handles MEMBER_ID_REQUIRED (KIP-394, version 4 and later).
    pub requires_known_member_id: bool,
    /// The client handles `skip_assignment` (version 9 and later).
    pub supports_skip_assignment: bool,
    /// Only logged.
    pub reason: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncRequest {
    pub member_id: MemberId,
    pub instance_id: Option<String>,
    pub generation: i32,
    /// This and `protocol` are absent before version 5.
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    /// Empty unless the sender is the leader.
    pub assignments: Vec<Assignment>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    pub member_id: MemberId,
    pub assignment: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatRequest {
    pub member_id: MemberId,
    pub instance_id: Option<String>,
    pub generation: i32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaveRequest {
    pub members: Vec<LeavingMember>,
}

/// A member in LeaveGroup. An admin client may identify a static member by instance id alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeavingMember {
    pub member_id: Option<MemberId>,
    pub instance_id: Option<String>,
    /// Only logged.
    pub reason: Option<String>,
}
