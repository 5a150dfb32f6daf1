//! Cluster features (KIP-584). Tools infer the Kafka version from them, and treat a broker without
//! features as very old. Only `corelog.version`, the cluster's feature level, can be upgraded.

use std::ops::RangeInclusive;

use corelog_metadata::{FeatureLevels, MetadataImage};
use corelog_protocol::kafka::messages::api_versions::{FinalizedFeatureKey, SupportedFeatureKey};

pub const FEATURE_LEVEL: &str = "corelog.version";

pub struct Feature {
    pub name: &'static str,
    pub(super) versions: RangeInclusive<i16>,
    pub effective: i16,
}

/// Corelog's feature level, and the features of Kafka 4.4.
pub fn of(image: &MetadataImage) -> [Feature; 6] {
    let feature = |name, versions, effective| Feature {
        name,
        versions,
        effective,
    };
    let version = |level: u16| i16::try_from(level).unwrap_or(i16::MAX);
    let levels = version(FeatureLevels::OWN.lowest)..=version(FeatureLevels::OWN.highest);
    [
        feature(FEATURE_LEVEL, levels, version(image.feature_level)),
        feature(
            "eligible.leader.replicas.version",
            0..=1,
            image.supports_replication().into(),
        ),
        feature("group.version", 0..=1, 1),
        feature("metadata.version", 7..=33, 33),
        feature(
            "share.version",
            0..=2,
            if image.supports_share_groups() { 2 } else { 0 },
        ),
        // Producers use the KIP-890 protocol only if this is advertised.
        feature("transaction.version", 0..=2, 2),
    ]
}

impl Feature {
    pub(super) fn supported(&self) -> SupportedFeatureKey<'static> {
        SupportedFeatureKey {
            name: self.name,
            min_version: *self.versions.start(),
            max_version: *self.versions.end(),
        }
    }

    /// A feature at level 0 is omitted.
    pub(super) fn finalized(&self) -> Option<FinalizedFeatureKey<'static>> {
        (self.effective > 0).then_some(FinalizedFeatureKey {
            name: self.name,
            max_version_level: self.effective,
            min_version_level: self.effective,
        })
    }
}
