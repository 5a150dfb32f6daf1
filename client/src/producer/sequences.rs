//! Per-partition sequence numbers, which let the broker deduplicate retries (KIP-98, KIP-360).
//!
//! A batch gets its sequence numbers when it is sealed, and keeps them across retries. The broker
//! accepts only contiguous sequences, so a failed batch blocks all later ones in its epoch. The
//! accumulator then waits for in-flight requests, and renumbers the remaining batches from 0 with a
//! bumped epoch.
//!
//! If the failed batch had an unknown outcome, its delayed request may still be written, followed
//! by those of later batches. Renumbering could duplicate those, so later batches with an unknown
//! outcome fail too.

use corelog_protocol::record::ProducerStamp;
use corelog_protocol::{ProducerEpoch, ProducerId, Sequence};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProducerIdAndEpoch {
    pub(super) id: ProducerId,
    pub(super) epoch: ProducerEpoch,
}

/// The sequence state of one partition.
#[derive(Debug)]
pub(super) struct Sequences {
    identity: ProducerIdAndEpoch,
    next: Sequence,
    /// The broker has acknowledged a batch in this epoch, and presumably still has the producer
    /// state.
    is_known: bool,
    /// The sequences belong to one transaction, which a gap fails.
    is_transactional: bool,
    gap: Option<Gap>,
}

/// The size of the broker's deduplication window, in requests per partition.
const MAX_IN_FLIGHT: usize = 5;

/// A gap in the sequence numbers, left by a failed batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gap {
    /// Nothing with these numbers is in the log, or will be.
    Certain,
    /// A batch with these numbers may yet be written.
    Uncertain,
}

impl Sequences {
    pub(super) fn new(identity: ProducerIdAndEpoch) -> Self {
        Self {
            identity,
            next: Sequence::ZERO,
            is_known: false,
            is_transactional: false,
            gap: None,
        }
    }

    /// Sequence state for one transaction. Each transaction has its own epoch.
    pub(super) fn of_transaction(identity: ProducerIdAndEpoch) -> Self {
        Self {
            is_transactional: true,
            ..Self::new(identity)
        }
    }

    /// The identity that batches are stamped with.
    pub(super) fn identity(&self) -> ProducerIdAndEpoch {
        self.identity
    }

    /// The next batch's stamp.
    pub(super) fn stamp(&mut self, records: u32) -> ProducerStamp {
        let stamp = ProducerStamp {
            id: self.identity.id,
            epoch: self.identity.epoch,
            base_sequence: self.next,
            transactional: self.is_transactional,
        };
        self.next = after(self.next, records);
        stamp
    }

    /// A broker accepts any sequence from an unknown producer, so a second request could be written
    /// while the first fails with a retriable error. Allow one request until the broker knows the
    /// producer. Transactions are exempt, because they must start at sequence 0.
    pub(super) fn max_in_flight_requests(&self) -> usize {
        if self.is_known || self.is_transactional {
            MAX_IN_FLIGHT
        } else {
            1
        }
    }

    pub(super) fn acknowledge(&mut self, stamp: ProducerStamp) {
        self.is_known |= self.is_current(stamp);
    }

    /// Called when the broker may have lost the producer state, or the leader may have changed.
    pub(super) fn may_be_forgotten(&mut self) {
        self.is_known = false;
    }

    /// Records a failed batch. If it was the newest and was certainly not written, its sequence
    /// numbers are reused.
    pub(super) fn give_up(&mut self, stamp: ProducerStamp, records: u32, may_be_written: bool) {
        if !self.is_current(stamp) {
            return;
        }
        let is_last = after(stamp.base_sequence, records) == self.next;
        if may_be_written {
            self.gap = Some(Gap::Uncertain);
        } else if is_last && self.gap.is_none() {
            self.next = stamp.base_sequence;
        } else {
            self.gap = self.gap.or(Some(Gap::Certain));
        }
    }

    /// Records that the broker lacks this batch's predecessor, and no pending batch can fill the
    /// gap.
    pub(super) fn mark_out_of_order(&mut self, stamp: ProducerStamp) {
        if self.is_current(stamp) {
            self.gap = self.gap.or(Some(Gap::Certain));
        }
    }

    /// `Some` while sending is blocked until an epoch bump.
    pub(super) fn gap(&self) -> Option<Gap> {
        self.gap
    }

    /// Restarts at sequence 0 with a new epoch or producer id.
    pub(super) fn renew(&mut self, identity: ProducerIdAndEpoch) {
        *self = Self::new(identity);
    }

    fn is_current(&self, stamp: ProducerStamp) -> bool {
        (stamp.id, stamp.epoch) == (self.identity.id, self.identity.epoch)
    }
}

/// Advances a sequence number by `records`.
pub(super) fn after(sequence: Sequence, records: u32) -> Sequence {
    sequence.advance(i32::try_from(records).expect("a batch counts its records in an i32"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sequences() -> Sequences {
        Sequences::new(ProducerIdAndEpoch {
            id: ProducerId::new(7),
            epoch: ProducerEpoch::ZERO,
        })
    }

    #[test]
    fn numbers_go_on_where_the_last_batch_ended() {
        let mut sequences = sequences();
        let numbers = [3, 1, 5].map(|records| sequences.stamp(records).base_sequence.get());
        assert_eq!(numbers, [0, 3, 4]);
    }

    #[test]
    fn failing_the_last_batch_leaves_no_gap_if_it_was_not_written() {
        let mut sequences = sequences();
        sequences.stamp(3);
        let last = sequences.stamp(2);
        sequences.give_up(last, 2, false);
        assert_eq!(sequences.gap(), None);
        assert_eq!(sequences.stamp(1).base_sequence.get(), 3);
    }

    #[test]
    fn failing_an_earlier_or_possibly_written_batch_leaves_a_gap() {
        let mut one = sequences();
        let first = one.stamp(3);
        one.stamp(1);
        one.give_up(first, 3, false);
        assert_eq!(one.gap(), Some(Gap::Certain));
        let mut other = sequences();
        let last = other.stamp(3);
        other.give_up(last, 3, true);
        assert_eq!(other.gap(), Some(Gap::Uncertain));
        // An uncertain gap stays uncertain.
        let next = other.stamp(1);
        other.give_up(next, 1, false);
        assert_eq!(other.gap(), Some(Gap::Uncertain));
    }

    #[test]
    fn nothing_follows_the_first_batch_of_an_epoch_before_the_broker_has_it() {
        let mut sequences = sequences();
        let first = sequences.stamp(3);
        assert_eq!(sequences.max_in_flight_requests(), 1);
        sequences.acknowledge(first);
        assert_eq!(sequences.max_in_flight_requests(), 5);
        let raised = ProducerIdAndEpoch {
            epoch: ProducerEpoch::new(1),
            ..sequences.identity()
        };
        sequences.renew(raised);
        sequences.acknowledge(first);
        assert_eq!(sequences.max_in_flight_requests(), 1);
    }

    #[test]
    fn a_new_epoch_begins_at_0_and_what_the_old_one_left_behind_does_not_count() {
        let mut sequences = sequences();
        let old = sequences.stamp(3);
        sequences.mark_out_of_order(old);
        let identity = ProducerIdAndEpoch {
            id: ProducerId::new(7),
            epoch: ProducerEpoch::new(1),
        };
        sequences.renew(identity);
        let stamp = sequences.stamp(1);
        assert_eq!((stamp.epoch.get(), stamp.base_sequence.get()), (1, 0));
        sequences.give_up(old, 3, true);
        assert_eq!(sequences.gap(), None);
    }
}
