#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;

use corelog_protocol::Offset;

use super::examples::aborted;
use super::{Aborted, Summary, TransactionIndex};

/// Kafka's `AbortedTxn`: version, producer id, first offset, last offset, last stable offset.
#[test]
fn an_entry_has_kafka_s_bytes() {
    let entry = aborted(0x0102, 3, 0x0405_0607_0809, 10);
    #[rustfmt::skip]
    let bytes = [
        0, 0,
        0, 0, 0, 0, 0, 0, 1, 2,
        0, 0, 0, 0, 0, 0, 0, 3,
        0, 0, 4, 5, 6, 7, 8, 9,
        0, 0, 0, 0, 0, 0, 0, 10,
    ];
    assert_eq!(entry.encode(), bytes);
    assert_eq!(Aborted::decode(&bytes), Some(entry));
    for at in [1, 2, 10, 18, 26] {
        let mut other = bytes;
        other[at] = 0x80;
        assert_eq!(Aborted::decode(&other), None, "byte {at}");
    }
}

#[test]
fn a_txn_index_forgets_only_what_its_file_holds() {
    let list = TransactionIndex::new(Path::new("00000000000000000000.log"), Summary::default());
    let entries = [
        aborted(1, 0, 2, 1),
        aborted(2, 1, 3, 4),
        aborted(1, 4, 5, 6),
    ];
    entries.iter().for_each(|entry| list.push(*entry));
    let held = || {
        let mut held = Vec::new();
        list.collect(Offset::ZERO, Offset::new(6), &mut held);
        held
    };
    let first = list.unpersisted(Offset::new(4)).unwrap();
    list.forget();
    assert_eq!(held(), entries);

    list.mark_persisted(first.summary);
    list.forget();
    assert_eq!(held(), entries[2..]);
    assert_eq!(list.evicted_from(Offset::new(3)), Some(first.summary));
    assert_eq!(list.evicted_from(Offset::new(4)), None);
    let second = list.unpersisted(Offset::new(6)).unwrap();
    assert_eq!(second.position, first.bytes.len() as u64);

    let whole = [&first.bytes[..], &second.bytes].concat();
    assert_eq!(second.summary.entries_in(&whole).unwrap(), entries);
    assert_eq!(second.summary.entries_in(&first.bytes), None);
    list.loaded(first.summary.entries_in(&first.bytes).unwrap());
    assert_eq!(held(), entries);
}
