//! Sticky, balanced distribution of partitions among members.

use std::collections::VecDeque;

use super::{Partitions, TopicPartition};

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
    // Starts elsewhere after each join, so that members who join one by one get different topics.
    let mut turn = held.len();
    for held in held {
        let most = quota + usize::from(extras > 0);
        let kept = keep(held.intersection(&free), most, &mut turn);
        for partition in &kept {
            free.remove(partition);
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

/// Keeps at most `most` of a member's sorted partitions. It gives up those of the topics of which it
/// has most, in turns: topics differ in load, so a new member should get some of each.
fn keep<'a>(
    held: impl Iterator<Item = &'a TopicPartition>,
    most: usize,
    turn: &mut usize,
) -> Partitions {
    let held: Vec<TopicPartition> = held.copied().collect();
    let mut topics: Vec<&[TopicPartition]> = held
        .chunk_by(|one, other| one.topic_id == other.topic_id)
        .collect();
    let mut surplus = held.len().saturating_sub(most);
    while surplus > 0 {
        let longest = topics.iter().map(|topic| topic.len()).max().unwrap_or(0);
        let mut largest: Vec<_> = topics.iter_mut().filter(|it| it.len() == longest).collect();
        let first = *turn % largest.len();
        largest.rotate_left(first);
        for topic in largest.into_iter().take(surplus) {
            topic.split_off_last();
            surplus -= 1;
            *turn += 1;
        }
    }
    topics.into_iter().flatten().copied().collect()
}
