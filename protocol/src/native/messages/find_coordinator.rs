//! FindCoordinator: finds the broker and shard that coordinate a group.

use crate::native::table::fields;
use crate::{BrokerId, ErrorCode, ShardId};

fields! {
    /// Asks for the coordinators of groups, which need not exist.
    #[derive(Default)]
    pub struct FindCoordinatorRequest: FindCoordinatorRequestArgs {
        /// The groups.
        pub groups: Vec<String>,
    }

    /// The coordinators, in request order.
    pub struct FindCoordinatorResponse: FindCoordinatorResponseArgs {
        /// One per group.
        pub coordinators: Vec<Coordinator>,
    }

    /// The coordinator of one group.
    pub struct Coordinator: CoordinatorArgs {
        /// The group.
        pub group: String,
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
