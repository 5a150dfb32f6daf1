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

use corelog_protocol::{ProducerEpoch, Sequence};
use corelog_types::Identity;

/// Limit on unknown producers whose lowest sequence is tracked. Nothing else removes the entry of a
/// producer that leaves after all its batches were rejected.
const MOST_NEWCOMERS: usize = 256;

/// The producers that are verified or being verified. `W` is a waiter.
///
/// Entries do not leak: every verification gets a response, and every verified producer a marker.
#[derive(Debug)]
pub(super) struct Enlistings<W> {
    producers: BTreeMap<Identity, Enlisting<W>>,
    questions: u64,
    /// The lowest sequence seen from each producer that the log does not know, most recently seen
    /// last.
    newcomers: VecDeque<(Identity, Sequence)>,
}

#[derive(Debug)]
enum Enlisting<W> {
    Asked { question: u64, waiting: Vec<W> },
    Enlisted,
}

impl<W> Default for Enlistings<W> {
    fn default() -> Self {
        Self {
            producers: BTreeMap::new(),
            questions: 0,
            newcomers: VecDeque::new(),
        }
    }
}

impl<W> Enlistings<W> {
    pub(super) fn is_enlisted(&self, producer: Identity) -> bool {
        matches!(self.producers.get(&producer), Some(Enlisting::Enlisted))
    }

    pub(super) fn is_asked(&self, producer: Identity) -> bool {
        matches!(self.producers.get(&producer), Some(Enlisting::Asked { .. }))
    }

    /// Starts a verification and returns its id, or joins the one in flight and returns `None`.
    pub(super) fn ask(&mut self, producer: Identity, who: Option<W>) -> Option<u64> {
        if let Some(Enlisting::Asked { waiting, .. }) = self.producers.get_mut(&producer) {
            waiting.extend(who);
            return None;
        }
        self.questions += 1;
        let asked = Enlisting::Asked {
            question: self.questions,
            waiting: who.into_iter().collect(),
        };
        self.producers.insert(producer, asked);
        Some(self.questions)
    }

    /// Records a batch from an unknown producer and returns the lowest sequence seen from it. The
    /// log accepts any first sequence, but if the first batch got a retriable error and the second
    /// were appended, the first never could be (KAFKA-14920).
    pub(super) fn offered(&mut self, producer: Identity, sequence: Sequence) -> Sequence {
        let before = self.forget_newcomer(producer);
        let lowest = before.map_or(sequence, |it| it.min(sequence));
        if self.newcomers.len() >= MOST_NEWCOMERS {
            self.newcomers.pop_front();
        }
        self.newcomers.push_back((producer, lowest));
        debug_assert!(
            self.newcomers.len() <= MOST_NEWCOMERS,
            "unknown producers are bounded"
        );
        lowest
    }

    fn forget_newcomer(&mut self, producer: Identity) -> Option<Sequence> {
        let place = self.newcomers.iter().position(|(it, _)| *it == producer)?;
        self.newcomers.remove(place).map(|(_, lowest)| lowest)
    }

    /// Checks the first sequence of an unknown non-transactional producer. It must be zero, or the
    /// lowest sequence seen from it before. The error holds the lowest sequence so far.
    pub(super) fn begins(
        &mut self,
        producer: Identity,
        sequence: Sequence,
    ) -> Result<(), Sequence> {
        if sequence != Sequence::ZERO && !self.newcomers.contains(&(producer, sequence)) {
            return Err(self.offered(producer, sequence));
        }
        self.forget_newcomer(producer);
        Ok(())
    }

    /// Applies the coordinator's response and returns the waiters, or `None` if the verification
    /// was invalidated.
    pub(super) fn answered(
        &mut self,
        producer: Identity,
        number: u64,
        is_enlisted: bool,
    ) -> Option<Vec<W>> {
        let waiting = match self.producers.get_mut(&producer)? {
            Enlisting::Asked { question, waiting } if *question == number => {
                std::mem::take(waiting)
            }
            _ => return None,
        };
        match is_enlisted {
            true => self.producers.insert(producer, Enlisting::Enlisted),
            false => self.producers.remove(&producer),
        };
        Some(waiting)
    }

    /// Invalidates all verifications, since the markers may go to another leader.
    pub(super) fn clear(&mut self) {
        self.producers.clear();
        self.newcomers.clear();
    }

    /// Clears the state for a marker that ends the transaction of `ended`, and returns the
    /// producers whose in-flight verifications it invalidates. Later epochs are unaffected: their
    /// first batch may overtake the marker.
    pub(super) fn marker_passes(&mut self, ended: Identity) -> Vec<Identity> {
        self.forget_newcomer(ended);
        let first = Identity {
            epoch: ProducerEpoch::ZERO,
            ..ended
        };
        let over = self.producers.range(first..=ended).map(|(it, _)| *it);
        let mut over: Vec<Identity> = over.collect();
        over.retain(|it| matches!(self.producers.remove(it), Some(Enlisting::Asked { .. })));
        over
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::ProducerId;

    use super::*;

    fn producer(id: i64, epoch: i16) -> Identity {
        Identity {
            id: ProducerId::new(id),
            epoch: ProducerEpoch::new(epoch),
        }
    }

    #[test]
    fn newcomers_that_never_came_back_make_room_for_those_that_do() {
        let (mut enlistings, fifth) = (Enlistings::<()>::default(), Sequence::new(5));
        for id in 0..MOST_NEWCOMERS as i64 {
            enlistings.offered(producer(100 + id, 0), fifth);
        }
        for expected in [Err(fifth), Ok(())] {
            for id in [1, 2] {
                assert_eq!(enlistings.begins(producer(id, 0), fifth), expected);
            }
        }
    }

    #[test]
    fn one_question_serves_all_who_wait() {
        let mut enlistings = Enlistings::default();
        let question = enlistings.ask(producer(1, 0), Some('a')).unwrap();
        assert_eq!(enlistings.ask(producer(1, 0), Some('b')), None);
        assert!(!enlistings.is_enlisted(producer(1, 0)));
        let waited = enlistings.answered(producer(1, 0), question, true);
        assert_eq!(waited, Some(vec!['a', 'b']));
        assert!(enlistings.is_enlisted(producer(1, 0)));
        assert!(!enlistings.is_enlisted(producer(1, 1)));
    }

    #[test]
    fn an_answer_from_before_the_marker_enlists_nobody() {
        let mut enlistings = Enlistings::<()>::default();
        let before = enlistings.ask(producer(1, 0), None).unwrap();
        assert_eq!(enlistings.marker_passes(producer(1, 0)), [producer(1, 0)]);
        let after = enlistings.ask(producer(1, 0), None).unwrap();
        assert_eq!(enlistings.answered(producer(1, 0), before, true), None);
        assert!(enlistings.is_asked(producer(1, 0)));
        assert!(enlistings.answered(producer(1, 0), after, false).is_some());
        assert!(enlistings.producers.is_empty());
    }

    #[test]
    fn a_marker_leaves_later_epochs_and_other_producers_alone() {
        let mut enlistings = Enlistings::<()>::default();
        for it in [
            producer(0, 9),
            producer(1, 4),
            producer(1, 5),
            producer(2, 0),
        ] {
            let question = enlistings.ask(it, None).unwrap();
            enlistings.answered(it, question, true);
        }
        assert_eq!(enlistings.marker_passes(producer(1, 4)), []);
        let left: Vec<_> = enlistings.producers.keys().copied().collect();
        assert_eq!(left, [producer(0, 9), producer(1, 5), producer(2, 0)]);
    }
}
