//! DescribeProducers: the producer state of partitions (KIP-664).

use super::group_parts::TopicPartitions;
use crate::native::table::fields;
use crate::{
    ErrorCode, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicId,
};

fields! {
    /// Asks for the producers of partitions.
    #[derive(Default)]
    pub struct DescribeProducersRequest: DescribeProducersRequestArgs {
        /// The partitions.
        pub topics: Vec<TopicPartitions>,
    }

    /// The producers, partition by partition in request order.
    pub struct DescribeProducersResponse: DescribeProducersResponseArgs {
        /// The partitions.
        pub partitions: Vec<PartitionProducers>,
    }

    /// The producers of one partition.
    pub struct PartitionProducers: PartitionProducersArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// Why they are not described.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The producers.
        pub producers: Vec<ProducerDescription>,
    }

    /// One producer's state in a partition.
    #[derive(Copy)]
    pub struct ProducerDescription: ProducerDescriptionArgs {
        /// The producer.
        pub producer_id: ProducerId,
        /// The highest epoch seen of it.
        pub producer_epoch: ProducerEpoch,
        /// The last sequence number; `None` if it has written nothing in this epoch.
        pub last_sequence: Option<Sequence>,
        /// The timestamp of its last batch or marker.
        pub last_timestamp: Option<Timestamp>,
        /// The coordinator epoch of its last marker.
        pub coordinator_epoch: Option<i32>,
        /// The first offset of its open transaction.
        pub open_since: Option<Offset>,
    }
}
