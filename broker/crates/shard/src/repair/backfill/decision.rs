//! Decides what a replica does about batches that others have, and that it cannot insert. No I/O.

use corelog_log::RepairError;
use corelog_metadata::PartitionImage;
use corelog_protocol::BrokerId;
use corelog_replica::replication::ReplicaFault;

use super::Phase;
use super::fetching::Source;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Readers skip the offsets.
    Serve,
    /// The replica keeps its role and withholds the offsets, until one that has them is in sync.
    Wait,
    /// The replica leaves the ISR and stops following, until its leader has the offsets.
    LeaveIsr,
    /// The replica goes to quarantine, and is copied from its leader.
    CopyAgain(ReplicaFault),
}

pub(super) fn decide(own: BrokerId, partition: &PartitionImage, sources: &[Source]) -> Decision {
    let leader = sources
        .iter()
        .find(|it| Some(it.route.broker) == partition.leader);
    let is_settled = |it: &Source| it.state.phase == Phase::Settled && !it.state.is_damaged;
    if let Some(leader) = leader.filter(|it| !it.unfit.is_empty()) {
        let has_taken_all = is_settled(leader) && !leader.state.has_unknown_gaps;
        return match (has_taken_all, leader.state.is_complete) {
            // The leader may still need this log.
            (false, _) => Decision::LeaveIsr,
            (true, true) => Decision::CopyAgain(ReplicaFault::Damaged),
            // The old log would stay in quarantine, so a copy would need even more.
            _ if matches!(leader.error, Some(RepairError::NoSpace(_))) => Decision::LeaveIsr,
            (true, false) => Decision::CopyAgain(ReplicaFault::Diverged),
        };
    }
    let mut holders = sources.iter().filter(|it| it.can_take_over()).peekable();
    if holders.peek().is_none() {
        return Decision::Serve;
    }
    let is_in_sync =
        holders.any(|it| is_settled(it) && partition.in_sync_replicas.contains(&it.route.broker));
    // A follower makes way only if its leader is about to, so that a holder is elected.
    let is_election_due =
        partition.leader == Some(own) || leader.is_some_and(|it| it.state.phase != Phase::Settled);
    match is_in_sync && is_election_due {
        true => Decision::LeaveIsr,
        false => Decision::Wait,
    }
}

#[cfg(test)]
mod tests {
    use corelog_log::OffsetRanges;
    use corelog_protocol::{Offset, RouteHint, ShardId};

    use super::super::calls::ReplicaState;
    use super::Decision::{CopyAgain, LeaveIsr, Serve, Wait};
    use super::Phase::{Asking, Settled, Waiting};
    use super::*;

    #[test]
    fn a_log_is_given_up_only_for_a_leaders_that_has_more() {
        let [own, other] = [1, 2].map(BrokerId::new);
        for (leader, in_sync, phase, is_complete, expected) in [
            (
                other,
                other,
                Settled,
                true,
                CopyAgain(ReplicaFault::Damaged),
            ),
            (
                other,
                other,
                Settled,
                false,
                CopyAgain(ReplicaFault::Diverged),
            ),
            (other, other, Asking, false, LeaveIsr),
            (own, other, Settled, true, LeaveIsr),
            (own, own, Settled, true, Wait),
            (own, other, Asking, false, Wait),
            (own, other, Waiting, false, Serve),
        ] {
            let partition = PartitionImage {
                leader: Some(leader),
                in_sync_replicas: [in_sync][..].into(),
                ..PartitionImage::with_replicas(&[own, other])
            };
            let mut sources = [Source {
                route: RouteHint {
                    broker: other,
                    shard: ShardId::new(0),
                },
                state: ReplicaState {
                    phase,
                    is_complete,
                    ..ReplicaState::default()
                },
                is_old: false,
                exhausted: OffsetRanges::default(),
                unfit: OffsetRanges::default(),
                is_too_short: false,
                error: None,
            }];
            assert_eq!(decide(own, &partition, &sources), Serve);
            sources[0].unfit.insert(Offset::ZERO..Offset::new(5));
            assert_eq!(
                decide(own, &partition, &sources),
                expected,
                "{phase:?}, {partition:?}"
            );
            if expected == CopyAgain(ReplicaFault::Diverged) {
                sources[0].state.has_unknown_gaps = true;
                assert_eq!(decide(own, &partition, &sources), LeaveIsr);
                sources[0].state.has_unknown_gaps = false;
                sources[0].error = Some(RepairError::NoSpace("0.log".into()));
                assert_eq!(decide(own, &partition, &sources), LeaveIsr);
            }
        }
    }
}
