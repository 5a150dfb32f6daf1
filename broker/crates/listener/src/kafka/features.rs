//! Cluster features (KIP-584). Tools infer the Kafka version from them, and treat a broker without
//! features as very old. Only `corelog.version`, the cluster's feature level, can be upgraded.

use std::ops::RangeInclusive;

use corelog_metadata::command::{Command, Outcome};
use corelog_metadata::{FeatureLevels, MetadataImage};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::api_versions::{FinalizedFeatureKey, SupportedFeatureKey};
use corelog_protocol::kafka::messages::update_features::{FeatureUpdate, UpdatableFeatureResult};
use corelog_protocol::kafka::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use corelog_security::Operation;
use corelog_types::ApiError;

use super::context::{RequestContext, Response};
use crate::access::Access;
use crate::close::CloseReason;
use crate::topics::wrong_outcome;

const FEATURE_LEVEL: &str = "corelog.version";

pub(super) struct Feature {
    name: &'static str,
    pub(super) versions: RangeInclusive<i16>,
    effective: i16,
}

/// Corelog's feature level, and the features of Kafka 4.4.
pub(super) fn of(image: &MetadataImage) -> [Feature; 5] {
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

/// UpdateFeatures: all updates or none, as in Kafka 4.
pub(super) async fn update(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: UpdateFeaturesRequest<'_> = context.decode()?;
    let rejection = execute(context.access(), &request).await.err();
    let done = request
        .feature_updates
        .iter()
        .filter(|_| rejection.is_none());
    let results = done.map(|update| UpdatableFeatureResult {
        feature: update.feature,
        error_code: ErrorCode::None.code(),
        error_message: None,
    });
    Ok(context.reply(&UpdateFeaturesResponse {
        error_code: context.record_error(rejection.as_ref().map_or(ErrorCode::None, |it| it.code)),
        error_message: rejection.as_ref().map(|it| &*it.message),
        results: results.collect(),
        ..Default::default()
    }))
}

async fn execute(access: &Access, request: &UpdateFeaturesRequest<'_>) -> Result<(), ApiError> {
    access.check_cluster(Operation::Alter)?;
    let features = of(&access.router().image());
    let mut level = None;
    for update in &request.feature_updates {
        let raised = raised_level(&features, update);
        level =
            level.max(raised.map_err(|why| ApiError::new(ErrorCode::InvalidUpdateVersion, why))?);
    }
    if level.is_none() {
        return Ok(());
    }
    let command = Command::Finalize {
        level,
        validate_only: request.validate_only,
    };
    match access.send_to_controller(command).await {
        Ok(Outcome::Finalize(result)) => result
            .map(drop)
            .map_err(|it| ApiError::new(it.code, it.message)),
        other => Err(wrong_outcome(other)),
    }
}

/// Validates an update. Returns the requested feature level if it is an upgrade.
fn raised_level(features: &[Feature], update: &FeatureUpdate<'_>) -> Result<Option<u16>, String> {
    let (name, version) = (update.feature, update.max_version_level);
    let Some(Feature { effective, .. }) = features.iter().find(|feature| feature.name == name)
    else {
        return Err(format!("there is no feature {name}"));
    };
    if version == *effective {
        Ok(None)
    } else if name == FEATURE_LEVEL && version > *effective {
        Ok(Some(version.unsigned_abs()))
    } else {
        Err(format!(
            "{name} is at version {effective} and cannot be set to {version}: {FEATURE_LEVEL} can be raised, and \
             the other features follow from it"
        ))
    }
}
