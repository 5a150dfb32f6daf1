//! CreatePartitions: adds partitions to existing topics.

use corelog_balance::{NewPartitions, Placer, PlacerInputs};
use corelog_metadata::command::{MorePartitions, Outcome, TopicError, TopicSelector};
use corelog_metadata::{MetadataImage, MetadataRecord, TopicImage};
use corelog_protocol::{ErrorCode, PartitionIndex};

use super::{
    ControllerConfig, Decision, check_cluster_bound, check_topic_bound, find, named_twice,
    new_partitions, repeated,
};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Requester {
    Client,
    /// A mirror's source has more partitions.
    Copier,
}

pub(super) fn add_partitions(
    rules: &ControllerConfig,
    image: &MetadataImage,
    loads: &PlacerInputs,
    topics: &[MorePartitions],
    requester: Requester,
    validate_only: bool,
) -> Decision {
    let repeated = repeated(topics.iter().map(|topic| topic.name.as_str()));
    let mut held = image.partition_count();
    let mut placer = Placer::new(image, loads);
    let mut records = Vec::new();
    let outcomes = topics
        .iter()
        .map(|more| {
            if repeated.contains(more.name.as_str()) {
                return Err(named_twice(&more.name));
            }
            let topic = find(image, &TopicSelector::Name(more.name.clone()))?;
            if requester == Requester::Client
                && topic.mirror_epochs().is_some_and(|it| it.is_read_only())
            {
                let message = format!(
                    "topic `{}` is a read-only mirror: add partitions in its source, or promote it",
                    more.name
                );
                return Err(TopicError::named(
                    &more.name,
                    ErrorCode::PolicyViolation,
                    message,
                ));
            }
            let record = addition(rules, image, &mut placer, held, topic, more)?;
            held += more.count as usize - topic.partitions.len();
            if !validate_only {
                records.push(record);
            }
            Ok(more.name.clone())
        })
        .collect();
    Decision {
        records,
        outcome: Outcome::CreatePartitions(outcomes),
    }
}

/// The record that expands `topic`, in a cluster that has `held` partitions.
fn addition(
    rules: &ControllerConfig,
    image: &MetadataImage,
    placer: &mut Placer<'_>,
    held: usize,
    topic: &TopicImage,
    more: &MorePartitions,
) -> Result<MetadataRecord, TopicError> {
    let count = more.count;
    let reject = |message| {
        Err(TopicError::named(
            &topic.name,
            ErrorCode::InvalidPartitions,
            message,
        ))
    };
    // A group maps to a partition by its name and the partition count. Kafka's tool rejects this
    // change, but its broker accepts it, and groups then lose their offsets.
    if topic.internal {
        return reject(format!(
            "topic `{}` is the cluster's own: what it holds is found by the number of its \
             partitions, which does not change",
            topic.name
        ));
    }
    let now = topic.partitions.len() as i32;
    if count <= now {
        return reject(format!(
            "topic `{}` has {now} partitions, {count} would not be more: partitions are added and \
             never taken away",
            topic.name
        ));
    }
    check_topic_bound(rules, &topic.name, count.into())?;
    check_cluster_bound(rules, &topic.name, held, (count - now).into())?;
    let (added, assignment) = ((count - now) as usize, more.assignment.as_deref());
    if let Some(assigned) = assignment.map(<[_]>::len).filter(|it| *it != added) {
        let message =
            format!("{added} partitions are added, but {assigned} are assigned to brokers");
        let code = ErrorCode::InvalidReplicaAssignment;
        return Err(TopicError::named(&topic.name, code, message));
    }
    let factor = topic.partitions.last().map_or(1, |it| it.target().count());
    new_partitions::check(image, &topic.name, factor as i64, assignment)?;
    let new = NewPartitions {
        topic: &topic.name,
        config: &topic.config,
        existing: &topic.partitions,
        count: added,
        factor,
        assignment,
    };
    let mut partitions = new_partitions::place(image, placer, &new)?;
    if let Some(epochs) = topic.mirror_epochs() {
        for partition in &mut partitions {
            partition.leader_epoch = epochs.lowest_current();
        }
    }
    Ok(MetadataRecord::PartitionsAdded {
        id: topic.id,
        first: PartitionIndex::new(now),
        partitions,
    })
}
