//! ShareGroupHeartbeat and ShareFetch: the requests of a share group's members (KIP-932).

use bytes::Bytes;

use super::group_parts::TopicPartitions;
use super::parts::split_payload;
use crate::native::DecodeError;
use crate::native::table::{choices, fields};
use crate::{ErrorCode, Offset, PartitionIndex, RouteHint, TopicId};

choices! {
    /// What a member does with records that it holds. The numbers are Kafka's.
    #[derive(Default)]
    #[non_exhaustive]
    pub enum AcknowledgeType {
        /// The offsets have no records.
        #[default]
        Gap = gap,
        /// The records are processed.
        Accept = accept,
        /// The records are delivered again, up to `share.delivery.count.limit`.
        Release = release,
        /// The records are given up.
        Reject = reject,
        /// The member keeps the records, and their locks start anew.
        Renew = renew,
    }
}

fields! {
    /// A member's heartbeat. `None` means that a field is unchanged.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct ShareGroupHeartbeatRequest: ShareGroupHeartbeatRequestArgs {
        /// The group.
        pub group: String,
        /// A random id that the client generates.
        pub member_id: String,
        /// The epoch of the last response, [`JOIN_EPOCH`](Self::JOIN_EPOCH) or
        /// [`LEAVE_EPOCH`](Self::LEAVE_EPOCH).
        pub member_epoch: i32,
        /// The member's `client.rack`.
        pub rack_id: Option<String>,
        /// The topics subscribed to. Joining requires them.
        pub topic_names: Option<Vec<String>>,
    }

    /// The member's epoch and assignment.
    #[non_exhaustive]
    pub struct ShareGroupHeartbeatResponse: ShareGroupHeartbeatResponseArgs {
        /// Why the heartbeat was rejected.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The epoch to send in the next heartbeat.
        pub member_epoch: i32,
        /// When the next heartbeat is due.
        pub heartbeat_interval_ms: u32,
        /// The partitions to fetch from; `None` if unchanged.
        pub assignment: Option<Vec<TopicPartitions>>,
        /// Where the next request should go.
        pub hint: Option<RouteHint>,
    }

    /// Applies acknowledgements, waits until they are durable, and then acquires records.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct ShareFetchRequest: ShareFetchRequestArgs {
        /// The group.
        pub group: String,
        /// The member, which has one session with each shard.
        pub member_id: String,
        /// The last request's epoch plus 1, [`OPENING_EPOCH`](Self::OPENING_EPOCH) or
        /// [`CLOSING_EPOCH`](Self::CLOSING_EPOCH).
        pub session_epoch: i32,
        /// How long the broker may wait for a record, in milliseconds.
        pub max_wait_ms: u32,
        /// The maximum bytes of payload; the first batch comes whole, whatever its size.
        pub max_bytes: u32,
        /// How many records to acquire at most. With 0, the request only acknowledges.
        pub max_records: u32,
        /// All partitions that the session fetches from. Records of other partitions stay locked.
        pub partitions: Vec<TopicPartitions>,
        /// They ascend in each partition, and succeed or fail together there.
        pub acknowledgements: Vec<ShareAcknowledgement>,
    }

    /// The same acknowledgement for consecutive offsets.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct ShareAcknowledgement: ShareAcknowledgementArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// The first offset.
        pub first_offset: Offset,
        /// The last offset.
        pub last_offset: Offset,
        /// What happens to the records.
        pub acknowledge_type: AcknowledgeType,
    }

    /// The payload is the batches of the partitions, in the order of the list.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct ShareFetchResponse: ShareFetchResponseArgs {
        /// How long a lock lasts, in milliseconds.
        pub lock_duration_ms: u32,
        /// The partitions that had acknowledgements, have failed or have records.
        pub partitions: Vec<ShareFetchPartition>,
    }

    /// One partition's results.
    #[non_exhaustive]
    pub struct ShareFetchPartition: ShareFetchPartitionArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// Why nothing was acquired.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// Why the partition's acknowledgements failed.
        pub acknowledge_error: ErrorCode,
        /// A human-readable error message.
        pub acknowledge_error_message: Option<String>,
        /// The offsets that the member now holds, ascending. The batches may have other records too.
        pub acquired: Vec<AcquiredRecords>,
        /// Bytes of the payload.
        pub length: u32,
    }

    /// Consecutive offsets that are locked for the member.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct AcquiredRecords: AcquiredRecordsArgs {
        /// The first offset.
        pub first_offset: Offset,
        /// The last offset.
        pub last_offset: Offset,
        /// How often the records were delivered, including this time.
        pub delivery_count: i16,
    }
}

impl AcknowledgeType {
    /// The type's number in both protocols.
    pub const fn id(self) -> i8 {
        match self {
            Self::Gap => 0,
            Self::Accept => 1,
            Self::Release => 2,
            Self::Reject => 3,
            Self::Renew => 4,
        }
    }
}

impl ShareGroupHeartbeatRequest {
    /// The member joins.
    pub const JOIN_EPOCH: i32 = 0;
    /// The member leaves.
    pub const LEAVE_EPOCH: i32 = -1;
}

impl Default for ShareGroupHeartbeatResponse {
    fn default() -> Self {
        Self {
            error: ErrorCode::None,
            error_message: None,
            member_epoch: 0,
            heartbeat_interval_ms: 0,
            assignment: None,
            hint: None,
        }
    }
}

impl ShareFetchRequest {
    /// Opens a session. The locks of the member's earlier session with this shard end.
    pub const OPENING_EPOCH: i32 = 0;
    /// Closes the session after the acknowledgements, and releases its other records.
    pub const CLOSING_EPOCH: i32 = -1;
}

impl ShareFetchResponse {
    /// The partitions, each with its part of the payload, shared and not copied.
    ///
    /// # Errors
    /// [`DecodeError::PayloadLength`] when the lengths do not add up to the payload's.
    pub fn split_payload(
        &self,
        payload: &Bytes,
    ) -> Result<impl ExactSizeIterator<Item = (&ShareFetchPartition, Bytes)>, DecodeError> {
        let lengths = self.partitions.iter().map(|it| u64::from(it.length));
        let partitions = self.partitions.iter();
        split_payload(payload.clone(), lengths.sum(), partitions, |it| it.length)
    }
}

impl ShareFetchPartition {
    /// A result without records or errors.
    pub fn new(topic_id: TopicId, partition: PartitionIndex) -> Self {
        Self {
            topic_id,
            partition,
            error: ErrorCode::None,
            error_message: None,
            acknowledge_error: ErrorCode::None,
            acknowledge_error_message: None,
            acquired: Vec::new(),
            length: 0,
        }
    }
}
