//! Derives from the voters' heartbeat responses when this node's image was last known to be
//! current. Leader leases are based on that time. No I/O.
//!
//! Committing the first unapplied entry needs a majority of the voters that this node knows, even
//! if the entry changes them. So if such a majority had no unapplied entry when asked, nothing
//! newer was committed at that time. This works without a controller.

use std::collections::BTreeMap;

use corelog_collections::DynSort;
use corelog_runtime::Instant;
use corelog_types::QuorumConfirmations;

use super::canary::{Canary, is_planted};
use super::store::{Members, RaftNodeId};

/// One for each member at most.
#[derive(Default)]
pub(super) struct Confirmations(BTreeMap<RaftNodeId, QuorumConfirmations>);

impl Confirmations {
    /// Records that `node` responded with `last_index` to a heartbeat sent at `asked`.
    pub(super) fn record(&mut self, node: RaftNodeId, asked: Instant, last_index: u64) {
        self.0
            .entry(node)
            .or_default()
            .add_confirmation(asked, point(last_index));
    }

    /// The latest time at which nothing beyond index `applied` was committed. `members` is the
    /// membership at that index.
    pub(super) fn confirmed_at(&mut self, applied: u64, members: &Members) -> Option<Instant> {
        self.0.retain(|node, _| members.nodes.contains_key(node));
        self.0.values_mut().for_each(|it| it.reach(point(applied)));
        let of_each_set = members.voters.iter().map(|voters| {
            let times = voters.iter().map(|voter| self.0.get(voter)?.confirmed_at());
            let mut times: Vec<_> = times.collect();
            times.dyn_sort_by(|one, other| other.cmp(one));
            match is_planted(Canary::OneVoterConfirms) {
                true => *times.first()?,
                false => *times.get(voters.len() / 2)?,
            }
        });
        of_each_set.min()?
    }
}

fn point(index: u64) -> i64 {
    i64::try_from(index).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use corelog_metadata::DirectoryId;
    use corelog_protocol::BrokerId;
    use corelog_runtime::now;

    use super::*;
    use crate::Member;

    fn members(sets: &[&[u64]]) -> Members {
        let member = Member {
            broker: BrokerId::new(1),
            directory: DirectoryId::UNKNOWN,
            wants_vote: true,
        };
        let numbers = |set: &&[u64]| set.iter().copied().map(RaftNodeId).collect();
        Members {
            voters: sets.iter().map(numbers).collect(),
            nodes: (1..=5).map(|it| (RaftNodeId(it), member)).collect(),
            next_number: RaftNodeId(6),
        }
    }

    #[test]
    fn a_majority_of_each_set_must_hold_no_more_than_is_applied() {
        let (mut confirmations, start) = (Confirmations::default(), now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let three = members(&[&[1, 2, 3]]);
        confirmations.record(RaftNodeId(1), at(3), 7);
        confirmations.record(RaftNodeId(4), at(1), 7);
        assert_eq!(
            confirmations.confirmed_at(7, &three),
            None,
            "a learner has no say"
        );
        confirmations.record(RaftNodeId(2), at(2), 8);
        assert_eq!(
            confirmations.confirmed_at(7, &three),
            None,
            "it may be committed"
        );
        assert_eq!(confirmations.confirmed_at(8, &three), Some(at(2)));

        let changing = members(&[&[1, 2, 3], &[1, 4, 5]]);
        assert_eq!(confirmations.confirmed_at(8, &changing), Some(at(1)));
        assert_eq!(confirmations.confirmed_at(8, &members(&[])), None);
    }
}
