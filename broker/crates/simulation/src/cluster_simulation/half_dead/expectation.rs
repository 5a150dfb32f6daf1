//! What a cluster owes its clients and its operator while a fault lasts.

use std::time::Duration;

use super::super::cluster::Cluster;
use super::super::plan::Node;

/// A session timeout and `replica.lag.time.max.ms`, after which any fault has had its effect.
pub(super) const REACTION_TIME: Duration = Duration::from_secs(8);

/// Times count from the start of the fault.
#[derive(Debug)]
pub(super) struct Expectation {
    /// Majorities of sound nodes that all reach each other. For one of them, health must blame no
    /// member, and every partition with two replicas in it must be served.
    pub(super) majorities: Vec<Vec<Node>>,
    /// The nodes that health must blame.
    pub(super) culprits: Vec<Node>,
    /// The nodes that must at no time be blamed or leave an ISR.
    pub(super) unaffected: Vec<Node>,
    /// Every replica must be in sync, and the quarantine empty.
    pub(super) ends_repairs: bool,
    /// A partition is served if no produce takes longer.
    pub(super) latency_max: Duration,
    /// All must hold for this long, beginning by the `deadline`, and ending after `length_min`.
    pub(super) window: Duration,
    pub(super) deadline: Duration,
    pub(super) length_min: Duration,
}

impl Expectation {
    /// The `culprits` are blamed, and the other nodes go on without them.
    pub(super) fn blames(cluster: &Cluster, culprits: &[Node]) -> Self {
        let others = Vec::from_iter(cluster.nodes().filter(|it| !culprits.contains(it)));
        Self {
            majorities: vec![others.clone()],
            culprits: culprits.to_vec(),
            unaffected: others,
            ends_repairs: false,
            latency_max: Duration::from_secs(1),
            window: Duration::from_secs(2),
            deadline: Duration::from_secs(15),
            length_min: if culprits.is_empty() {
                REACTION_TIME
            } else {
                Duration::ZERO
            },
        }
    }
}
