//! The names of the internal topics, as in Kafka.

/// Kafka's name for the log of the metadata, which is no topic.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// The topic where groups keep their offsets and members. Only coordinators write to it.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The topic where the state of transactional ids is kept. Only coordinators write to it.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
