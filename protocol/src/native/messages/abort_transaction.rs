//! AbortTransaction: an operator ends a transaction that holds a partition's readers back (KIP-664).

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
        /// Of the producer's last marker in the partition, as DescribeProducers tells it.
        pub coordinator_epoch: Option<i32>,
    }

    /// Without an error, the transaction is aborted.
    pub struct AbortTransactionResponse: AbortTransactionResponseArgs {
        /// Why it was not aborted.
        pub error: ErrorCode,
        /// The particulars, for a person.
        pub error_message: Option<String>,
    }
}
