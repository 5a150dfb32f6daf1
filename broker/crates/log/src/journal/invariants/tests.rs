use std::panic::{UnwindSafe, catch_unwind};

use corelog_protocol::{PartitionIndex, TopicId};
use corelog_types::TopicPartition;

use super::*;

fn partition(index: i32) -> TopicPartition {
    TopicPartition {
        topic_id: TopicId::from_bytes([7; 16]),
        partition: PartitionIndex::new(index),
    }
}

fn entry(kind: EntryKind, segment: i64, bytes: Range<u32>, offsets: Range<i64>) -> EntryHeader {
    EntryHeader {
        segment_base: Offset::new(segment),
        position: bytes.start.into(),
        length: bytes.end - bytes.start,
        base_offset: Offset::new(offsets.start),
        next_offset: Offset::new(offsets.end),
        ..EntryHeader::of(kind, partition(0))
    }
}

/// A large append, a roll, a small append and a new log start.
fn entries() -> Vec<EntryHeader> {
    vec![
        entry(EntryKind::Append, 0, 100..4096, 1..5),
        entry(EntryKind::Extent, 0, 4096..8192, 1..5),
        entry(EntryKind::Append, 0, 8192..9000, 1..5),
        entry(EntryKind::Roll, 0, 9000..9000, 0..5),
        entry(EntryKind::Append, 5, 0..70, 5..6),
        EntryHeader {
            log_start: Offset::new(6),
            ..EntryHeader::of(EntryKind::LogStart, partition(0))
        },
    ]
}

fn replay(entries: &[EntryHeader], segment_bytes: u64) {
    let at = |cursor, segment_base, end_offset, log_start| ReplayPosition {
        cursor,
        segment_base: Offset::new(segment_base),
        end_offset: Offset::new(end_offset),
        log_start: Offset::new(log_start),
    };
    assert_entries(
        at(100, 0, 1, 0),
        entries.iter(),
        at(9070, 5, 6, 6),
        Some(segment_bytes),
    );
}

fn stops(check: impl FnOnce() + UnwindSafe) -> bool {
    catch_unwind(check).is_err()
}

#[test]
fn an_entry_that_is_lost_repeated_or_out_of_order_stops_the_broker() {
    replay(&entries(), 70);
    for index in 0..entries().len() {
        let (mut lost, mut repeated, mut swapped) = (entries(), entries(), entries());
        repeated.insert(index, lost.remove(index));
        swapped.swap(index, (index + 1) % entries().len());
        for wrong in [lost, repeated, swapped] {
            assert!(stops(|| replay(&wrong, 70)), "{wrong:?}");
        }
    }
    assert!(stops(|| replay(&entries(), 71)));
}

#[test]
fn an_entry_with_a_wrong_field_stops_the_broker() {
    const WRONG: Offset = Offset::new(3);
    let changes: [fn(&mut EntryHeader); 6] = [
        |it| it.position += 1,
        |it| it.length -= 1,
        |it| it.segment_base = WRONG,
        |it| it.base_offset = WRONG,
        |it| it.next_offset = WRONG,
        |it| it.log_start = WRONG,
    ];
    for change in changes {
        for index in [0, 1, 2, 4] {
            let mut wrong = entries();
            change(&mut wrong[index]);
            assert!(stops(|| replay(&wrong, 70)), "{wrong:?}");
        }
    }
}

#[test]
fn an_extent_must_match_its_write_of_whole_blocks() {
    for (bytes, write, is_right) in [
        (8192..12288, 8192..12288, true),
        (8192..12288, 4096..12288, true),
        (8000..12288, 4096..12288, true),
        (8000..12288, 0..12288, false),
        (8192..12288, 0..12288, false),
        (4096..12288, 8192..12288, false),
        (8192..12288, 8192..16384, false),
        (8000..12288, 8000..12288, false),
        (8192..12000, 8192..12000, false),
    ] {
        let extent = entry(EntryKind::Extent, 0, bytes, 0..1);
        assert_ne!(
            stops(|| assert_extent(&extent, write)),
            is_right,
            "{extent:?}"
        );
    }
}
