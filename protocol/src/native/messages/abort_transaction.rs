//! AbortTransaction: lets an operator abort a hanging transaction (KIP-664).

use crate::native::table::fields;
use crate::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicId};

fields! {
    /// Aborts the transaction that a producer has open in a partition. If a coordinator knows it,
    /// it is aborted in all its partitions.
    #[derive(Copy)]
    pub struct AbortTransactionRequest: AbortTransactionRequestArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// The producer.
        pub producer_id: ProducerId,
        /// The epoch of the open transaction.
        pub producer_epoch: ProducerEpoch,
        /// The coordinator epoch of the producer's last marker, from DescribeProducers.
        pub coordinator_epoch: Option<i32>,
    }

    /// On success, the transaction is aborted.
    pub struct AbortTransactionResponse: AbortTransactionResponseArgs {
        /// Why it was not aborted.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
    }
}
