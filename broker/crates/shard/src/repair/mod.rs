//! Finds corrupt or incomplete replicas, and repairs them from the other replicas.

pub(crate) mod backfill;
pub(crate) mod batch_repair;
pub(crate) mod corrupt_copies;
pub(crate) mod quarantine;
pub(crate) mod replica_repair;
pub(crate) mod scrub;
