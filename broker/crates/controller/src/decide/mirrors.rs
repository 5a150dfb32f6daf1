//! Creates, grows, promotes and reverses mirrors. Each command can be repeated.

use std::collections::HashSet;

use corelog_balance::PlacerInputs;
use corelog_metadata::command::{
    MirrorReversal, MorePartitions, NewMirror, Outcome, TopicError, TopicSelector,
};
use corelog_metadata::{
    MIRROR_LEVEL, MetadataImage, MetadataRecord, Mirror, MirrorEpochs, MirrorSource,
    REVERSAL_LEVEL, TopicImage, is_internal,
};
use corelog_protocol::{ErrorCode, LeaderEpoch, TopicId};

use super::add_partitions::{Requester, add_partitions};
use super::create_topics::create_topics;
use super::features::require_level;
use super::restore::LEADER_EPOCH_MAX;
use super::{ControllerConfig, Decision, find, random_producer_id_start};
use crate::canary::{Canary, is_planted};

const CLUSTER_ID_BYTES_MAX: usize = 255;

pub(super) fn create(
    rules: &ControllerConfig,
    image: &MetadataImage,
    loads: &PlacerInputs,
    mirrors: &[NewMirror],
    validate_only: bool,
    new_id: &mut dyn FnMut() -> TopicId,
) -> Decision {
    let (mut results, mut topics, mut places) = (Vec::new(), Vec::new(), Vec::new());
    for (place, new) in mirrors.iter().enumerate() {
        let existing = check(image, new);
        if matches!(existing, Ok(None)) {
            topics.push(new.topic.clone());
            places.push(place);
        }
        results.push(existing.map(Option::unwrap_or_default));
    }
    let Decision {
        mut records,
        outcome,
    } = create_topics(rules, image, loads, &topics, validate_only, new_id);
    let Outcome::CreateTopics(created) = outcome else {
        unreachable!("the outcome of creating topics");
    };
    for (place, created) in places.into_iter().zip(created) {
        results[place] = created.map(|it| it.id);
        if let Ok(id) = results[place] {
            let (first, promoted) = (mirrors[place].first_epoch, None);
            let mirror = Mirror {
                source: mirrors[place].source.clone(),
                epochs: MirrorEpochs { first, promoted },
                reversed_ends: Vec::new(),
            };
            records.push(MetadataRecord::MirrorChanged { id, mirror });
        }
    }
    if !records.is_empty() && !is_planted(Canary::MirrorKeepsProducerIds) {
        let start = random_producer_id_start(image, new_id);
        records.extend(start.map(|next| MetadataRecord::ProducerIdsAllocated { next }));
    }
    let valid = mirrors.iter().zip(&mut results).filter(|it| it.1.is_ok());
    let growing = valid.filter_map(|(new, result)| Some((growth(image, new)?, result)));
    let (more, growing): (Vec<_>, Vec<_>) = growing.unzip();
    if !more.is_empty() {
        // The new topics count towards `partitions.max`. A validation has no records that apply.
        let next = image.apply(&records);
        let next = next.as_ref().unwrap_or(image);
        let grown = add_partitions(rules, next, loads, &more, Requester::Copier, false);
        let Outcome::CreatePartitions(outcomes) = grown.outcome else {
            unreachable!("the outcome of adding partitions");
        };
        for (result, outcome) in growing.into_iter().zip(outcomes) {
            *result = outcome.and(result.clone());
        }
        records.extend(grown.records);
    }
    let outcome = Outcome::Mirrors(results);
    Decision { records, outcome }.discard_records_if(validate_only)
}

fn growth(image: &MetadataImage, new: &NewMirror) -> Option<MorePartitions> {
    let (topic, count) = (image.topic(&new.topic.name)?, new.topic.partitions?);
    let grows = topic.mirror_epochs()?.is_read_only() && count > topic.partitions.len() as i32;
    grows.then(|| MorePartitions {
        name: new.topic.name.clone(),
        count,
        assignment: None,
    })
}

/// Returns the mirror's id if it exists already.
fn check(image: &MetadataImage, new: &NewMirror) -> Result<Option<TopicId>, TopicError> {
    let (name, source) = (&new.topic.name, &new.source);
    let reject = |code, message| Err(TopicError::named(name, code, message));
    let invalid = |message| reject(ErrorCode::InvalidRequest, message);
    if let Err(message) = require_level(image, MIRROR_LEVEL, "a mirror") {
        return reject(ErrorCode::UnsupportedVersion, message);
    }
    if is_internal(name) {
        return invalid(format!(
            "topic `{name}` is the cluster's own, and cannot be a mirror"
        ));
    }
    if let Err(message) = check_source(source, new.first_epoch, MirrorEpochs::FIRST_MIN) {
        return invalid(message);
    }
    let Some(topic) = image.topic(name) else {
        return Ok(None);
    };
    let message = match &topic.mirror {
        _ if topic.id == source.topic_id && *image.cluster_id == source.cluster_id => {
            format!("topic `{name}` cannot mirror itself: name another cluster as the source")
        }
        Some(mirror) if mirror.source == *source => return Ok(Some(topic.id)),
        Some(mirror) => format!(
            "topic `{name}` exists as the mirror of topic {} in cluster {}: check the source, or \
             export the topic's records, and only then delete it to copy it anew",
            mirror.source.topic_id, mirror.source.cluster_id
        ),
        None => format!(
            "topic `{name}` exists and is no mirror: leave it out, or delete it if its records are \
             not needed"
        ),
    };
    reject(ErrorCode::TopicAlreadyExists, message)
}

fn check_source(
    source: &MirrorSource,
    first_epoch: LeaderEpoch,
    lowest: LeaderEpoch,
) -> Result<(), String> {
    if !(1..=CLUSTER_ID_BYTES_MAX).contains(&source.cluster_id.len()) {
        return Err(format!(
            "the source's cluster id must have 1 to {CLUSTER_ID_BYTES_MAX} bytes"
        ));
    }
    if first_epoch < lowest || first_epoch.get() > LEADER_EPOCH_MAX {
        return Err(format!(
            "a mirror's first leader epoch must be {lowest} to {LEADER_EPOCH_MAX}, not {first_epoch}"
        ));
    }
    Ok(())
}

pub(super) fn promote(image: &MetadataImage, topics: &[TopicSelector]) -> Decision {
    let (mut records, mut named) = (Vec::new(), HashSet::new());
    let results = topics.iter().map(|selector| {
        let topic = find(image, selector)?;
        records.extend(promotion(topic)?.filter(|_| named.insert(topic.id)));
        Ok(topic.id)
    });
    let outcome = Outcome::Mirrors(results.collect());
    Decision { records, outcome }
}

/// The new epoch separates copied batches from produced ones in every partition.
fn promotion(topic: &TopicImage) -> Result<Option<MetadataRecord>, TopicError> {
    let (id, name) = (topic.id, &topic.name);
    let Some(mut mirror) = topic.mirror.as_deref().cloned() else {
        let message = format!("topic `{name}` is no mirror, and is writable already");
        return Err(TopicError::named(name, ErrorCode::InvalidRequest, message));
    };
    if !mirror.epochs.is_read_only() {
        return Ok(None);
    }
    let epochs = topic.partitions.iter().map(|it| it.leader_epoch);
    let highest = epochs.fold(mirror.epochs.first, Ord::max);
    mirror.epochs.promoted = Some(LeaderEpoch::new(highest.get().saturating_add(1)));
    Ok(Some(MetadataRecord::MirrorChanged { id, mirror }))
}

pub(super) fn reverse(
    image: &MetadataImage,
    topics: &[MirrorReversal],
    new_id: &mut dyn FnMut() -> TopicId,
) -> Decision {
    let (mut records, mut named) = (Vec::new(), HashSet::new());
    let results = topics.iter().map(|step| {
        let topic = find(image, &TopicSelector::Id(step.id))?;
        let reject = |code, message| TopicError::named(&topic.name, code, message);
        require_level(image, REVERSAL_LEVEL, "reversing a mirror")
            .map_err(|it| reject(ErrorCode::UnsupportedVersion, it))?;
        let mirror =
            reversal(image, topic, step).map_err(|it| reject(ErrorCode::InvalidRequest, it))?;
        let (id, mirror) = (topic.id, mirror.filter(|_| named.insert(topic.id)));
        records.extend(mirror.map(|mirror| MetadataRecord::MirrorChanged { id, mirror }));
        Ok(id)
    });
    let outcome = Outcome::Mirrors(results.collect());
    if !records.is_empty() {
        let start = random_producer_id_start(image, new_id);
        records.extend(start.map(|next| MetadataRecord::ProducerIdsAllocated { next }));
    }
    Decision { records, outcome }
}

/// What the topic is after `step`. `None` if it has taken that step.
fn reversal(
    image: &MetadataImage,
    topic: &TopicImage,
    step: &MirrorReversal,
) -> Result<Option<Mirror>, String> {
    let name = &topic.name;
    if topic.internal {
        return Err(format!(
            "topic `{name}` is the cluster's own, and cannot be a mirror"
        ));
    }
    let epochs = topic.partitions.iter().map(|it| it.leader_epoch);
    // The epoch below the first one marks the offsets that are committed from now on.
    let lowest = LeaderEpoch::new(epochs.max().unwrap_or_default().get().saturating_add(2));
    let mirror = |source, first, reversed_ends| Mirror {
        source,
        epochs: MirrorEpochs {
            first,
            promoted: None,
        },
        reversed_ends,
    };
    let read_only = topic.mirror.as_ref().filter(|it| it.epochs.is_read_only());
    match read_only.map(|it| it.source.topic_id) {
        Some(source) if source == step.source.topic_id => return Ok(None),
        Some(source) if source == topic.id => {}
        Some(_) => {
            return Err(format!(
                "topic `{name}` is a read-only mirror of another topic"
            ));
        }
        None if step.source.topic_id == topic.id => {
            let source = MirrorSource {
                cluster_id: image.cluster_id.to_string(),
                topic_id: topic.id,
            };
            return Ok(Some(mirror(source, lowest, Vec::new())));
        }
        None => {
            return Err(format!(
                "topic `{name}` is writable: run `corelog mirror reverse` again"
            ));
        }
    }
    check_source(&step.source, step.first_epoch, lowest)?;
    let (given, needed) = (step.end_offsets.len(), topic.partitions.len());
    if given != needed {
        return Err(format!(
            "topic `{name}` needs {needed} end offsets, not {given}"
        ));
    }
    for ((index, _), end) in topic.indexed_partitions().zip(&step.end_offsets) {
        if image
            .remote
            .range(topic.id, index)
            .is_some_and(|it| it.end > *end)
        {
            return Err(format!(
                "the object store has records of {name}-{index} beyond offset {end}, and cannot be \
                 truncated: once they are saved, delete the topic, and copy it anew \
                 with `--config remote.storage.enable=true`"
            ));
        }
    }
    Ok(Some(mirror(
        step.source.clone(),
        step.first_epoch,
        step.end_offsets.clone(),
    )))
}
