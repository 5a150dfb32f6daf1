//! Clusters of real broker processes. A cluster is dear, so each test goes through several checks with one.

mod processes;

pub(crate) use processes::Cluster;
