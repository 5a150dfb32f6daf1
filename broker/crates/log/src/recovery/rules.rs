//! Recovery options that depend on the cluster.

#[derive(Debug, Clone, Copy)]
pub struct RecoveryRules {
    /// Checkpoints have format 6, which a broker below the feature level cannot read.
    pub keeps_manifests: bool,
    /// Other brokers have replicas of this broker's partitions, or it has none. A lost checkpoint
    /// then makes partitions suspect, to be replicated again, instead of failing startup.
    pub has_replicas: bool,
    /// Each of its partitions has all committed records on two other brokers, so journals need not
    /// be preserved on a disk that is short of space.
    pub is_redundant: bool,
}

impl RecoveryRules {
    /// For a broker on its own, in the newest format.
    pub(crate) const ALONE: RecoveryRules = RecoveryRules {
        keeps_manifests: true,
        has_replicas: false,
        is_redundant: false,
    };
}
