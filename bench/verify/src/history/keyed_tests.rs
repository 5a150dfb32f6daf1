//! Checks final logs against a history with one stream per key.

use super::*;

/// A record in the log: its partition, key and number.
type Entry = (usize, u32, u32);

/// Keys 0 and 1 each send three records to the partition of the same number. The first
/// `acknowledged` of each key get their offset in `log`, or offset 0 if they are missing.
fn faults_with(acknowledged: u32, log: &[Entry]) -> Vec<FaultKind> {
    let (mut history, at) = (History::keyed(2, 2), Moment(0));
    for (partition, key) in [(0_usize, 0_u32), (1, 1)] {
        for number in 0..3 {
            let record = history.send(key, partition, at);
            if number < acknowledged {
                let mut entries = log.iter().filter(|entry| entry.0 == partition);
                let offset = entries.position(|entry| *entry == (partition, key, number));
                let offset = offset.unwrap_or(0) as u32;
                history.settle(record, Outcome::Acknowledged { offset, at });
            }
        }
    }
    let mut ends = [0_usize; 2];
    for &(partition, key, number) in log {
        let stream = Stream::Key(key);
        let record = RecordId { stream, number };
        history.find((partition, ends[partition]), Some(record), None);
        ends[partition] += 1;
    }
    let faults = history.evaluate().faults;
    assert_eq!(faults.told.is_empty(), faults.is_empty());
    faults.counts.into_keys().collect()
}

fn faults_in(log: &[Entry]) -> Vec<FaultKind> {
    faults_with(3, log)
}

const GOOD: [Entry; 6] = [
    (0, 0, 0),
    (1, 1, 0),
    (0, 0, 1),
    (0, 0, 2),
    (1, 1, 1),
    (1, 1, 2),
];

#[test]
fn a_log_that_holds_everything_once_and_in_order_is_good() {
    assert_eq!(faults_in(&GOOD), []);
}

#[test]
fn a_lost_record_is_found_in_the_midst_and_at_the_end() {
    for lost in 0..GOOD.len() {
        let mut log = GOOD.to_vec();
        log.remove(lost);
        assert_eq!(faults_in(&log), [FaultKind::Lost], "{lost}");
    }
}

#[test]
fn a_duplicate_is_found_wherever_it_stands() {
    for (twice, record) in GOOD.into_iter().enumerate() {
        for place in twice + 1..=GOOD.len() {
            let mut log = GOOD.to_vec();
            log.insert(place, record);
            assert_eq!(
                faults_in(&log),
                [FaultKind::Duplicate],
                "{twice} at {place}"
            );
        }
    }
}

#[test]
fn swapped_records_of_one_key_are_out_of_order() {
    let mut log = GOOD.to_vec();
    log.swap(2, 3);
    assert_eq!(faults_in(&log), [FaultKind::OutOfOrder]);
}

#[test]
fn a_key_that_changes_its_partition_is_found() {
    let mut log = GOOD.to_vec();
    log[5].0 = 0;
    assert_eq!(faults_with(2, &log), [FaultKind::KeyMoved]);
}

#[test]
fn what_nobody_sent_is_a_stranger() {
    for stranger in [(0, 7, 0), (0, 0, 3)] {
        let mut log = GOOD.to_vec();
        log.push(stranger);
        assert_eq!(faults_in(&log), [FaultKind::Stranger], "{stranger:?}");
    }
    let mut history = History::keyed(1, 1);
    history.find((0, 0), None, None);
    assert_eq!(history.evaluate().faults.counts[&FaultKind::Stranger], 1);
}

#[test]
fn what_was_sent_and_not_acknowledged_may_be_there_or_not() {
    for length in 2..=GOOD.len() {
        assert_eq!(faults_with(1, &GOOD[..length]), [], "{length}");
    }
}

#[test]
fn an_unacknowledged_record_is_lost_if_a_later_one_of_its_key_is_there() {
    assert_eq!(faults_with(0, &[(0, 0, 0), (0, 0, 2)]), [FaultKind::Lost]);
}
