//! CreatePartitions: more partitions for topics that exist.

use super::alter_topic_configs::AlteredTopic;
use crate::native::table::fields;

fields! {
    /// Adds partitions to topics. The response comes when every shard of the cluster knows them.
    #[derive(Default)]
    pub struct CreatePartitionsRequest: CreatePartitionsRequestArgs {
        /// How long the broker may take, in milliseconds.
        pub timeout_ms: u32,
        /// True to check the request and create nothing.
        pub validate_only: bool,
        /// The topics.
        pub topics: Vec<MorePartitions>,
    }

    /// A topic to add partitions to.
    #[derive(Default)]
    pub struct MorePartitions: MorePartitionsArgs {
        /// Its name.
        pub name: String,
        /// The new total partition count. Not validated by the codec.
        pub count: i32,
    }

    /// The result for each topic, in request order.
    pub struct CreatePartitionsResponse: CreatePartitionsResponseArgs {
        /// The topics.
        pub topics: Vec<AlteredTopic>,
    }
}
