//! RestoreTopic: creates a tiered topic whose objects are in the object store already.

use std::collections::HashSet;

use corelog_balance::PlacerInputs;
use corelog_config::REMOTE_STORAGE;
use corelog_metadata::command::{Outcome, RestoredTopic, TopicError};
use corelog_metadata::{MetadataImage, MetadataRecord, RemoteRecord};
use corelog_protocol::{ErrorCode, TopicId};

use super::create_topics::create_topics;
use super::remote::known_log_ids;
use super::{ControllerConfig, Decision};

/// These leave room for the elections and the records that follow.
pub(super) const LEADER_EPOCH_MAX: i32 = i32::MAX / 2;
const OFFSET_MAX: i64 = i64::MAX / 2;

pub(super) fn restore_topic(
    rules: &ControllerConfig,
    image: &MetadataImage,
    loads: &PlacerInputs,
    restored: &RestoredTopic,
    validate_only: bool,
    new_id: &mut dyn FnMut() -> TopicId,
) -> Decision {
    let (records, outcome) = match restore(rules, image, loads, restored, validate_only, new_id) {
        Ok((records, id)) => (records, Ok(id)),
        Err(error) => (Vec::new(), Err(error)),
    };
    let outcome = Outcome::RestoreTopic(outcome);
    Decision { records, outcome }
}

fn restore(
    rules: &ControllerConfig,
    image: &MetadataImage,
    loads: &PlacerInputs,
    restored: &RestoredTopic,
    validate_only: bool,
    new_id: &mut dyn FnMut() -> TopicId,
) -> Result<(Vec<MetadataRecord>, TopicId), TopicError> {
    let (name, log_id) = (&restored.topic.name, restored.log_id);
    if let Some(topic) = image.topic(name)
        && image.remote.log_id(topic.id) == Some(log_id)
    {
        return Ok((
            Vec::new(),
            if validate_only {
                TopicId::ZERO
            } else {
                topic.id
            },
        ));
    }
    let mut topic = restored.topic.clone();
    match topic.configs.iter().find(|(key, _)| key == REMOTE_STORAGE) {
        None => topic
            .configs
            .push((REMOTE_STORAGE.to_owned(), "true".to_owned())),
        Some((_, value)) if value.trim().eq_ignore_ascii_case("true") => {}
        Some(_) => {
            let message = format!("a restored topic is tiered: leave `{REMOTE_STORAGE}` out");
            return Err(TopicError::named(name, ErrorCode::InvalidConfig, message));
        }
    }
    let Decision {
        mut records,
        outcome,
    } = create_topics(rules, image, loads, &[topic], validate_only, new_id);
    let Outcome::CreateTopics(mut results) = outcome else {
        unreachable!("the outcome of creating topics");
    };
    let created = results.pop().expect("one result for one topic")?;
    check(image, restored, created.partitions)
        .map_err(|message| TopicError::named(name, ErrorCode::InvalidRequest, message))?;
    if let Some(MetadataRecord::TopicCreated { partitions, .. }) = records.last_mut() {
        for partition in partitions {
            partition.leader_epoch = restored.leader_epoch;
        }
        let topic_id = created.id;
        let ranges = restored.ranges.clone();
        records.push(RemoteRecord::Created { topic_id, log_id }.into());
        records.push(RemoteRecord::Changed { topic_id, ranges }.into());
    }
    Ok((records, created.id))
}

fn check(image: &MetadataImage, restored: &RestoredTopic, partitions: i32) -> Result<(), String> {
    let (log_id, epoch) = (restored.log_id, restored.leader_epoch);
    // The objects of a dropped log are about to be deleted.
    if known_log_ids(image).contains(&log_id) {
        return Err(format!(
            "the cluster has or had a log with the id {log_id} in the object store: copy the \
             objects to a new log id"
        ));
    }
    if epoch.get() > LEADER_EPOCH_MAX {
        return Err(format!(
            "a restored topic's leader epoch must be at most {LEADER_EPOCH_MAX}, not {epoch}"
        ));
    }
    let mut listed = HashSet::new();
    for (index, range) in &restored.ranges {
        if index.get() >= partitions || !listed.insert(index) {
            return Err(format!(
                "partition {index} is listed twice, or is not among the topic's {partitions}"
            ));
        }
        if range.start > range.end || range.end.get() > OFFSET_MAX {
            return Err(format!(
                "partition {index} has an invalid offset range, {} to {}",
                range.start, range.end
            ));
        }
        if let Some(last) = range.last_epoch.filter(|last| *last >= epoch) {
            return Err(format!(
                "the leader epoch ({epoch}) must be above the last one of partition {index} ({last})"
            ));
        }
    }
    Ok(())
}
