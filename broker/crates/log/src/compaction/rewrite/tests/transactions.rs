//! Compaction of transactional batches and markers.

use corelog_protocol::TransactionOutcome::{self, Abort, Commit};
use corelog_protocol::record::{Attributes, BatchHeader};
use zerocopy::FromBytes;

use super::*;

/// After the horizon that a round at [`NOW`] gives.
const LATER: i64 = NOW + 24 * 3600 * 1000;

fn in_transaction(id: i64) -> Option<ProducerStamp> {
    producer(id, 0).map(|stamp| ProducerStamp {
        transactional: true,
        ..stamp
    })
}

impl Log {
    /// Ends the transaction that began at `first`, and leaves the producer with this epoch.
    fn end(&mut self, id: i64, first: i64, epoch: i16, outcome: TransactionOutcome) {
        let marker = EndMarker {
            producer_id: ProducerId::new(id),
            producer_epoch: ProducerEpoch::new(epoch),
            outcome,
            coordinator_epoch: 3,
        };
        let mut batch = marker.batch(Timestamp::new(5)).to_vec();
        let at = Offset::new(self.next);
        patch_base_offset(&mut batch, at, LeaderEpoch::ZERO);
        self.bytes.extend(batch);
        self.next += 1;
        if outcome == Abort {
            let offsets = Offset::new(first)..=at;
            self.aborted.push((marker.producer_id, offsets));
        }
        let remembered = self.producers.get_mut(&marker.producer_id).unwrap();
        if remembered.0 != marker.producer_epoch {
            *remembered = (marker.producer_epoch, None);
        }
    }

    /// Offset, outcome and horizon of every marker that has its record.
    fn markers(&self) -> Vec<(i64, TransactionOutcome, Option<i64>)> {
        let batches = split_batches(&self.bytes).map(Result::unwrap);
        let markers = batches.filter_map(|batch| {
            let horizon = batch.delete_horizon().map(Timestamp::get);
            let outcome = EndMarker::of(&batch)?.outcome;
            Some((batch.base_offset().get(), outcome, horizon))
        });
        markers.collect()
    }
}

#[test]
fn committed_records_supersede_and_are_superseded() {
    let mut log = Log::with(&[&[("a", Some("1"))]]);
    log.push(&[("a", Some("2")), ("b", Some("1"))], in_transaction(9));
    log.end(9, 1, 0, Commit);
    log.push(&[("b", Some("2"))], None);
    assert_eq!(log.compact(0, NOW).offsets(), [1, 3, 4]);
}

#[test]
fn aborted_records_go_and_supersede_nothing() {
    let mut log = Log::with(&[&[("a", Some("1")), ("b", Some("1"))]]);
    log.push(&[("a", Some("2")), ("b", None)], in_transaction(9));
    log.push(&[("c", Some("1"))], in_transaction(8));
    log.push(&[("", Some("without a key"))], in_transaction(9));
    log.end(9, 2, 0, Abort);
    log.end(8, 4, 0, Commit);
    log.push(&[("d", Some("1"))], in_transaction(9));
    log.end(9, 8, 0, Commit);
    assert_eq!(log.compact(0, NOW).offsets(), [0, 1, 4, 6, 7, 8, 9]);
}

#[test]
fn what_a_producer_writes_outside_a_transaction_is_not_aborted_with_it() {
    let mut log = Log::default();
    log.push(&[("a", Some("1"))], in_transaction(9));
    log.push(&[("b", Some("1"))], producer(9, 1));
    log.end(9, 0, 0, Abort);
    assert_eq!(log.compact(0, NOW).offsets(), [1, 2]);
}

#[test]
fn aborted_records_go_also_behind_the_end_of_the_round() {
    let mut log = Log::with(&[&[("a", Some("1"))], &[("b", Some("1"))]]);
    log.push(&[("c", Some("1"))], in_transaction(9));
    log.end(9, 2, 1, Abort);
    // Capacity for one key.
    let (compacted, end) = log.compact_with(0, NOW, 48);
    assert_eq!(end, 1);
    assert_eq!(compacted.offsets(), [0, 1, 3]);
    assert_eq!(compacted.markers(), [(3, Abort, None)]);
}

#[test]
fn markers_have_one_key_and_stay_as_long_as_their_records() {
    let mut log = Log::default();
    for (first, key) in [(0, "a"), (2, "b")] {
        log.push(&[(key, Some("1"))], in_transaction(9));
        log.end(9, first, 0, Commit);
    }
    log.push(&[("\0\0\0\u{1}", Some("the key of a commit marker"))], None);
    assert_eq!(log.compact(0, NOW).compact(5, LATER).bytes, log.bytes);
}

#[test]
fn a_marker_without_records_gets_a_horizon_and_goes_at_it() {
    for outcome in [Abort, Commit] {
        let mut log = Log::default();
        log.push(&[("a", Some("1"))], in_transaction(9));
        log.end(9, 0, 0, outcome);
        log.push(&[("a", Some("2"))], in_transaction(9));
        log.end(9, 2, 0, Commit);
        let first = log.compact(0, NOW);
        let markers = [(1, outcome, Some(LATER)), (3, Commit, None)];
        assert_eq!(first.markers(), markers);
        assert_eq!(first.compact(4, LATER - 1).bytes, first.bytes);
        assert_eq!(first.compact(4, LATER).offsets(), [2, 3]);
    }
}

#[test]
fn a_header_that_stays_for_its_producer_keeps_its_marker() {
    let mut log = Log::default();
    log.push(&[("a", Some("1"))], in_transaction(9));
    log.end(9, 0, 0, Abort);
    log.push(&[("b", Some("1"))], None);
    let later = log.compact(0, NOW).compact(3, LATER);
    assert_eq!(later.batches(), [(0, 0, 0), (1, 1, 1), (2, 2, 1)]);
    assert_eq!(later.markers(), [(1, Abort, None)]);
}

#[test]
fn the_marker_that_began_a_producers_epoch_stays_empty_until_it_is_forgotten() {
    let mut log = Log::default();
    log.push(&[("a", Some("1"))], in_transaction(9));
    log.end(9, 0, 1, Commit);
    log.push(&[("a", Some("2"))], None);
    let mut later = log.compact(0, NOW).compact(3, LATER);
    assert_eq!(later.batches(), [(1, 1, 0), (2, 2, 1)]);
    let emptied = split_batches(&later.bytes).next().unwrap().unwrap();
    assert!(emptied.is_control());
    assert_eq!(emptied.producer_epoch(), Some(ProducerEpoch::new(1)));
    assert_eq!(later.compact(3, LATER).bytes, later.bytes);
    later.producers.clear();
    assert_eq!(later.compact(3, LATER).batches(), [(2, 2, 1)]);
}

#[test]
fn a_committed_tombstone_deletes_and_goes_at_its_horizon() {
    let mut log = Log::default();
    log.push(&[("a", Some("1"))], in_transaction(8));
    log.end(8, 0, 1, Commit);
    log.push(&[("a", None), ("b", Some("1"))], in_transaction(9));
    log.end(9, 2, 1, Commit);
    let first = log.compact(0, NOW);
    assert_eq!(first.offsets(), [1, 2, 3, 4]);
    assert_eq!(first.compact(5, LATER).offsets(), [3, 4]);
}

#[test]
fn a_control_record_that_is_no_marker_stays_and_supersedes_nothing() {
    let key = "\0\0\0\u{2}";
    let mut log = Log::with(&[&[(key, Some("1"))]]);
    let at = log.bytes.len();
    log.push(&[(key, None)], None);
    let (header, _) = BatchHeader::mut_from_prefix(&mut log.bytes[at..]).unwrap();
    let attributes = Attributes::from_bits(header.attributes.get()).with_control(true);
    header.attributes.set(attributes.bits());
    log.push(&[("b", Some("1"))], None);
    assert_eq!(log.compact(0, NOW).compact(3, LATER).bytes, log.bytes);
}
