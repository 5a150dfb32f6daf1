//! Takes a request to the shard or the broker that has its partitions.

pub(crate) mod backpressure;
pub(crate) mod follower_fetch;
pub(crate) mod partition_requests;
pub(crate) mod produce_forwarding;
pub(crate) mod produce_routing;
pub(crate) mod router;
#[cfg(test)]
mod router_tests;
pub(crate) mod split_request;
