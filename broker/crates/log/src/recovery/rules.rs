//! What the cluster around a broker changes about its start.

#[derive(Debug, Clone, Copy)]
pub struct RecoveryRules {
    /// Checkpoints have format 6, which a broker below the feature level cannot read.
    pub keeps_manifests: bool,
    /// Other brokers hold copies of partitions of this one, or it has none. A checkpoint that is lost then makes
    /// partitions suspect, so that they are copied anew; otherwise it refuses the start.
    pub has_replicas: bool,
}

impl RecoveryRules {
    /// For a broker on its own, in the newest format.
    pub(crate) const ALONE: RecoveryRules = RecoveryRules {
        keeps_manifests: true,
        has_replicas: false,
    };
}
