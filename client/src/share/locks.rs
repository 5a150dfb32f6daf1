//! The records that one share session holds, and the acknowledgements that they need. No I/O.
//!
//! A partition's acknowledgements succeed or fail together, so one expired lock fails those of
//! valid locks too. Requests then carry half as many, until the expired lock is found.

use std::collections::BTreeMap;

use corelog_protocol::native::{AcknowledgeType, ShareAcknowledgement};
use corelog_protocol::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use tokio::time::Instant;

pub(super) type PartitionId = (TopicId, PartitionIndex);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RecordId {
    pub(super) partition: PartitionId,
    pub(super) offset: Offset,
}

#[derive(Default)]
pub(super) struct Locks {
    held: BTreeMap<RecordId, Lock>,
    last_number: u64,
    /// The most acknowledgements in one request, after a refusal.
    limit: Option<usize>,
}

struct Lock {
    number: u64,
    /// Tells the record from another at its offset, after an unclean election.
    leader_epoch: Option<LeaderEpoch>,
    /// `None` after a refused renewal.
    renew_at: Option<Instant>,
    outcome: Option<AcknowledgeType>,
}

/// One record's acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Due {
    pub(super) id: RecordId,
    kind: AcknowledgeType,
}

impl Locks {
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Returns the lock's number, or `None` if the record was delivered again while it is still here.
    pub(super) fn acquire(
        &mut self,
        id: RecordId,
        leader_epoch: Option<LeaderEpoch>,
        renew_at: Instant,
    ) -> Option<u64> {
        if let Some(lock) = self.held.get_mut(&id)
            && lock.leader_epoch == leader_epoch
            && lock.outcome != Some(AcknowledgeType::Release)
        {
            lock.renew_at = Some(renew_at);
            return None;
        }
        self.last_number += 1;
        let lock = Lock {
            number: self.last_number,
            leader_epoch,
            renew_at: Some(renew_at),
            outcome: None,
        };
        self.held.insert(id, lock);
        Some(self.last_number)
    }

    pub(super) fn holds(&self, id: RecordId, number: u64) -> bool {
        self.held.get(&id).is_some_and(|it| it.number == number)
    }

    /// Returns false if the lock has ended.
    pub(super) fn finish(&mut self, id: RecordId, number: u64, outcome: AcknowledgeType) -> bool {
        let lock = self.held.get_mut(&id).filter(|it| it.number == number);
        lock.map(|it| it.outcome = Some(outcome)).is_some()
    }

    /// The acknowledgements for the next request, in order. They include the renewals that are due
    /// at `now`.
    pub(super) fn due(&self, now: Option<Instant>) -> Vec<Due> {
        let due = self.held.iter().filter_map(|(id, lock)| {
            let is_renewed = lock.renew_at.zip(now).is_some_and(|(at, now)| at <= now);
            let kind = lock
                .outcome
                .or(is_renewed.then_some(AcknowledgeType::Renew))?;
            Some(Due { id: *id, kind })
        });
        due.take(self.limit.unwrap_or(usize::MAX)).collect()
    }

    pub(super) fn next_renewal(&self) -> Option<Instant> {
        self.held.values().filter_map(|it| it.renew_at).min()
    }

    /// The broker has applied one partition's acknowledgements.
    pub(super) fn confirm(&mut self, sent: &[Due], renew_at: Instant) {
        self.limit = self.limit.and_then(|it| it.checked_mul(2));
        for due in sent {
            match (due.kind, self.held.get_mut(&due.id)) {
                (AcknowledgeType::Renew, Some(lock)) => lock.renew_at = Some(renew_at),
                _ => drop(self.held.remove(&due.id)),
            }
        }
    }

    /// The broker has refused one of a partition's acknowledgements, and so applied none. Returns
    /// whether a handler's result is lost.
    pub(super) fn refuse(&mut self, sent: &[Due]) -> bool {
        self.limit = Some((sent.len() / 2).max(1));
        match (sent, sent.first().and_then(|it| self.held.get_mut(&it.id))) {
            // The group may only forbid renewals.
            ([due], Some(lock)) if due.is_renewal() => {
                lock.renew_at = None;
                false
            }
            ([due], _) => self.held.remove(&due.id).is_some_and(|it| it.has_result()),
            _ => false,
        }
    }

    /// Forgets the locks of one partition, or of all. Returns whether a handler's result is lost.
    pub(super) fn lose(&mut self, partition: Option<PartitionId>) -> bool {
        let mut has_lost_result = false;
        self.held.retain(|id, lock| {
            let is_lost = partition.is_none_or(|it| it == id.partition);
            has_lost_result |= is_lost && lock.has_result();
            !is_lost
        });
        has_lost_result
    }
}

impl Due {
    pub(super) fn is_renewal(&self) -> bool {
        self.kind == AcknowledgeType::Renew
    }
}

impl Lock {
    /// Whether the record would be handled again without need, if this lock ended.
    fn has_result(&self) -> bool {
        matches!(
            self.outcome,
            Some(AcknowledgeType::Accept | AcknowledgeType::Reject)
        )
    }
}

/// Joins consecutive offsets with the same acknowledgement.
pub(super) fn to_ranges(due: &[Due]) -> Vec<ShareAcknowledgement> {
    let continues = |one: &Due, next: &Due| {
        (one.id.partition, one.kind) == (next.id.partition, next.kind)
            && one.id.offset.checked_add(1) == Some(next.id.offset)
    };
    let ranges = due.chunk_by(continues).map(|run| {
        let mut range = ShareAcknowledgement::default();
        (range.topic_id, range.partition) = run[0].id.partition;
        (range.first_offset, range.last_offset) = (run[0].id.offset, run[run.len() - 1].id.offset);
        range.acknowledge_type = run[0].kind;
        range
    });
    ranges.collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::time::Duration;

    use AcknowledgeType::{Accept, Reject, Renew};

    use super::*;

    fn id(offset: i64) -> RecordId {
        let (partition, offset) = ((TopicId::ZERO, PartitionIndex::ZERO), Offset::new(offset));
        RecordId { partition, offset }
    }

    #[test]
    fn expired_locks_fail_no_other_acknowledgement() {
        let (mut locks, now) = (Locks::default(), Instant::now());
        for offset in 0..500 {
            let number = locks.acquire(id(offset), None, now).unwrap();
            assert!(locks.finish(id(offset), number, Accept));
        }
        let (mut accepted, mut lost, mut requests) = (0, 0, 0);
        while !locks.is_empty() {
            let sent = locks.due(Some(now));
            if sent.iter().any(|it| [id(7), id(300)].contains(&it.id)) {
                lost += usize::from(locks.refuse(&sent));
            } else {
                accepted += sent.len();
                locks.confirm(&sent, now);
            }
            requests += 1;
        }
        assert_eq!((accepted, lost), (498, 2));
        assert!(requests < 60, "{requests}");
    }

    #[test]
    fn a_record_is_accepted_after_a_refused_renewal() {
        let (mut locks, now) = (Locks::default(), Instant::now());
        let renew_at = now + Duration::from_secs(10);
        let number = locks.acquire(id(3), None, renew_at).unwrap();
        assert_eq!(locks.due(Some(now)), []);
        let sent = locks.due(Some(renew_at));
        assert_eq!(sent[0].kind, Renew);
        assert!(!locks.refuse(&sent));
        assert_eq!(
            (locks.due(Some(renew_at)), locks.next_renewal()),
            (vec![], None)
        );
        assert!(locks.finish(id(3), number, Accept));
        assert_eq!(locks.due(None)[0].kind, Accept);
    }

    #[test]
    fn a_result_counts_only_for_the_record_that_was_handled() {
        let (mut locks, now) = (Locks::default(), Instant::now());
        let epoch = |it| Some(LeaderEpoch::new(it));
        let first = locks.acquire(id(3), epoch(1), now).unwrap();
        assert_eq!(locks.acquire(id(3), epoch(1), now), None);
        let second = locks.acquire(id(3), epoch(2), now).unwrap();
        assert!(!locks.finish(id(3), first, Accept));
        assert!(locks.finish(id(3), second, Accept));
    }

    #[test]
    fn a_range_ends_at_a_gap_or_another_outcome() {
        let due = [(1, Accept), (2, Accept), (4, Accept), (5, Reject)];
        let due = due.map(|(offset, kind)| Due {
            id: id(offset),
            kind,
        });
        let ranges = to_ranges(&due).into_iter();
        let ranges = ranges.map(|it| {
            (
                it.first_offset.get(),
                it.last_offset.get(),
                it.acknowledge_type,
            )
        });
        assert!(ranges.eq([(1, 2, Accept), (4, 4, Accept), (5, 5, Reject)]));
    }
}
