//! Producer state (KIP-98): each idempotent producer's epoch, last five runs and open transaction.
//! It is used to detect duplicates and sequence gaps.
//!
//! A run is any number of batches with consecutive sequences and offsets, which lets a native
//! producer send several batches of a partition in one request. A retry falls within a run, which
//! gives its original offset. Kafka's protocol also needs the bounds of the last five batches, which
//! are not checkpointed: see `reading/recent_batches.rs`.
//!
//! This module only records the batches that enter the log, in append order. The replica validates
//! what a producer may append.
//!
//! The state is updated when a batch enters the tail, but a checkpoint covers only what is written
//! to the journal. So later updates keep an undo entry, which [`Producers::encode_at`] applies. As
//! in Kafka, retention, DeleteRecords and compaction do not remove producer state.
//!
//! A producer with an open transaction is never evicted, because no marker could end it then.
//!
//! A producer has no runs after a marker of a new epoch, or if only a coordinator wrote in its
//! name. It is forgotten at once after a marker of epoch 32,767, the last epoch of its id.

mod encoding;
mod examples;
mod producer;
mod run;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use bytes::Bytes;
use corelog_collections::{DynSort, InsertAll};
use corelog_protocol::record::{Attributes, BatchHeader, EndMarker};
use corelog_protocol::{Offset, ProducerEpoch, ProducerId};

use crate::canary::{Canary, is_planted};
use crate::transactions::{Aborted, Ended, OpenTransactions, ending};
pub use encoding::is_coherent;
#[cfg(test)]
pub(crate) use encoding::{PRODUCER_BYTES, RUN_BYTES};
#[cfg(test)]
pub(crate) use examples::example_producers;
pub use examples::example_producers_in_transactions;
pub use producer::Producer;
use producer::Pushed;
pub use run::SequenceRange;

/// Runs kept per producer. Clients rely on this when they have five requests in flight.
pub(crate) const REMEMBERED_RUNS: usize = 5;

/// The batches of a producer that Kafka's protocol lets it retry.
pub(crate) const REMEMBERED_BATCHES: usize = 5;
const _: () = assert!(REMEMBERED_BATCHES <= REMEMBERED_RUNS);

/// A marker with this epoch exhausts the producer id; its owner continues with a new one.
const LAST_EPOCH: i16 = i16::MAX;

/// An empty undo log with a larger capacity is freed.
const RETAINED_UNDO_CAPACITY: usize = 256;

/// Undoes the update made by a batch that is not yet written to the journal.
#[derive(Debug)]
struct UndoEntry {
    id: ProducerId,
    base_offset: Offset,
    before: PreviousState,
}

#[derive(Debug)]
enum PreviousState {
    /// The producer was not known.
    Unknown,
    /// Only its runs changed.
    SequenceRange(Pushed),
    Producer(Box<Producer>),
}

/// Producer state rebuilt from the log, for producers whose retained runs do not reach back to a
/// truncation point.
#[derive(Debug, Default)]
pub(crate) struct RebuiltProducers {
    /// Their state at the truncation point.
    pub(crate) found: Producers,
    /// The producers whose transactions were searched for, whether or not any were found.
    pub(crate) in_transactions: BTreeSet<ProducerId>,
}

/// The producer state of one log. Allocates nothing while empty.
#[derive(Debug, Default)]
#[repr(C)]
pub struct Producers {
    open: OpenTransactions,
    producers: Vec<Producer>,
    /// The index of the last lookup. Consecutive batches usually come from the same producer.
    last_found: usize,
    /// The undo log, in offset order.
    unwritten: VecDeque<UndoEntry>,
    /// Each producer's index in `producers`.
    places: HashMap<ProducerId, usize>,
}

impl Producers {
    pub(crate) fn len(&self) -> usize {
        self.producers.len()
    }

    pub fn get(&mut self, id: ProducerId) -> Option<&Producer> {
        self.place(id).map(|place| &self.producers[place])
    }

    fn place(&mut self, id: ProducerId) -> Option<usize> {
        let last = self.producers.get(self.last_found);
        if last.is_none_or(|producer| producer.id != id) {
            self.last_found = *self.places.get(&id)?;
        }
        Some(self.last_found)
    }

    /// The transactions that its producers have open.
    pub(crate) fn open_transactions(&self) -> &OpenTransactions {
        &self.open
    }

    /// Records a data batch appended at `base_offset`, whose sequence was validated. Returns
    /// whether the producer is new.
    pub fn apply_batch(&mut self, header: &BatchHeader, base_offset: Offset, now_ms: i64) -> bool {
        let attributes = Attributes::from_bits(header.attributes.get());
        let id = ProducerId::from_sentinel(header.producer_id.get());
        let epoch = ProducerEpoch::from_sentinel(header.producer_epoch.get());
        let (run, is_transactional) = (
            SequenceRange::of(header, base_offset),
            attributes.is_transactional(),
        );
        let says_something = !attributes.is_control() && (run.is_some() || is_transactional);
        let (Some(id), Some(epoch), true) = (id, epoch, says_something) else {
            return false;
        };
        if let (Some(place), Some(run)) = (self.place(id), run)
            && let producer = &mut self.producers[place]
            && producer.epoch == epoch
            && (!is_transactional || producer.open_since().is_some())
        {
            producer.last_active_ms = now_ms;
            let before = PreviousState::SequenceRange(producer.push(run));
            self.unwritten.push_back(UndoEntry {
                id,
                base_offset,
                before,
            });
            return false;
        }
        let known = self.len();
        let place = self.change(id, epoch, base_offset, now_ms);
        let producer = &mut self.producers[place];
        if let Some(run) = run {
            producer.push(run);
        }
        if is_transactional && producer.open_since().is_none() {
            producer.open_since = base_offset.get();
            self.open.open(base_offset);
        }
        self.len() > known
    }

    /// Records a marker appended at `offset`, and adopts its producer epoch. Returns `None` if no
    /// transaction was open.
    pub(crate) fn apply_marker(
        &mut self,
        marker: &EndMarker,
        offset: Offset,
        now_ms: i64,
    ) -> Option<Ended> {
        let place = self.change(marker.producer_id, marker.producer_epoch, offset, now_ms);
        let producer = &mut self.producers[place];
        if marker.coordinator_epoch >= 0 {
            producer.coordinator_epoch = marker.coordinator_epoch;
        }
        let first_offset = producer.close();
        if marker.producer_epoch.get() == LAST_EPOCH {
            self.remove(marker.producer_id);
        }
        first_offset.map(|first_offset| self.open.end(first_offset, marker, offset))
    }

    /// Saves a full undo entry, updates or creates the producer, and returns its index.
    fn change(
        &mut self,
        id: ProducerId,
        epoch: ProducerEpoch,
        base_offset: Offset,
        now_ms: i64,
    ) -> usize {
        let (place, before) = match self.place(id) {
            Some(place) => {
                let before = Box::new(self.producers[place].clone());
                self.producers[place].is_active(epoch, now_ms);
                (place, PreviousState::Producer(before))
            }
            None => {
                self.insert(Producer::new(id, epoch, now_ms));
                (self.len() - 1, PreviousState::Unknown)
            }
        };
        self.unwritten.push_back(UndoEntry {
            id,
            base_offset,
            before,
        });
        place
    }

    /// Adds a producer that is not yet present.
    pub(crate) fn insert(&mut self, producer: Producer) {
        if let Some(first_offset) = producer.open_since() {
            self.open.open(first_offset);
        }
        self.last_found = self.producers.len();
        self.places.insert(producer.id, self.last_found);
        self.producers.push(producer);
    }

    fn remove(&mut self, id: ProducerId) {
        let Some(place) = self.places.remove(&id) else {
            return;
        };
        if let Some(first_offset) = self.producers.swap_remove(place).open_since() {
            self.open.forget(first_offset);
        }
        if let Some(moved) = self.producers.get(place) {
            self.places.insert(moved.id, place);
        }
    }

    /// Drops the undo entries below `end`, up to which the journal is written.
    pub(crate) fn written(&mut self, end: Offset) {
        if self.unwritten.is_empty() {
            return;
        }
        while let Some(note) = self.unwritten.front()
            && note.base_offset < end
        {
            self.unwritten.pop_front();
        }
        if self.unwritten.is_empty() && self.unwritten.capacity() > RETAINED_UNDO_CAPACITY {
            self.unwritten = VecDeque::new();
        }
    }

    /// Encodes the state as of log end offset `end`, which must not be below the journal's written
    /// offset.
    #[doc(hidden)]
    pub fn encode_at(&self, end: Offset) -> Bytes {
        let mut earlier = self.undo_from(end);
        let mut bytes = Vec::new();
        for producer in &self.producers {
            match earlier.remove(&producer.id) {
                None => encoding::put(producer, &mut bytes),
                Some(Some(earlier)) => encoding::put(&earlier, &mut bytes),
                Some(None) => {}
            }
        }
        for forgotten_since in earlier.values().flatten() {
            encoding::put(forgotten_since, &mut bytes);
        }
        Bytes::from(bytes)
    }

    /// Encodes what a log that begins at `end` cannot learn from its own batches, for the `most`
    /// producers that were active last. Such a log opens transactions by its own batches.
    pub(crate) fn encode_below(&self, end: Offset, most: usize) -> Bytes {
        let began_below = |it: &&Producer| it.runs().first().is_none_or(|it| it.base_offset < end);
        let mut producers = Vec::from_iter(self.iter().filter(began_below));
        producers.dyn_sort_by_key(|it| std::cmp::Reverse(it.last_active_ms));
        let mut bytes = Vec::new();
        for mut producer in producers.into_iter().take(most).cloned() {
            producer.truncate_to(end);
            producer.close();
            encoding::put(&producer, &mut bytes);
        }
        Bytes::from(bytes)
    }

    /// The state as of `end` of each producer that has changed since.
    fn undo_from(&self, end: Offset) -> BTreeMap<ProducerId, Option<Producer>> {
        let mut earlier = BTreeMap::new();
        if is_planted(Canary::ProducersAheadOfCheckpoint) {
            return earlier;
        }
        let notes = self.unwritten.iter().rev();
        for note in notes.take_while(|note| note.base_offset >= end) {
            let producer = earlier.entry(note.id).or_insert_with(|| {
                let place = self.places.get(&note.id);
                place.map(|place| self.producers[*place].clone())
            });
            match (&note.before, &mut *producer) {
                (PreviousState::Unknown, _) => *producer = None,
                // Restore it even if it was evicted since: its transaction may have been open then.
                (PreviousState::Producer(before), _) => *producer = Some((**before).clone()),
                (PreviousState::SequenceRange(pushed), Some(producer)) => producer.pop(*pushed),
                // The producer was evicted since.
                (PreviousState::SequenceRange(_), None) => {}
            }
        }
        earlier
    }

    /// Decodes the output of [`Producers::encode_at`], already validated by [`is_coherent`]. Skips
    /// producers last active before `active_since_ms`, unless they have an open transaction.
    #[doc(hidden)]
    pub fn decode(bytes: &[u8], active_since_ms: i64) -> Producers {
        let mut producers = Producers::default();
        for producer in encoding::producers(bytes) {
            if producer.last_active_ms >= active_since_ms || producer.open_since().is_some() {
                producers.insert(producer);
            }
        }
        producers
    }

    /// Applies a batch read from disk and its marker, without an undo entry. Returns the
    /// transaction that it aborts.
    pub(crate) fn replay_batch(
        &mut self,
        header: &BatchHeader,
        marker: Option<&EndMarker>,
        now_ms: i64,
    ) -> Option<Aborted> {
        let base_offset = Offset::from_sentinel(header.base_offset.get())?;
        self.apply_batch(header, base_offset, now_ms);
        let marker = ending(header, marker);
        let ended = marker.and_then(|marker| self.apply_marker(&marker, base_offset, now_ms));
        self.unwritten.clear();
        ended?.aborted
    }

    /// The producers that lose all retained runs in a truncation to the batch boundary `end`. The
    /// log may still hold earlier batches of theirs.
    pub(crate) fn emptied_by_truncation(&self, end: Offset) -> Vec<ProducerId> {
        let is_emptied = |producer: &&Producer| {
            let oldest = producer.runs().first();
            oldest.is_some_and(|run| run.base_offset >= end)
        };
        self.iter()
            .filter(is_emptied)
            .map(Producer::id)
            .insert_all()
    }

    /// Truncates the state to the batch boundary `end`.
    pub(crate) fn truncate_to(&mut self, end: Offset, before: RebuiltProducers) {
        self.unwritten = VecDeque::new();
        let emptied = self.emptied_by_truncation(end);
        for producer in &mut self.producers {
            producer.truncate_to(end);
            if let Some(first_offset) = producer.open_since().filter(|first| *first >= end) {
                producer.close();
                self.open.forget(first_offset);
            }
        }
        for id in emptied.into_iter().chain(before.in_transactions) {
            let is_blank = |it: &Producer| it.runs().is_empty() && it.open_since().is_none();
            if self.get(id).is_some_and(is_blank) {
                self.remove(id);
            }
        }
        for producer in before.found.producers {
            self.remove(producer.id);
            self.insert(producer);
        }
    }

    /// Evicts producers last active before `before_ms`, and up to `at_that_time` of those last
    /// active exactly then. Returns how many.
    pub(crate) fn evict_idle(&mut self, before_ms: i64, at_that_time: usize) -> usize {
        let mut spare = at_that_time;
        let mut idle = Vec::new();
        for producer in self.evictable() {
            let is_idle = producer.last_active_ms < before_ms
                || (producer.last_active_ms == before_ms && spare > 0);
            if is_idle {
                spare -= usize::from(producer.last_active_ms == before_ms);
                idle.push(producer.id);
            }
        }
        for id in &idle {
            self.remove(*id);
        }
        idle.len()
    }

    pub(crate) fn into_producers(self) -> impl Iterator<Item = Producer> {
        self.producers.into_iter()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Producer> {
        self.producers.iter()
    }

    /// The last activity time of each evictable producer.
    pub(crate) fn last_active(&self) -> impl Iterator<Item = i64> + '_ {
        self.evictable().map(|producer| producer.last_active_ms)
    }

    fn evictable(&self) -> impl Iterator<Item = &Producer> {
        self.iter().filter(|it| it.open_since().is_none())
    }
}
