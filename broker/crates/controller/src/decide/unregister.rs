//! UnregisterBroker: removes a broker permanently, and replaces or abandons its replicas.

use corelog_metadata::command::{Outcome, TopicError};
use corelog_metadata::{MetadataImage, MetadataRecord, PartitionImage, Replicas};
use corelog_protocol::{BrokerId, ErrorCode};

use super::availability::Brokers;
use super::drain::target_without;
use super::placement::Placement;
use super::revision::{Revision, revise_all};
use super::{Decision, PartitionsInWords};

pub(super) fn unregister(
    image: &MetadataImage,
    id: BrokerId,
    abandon_partitions: bool,
) -> Decision {
    match decide(image, id, abandon_partitions) {
        Ok((records, abandoned)) => Decision {
            records,
            outcome: Outcome::UnregisterBroker(Ok(abandoned)),
        },
        Err((code, message)) => Decision {
            records: Vec::new(),
            outcome: refuse(id, code, message),
        },
    }
}

/// For a broker that is fenced but running: it is starting, or its disk hangs.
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

fn decide(
    image: &MetadataImage,
    id: BrokerId,
    abandon_partitions: bool,
) -> Result<(Vec<MetadataRecord>, usize), (ErrorCode, String)> {
    check(image, id, abandon_partitions)?;
    let (brokers, mut placement) = (Brokers::of(image), Placement::new(image));
    let (mut abandoned, mut weakened) = (0, PartitionsInWords::default());
    let is_held = |it: &PartitionImage| it.replicas.contains(&id);
    let mut records = revise_all(image, is_held, |revision| {
        let is_lost = revision.is_only_held_by(id);
        abandoned += usize::from(is_lost);
        if revision.replicas.len() == 1 {
            let home = placement.new_home(revision.topic);
            revision.assign([home][..].into());
            return revision.settle(&brokers);
        }
        revision.disown(id);
        if is_lost {
            // The chosen replica leads as soon as it is live, with whatever log it has.
            let others = revision.replicas.iter().copied().filter(|it| *it != id);
            revision.last_known_leader = others.min_by_key(|it| {
                let is_other = revision.last_known_leader != Some(*it);
                let left_earlier = !revision.last_known_eligible.contains(it);
                let is_added = revision.adding.contains(it);
                (is_added, brokers.get(*it), is_other, left_earlier)
            });
            revision.last_known_eligible.clear();
        }
        let mut target = target_without(revision, id, &mut placement).unwrap_or_else(|| {
            weakened.add(revision.topic);
            revision.target().filter(|it| *it != id).collect()
        });
        if revision.leader.is_none() && !is_lost {
            // Put new replicas last: they stay empty for now, and an unclean election follows this
            // order.
            target.sort_by_key(|it| !revision.replicas.contains(it));
        }
        replace(revision, id, target);
        revision.settle(&brokers);
    });
    if let Some(partitions) = weakened.words().filter(|_| !abandon_partitions) {
        let message = format!(
            "no other broker that serves could take broker {id}'s replica of {partitions}: add a broker, or start \
             one with this id on an empty folder. To go on with fewer replicas, `corelog broker remove {id} \
             --abandon-partitions`"
        );
        return Err((ErrorCode::InvalidRequest, message));
    }
    records.push(MetadataRecord::BrokerRemoved { id });
    Ok((records, abandoned))
}

/// Removes broker `id` at once. Its replacement is marked as adding only if `id` was. That keeps
/// the effective min ISR unchanged, and makes a reassignment keep the old replicas until the new
/// one is in the ISR.
fn replace(revision: &mut Revision<'_>, id: BrokerId, target: Replicas) {
    let going = revision.removing.iter().copied();
    let going: Replicas = going
        .filter(|it| *it != id && !target.contains(it))
        .collect();
    let was_added = revision.adding.contains(&id);
    let added = target.iter().copied();
    let added: Replicas = added
        .filter(|it| was_added && !revision.replicas.contains(it))
        .collect();
    revision.assign(target.iter().chain(&going).copied().collect());
    revision.adding.extend(added);
    revision.removing = going;
    // The reassignment ends if no original or no target replica is left.
    if revision.replication_factor() == 0 || target.is_empty() {
        revision.adding.clear();
    }
    if target.is_empty() {
        revision.removing.clear();
    }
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
            "broker {id} holds the only complete replica of {partitions}: start it again. {}",
            remedy_for_lost_disk(id)
        ),
        Some(partitions) if image.live_brokers().next().is_none() => {
            format!("no broker is live that could take {partitions}: start one with another id")
        }
        _ => return Ok(()),
    };
    Err((ErrorCode::InvalidRequest, refusal))
}

/// Describes the partitions whose only complete replica is on broker `id`; `None` if there are
/// none.
pub(super) fn sole_replicas(image: &MetadataImage, id: BrokerId) -> Option<String> {
    let mut sole = PartitionsInWords::default();
    for topic in image.topics() {
        for (index, partition) in topic.indexed_partitions() {
            if Revision::new(image, topic, index, partition).is_only_held_by(id) {
                sole.add(topic);
            }
        }
    }
    sole.words()
}

pub(super) fn remedy_for_lost_disk(id: BrokerId) -> String {
    format!(
        "If its disk is lost for good, `corelog broker remove {id} --abandon-partitions` lets them go on with what \
         another replica has, or else begin anew, empty, on the other brokers"
    )
}
