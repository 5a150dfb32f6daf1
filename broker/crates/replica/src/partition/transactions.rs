//! Who may write a transaction's batches to a partition: no I/O.
//!
//! A transactional batch is appended only if its producer's transaction is open in the log, or was
//! enlisted here since the last marker. Otherwise a batch that comes late would open a transaction
//! which no coordinator knows, and nobody ends (KIP-890). The coordinator is asked once for each
//! transaction. A marker voids the question if it is still under way: the answer may be from
//! before the marker (KAFKA-18575).
//!
//! Nothing here outlives a role: after a start, or a change of leader, the coordinator is asked again.

use std::collections::{BTreeMap, VecDeque};

use corelog_protocol::{ProducerEpoch, Sequence};
use corelog_types::Identity;

/// Producers whose lowest sequence is remembered. Nothing tells that one has gone whose batches were all refused.
const MOST_NEWCOMERS: usize = 256;

/// The producers that are enlisted, or about whom the coordinator is asked. `W` is who waits.
///
/// Every question is answered, and every enlisted producer gets a marker: both end an entry.
#[derive(Debug)]
pub(super) struct Enlistings<W> {
    producers: BTreeMap<Identity, Enlisting<W>>,
    questions: u64,
    /// Of producers that the log does not know, the lowest sequence that each has offered; the last to offer one at the back.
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

    /// Notes that a producer has to be enlisted. The number of a question comes out if there is
    /// none under way already.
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

    /// Notes a batch of a producer that the log does not know, and returns the lowest sequence it has offered.
    /// The log lets such a producer begin anywhere. But if its first batch was sent away to try again, and the
    /// second got in, the first never could (KAFKA-14920).
    pub(super) fn offered(&mut self, producer: Identity, sequence: Sequence) -> Sequence {
        let before = self.forget_newcomer(producer);
        let lowest = before.map_or(sequence, |it| it.min(sequence));
        if self.newcomers.len() >= MOST_NEWCOMERS {
            self.newcomers.pop_front();
        }
        self.newcomers.push_back((producer, lowest));
        lowest
    }

    fn forget_newcomer(&mut self, producer: Identity) -> Option<Sequence> {
        let place = self.newcomers.iter().position(|(it, _)| *it == producer)?;
        self.newcomers.remove(place).map(|(_, lowest)| lowest)
    }

    /// The same for a producer without transactions, of which nothing else tells where it begins: it may at zero, or
    /// with the lowest sequence that it has offered before. Otherwise the lowest by now comes out.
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

    /// Takes the coordinator's answer. Who waited for it comes out; `None` if the question is void.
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

    /// Voids every question and every enlisting: another leader may get the markers.
    pub(super) fn clear(&mut self) {
        self.producers.clear();
        self.newcomers.clear();
    }

    /// A marker passes that ends the transaction of `ended`. Those whose questions it voids come
    /// out. It says nothing of later epochs, whose first batch may have overtaken it.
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
