//! The bytes here were written by the classes of Kafka 4.4.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;

/// Parses lines of hex. Text after `|` is a comment.
fn hex(parts: &[&str]) -> Vec<u8> {
    let lines = parts.iter().flat_map(|part| part.lines());
    let digits = lines.filter_map(|line| line.split('|').next());
    let digits: String = digits.flat_map(str::split_whitespace).collect();
    (0..digits.len())
        .step_by(2)
        .map(|i| u8::from_str_radix(&digits[i..i + 2], 16).unwrap())
        .collect()
}

const KEY: &str = "
    0000                    | type 0
    0009 62696c6c696e672d31 | 'billing-1'";
const HEAD: &str = "
    0001             | version 1
    00000000000003e8 | producer 1000
    0007             | epoch 7
    0000ea60         | time-out: 60,000 ms";
const TOPICS: &str = "
    03                                      | two topics
    07 6f7264657273 03 00000000 00000002 00 | 'orders': 0 and 2; no tags
    02 74           02 00000001          00 | 't': 1; no tags";
const TIMES: &str = "
    0000018bcfe569f4 | updated
    0000018bcfe56800 | started";
const NO_TAGS: &str = "00";

fn ongoing() -> TransactionValue {
    let topic = |name: &str, partitions: &[i32]| TransactionTopic {
        name: name.to_owned(),
        partitions: partitions
            .iter()
            .copied()
            .map(PartitionIndex::new)
            .collect(),
    };
    TransactionValue {
        producer_id: ProducerId::new(1000),
        producer_epoch: ProducerEpoch::new(7),
        previous_producer_id: None,
        next_producer_id: None,
        timeout_ms: 60_000,
        state: TransactionState::Ongoing,
        topics: vec![topic("orders", &[0, 2]), topic("t", &[1])],
        updated: Timestamp::new(1_700_000_000_500),
        started: Some(Timestamp::new(1_700_000_000_000)),
        client_version: 0,
    }
}

fn at_the_last_epoch() -> TransactionValue {
    TransactionValue {
        producer_epoch: ProducerEpoch::MAX,
        previous_producer_id: Some(ProducerId::new(1000)),
        next_producer_id: Some(ProducerId::new(2000)),
        state: TransactionState::PrepareCommit,
        client_version: 2,
        ..ongoing()
    }
}

fn record(value: Option<TransactionValue>) -> TransactionRecord {
    TransactionRecord {
        transactional_id: "billing-1".to_owned(),
        value,
    }
}

fn decode(value: &[u8]) -> Result<TransactionValue, TransactionRecordError> {
    let record = TransactionRecord::decode(&hex(&[KEY]), Some(value))?;
    Ok(record.unwrap().value.unwrap())
}

/// Checks encoding and decoding against these bytes.
#[track_caller]
fn golden(value: TransactionValue, bytes: &[&str]) {
    let (key, encoded) = record(Some(value.clone())).encode().unwrap();
    assert_eq!(key, hex(&[KEY]));
    assert_eq!(encoded.unwrap(), hex(bytes));
    assert_eq!(decode(&hex(bytes)), Ok(value));
}

#[test]
fn an_open_transaction_names_its_partitions() {
    golden(ongoing(), &[HEAD, "01 | Ongoing", TOPICS, TIMES, NO_TAGS]);
}

#[test]
fn partitions_are_null_before_the_first_transaction_and_empty_after_one() {
    let empty = TransactionValue {
        state: TransactionState::Empty,
        topics: Vec::new(),
        started: None,
        ..ongoing()
    };
    let never_started = "0000018bcfe569f4 ffffffffffffffff";
    golden(empty, &[HEAD, "00", "00 | null", never_started, NO_TAGS]);
    let complete = TransactionValue {
        state: TransactionState::CompleteAbort,
        topics: Vec::new(),
        ..ongoing()
    };
    golden(complete, &[HEAD, "05", "01 | no topics", TIMES, NO_TAGS]);
}

#[test]
fn other_producer_ids_and_the_version_are_tagged_and_other_tags_are_skipped() {
    let head = "0001 00000000000003e8 7fff 0000ea60 02 | epoch 32,767, PrepareCommit";
    let tags = "
        00 08 00000000000003e8 | previous producer id
        01 08 00000000000007d0 | next producer id
        02 02 0002             | transaction.version";
    golden(at_the_last_epoch(), &[head, TOPICS, TIMES, "03", tags]);
    let next_epoch = "03 02 0000 | of KIP-939";
    let with_another = hex(&[head, TOPICS, TIMES, "04", tags, next_epoch]);
    assert_eq!(decode(&with_another), Ok(at_the_last_epoch()));
}

#[test]
fn version_0_is_read() {
    let before = "
        0000 00000000000003e8 0007 0000ea60 01
        00000002                                     | two topics
        0006 6f7264657273 00000002 00000000 00000002
        0001 74           00000001 00000001";
    assert_eq!(decode(&hex(&[before, TIMES])), Ok(ongoing()));
}

#[test]
fn a_tombstone_has_only_a_key_and_another_type_is_skipped() {
    let key = hex(&[KEY]);
    assert_eq!(record(None).encode(), Ok((key.clone().into(), None)));
    assert_eq!(
        TransactionRecord::decode(&key, None),
        Ok(Some(record(None)))
    );
    assert_eq!(TransactionRecord::decode(&[0, 1, 9], Some(&[9])), Ok(None));
}

#[test]
fn what_no_coordinator_writes_is_rejected_by_name() {
    let rejected = |parts: &[&str]| decode(&hex(parts)).unwrap_err().to_string();
    assert!(rejected(&["0002"]).contains("version 2, versions 0 to 1 are known"));
    assert!(rejected(&[HEAD, "06", TOPICS, TIMES, NO_TAGS]).contains("state 6"));
    assert!(rejected(&["0001 00000000000003e8 ffff"]).contains("ProducerEpoch"));
    assert!(rejected(&[HEAD, "01 ffffffff07"]).contains("TransactionPartitions"));
    assert!(rejected(&[HEAD, "01", TOPICS, TIMES, NO_TAGS, "00"]).contains("1 bytes follow"));
    let key = TransactionRecord::decode(&hex(&["0000 0005 61"]), None);
    assert!(matches!(key, Err(TransactionRecordError::Key(_))));
}

#[test]
fn a_damaged_value_is_rejected_or_is_read_as_one_that_can_be_written() {
    let (_, whole) = record(Some(at_the_last_epoch())).encode().unwrap();
    let whole = whole.unwrap();
    for at in 0..whole.len() {
        assert!(decode(&whole[..at]).is_err(), "cut at {at}");
        for byte in 0..=u8::MAX {
            let mut damaged = whole.to_vec();
            damaged[at] = byte;
            if let Ok(value) = decode(&damaged) {
                assert_eq!(decode(&value.encode().unwrap()), Ok(value));
            }
        }
    }
}
