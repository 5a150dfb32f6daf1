//! Validates the replicas of new partitions, and builds those that the [`Placer`] has placed.

use corelog_balance::{NewPartitions, Placer};
use corelog_metadata::command::TopicError;
use corelog_metadata::{BALANCE_LEVEL, MetadataImage, PartitionImage};
use corelog_protocol::{BrokerId, ErrorCode};

use super::availability::Availability;
use super::features::check_replication;
use super::format_brokers;

/// Validates the arguments of [`place`]. Every partition in an assignment must have
/// `replication_factor` replicas.
pub(super) fn check(
    image: &MetadataImage,
    topic: &str,
    replication_factor: i64,
    assignment: Option<&[Vec<BrokerId>]>,
) -> Result<(), TopicError> {
    let (code, checked) = match assignment {
        Some(assignment) => (
            ErrorCode::InvalidReplicaAssignment,
            (assignment.iter()).try_for_each(|it| check_assigned(image, it, replication_factor)),
        ),
        None => (
            ErrorCode::InvalidReplicationFactor,
            check_factor(image, replication_factor),
        ),
    };
    checked.map_err(|message| TopicError::named(topic, code, message))
}

fn check_factor(image: &MetadataImage, wanted: i64) -> Result<(), String> {
    let brokers = image.brokers.len() as i64;
    match wanted {
        ..1 => Err(format!(
            "the replication factor must be at least 1, not {wanted}"
        )),
        _ if image.live_brokers().next().is_none() => {
            Err("no broker is live that could hold a partition: start one".to_owned())
        }
        1 => Ok(()),
        _ if wanted > brokers => Err(format!(
            "replication factor {wanted} is too high: each replica needs a broker of its own, and the cluster \
             has {brokers}; add brokers, or ask for {brokers}"
        )),
        _ => check_replication(image, &format!("replication factor {wanted}")),
    }
}

fn check_assigned(image: &MetadataImage, replicas: &[BrokerId], factor: i64) -> Result<(), String> {
    check_replicas(image, replicas)?;
    if replicas.len() as i64 != factor {
        return Err(format!(
            "a partition is assigned {} replicas, and another of its topic has {factor}: give all the same number",
            replicas.len()
        ));
    }
    if !replicas.iter().any(|it| image.is_live(*it)) {
        return Err(format!(
            "a partition is assigned only to brokers that are not live, {}: choose among {}",
            format_brokers(replicas.iter().copied()),
            format_brokers(image.live_brokers().map(|it| it.id)),
        ));
    }
    match replicas.len() {
        1 => Ok(()),
        _ => check_replication(image, "a partition on several brokers"),
    }
}

/// An assignment pins the partitions. The initial ISR is the live replicas.
pub(super) fn place(
    image: &MetadataImage,
    placer: &mut Placer<'_>,
    new: &NewPartitions<'_>,
) -> Result<Vec<PartitionImage>, TopicError> {
    let placed = placer.create(new).map_err(|figures| {
        let message = format!(
            "there is no room for a partition of `{}`, because the disks of all its brokers are full; {figures}",
            new.topic
        );
        TopicError::named(new.topic, ErrorCode::PolicyViolation, message)
    })?;
    let partitions = placed.iter().map(|replicas| {
        let live = replicas.iter().copied().filter(|it| image.is_live(*it));
        let mut partition = PartitionImage {
            leader: live
                .clone()
                .min_by_key(|it| Availability::of(&image.brokers[it])),
            in_sync_replicas: live.collect(),
            ..PartitionImage::with_replicas(replicas)
        };
        partition.placement.is_pinned =
            new.assignment.is_some() && image.feature_level >= BALANCE_LEVEL;
        partition
    });
    let mut partitions = Vec::from_iter(partitions);
    placer.choose_slots(new.topic, &mut partitions);
    Ok(partitions)
}

/// Rejects an empty replica list, unregistered brokers and duplicates.
pub(super) fn check_replicas(image: &MetadataImage, replicas: &[BrokerId]) -> Result<(), String> {
    let registered = || format_brokers(image.brokers.keys().copied());
    if replicas.is_empty() {
        return Err(format!(
            "a partition is assigned to no broker: choose among {}",
            registered()
        ));
    }
    // Bounded by the broker count: a longer list fails one of these checks.
    for (at, broker) in replicas.iter().enumerate() {
        if !image.brokers.contains_key(broker) {
            return Err(format!(
                "a partition is assigned to broker {broker}, which is not registered: choose among {}",
                registered()
            ));
        }
        if replicas[..at].contains(broker) {
            return Err(format!(
                "a partition is assigned to broker {broker} twice: each replica needs a broker of its own"
            ));
        }
    }
    Ok(())
}
