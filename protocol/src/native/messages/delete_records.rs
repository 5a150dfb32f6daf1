//! DeleteRecords: advances log start offsets.

use flatbuffers::FlatBufferBuilder;

use crate::native::DecodeError;
use crate::native::message::non_negative;
use crate::native::table::{FieldPath, fields};
use crate::{DeleteUntil, ErrorCode, LeaderEpoch, Offset, PartitionIndex, RouteHint, TopicId};

fields! {
    /// Deletes the oldest records of partitions.
    pub struct DeleteRecordsRequest: DeleteRecordsRequestArgs {
        /// How long to wait for the deletion to be durable.
        pub timeout_ms: u32,
        /// Where to delete.
        pub partitions: Vec<DeleteRecordsPartition>,
    }

    /// One partition to delete from.
    #[derive(Copy)]
    pub struct DeleteRecordsPartition: DeleteRecordsPartitionArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// The leader epoch that the client knows.
        pub leader_epoch: Option<LeaderEpoch>,
        /// Which records to delete.
        pub until: DeleteUntil as DeleteUntil(before),
    }

    /// The result for each deletion, in request order.
    pub struct DeleteRecordsResponse: DeleteRecordsResponseArgs {
        /// The partitions.
        pub partitions: Vec<DeleteRecordsPartitionResponse>,
    }

    /// The result for one partition.
    pub struct DeleteRecordsPartitionResponse: DeleteRecordsPartitionResponseArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// Why nothing was deleted.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The new log start offset; `None` if the partition is unavailable.
        pub log_start_offset: Option<Offset>,
        /// The leader's epoch.
        pub leader_epoch: LeaderEpoch,
        /// Where the next request should go.
        pub hint: Option<RouteHint>,
    }
}

impl DeleteRecordsPartitionResponse {
    /// An error result for one partition.
    pub fn refused(
        topic_id: TopicId,
        partition: PartitionIndex,
        error: ErrorCode,
        error_message: Option<String>,
    ) -> Self {
        Self {
            topic_id,
            partition,
            error,
            error_message,
            log_start_offset: None,
            leader_epoch: LeaderEpoch::ZERO,
            hint: None,
        }
    }
}

impl DeleteUntil {
    fn write(&self, _: &mut FlatBufferBuilder<'_>) -> Option<i64> {
        match self {
            Self::HighWatermark => None,
            Self::Offset(offset) => Some(offset.get()),
        }
    }

    fn read(before: Option<i64>, place: &'static FieldPath) -> Result<Self, DecodeError> {
        match before {
            None => Ok(Self::HighWatermark),
            Some(offset) => non_negative(place.field, offset).map(Self::Offset),
        }
    }
}
