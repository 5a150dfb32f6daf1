#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use corelog_protocol::record::BatchView;
use corelog_protocol::{Offset, ProducerId, Sequence, Timestamp};
use proptest::prelude::*;

use super::examples::{apply_batch, batch, end, example_producers, open};
use super::{Producers, RebuiltProducers, is_coherent};

/// Id, epoch, and sequence, offset and last offset of each run, in the order of ids.
type Snapshot = Vec<(i64, i16, Vec<(i32, i64, i64)>)>;

fn snapshot_of(producers: &Producers) -> Snapshot {
    let mut snapshot_of: Snapshot = producers
        .iter()
        .map(|producer| {
            let runs = producer.runs().iter().map(|run| {
                let (first, last) = (run.base_offset.get(), run.last_offset().get());
                (run.base_sequence.get(), first, last)
            });
            (producer.id().get(), producer.epoch().get(), runs.collect())
        })
        .collect();
    snapshot_of.sort_unstable();
    snapshot_of
}

#[test]
fn the_last_five_runs_of_an_epoch_are_remembered() {
    let mut producers = Producers::default();
    assert!(apply_batch(&mut producers, (1, 0, 0, 2), 10, 5));
    for number in 1..7 {
        // Another producer's record lies between.
        let offset = 10 + 3 * i64::from(number);
        assert!(!apply_batch(
            &mut producers,
            (1, 0, number * 2, 2),
            offset,
            6
        ));
    }
    let last_five = (2..7).map(|n| (n * 2, 10 + 3 * i64::from(n), 11 + 3 * i64::from(n)));
    assert_eq!(snapshot_of(&producers), [(1, 0, last_five.collect())]);
    let next = producers.get(ProducerId::new(1)).unwrap().next_sequence();
    assert_eq!(next, Sequence::new(14));

    assert!(!apply_batch(&mut producers, (1, 1, 0, 1), 30, 7));
    assert_eq!(snapshot_of(&producers), [(1, 1, vec![(0, 30, 30)])]);
}

#[test]
fn batches_that_follow_each_other_are_one_run_and_its_parts_are_found() {
    let mut producers = Producers::default();
    let first = i32::MAX - 2;
    for (sequence, records, offset) in [(first, 2, 10), (first + 2, 3, 12), (2, 1, 15)] {
        apply_batch(&mut producers, (1, 0, sequence, records), offset, 0);
    }
    assert_eq!(snapshot_of(&producers), [(1, 0, vec![(first, 10, 15)])]);
    let run = producers.get(ProducerId::new(1)).unwrap().runs()[0];
    let part = |sequence, records| {
        let part = run.subrange(Sequence::new(sequence), records - 1)?;
        Some((part.base_offset.get(), part.last_offset().get()))
    };
    assert_eq!(part(first, 6), Some((10, 15)));
    assert_eq!(part(first + 2, 3), Some((12, 14)), "behind the wrap");
    assert_eq!(part(2, 1), Some((15, 15)));
    let (before, after, longer) = (part(first - 1, 1), part(3, 1), part(2, 2));
    assert_eq!((before, after, longer), (None, None, None));
}

/// Sequences wrap around within a producer's lifetime.
#[test]
fn what_comes_next_never_lies_within_what_is_remembered() {
    let mut producers = Producers::default();
    let bytes = batch(1, 0, 0, 1);
    let mut header = BatchView::parse(&bytes).unwrap().0.header().clone();
    // As many as a quarter of a run.
    let records = 1 << 26;
    header.last_offset_delta.set(records - 1);
    let mut offset = 0;
    for _ in 0..70 {
        if let Some(producer) = producers.get(ProducerId::new(1)) {
            let next = producer.next_sequence();
            let repeated = producer.runs().iter().find_map(|run| run.subrange(next, 0));
            assert_eq!(repeated, None, "offset {offset}");
            header.base_sequence.set(next.get());
        }
        producers.apply_batch(&header, Offset::new(offset), 0);
        offset += i64::from(records);
    }
    let remembered = producers.get(ProducerId::new(1)).unwrap().runs();
    assert_eq!(remembered.len(), 5);
}

#[test]
fn a_truncation_within_a_run_leaves_what_is_before_it() {
    let mut producers = Producers::default();
    for number in 0..3 {
        apply_batch(
            &mut producers,
            (1, 0, number * 2, 2),
            i64::from(number) * 2,
            0,
        );
    }
    apply_batch(&mut producers, (2, 0, 0, 1), 6, 0);
    assert_eq!(
        producers.emptied_by_truncation(Offset::new(4)),
        [ProducerId::new(2)]
    );
    producers.truncate_to(Offset::new(4), RebuiltProducers::default());
    assert_eq!(snapshot_of(&producers), [(1, 0, vec![(0, 0, 3)])]);
}

#[test]
fn a_sequence_goes_on_at_zero_behind_the_largest() {
    let mut producers = Producers::default();
    apply_batch(&mut producers, (1, 0, i32::MAX - 1, 4), 0, 0);
    let producer = producers.get(ProducerId::new(1)).unwrap();
    assert_eq!(producer.next_sequence(), Sequence::new(2));
    assert_eq!(producer.runs()[0].last_offset(), Offset::new(3));
}

#[test]
fn encoded_producers_come_back_and_damage_is_noticed() {
    let bytes = example_producers();
    assert!(is_coherent(&bytes));
    let mut producers = Producers::decode(&bytes, i64::MIN);
    assert_eq!(producers.encode_at(Offset::new(190)), bytes);
    let stamped = producers.get(ProducerId::new(9)).unwrap().runs()[0];
    assert_eq!(
        stamped.append_time(),
        Some(Timestamp::new(1_700_000_001_000))
    );
    let plain = producers.get(ProducerId::new(7)).unwrap().runs()[0];
    assert_eq!(plain.append_time(), None);

    let since = Producers::decode(&bytes, 1_700_000_000_501);
    assert_eq!(
        snapshot_of(&since).len(),
        1,
        "the one idle for too long is left out"
    );
    for length in (1..bytes.len()).filter(|length| *length != 67) {
        assert!(!is_coherent(&bytes[..length]), "length {length}");
    }
}

#[test]
fn an_idle_producer_expires_and_the_others_are_still_found() {
    let mut producers = Producers::default();
    for id in 0..6 {
        apply_batch(&mut producers, (id, 0, 0, 1), id, 100 + id % 3);
    }
    assert_eq!(producers.evict_idle(101, 1), 3, "0, 3 and one of 1 and 4");
    assert_eq!(producers.len(), 3);
    for (id, is_known) in [
        (0, false),
        (1, false),
        (2, true),
        (3, false),
        (4, true),
        (5, true),
    ] {
        let found = producers.get(ProducerId::new(id)).map(|it| it.id().get());
        assert_eq!(found, is_known.then_some(id));
    }
}

/// Its marker may be lost, which would leave a hanging transaction.
#[test]
fn a_producer_expired_behind_an_unwritten_marker_is_reported_with_its_transaction_open() {
    let mut producers = Producers::default();
    open(&mut producers, 1, 0);
    open(&mut producers, 2, 1);
    producers.written(Offset::new(2));
    end(&mut producers, 1, i16::MAX, 2);
    end(&mut producers, 2, 1, 3);
    assert_eq!(producers.evict_idle(i64::MAX, 0), 1);
    let open_at = |end| {
        let earlier = Producers::decode(&producers.encode_at(Offset::new(end)), i64::MAX);
        let open = earlier.iter().filter_map(|it| it.open_since());
        open.map(Offset::get).collect::<Vec<_>>()
    };
    assert_eq!([2, 3, 4].map(open_at), [vec![0, 1], vec![1], vec![]]);
}

/// One random batch: its producer, whether it bumps the epoch, and its record count.
#[derive(Debug, Clone)]
struct Step {
    id: i64,
    raises_epoch: bool,
    records: usize,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = (0..4_i64, prop::bool::weighted(0.15), 1..4_usize);
    let step = step.prop_map(|(id, raises_epoch, records)| Step {
        id,
        raises_epoch,
        records,
    });
    prop::collection::vec(step, 1..60)
}

proptest! {
    /// Encoding at an earlier offset yields the state as of that offset.
    #[test]
    fn earlier_state_is_reconstructed_exactly(steps in steps(), written in 0..60_usize) {
        let mut producers = Producers::default();
        let mut next = [(0_i16, 0_i32); 4];
        let mut end = 0;
        let mut history = vec![(0, Snapshot::new())];
        for step in &steps {
            let (epoch, sequence) = &mut next[usize::try_from(step.id).unwrap()];
            if step.raises_epoch {
                (*epoch, *sequence) = (*epoch + 1, 0);
            }
            apply_batch(&mut producers, (step.id, *epoch, *sequence, step.records), end, end);
            let records = i32::try_from(step.records).unwrap();
            *sequence += records;
            end += i64::from(records);
            history.push((end, snapshot_of(&producers)));
        }
        let written = history[written.min(steps.len())].0;
        producers.written(Offset::new(written));
        for (end, expected) in history.iter().filter(|(end, _)| *end >= written) {
            let bytes = producers.encode_at(Offset::new(*end));
            let earlier = Producers::decode(&bytes, i64::MIN);
            prop_assert_eq!(&snapshot_of(&earlier), expected, "the log ending at {}", end);
        }
    }
}
