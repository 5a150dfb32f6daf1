use std::time::Duration;

use bytes::Bytes;
use corelog_types::{GroupId, MemberId};

/// One write to `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GroupRecord {
    pub group_id: GroupId,
    /// `None`: a tombstone, the group is gone.
    pub metadata: Option<GroupMetadata>,
}

/// Kafka's `GroupMetadataValue`: a group that is stable, or empty.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GroupMetadata {
    /// `None` if no member ever joined; Kafka writes an empty string.
    pub protocol_type: Option<String>,
    pub generation: i32,
    pub protocol: Option<String>,
    pub leader: Option<MemberId>,
    /// When the group entered this state, in Unix milliseconds. `None` in records older than Kafka
    /// 2.1.
    pub state_timestamp: Option<i64>,
    pub members: Vec<MemberMetadata>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MemberMetadata {
    pub member_id: MemberId,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout: Duration,
    pub session_timeout: Duration,
    /// The member's metadata for the selected protocol only.
    pub subscription: Bytes,
    pub assignment: Bytes,
}
