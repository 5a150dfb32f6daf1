//! EndTransaction: commits or aborts, and raises the producer's epoch (KIP-890).

use crate::native::table::fields;
use crate::{ErrorCode, ProducerEpoch, ProducerId, RouteHint, TransactionOutcome};

fields! {
    /// Ends the transaction of this epoch. A retry gets the same response.
    pub struct EndTransactionRequest: EndTransactionRequestArgs {
        /// The transactional id.
        pub transactional_id: String,
        /// The producer.
        pub producer_id: ProducerId,
        /// The epoch under which it wrote.
        pub producer_epoch: ProducerEpoch,
        /// Commit or abort.
        pub outcome: TransactionOutcome,
    }

    /// On success, the outcome is durable.
    pub struct EndTransactionResponse: EndTransactionResponseArgs {
        /// Why the transaction did not end as asked.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The producer id of the next transaction: another one when the epochs are used up.
        pub producer_id: ProducerId,
        /// The epoch of the next transaction.
        pub producer_epoch: ProducerEpoch,
        /// Where the next request should go.
        pub hint: Option<RouteHint>,
    }
}

impl EndTransactionResponse {
    /// A response with a top-level error.
    pub fn refused(error: ErrorCode, error_message: Option<String>) -> Self {
        Self {
            error,
            error_message,
            producer_id: ProducerId::ZERO,
            producer_epoch: ProducerEpoch::ZERO,
            hint: None,
        }
    }
}
