//! UpdateFeatures (KIP-584): all updates or none, as in Kafka 4.

use corelog_listener::kafka::features::{self, FEATURE_LEVEL, Feature};
use corelog_listener::kafka::{RequestContext, Response};
use corelog_listener::{Access, CloseReason};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::update_features::{FeatureUpdate, UpdatableFeatureResult};
use corelog_protocol::kafka::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use corelog_types::ApiError;

use crate::errors::{command_error, item_error};
use crate::operations::cluster::ClusterAdmin;

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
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
    let admin = ClusterAdmin::new(access)?;
    let features = features::of(&access.router().image());
    let mut level = None;
    for update in &request.feature_updates {
        let raised = raised_level(&features, update);
        level =
            level.max(raised.map_err(|why| ApiError::new(ErrorCode::InvalidUpdateVersion, why))?);
    }
    if let Some(level) = level {
        let finalized = admin.finalize(level, request.validate_only).await;
        finalized.map_err(command_error)?.map_err(item_error)?;
    }
    Ok(())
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
