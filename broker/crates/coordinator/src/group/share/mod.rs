//! Share groups (KIP-932), as their coordinator sees them.
//!
//! Members exist only in memory, and join again when the coordinator moves. That is safe because an
//! assignment excludes nobody: the partitions' leaders lock the records ([`crate::share`]). The log
//! holds one record that marks the group, and a committed offset for each share-partition.
//!
//! | file | holds |
//! |---|---|
//! | `command` | commands and responses |
//! | `group` | members, heartbeats and the assignment |
//! | `record` | the record that marks a share group |
//! | `metadata` | a share-partition's offset metadata, and the fencing of its writers |

mod command;
mod error;
mod group;
mod metadata;
mod record;

pub use command::{
    AllShareOffsets, LoadState, LoadedState, NewStartOffset, ShareCommand, ShareGroupDescription,
    ShareGroupState, ShareHeartbeat, ShareHeartbeatReply, ShareMember, ShareOffset, ShareResponse,
    Unstarted, UnstartedPartition, WriteState,
};
pub use error::ShareError;
pub(crate) use group::{MemberLimits, ShareGroup};
pub(crate) use metadata::StateMetadata;
pub use record::ShareGroupRecord;

/// The name of the only assignor, as in Kafka.
pub const ASSIGNOR: &str = "simple";
/// The protocol type under which share groups are listed.
pub(crate) const PROTOCOL_TYPE: &str = "share";
