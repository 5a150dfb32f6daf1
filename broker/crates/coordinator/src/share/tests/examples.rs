//! What the model does not reach: bad input, extreme lengths, and the order of writes.

use std::ops::Range;

use corelog_protocol::{ErrorCode, Offset};
use corelog_runtime::now;

use super::{LIMITS, offsets, stored};
use crate::share::*;

const HOLDER: Holder = 1;

fn empty() -> SharePartition {
    SharePartition::load(&stored(0, ""), LIMITS).unwrap()
}

/// Fetches from a log that has only `batch` from the next offset on.
fn fetch(partition: &mut SharePartition, batch: Range<i64>) -> Acquired {
    let read = LogRead {
        offsets: partition.next_offset().unwrap()..Offset::new(batch.end),
        batches: &[offsets(batch)],
    };
    partition.acquire(HOLDER, &read, 500, AcquireMode::BatchOptimized, now())
}

fn range(first_offset: i64, last_offset: i64, types: &[i8]) -> Acknowledgement {
    Acknowledgement {
        first_offset,
        last_offset,
        types: types.to_vec(),
    }
}

fn acknowledge(partition: &mut SharePartition, offsets: Range<i64>, types: &[i8]) {
    let all = [range(offsets.start, offsets.end - 1, types)];
    partition.acknowledge(HOLDER, &all, false, now()).unwrap();
}

#[test]
fn a_poison_record_becomes_a_dead_letter_without_its_neighbours() {
    const POISON: i64 = 37;
    for deliveries in 2..=25 {
        let (mut partition, mut sizes) = (empty(), Vec::new());
        partition.configure(DeliveryLimits {
            deliveries,
            ..LIMITS
        });
        while let [acquired] = &fetch(&mut partition, 0..100).ranges[..] {
            assert!(partition.has_locks_of(HOLDER) && !partition.has_locks_of(HOLDER + 1));
            let held = acquired.offsets.start.get()..acquired.offsets.end.get();
            match held.contains(&POISON) {
                true => sizes.push(partition.release(HOLDER)),
                false => acknowledge(&mut partition, held, &[Acknowledgement::ACCEPT]),
            }
        }
        let letter = DeadLetters {
            offsets: offsets(POISON..POISON + 1),
            delivery_count: deliveries.into(),
            cause: DeadLetterCause::DeliveryLimit,
        };
        assert_eq!(partition.dead_letters(partition.revision()), [letter]);
        assert_eq!(partition.lag(Offset::new(100)), 1);
        if deliveries == 5 {
            assert_eq!(sizes, [100, 100, 100, 50, 1]);
        }
    }
}

#[test]
fn isolation_is_known_before_the_read() {
    for (runs, is_isolated) in [("", false), ("ce", false), ("Bd4", true)] {
        let mut partition = SharePartition::load(&stored(0, runs), LIMITS).unwrap();
        assert_eq!(partition.is_next_isolated(), is_isolated);
        assert_eq!(fetch(&mut partition, 0..9).is_isolated, is_isolated);
    }
}

#[test]
fn a_dead_letter_waits_for_its_write_and_survives_a_load() {
    let mut partition = empty();
    fetch(&mut partition, 0..1);
    let written = partition.revision();
    acknowledge(&mut partition, 0..1, &[Acknowledgement::REJECT]);
    assert_eq!(partition.dead_letters(written), []);
    let letters = partition.dead_letters(partition.revision());
    assert_eq!(letters[0].cause, DeadLetterCause::Rejected);
    let loaded = SharePartition::load(&partition.stored(), LIMITS).unwrap();
    assert_eq!(loaded.dead_letters(0), letters);
}

#[test]
fn locking_and_renewing_need_no_write() {
    let mut partition = empty();
    fetch(&mut partition, 0..10);
    let renewal = [range(2, 5, &[Acknowledgement::RENEW])];
    partition
        .acknowledge(HOLDER, &renewal, true, now())
        .unwrap();
    assert_eq!(partition.revision(), 0);
}

#[test]
fn one_bad_range_leaves_all_records_as_they_were() {
    use ErrorCode::{InvalidRecordState, InvalidRequest};
    let mut partition = empty();
    fetch(&mut partition, 0..10);
    acknowledge(&mut partition, 7..8, &[Acknowledgement::ACCEPT]);
    for (bad, code) in [
        (range(1, 2, &[1]), InvalidRequest),
        (range(3, 2, &[1]), InvalidRequest),
        (range(i64::MIN, i64::MAX, &[1, 1]), InvalidRequest),
        (range(2, i64::MAX, &[1]), InvalidRequest),
        (range(10, 10, &[1]), InvalidRequest),
        (range(2, 2, &[]), InvalidRequest),
        (range(2, 4, &[1, 1]), InvalidRequest),
        (range(2, 2, &[5]), InvalidRequest),
        (range(2, 2, &[Acknowledgement::RENEW]), InvalidRequest),
        (range(2, 9, &[1]), InvalidRecordState),
    ] {
        let all = [range(0, 1, &[1]), bad];
        let result = partition.acknowledge(HOLDER, &all, false, now());
        assert_eq!(result.unwrap_err().code(), code, "{all:?}");
        assert_eq!(partition.locked_records(), 9);
    }
    let of_new_leader = empty().acknowledge(HOLDER, &[range(3, 4, &[1])], false, now());
    assert_eq!(of_new_leader.unwrap_err().code(), InvalidRecordState);
}

#[test]
fn a_gap_of_any_length_is_one_run_and_takes_no_lock() {
    let mut partition = empty();
    fetch(&mut partition, 0..1);
    assert_eq!(fetch(&mut partition, i64::MAX - 2..i64::MAX).records, 2);
    assert_eq!(partition.stored(), stored(0, "a.9223372036854775804a2"));
    let loaded = SharePartition::load(&partition.stored(), LIMITS).unwrap();
    assert_eq!(loaded.lag(Offset::new(i64::MAX)), 3);
}

#[test]
fn a_huge_batch_is_acquired_in_parts_whose_state_can_be_stored() {
    let mut partition = empty();
    let records = fetch(&mut partition, 0..1_000_000).records;
    let types = [Acknowledgement::REJECT, Acknowledgement::ACCEPT].repeat(records as usize / 2);
    acknowledge(&mut partition, 0..records, &types);
    assert_eq!(partition.stored().runs.len(), RUNS_BYTES_MAX);
    assert!(partition.heap_bytes() <= 2 << 20);
    partition.finish_dead_letters(offsets(0..records));
    assert_eq!(partition.heap_bytes(), 0);
    assert_eq!(fetch(&mut partition, 0..1_000_000).records, records);
}

#[test]
fn acquiring_stops_where_long_gaps_fill_the_text() {
    let mut partition = empty();
    let batches = Vec::from_iter((0..2000).map(|it| offsets(it << 50..(it << 50) + 1)));
    let read = LogRead {
        offsets: offsets(0..2000 << 50),
        batches: &batches,
    };
    let acquired = partition.acquire(HOLDER, &read, 2000, AcquireMode::RecordLimit, now());
    assert!((1800..2000).contains(&acquired.records));
    assert_eq!(partition.next_offset(), None);
    partition.skip_below(Offset::new(i64::MAX));
    SharePartition::load(&partition.stored(), LIMITS).unwrap();
}

#[test]
fn at_low_memory_known_records_are_delivered_and_new_ones_stay_within_the_guarantee() {
    let mut partition = SharePartition::load(&stored(0, "b300"), LIMITS).unwrap();
    partition.set_memory_low(true);
    assert_eq!(fetch(&mut partition, 0..1000).records, 300);
    partition.skip_below(Offset::new(400));
    assert_eq!(partition.stored(), stored(0, "b300"));
    acknowledge(&mut partition, 0..300, &[Acknowledgement::ACCEPT]);
    assert_eq!(fetch(&mut partition, 0..1000).records, 128);
    assert_eq!(partition.next_offset(), None);
    partition.set_memory_low(false);
    assert_eq!(fetch(&mut partition, 0..1000).records, 572);
}

#[test]
fn malformed_runs_are_not_loaded() {
    assert_eq!(stored(1200, "b3.120a").done(), Ok(120));
    let too_long = ["a32501", "a.9223372036854775807", "a99999999999999999999"];
    for runs in ["3", "a0", "a1", "a-2", "a,", "aé", " "]
        .into_iter()
        .chain(too_long)
    {
        assert_eq!(stored(0, runs).done(), Err(UnreadableState), "{runs}");
    }
}
