//! A partition's transaction verification state. No I/O.
//!
//! A transactional batch is appended only if its transaction is open in the log or was verified
//! since the last marker. Otherwise a delayed batch would open a hanging transaction (KIP-890).
//! Each transaction is verified once. A marker invalidates a verification in flight, because the
//! response may predate the marker (KAFKA-18575).
//!
//! The state is discarded on restart and on a role change, after which transactions are verified
//! again.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use corelog_protocol::{ProducerEpoch, Sequence};
use corelog_runtime::Instant;
use corelog_types::ProducerIdAndEpoch;

/// Limit on unknown producers whose lowest sequence is tracked. Nothing else removes the entry of a
/// producer that leaves after all its batches were rejected.
const MAX_UNKNOWN_PRODUCERS: usize = 256;
/// How long a non-transactional producer's later batches wait for the retry of a refused one. It is
/// well above the longest backoff of Kafka's clients at their defaults.
const RETRY_TIME: Duration = Duration::from_secs(30);

/// The producers that are verified or being verified. `W` is a waiter.
///
/// Entries do not leak: every verification gets a response, and every verified producer a marker.
#[derive(Debug)]
pub(super) struct VerificationStates<W> {
    producers: BTreeMap<ProducerIdAndEpoch, VerificationState<W>>,
    verification_queue: u64,
    /// The most recently seen is last.
    unknown_producers: VecDeque<UnknownProducer>,
}

/// A producer that the log does not know.
#[derive(Clone, Copy, Debug)]
struct UnknownProducer {
    producer: ProducerIdAndEpoch,
    /// The lowest sequence seen from it.
    lowest: Sequence,
    /// [`RETRY_TIME`] after that sequence was last seen.
    retry_deadline: Instant,
}

#[derive(Debug)]
enum VerificationState<W> {
    InFlight { request: u64, waiting: Vec<W> },
    Verified,
}

impl<W> Default for VerificationStates<W> {
    fn default() -> Self {
        Self {
            producers: BTreeMap::new(),
            verification_queue: 0,
            unknown_producers: VecDeque::new(),
        }
    }
}

impl<W> VerificationStates<W> {
    pub(super) fn is_verified(&self, producer: ProducerIdAndEpoch) -> bool {
        matches!(
            self.producers.get(&producer),
            Some(VerificationState::Verified)
        )
    }

    pub(super) fn is_in_flight(&self, producer: ProducerIdAndEpoch) -> bool {
        matches!(
            self.producers.get(&producer),
            Some(VerificationState::InFlight { .. })
        )
    }

    /// Starts a verification and returns its id, or joins the one in flight and returns `None`.
    pub(super) fn request_verification(
        &mut self,
        producer: ProducerIdAndEpoch,
        waiter: Option<W>,
    ) -> Option<u64> {
        if let Some(VerificationState::InFlight { waiting, .. }) = self.producers.get_mut(&producer)
        {
            waiting.extend(waiter);
            return None;
        }
        self.verification_queue += 1;
        let asked = VerificationState::InFlight {
            request: self.verification_queue,
            waiting: waiter.into_iter().collect(),
        };
        self.producers.insert(producer, asked);
        Some(self.verification_queue)
    }

    /// Records a batch from an unknown producer and returns the lowest sequence seen from it. The
    /// log accepts any first sequence, but if the first batch got a retriable error and the second
    /// were appended, the first never could be (KAFKA-14920).
    pub(super) fn record_sequence(
        &mut self,
        producer: ProducerIdAndEpoch,
        sequence: Sequence,
        now: Instant,
    ) -> Sequence {
        let before = self.take_unknown_producer(producer);
        let entry = (before.filter(|it| it.lowest < sequence)).unwrap_or(UnknownProducer {
            producer,
            lowest: sequence,
            retry_deadline: now + RETRY_TIME,
        });
        if self.unknown_producers.len() >= MAX_UNKNOWN_PRODUCERS {
            self.unknown_producers.pop_front();
        }
        self.unknown_producers.push_back(entry);
        entry.lowest
    }

    pub(super) fn forget_unknown_producer(&mut self, producer: ProducerIdAndEpoch) {
        self.take_unknown_producer(producer);
    }

    fn take_unknown_producer(&mut self, producer: ProducerIdAndEpoch) -> Option<UnknownProducer> {
        let place = (self.unknown_producers.iter()).position(|it| it.producer == producer)?;
        self.unknown_producers.remove(place)
    }

    /// Checks the first sequence of an unknown non-transactional producer. It must be zero, or the
    /// lowest sequence seen from it before. The error holds the lowest sequence so far. Without
    /// room for the producer any sequence passes, as in Kafka.
    pub(super) fn check_first_sequence(
        &mut self,
        producer: ProducerIdAndEpoch,
        sequence: Sequence,
        now: Instant,
    ) -> Result<(), Sequence> {
        let before = self.take_unknown_producer(producer);
        if sequence == Sequence::ZERO || before.is_some_and(|it| it.lowest == sequence) {
            return Ok(());
        }
        let is_awaited = |it: &UnknownProducer| now < it.retry_deadline;
        if self.unknown_producers.len() >= MAX_UNKNOWN_PRODUCERS {
            // If these producers evicted each other before their retries, none would get through.
            let Some(place) = self.unknown_producers.iter().position(|it| !is_awaited(it)) else {
                return Ok(());
            };
            self.unknown_producers.remove(place);
        }
        self.unknown_producers.extend(before.filter(is_awaited));
        Err(self.record_sequence(producer, sequence, now))
    }

    /// Applies the coordinator's response and returns the waiters, or `None` if the verification
    /// was invalidated.
    pub(super) fn complete(
        &mut self,
        producer: ProducerIdAndEpoch,
        number: u64,
        is_verified: bool,
    ) -> Option<Vec<W>> {
        let waiting = match self.producers.get_mut(&producer)? {
            VerificationState::InFlight { request, waiting } if *request == number => {
                std::mem::take(waiting)
            }
            _ => return None,
        };
        match is_verified {
            true => self.producers.insert(producer, VerificationState::Verified),
            false => self.producers.remove(&producer),
        };
        Some(waiting)
    }

    /// Invalidates all verifications, since the markers may go to another leader.
    pub(super) fn clear(&mut self) {
        self.producers.clear();
        self.unknown_producers.clear();
    }

    /// Clears the state for a marker that ends the transaction of `ended`, and returns the
    /// producers whose in-flight verifications it invalidates. Later epochs are unaffected: their
    /// first batch may overtake the marker.
    pub(super) fn on_marker(&mut self, ended: ProducerIdAndEpoch) -> Vec<ProducerIdAndEpoch> {
        self.forget_unknown_producer(ended);
        let first = ProducerIdAndEpoch {
            epoch: ProducerEpoch::ZERO,
            ..ended
        };
        let over = self.producers.range(first..=ended).map(|(it, _)| *it);
        let mut over: Vec<ProducerIdAndEpoch> = over.collect();
        over.retain(|it| {
            matches!(
                self.producers.remove(it),
                Some(VerificationState::InFlight { .. })
            )
        });
        over
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::ProducerId;
    use corelog_runtime::{Simulator, now};

    use super::*;

    fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch {
            id: ProducerId::new(id),
            epoch: ProducerEpoch::new(epoch),
        }
    }

    #[test]
    fn unknown_producers_that_never_came_back_are_evicted_for_those_that_do() {
        let began = Simulator::new(0).run(async { now() });
        let (mut verifications, fifth) = (VerificationStates::<()>::default(), Sequence::new(5));
        for id in 0..2 * MAX_UNKNOWN_PRODUCERS as i64 {
            verifications.record_sequence(producer(100 + id, 0), fifth, began);
        }
        assert_eq!(verifications.unknown_producers.len(), MAX_UNKNOWN_PRODUCERS);
        for expected in [Err(fifth), Ok(())] {
            for id in [1, 2] {
                assert_eq!(
                    verifications.check_first_sequence(producer(id, 0), fifth, began + RETRY_TIME),
                    expected
                );
            }
        }
    }

    #[test]
    fn one_verification_serves_all_waiters() {
        let mut verifications = VerificationStates::default();
        let request = verifications
            .request_verification(producer(1, 0), Some('a'))
            .unwrap();
        assert_eq!(
            verifications.request_verification(producer(1, 0), Some('b')),
            None
        );
        assert!(!verifications.is_verified(producer(1, 0)));
        let waited = verifications.complete(producer(1, 0), request, true);
        assert_eq!(waited, Some(vec!['a', 'b']));
        assert!(verifications.is_verified(producer(1, 0)));
        assert!(!verifications.is_verified(producer(1, 1)));
    }

    #[test]
    fn a_response_from_before_the_marker_verifies_nobody() {
        let mut verifications = VerificationStates::<()>::default();
        let before = verifications
            .request_verification(producer(1, 0), None)
            .unwrap();
        assert_eq!(verifications.on_marker(producer(1, 0)), [producer(1, 0)]);
        let after = verifications
            .request_verification(producer(1, 0), None)
            .unwrap();
        assert_eq!(verifications.complete(producer(1, 0), before, true), None);
        assert!(verifications.is_in_flight(producer(1, 0)));
        assert!(
            verifications
                .complete(producer(1, 0), after, false)
                .is_some()
        );
        assert!(verifications.producers.is_empty());
    }

    #[test]
    fn a_marker_leaves_later_epochs_and_other_producers_alone() {
        let mut verifications = VerificationStates::<()>::default();
        for it in [
            producer(0, 9),
            producer(1, 4),
            producer(1, 5),
            producer(2, 0),
        ] {
            let request = verifications.request_verification(it, None).unwrap();
            verifications.complete(it, request, true);
        }
        assert_eq!(verifications.on_marker(producer(1, 4)), []);
        let left: Vec<_> = verifications.producers.keys().copied().collect();
        assert_eq!(left, [producer(0, 9), producer(1, 5), producer(2, 0)]);
    }
}
