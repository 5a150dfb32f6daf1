//! InitTransactions: makes a producer the owner of a transactional id (KIP-98, KIP-360).

use super::init_producer_id::Current;
use crate::native::table::fields;
use crate::{ErrorCode, ProducerEpoch, ProducerId, RouteHint};

fields! {
    /// Asks for the producer id and the next epoch of a transactional id. An open transaction of
    /// that id is aborted.
    pub struct InitTransactionsRequest: InitTransactionsRequestArgs {
        /// The id, which the producer keeps over its restarts.
        pub transactional_id: String,
        /// How long a transaction may be open before the coordinator aborts it, in milliseconds.
        pub timeout_ms: u32,
        /// An existing producer's id and epoch; the request fails if it has been fenced. `None` for
        /// a new producer, which fences the previous one.
        pub current: Option<(ProducerId, ProducerEpoch)> as Current(producer_id, producer_epoch),
    }

    /// The id and epoch of the producer's next transaction.
    pub struct InitTransactionsResponse: InitTransactionsResponseArgs {
        /// The error code.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The id.
        pub producer_id: ProducerId,
        /// The epoch; lower ones of this id are fenced.
        pub producer_epoch: ProducerEpoch,
        /// Where the next request should go.
        pub hint: Option<RouteHint>,
    }
}

impl InitTransactionsResponse {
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
