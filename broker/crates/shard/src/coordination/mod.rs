//! A shard's group and transaction coordinators, and their logs.

pub(crate) mod coordinator;
pub(crate) mod coordinator_log;
pub(crate) mod coordinators;
pub(crate) mod group_topics;
pub(crate) mod groups;
pub(crate) mod producer_ids;
pub(crate) mod transactions;
