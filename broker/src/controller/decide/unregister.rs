//! A broker that is gone for good, and the partitions that went with it.

use corelog_protocol::{BrokerId, ErrorCode};

use super::Decision;
use super::placement::Placement;
use crate::controller::command::{Outcome, TopicError};
use crate::metadata::{
    MetadataImage, MetadataRecord, PartitionChange, PartitionImage, Replicas, TopicImage,
};

/// Topics that a refusal names; the others it counts.
const TOPICS_NAMED_MAX: usize = 5;

pub(super) fn unregister(
    image: &MetadataImage,
    id: BrokerId,
    abandon_partitions: bool,
) -> Decision {
    if let Err((code, message)) = check(image, id, abandon_partitions) {
        return Decision {
            records: Vec::new(),
            outcome: refuse(id, code, message),
        };
    }
    let mut placement = Placement::new(image);
    let mut records = Vec::new();
    let mut abandoned = 0;
    for topic in image.topics() {
        let lost = lost_with(topic, id);
        abandoned += lost;
        let homes = placement.place(&topic.partitions, lost, None);
        let changes = without(topic, id, homes);
        if !changes.is_empty() {
            let id = topic.id;
            records.push(MetadataRecord::PartitionsChanged { id, changes });
        }
    }
    records.push(MetadataRecord::BrokerRemoved { id });
    Decision {
        records,
        outcome: Outcome::UnregisterBroker(Ok(abandoned)),
    }
}

/// For a broker that is fenced and runs: it is starting, or its disk hangs.
pub(crate) fn refuse_running(id: BrokerId) -> Outcome {
    refuse(id, ErrorCode::InvalidRequest, running(id))
}

fn running(id: BrokerId) -> String {
    format!("broker {id} is running: stop it first")
}

fn refuse(id: BrokerId, code: ErrorCode, message: String) -> Outcome {
    let error = TopicError::named(&format!("broker {id}"), code, message);
    Outcome::UnregisterBroker(Err(error))
}

fn check(
    image: &MetadataImage,
    id: BrokerId,
    abandon_partitions: bool,
) -> Result<(), (ErrorCode, String)> {
    let Some(broker) = image.brokers.get(&id) else {
        let message = format!("broker {id} is not registered");
        return Err((ErrorCode::BrokerIdNotRegistered, message));
    };
    let refusal = match sole_replicas(image, id) {
        _ if !broker.fenced => running(id),
        Some(partitions) if !abandon_partitions => format!(
            "broker {id} holds the only replica of {partitions}: start it again. {}",
            remedy_for_lost_disk(id)
        ),
        Some(partitions) if image.live_brokers().next().is_none() => {
            format!("no broker is live that could take {partitions}: start one with another id")
        }
        _ => return Ok(()),
    };
    Err((ErrorCode::InvalidRequest, refusal))
}

/// The topic's partitions without this broker. Those that nobody else holds go to `homes`, one each.
fn without(topic: &TopicImage, id: BrokerId, homes: Vec<PartitionImage>) -> Vec<PartitionChange> {
    let others = |brokers: &Replicas| brokers.iter().copied().filter(|it| *it != id).collect();
    let mut homes = homes.into_iter();
    let partitions = topic.indexed_partitions();
    let held = partitions.filter(|(_, partition)| partition.replicas.contains(&id));
    let changes = held.map(|(index, partition)| {
        let home = is_only_on(partition, id).then(|| homes.next()).flatten();
        let (leader, replicas, in_sync) = match home {
            Some(home) => (Some(home.leader), home.replicas, home.in_sync_replicas),
            None => (
                None,
                others(&partition.replicas),
                others(&partition.in_sync_replicas),
            ),
        };
        PartitionChange {
            partition: index,
            leader,
            replicas: Some(replicas),
            in_sync_replicas: Some(in_sync),
        }
    });
    changes.collect()
}

/// No other broker holds all that was acknowledged.
fn is_only_on(partition: &PartitionImage, id: BrokerId) -> bool {
    *partition.in_sync_replicas == [id]
}

fn lost_with(topic: &TopicImage, id: BrokerId) -> usize {
    let partitions = topic.partitions.iter();
    partitions.filter(|it| is_only_on(it, id)).count()
}

/// The partitions that only this broker holds, in words; `None` if there are none.
pub(super) fn sole_replicas(image: &MetadataImage, id: BrokerId) -> Option<String> {
    let topics = image.topics().map(|topic| (topic, lost_with(topic, id)));
    let topics: Vec<_> = topics.filter(|(_, lost)| *lost > 0).collect();
    let named = topics.iter().take(TOPICS_NAMED_MAX);
    let mut names: Vec<_> = named
        .map(|(topic, _)| format!("`{}`", topic.name))
        .collect();
    if topics.len() > TOPICS_NAMED_MAX {
        names.push(format!("{} more topics", topics.len() - TOPICS_NAMED_MAX));
    }
    match topics.iter().map(|(_, lost)| lost).sum::<usize>() {
        0 => None,
        1 => Some(format!("a partition of {}", names[0])),
        lost => Some(format!("{lost} partitions of {}", names.join(", "))),
    }
}

pub(super) fn remedy_for_lost_disk(id: BrokerId) -> String {
    format!(
        "If its disk is lost for good, `corelog broker remove {id} --abandon-partitions` lets them begin anew, \
         empty, on the other brokers"
    )
}
