//! What a shard does as the leader of partitions, and for the election of one.

pub(crate) mod isr_changes;
pub(crate) mod leader_transfers;
pub(crate) mod leadership;
pub(crate) mod log_reports;
pub(crate) mod outdated;
