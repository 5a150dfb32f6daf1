//! Requested leader changes: leader transfers, preferred elections and unclean elections.
//!
//! The controller does not depose a live leader here. It names a successor, and switches once the
//! leader reports that the successor has its whole log, including acks=1 records.

use corelog_metadata::command::{Elected, Election, Outcome, SeenPartition, TopicError};
use corelog_metadata::{MetadataImage, MetadataRecord, PartitionImage};
use corelog_protocol::{BrokerId, ErrorCode};

use super::availability::Brokers;
use super::in_sync::as_seen;
use super::revision::{Revision, Revisions, revise_all};
use super::{Decision, brokers_in_words};

pub(super) fn handed_over(image: &MetadataImage, partitions: &[SeenPartition]) -> Decision {
    let (brokers, mut revisions) = (Brokers::of(image), Revisions::new(image));
    let outcomes = partitions.iter().map(|seen| {
        let mut revision = as_seen(&mut revisions, *seen)?;
        let successor = revision.successor.take();
        revision.lead(Some(successor.ok_or(ErrorCode::ElectionNotNeeded)?));
        revision.settle(&brokers);
        // Set last: completing a reassignment bumps the epoch again and clears the flag, but the
        // record holds only one bump.
        revision.is_handed_over = true;
        revisions.keep(&revision);
        Ok(())
    });
    Decision {
        outcome: Outcome::HandedOver(outcomes.collect()),
        records: revisions.into_records(),
    }
}

/// Starts a transfer to each preferred leader that is ready and not `avoided`.
pub(crate) fn rebalance(image: &MetadataImage, avoided: &[BrokerId]) -> Vec<MetadataRecord> {
    let brokers = Brokers::of(image);
    let may_move = |it: &PartitionImage| it.successor.is_none() && !is_preferred(it);
    revise_all(image, may_move, |it| {
        it.successor = it.preferred(&brokers).filter(|it| !avoided.contains(it))
    })
}

pub(super) fn elect_leaders(
    image: &MetadataImage,
    elections: Option<&[Election]>,
    unclean: bool,
) -> Decision {
    let brokers = Brokers::of(image);
    let elect = |revision: &mut Revision<'_>, wanted| match unclean {
        true => elect_uncleanly(revision, wanted, &brokers),
        false => elect_preferred(revision, &brokers),
    };
    let mut outcomes = Vec::new();
    let records = match elections {
        Some(elections) => {
            let mut revisions = Revisions::new(image);
            for Election { partition, leader } in elections {
                let outcome = revisions.begin_named(partition).and_then(|mut revision| {
                    let elected = elect(&mut revision, *leader)?;
                    revisions.keep(&revision);
                    Ok(elected)
                });
                outcomes.push((partition.clone(), outcome));
            }
            revisions.into_records()
        }
        None => {
            let needs_one = |it: &PartitionImage| match unclean {
                true => it.leader.is_none(),
                false => !is_preferred(it),
            };
            revise_all(image, needs_one, |it| {
                outcomes.push((it.name(), elect(it, None)))
            })
        }
    };
    Decision {
        records,
        outcome: Outcome::ElectLeaders(outcomes),
    }
}

fn is_preferred(partition: &PartitionImage) -> bool {
    partition.leader == partition.replicas.first().copied()
}

fn elect_preferred(revision: &mut Revision<'_>, brokers: &Brokers) -> Result<Elected, TopicError> {
    let name = revision.name();
    if is_preferred(revision) {
        let message = format!("{name} has its preferred leader");
        return Err(revision.refusal(ErrorCode::ElectionNotNeeded, message));
    }
    let Some(leader) = revision.preferred(brokers) else {
        let first = revision.replicas[0];
        let why = match revision.in_sync_replicas.contains(&first) {
            _ if !brokers.is_live(first) => "is not live: start it".to_owned(),
            true => {
                format!("is drained or stopping: `corelog broker undrain {first}` ends a drain")
            }
            false => "is not in sync: try again when it has caught up".to_owned(),
        };
        let message = format!("broker {first}, the preferred leader of {name}, {why}");
        return Err(revision.refusal(ErrorCode::PreferredLeaderNotAvailable, message));
    };
    revision.successor = Some(leader);
    Ok(Elected {
        leader,
        warning: None,
    })
}

fn elect_uncleanly(
    revision: &mut Revision<'_>,
    wanted: Option<BrokerId>,
    brokers: &Brokers,
) -> Result<Elected, TopicError> {
    let name = revision.name();
    if let Some(leader) = revision.leader {
        let message = format!("{name} has a leader, broker {leader}");
        return Err(revision.refusal(ErrorCode::ElectionNotNeeded, message));
    }
    if let Some(damaged) = wanted.filter(|it| revision.has_unusable_log(*it)) {
        let message = format!(
            "broker {damaged} cannot open its log of {name}: name another replica, or stop that broker and run \
             `corelog log repair` on its folder"
        );
        return Err(revision.refusal(ErrorCode::EligibleLeadersNotAvailable, message));
    }
    let leader = match wanted {
        Some(it) => wanted.filter(|_| revision.replicas.contains(&it) && brokers.is_live(it)),
        None => revision.best_unclean(brokers),
    };
    let Some(leader) = leader else {
        let replicas = brokers_in_words(revision.replicas.iter().copied());
        let message = match wanted {
            Some(it) => format!("broker {it} is no live replica of {name}, which is on {replicas}"),
            None if revision.replicas.iter().any(|it| brokers.is_live(*it)) => format!(
                "no live replica of {name} can open its log: start all of {replicas}, or run `corelog log repair`"
            ),
            None => format!("no replica of {name} is live: start {replicas}"),
        };
        return Err(revision.refusal(ErrorCode::EligibleLeadersNotAvailable, message));
    };
    let mut warning = format!(
        "the records of {name} that broker {leader} lacks are lost, acknowledged ones too, and the other replicas \
         move them to quarantine"
    );
    let absent: Vec<_> = revision
        .compared()
        .filter(|it| !brokers.is_live(*it))
        .collect();
    if !absent.is_empty()
        && !revision
            .eligible
            .iter()
            .all(|it| revision.has_unusable_log(*it))
    {
        let holders = brokers_in_words(absent.into_iter());
        warning += &format!(". Nothing is lost if instead {holders} can be started");
    }
    revision.lead_uncleanly(leader);
    revision.settle(brokers);
    Ok(Elected {
        leader,
        warning: Some(warning),
    })
}
