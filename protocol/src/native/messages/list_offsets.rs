//! ListOffsets: looks up offsets by log position or timestamp.

use flatbuffers::FlatBufferBuilder;

use crate::native::table::{FieldPath, fields};
use crate::native::{DecodeError, tables};
use crate::{
    ErrorCode, IsolationLevel, LeaderEpoch, Offset, OffsetQuery, PartitionIndex, RouteHint,
    Timestamp, TopicId,
};

fields! {
    /// Asks for offsets.
    pub struct ListOffsetsRequest: ListOffsetsRequestArgs {
        /// The isolation level.
        pub isolation: IsolationLevel,
        /// Where to look.
        pub partitions: Vec<ListOffsetsPartition>,
    }

    /// The query for one partition.
    #[derive(Copy)]
    pub struct ListOffsetsPartition: ListOffsetsPartitionArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// The leader epoch that the client knows.
        pub leader_epoch: Option<LeaderEpoch>,
        /// The offset to look up.
        pub query: OffsetQuery as OffsetQuery(place, timestamp),
    }

    /// The offsets found, in request order.
    pub struct ListOffsetsResponse: ListOffsetsResponseArgs {
        /// The partitions.
        pub partitions: Vec<ListOffsetsPartitionResponse>,
    }

    /// The result for one partition.
    pub struct ListOffsetsPartitionResponse: ListOffsetsPartitionResponseArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// The error code.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The offset; `None` if no record is at or after the timestamp.
        pub offset: Option<Offset>,
        /// The record's timestamp, when asked by timestamp.
        pub timestamp: Option<Timestamp>,
        /// The leader's epoch.
        pub leader_epoch: LeaderEpoch,
        /// Where the next request should go.
        pub hint: Option<RouteHint>,
    }
}

impl ListOffsetsPartitionResponse {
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
            offset: None,
            timestamp: None,
            leader_epoch: LeaderEpoch::ZERO,
            hint: None,
        }
    }
}

impl OffsetQuery {
    fn write(&self, _: &mut FlatBufferBuilder<'_>) -> (tables::OffsetPlace, Option<i64>) {
        match self {
            Self::Earliest => (tables::OffsetPlace::earliest, None),
            Self::Latest => (tables::OffsetPlace::latest, None),
            Self::Timestamp(time) => (tables::OffsetPlace::timestamp, Some(time.get())),
        }
    }

    fn read(
        found: (tables::OffsetPlace, Option<i64>),
        place: &'static FieldPath,
    ) -> Result<Self, DecodeError> {
        match found {
            (tables::OffsetPlace::earliest, None) => Ok(Self::Earliest),
            (tables::OffsetPlace::latest, None) => Ok(Self::Latest),
            (tables::OffsetPlace::timestamp, Some(time)) => {
                Ok(Self::Timestamp(Timestamp::new(time)))
            }
            (known, _) if known.variant_name().is_some() => Err(place
                .inconsistent("timestamp must be present when place is timestamp, and only then")),
            (unknown, _) => Err(DecodeError::UnknownValue {
                field: "place",
                value: unknown.0.into(),
            }),
        }
    }
}
