//! DeleteGroups: deletes empty groups and their offsets.

use crate::ErrorCode;
use crate::native::table::fields;

fields! {
    /// Deletes groups without members.
    #[derive(Default)]
    pub struct DeleteGroupsRequest: DeleteGroupsRequestArgs {
        /// The groups.
        pub groups: Vec<String>,
    }

    /// The result for each group, in request order.
    pub struct DeleteGroupsResponse: DeleteGroupsResponseArgs {
        /// The groups.
        pub groups: Vec<DeletedGroup>,
    }

    /// One group that was deleted or not.
    pub struct DeletedGroup: DeletedGroupArgs {
        /// Its name.
        pub group: String,
        /// Why it was not deleted.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
    }
}
