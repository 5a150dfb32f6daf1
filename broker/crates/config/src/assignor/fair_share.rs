//! Sticky, balanced distribution of partitions among members.

use std::collections::VecDeque;

use super::Partitions;

/// How unassigned partitions go to members that are below their quota.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Distribution {
    /// One each in turn, which spreads every topic over the members.
    RoundRobin,
    /// Fills one member's quota before the next, which keeps adjacent partitions together.
    InRanges,
}

/// Distributes `partitions` among members whose previous assignments are `held`. Sizes differ by at
/// most one, and as few partitions as possible move.
pub(super) fn share(
    partitions: Partitions,
    held: &[Partitions],
    round_robin: Distribution,
) -> Vec<Partitions> {
    let Some(quota) = partitions.len().checked_div(held.len()) else {
        return Vec::new();
    };
    // This many members get one partition above the quota, preferably those that already have it.
    let mut extras = partitions.len() % held.len();
    let mut free = partitions;
    let mut shares: Vec<Partitions> = Vec::with_capacity(held.len());
    for held in held {
        let most = quota + usize::from(extras > 0);
        let mut kept = Partitions::new();
        for partition in held {
            if kept.len() < most && free.remove(partition) {
                kept.insert(*partition);
            }
        }
        extras -= usize::from(kept.len() > quota);
        shares.push(kept);
    }

    let mut lacking: VecDeque<(&mut Partitions, usize)> = VecDeque::new();
    for kept in &mut shares {
        let mut due = quota.max(kept.len());
        if kept.len() <= quota && extras > 0 {
            due += 1;
            extras -= 1;
        }
        if kept.len() < due {
            lacking.push_back((kept, due));
        }
    }
    for partition in free {
        let (share, due) = lacking
            .pop_front()
            .expect("the shares due add up to the partitions");
        share.insert(partition);
        if share.len() < due {
            match round_robin {
                Distribution::RoundRobin => lacking.push_back((share, due)),
                Distribution::InRanges => lacking.push_front((share, due)),
            }
        }
    }
    assert!(
        lacking.is_empty(),
        "the shares due add up to the partitions"
    );
    shares
}
