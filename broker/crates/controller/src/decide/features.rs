//! The feature level: what it allows, and when it may rise.

use corelog_metadata::command::{Outcome, TopicError};
use corelog_metadata::{FeatureLevels, MetadataImage, MetadataRecord, REPLICATION_LEVEL};
use corelog_protocol::{BrokerId, ErrorCode};

use super::Decision;

/// Refuses `what` with its remedy, unless partitions may have several replicas.
pub(super) fn check_replication(image: &MetadataImage, what: &str) -> Result<(), String> {
    match image.replicates() {
        true => Ok(()),
        false => Err(format!(
            "{what} needs feature level {REPLICATION_LEVEL}, and the cluster is at {}: when all nodes run this \
             version, `corelog cluster upgrade --finalize` raises it",
            image.feature_level
        )),
    }
}

/// `members` are those of the quorum, with the levels that each has last named in a heartbeat: a dedicated
/// controller reads every record too, and has no registration.
pub(crate) fn finalize(
    image: &MetadataImage,
    level: Option<u16>,
    members: &[(BrokerId, Option<FeatureLevels>)],
) -> Decision {
    let level = level.unwrap_or(FeatureLevels::OWN.highest);
    let checked = check(image, level, members);
    let rises = checked.is_ok() && level > image.feature_level;
    let refusal =
        |words| TopicError::named("feature level", ErrorCode::InvalidUpdateVersion, words);
    Decision {
        records: Vec::from_iter(rises.then_some(MetadataRecord::FeatureLevelRaised { level })),
        outcome: Outcome::Finalize(checked.map(|()| level).map_err(refusal)),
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
            "the cluster is at feature level {now} and cannot go back to {level}: its logs hold what that lacks"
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
                    "node {node} has not been heard, and may not know feature level {level}: start it with this \
                     version first, or remove it"
                ));
            }
            _ => {}
        }
    }
    Ok(())
}
