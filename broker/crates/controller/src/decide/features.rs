//! Feature level checks and upgrades.

use corelog_metadata::command::{Outcome, TopicError};
use corelog_metadata::{FeatureLevels, MetadataImage, MetadataRecord, REPLICATION_LEVEL};
use corelog_protocol::{BrokerId, ErrorCode};

use super::Decision;

/// Rejects `what`, naming the remedy, unless the feature level allows replication.
pub(super) fn check_replication(image: &MetadataImage, what: &str) -> Result<(), String> {
    require_level(image, REPLICATION_LEVEL, what)
}

/// Rejects `what`, naming the remedy, unless the cluster has reached `level`.
pub(super) fn require_level(image: &MetadataImage, level: u16, what: &str) -> Result<(), String> {
    match image.feature_level >= level {
        true => Ok(()),
        false => Err(format!(
            "{what} needs feature level {level}, and the cluster is at {}: when all nodes run this \
             version, `corelog cluster upgrade --finalize` raises it",
            image.feature_level
        )),
    }
}

/// Raises the feature level. `members` lists the quorum's members with the levels in their last
/// heartbeats: a dedicated controller has no registration, but must read every record too.
pub(crate) fn finalize(
    image: &MetadataImage,
    level: Option<u16>,
    members: &[(BrokerId, Option<FeatureLevels>)],
) -> Decision {
    let level = level.unwrap_or(FeatureLevels::OWN.highest);
    let checked = check(image, level, members);
    let rises = checked.is_ok() && level > image.feature_level;
    let rejection =
        |summary| TopicError::named("feature level", ErrorCode::InvalidUpdateVersion, summary);
    Decision {
        records: Vec::from_iter(rises.then_some(MetadataRecord::FeatureLevelRaised { level })),
        outcome: Outcome::Finalize(checked.map(|()| level).map_err(rejection)),
    }
}

fn check(
    image: &MetadataImage,
    level: u16,
    members: &[(BrokerId, Option<FeatureLevels>)],
) -> Result<(), String> {
    let (now, highest) = (image.feature_level, FeatureLevels::OWN.highest);
    if level < now {
        return Err(format!(
            "the cluster is at feature level {now} and cannot go back to {level}: its logs have records of the higher level"
        ));
    }
    if level > highest {
        return Err(format!(
            "there is no feature level {level}: the highest that this version knows is {highest}"
        ));
    }
    if level == now {
        return Ok(());
    }
    let registered = image.brokers.values().map(|it| (it.id, Some(it.features)));
    for (node, features) in registered.chain(members.iter().copied()) {
        match features {
            Some(features) if !features.contain(level) => {
                return Err(format!(
                    "node {node} runs a version that knows feature levels up to {}, not {level}: start it with this \
                     version first, or remove it",
                    features.highest
                ));
            }
            None if !image.brokers.contains_key(&node) => {
                return Err(format!(
                    "node {node} has sent no heartbeat, and may not support feature level {level}: start it with this \
                     version first, or remove it"
                ));
            }
            _ => {}
        }
    }
    Ok(())
}
