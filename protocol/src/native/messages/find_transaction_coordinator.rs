//! FindTransactionCoordinator: which shard of which broker looks after a transactional id.

use crate::native::table::fields;
use crate::{BrokerId, ErrorCode, ShardId};

fields! {
    /// Asks for the coordinators of transactional ids, which need not exist.
    #[derive(Default)]
    pub struct FindTransactionCoordinatorRequest: FindTransactionCoordinatorRequestArgs {
        /// The ids.
        pub transactional_ids: Vec<String>,
    }

    /// The coordinators, in the request's order.
    pub struct FindTransactionCoordinatorResponse: FindTransactionCoordinatorResponseArgs {
        /// One per id.
        pub coordinators: Vec<TransactionCoordinator>,
    }

    /// Who looks after one transactional id.
    pub struct TransactionCoordinator: TransactionCoordinatorArgs {
        /// The id.
        pub transactional_id: String,
        /// Why there is nobody.
        pub error: ErrorCode,
        /// The particulars, for a person.
        pub error_message: Option<String>,
        /// The broker.
        pub broker: BrokerId,
        /// The shard there.
        pub shard: ShardId,
    }
}
