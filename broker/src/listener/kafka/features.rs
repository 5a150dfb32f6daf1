//! Features of the cluster as a whole (KIP-584). Tools read from them which Kafka they talk to, and take a broker
//! without any for a very old one.

use std::ops::RangeInclusive;

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::api_versions::{FinalizedFeatureKey, SupportedFeatureKey};
use corelog_protocol::kafka::messages::update_features::UpdatableFeatureResult;
use corelog_protocol::kafka::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::call::{Answer, Call};
use crate::listener::close::Close;

/// The first version of UpdateFeatures that has one outcome for all. Kafka has one in the others too where nothing was
/// changed.
const FIRST_WITHOUT_RESULTS: i16 = 2;

pub(super) struct Feature {
    name: &'static str,
    pub(super) versions: RangeInclusive<i16>,
}

/// As Kafka 4.4 has them; the highest version of each is in force.
pub(super) const FEATURES: [Feature; 3] = [
    Feature {
        name: "group.version",
        versions: 0..=1,
    },
    Feature {
        name: "metadata.version",
        versions: 7..=33,
    },
    // Without it no producer speaks the protocol of KIP-890.
    Feature {
        name: "transaction.version",
        versions: 0..=2,
    },
];

impl Feature {
    pub(super) fn supported(&self) -> SupportedFeatureKey<'_> {
        SupportedFeatureKey {
            name: self.name,
            min_version: *self.versions.start(),
            max_version: *self.versions.end(),
        }
    }

    pub(super) fn finalized(&self) -> FinalizedFeatureKey<'_> {
        FinalizedFeatureKey {
            name: self.name,
            max_version_level: *self.versions.end(),
            min_version_level: *self.versions.end(),
        }
    }
}

/// UpdateFeatures: each feature stays at the version in force.
pub(super) fn update(call: &Call) -> Result<Answer, Close> {
    let request: UpdateFeaturesRequest<'_> = call.decode()?;
    let wanted = request.feature_updates.iter();
    let wanted: Vec<(&str, Option<String>)> = wanted
        .map(|update| {
            (
                update.feature,
                refusal(update.feature, update.max_version_level),
            )
        })
        .collect();
    let code = |is_refused: bool| match is_refused {
        true => call.code(ErrorCode::InvalidUpdateVersion),
        false => call.code(ErrorCode::None),
    };
    let mut response = UpdateFeaturesResponse::default();
    let all_are_refused = wanted.iter().all(|(_, refusal)| refusal.is_some());
    if call.version >= FIRST_WITHOUT_RESULTS || all_are_refused {
        let refused = wanted.iter().find_map(|(_, refusal)| refusal.as_deref());
        response.error_code = code(refused.is_some());
        response.error_message = refused;
    } else {
        let results = wanted
            .iter()
            .map(|(feature, refusal)| UpdatableFeatureResult {
                feature,
                error_code: code(refusal.is_some()),
                error_message: refusal.as_deref(),
            });
        response.results = results.collect();
    }
    Ok(call.reply(&response))
}

/// Why the feature cannot have this version, if it cannot.
fn refusal(name: &str, version: i16) -> Option<String> {
    let Some(feature) = FEATURES.iter().find(|feature| feature.name == name) else {
        return Some(format!("there is no feature {name}"));
    };
    let in_force = *feature.versions.end();
    (version != in_force)
        .then(|| format!("{name} is at version {in_force} and stays there, not {version}"))
}
