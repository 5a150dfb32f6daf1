//! Clusters of real broker processes. A cluster is dear, so each test goes through several checks with one.

mod changing_leaders;
mod coordinators;
mod dead_brokers;
mod forming;
mod lost_quorum;
mod members;
mod processes;
mod recovery;
mod replicas;
mod users;

pub(crate) use processes::Cluster;
