//! FindTransactionCoordinator: finds the broker and shard that coordinate a transactional id.

use crate::native::table::fields;
use crate::{BrokerId, ErrorCode, ShardId};

fields! {
    /// Asks for the coordinators of transactional ids, which need not exist.
    #[derive(Default)]
    pub struct FindTransactionCoordinatorRequest: FindTransactionCoordinatorRequestArgs {
        /// The ids.
        pub transactional_ids: Vec<String>,
    }

    /// The coordinators, in request order.
    pub struct FindTransactionCoordinatorResponse: FindTransactionCoordinatorResponseArgs {
        /// One per id.
        pub coordinators: Vec<TransactionCoordinator>,
    }

    /// The coordinator of one transactional id.
    pub struct TransactionCoordinator: TransactionCoordinatorArgs {
        /// The id.
        pub transactional_id: String,
        /// The error code.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The broker.
        pub broker: BrokerId,
        /// The shard there.
        pub shard: ShardId,
    }
}
