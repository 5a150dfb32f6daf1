#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::ops::Range;

use corelog_client::{Compression, PartitionIndex, Timestamp, TopicPartition};
use corelog_protocol::record::{
    BATCH_HEADER_BYTES, BatchBuilder, EndMarker, empty_batch, patch_base_offset,
};
use corelog_protocol::{ProducerEpoch, ProducerId, TransactionOutcome};

use super::*;

fn log(offsets: Range<i64>) -> Log {
    Log {
        start: Offset::new(offsets.start),
        end: Offset::new(offsets.end),
    }
}

fn located(mirror: Range<i64>, source: Range<i64>) -> Partition {
    let mut partition = Partition::default();
    partition.locate(log(mirror), log(source)).unwrap();
    partition
}

fn batch(offsets: Range<i64>, epoch: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::Lz4, 1 << 20);
    for _ in offsets.clone() {
        builder
            .append(Timestamp::new(1), None, Some(&[7; 100]), &[])
            .unwrap();
    }
    let mut bytes = builder.finish(None).to_vec();
    patch_base_offset(
        &mut bytes,
        Offset::new(offsets.start),
        LeaderEpoch::new(epoch),
    );
    bytes
}

fn response(source: Range<i64>, batches: &[&[u8]]) -> FetchedPartition {
    FetchedPartition {
        partition: TopicPartition::new("orders", PartitionIndex::ZERO),
        error: None,
        high_watermark: Some(Offset::new(source.end)),
        log_start_offset: Some(Offset::new(source.start)),
        diverging_offset: None,
        refused_bytes: None,
        records: batches.concat().into(),
    }
}

impl Partition {
    fn take(&mut self, fetched: &FetchedPartition) -> Result<Option<Append>, Fault> {
        self.accept(fetched, FetchContext::default())
    }

    /// Answers the append as the target would, and resumes after an error.
    fn answer(&mut self, append: &Append, error: ErrorCode) -> Result<(), Fault> {
        let mut result = MirrorAppended::default();
        (result.error, result.log_start_offset, result.end_offset) =
            (error, append.source.start, self.next);
        self.appended(&result, &append.batches)
            .inspect_err(|_| self.locate(self.mirror, self.source).unwrap())
    }
}

#[test]
fn whole_batches_are_passed_on_without_a_copy_or_a_look_at_their_records() {
    let (mut first, second, third) = (batch(0..5, 2), batch(7..9, 4), batch(9..12, 5));
    first[BATCH_HEADER_BYTES..].fill(0xff);
    for cut in 0..third.len() {
        let fetched = response(0..12, &[&first, &second, &third[..cut]]);
        let mut partition = located(0..0, 0..12);
        let append = partition.take(&fetched).unwrap().unwrap();
        assert_eq!(
            append.batches.as_ptr_range(),
            fetched.records[..first.len() + second.len()].as_ptr_range()
        );
        assert_eq!(
            append.epochs,
            [(0, 2), (5, 4)].map(|it| (Offset::new(it.0), LeaderEpoch::new(it.1)))
        );
        assert_eq!(
            (partition.fetch_offset().get(), partition.lag()),
            (9, Some(12))
        );
    }
}

#[test]
fn a_log_start_inside_a_batch_waits_for_that_batch() {
    let mut partition = located(0..0, 30..100);
    assert_eq!(partition.fetch_offset().get(), 30);
    assert_eq!(partition.take(&response(30..100, &[])), Ok(None));
    let append = partition
        .take(&response(30..100, &[&batch(20..100, 0)]))
        .unwrap()
        .unwrap();
    assert_eq!((append.expected_end, append.skipped), (Offset::ZERO, None));
}

#[test]
fn offsets_that_the_source_deleted_first_are_reported() {
    for (source, records, end) in [(30..100, batch(20..100, 0), 20), (50..50, Vec::new(), 50)] {
        let mut partition = located(0..10, source.clone());
        assert!(!partition.overlaps_source());
        let append = partition
            .take(&response(source.clone(), &[&records]))
            .unwrap()
            .unwrap();
        let skipped = append.skipped.unwrap();
        assert_eq!(
            (skipped.start_offset.get(), skipped.end_offset.get()),
            (10, end)
        );
        partition.answer(&append, ErrorCode::None).unwrap();
        assert_eq!(
            (partition.mirror, partition.follow_start()),
            (log(source), None)
        );
    }
}

/// A mirror that ends at 10, where producers 0 to 2 have open transactions.
fn overtaken(source: Range<i64>) -> Partition {
    let mut partition = located(0..10, source);
    partition.search_markers(
        (0..3)
            .map(|it| (ProducerId::new(it), ProducerEpoch::ZERO))
            .collect(),
    );
    partition
}

fn commit(offset: i64, producer: i64) -> Vec<u8> {
    let marker = EndMarker {
        producer_id: ProducerId::new(producer),
        producer_epoch: ProducerEpoch::ZERO,
        outcome: TransactionOutcome::Commit,
        coordinator_epoch: 0,
    };
    let mut bytes = marker.batch(Timestamp::NONE).to_vec();
    patch_base_offset(&mut bytes, Offset::new(offset), LeaderEpoch::new(0));
    bytes
}

#[test]
fn a_short_gap_gets_the_marker_of_the_producer_that_does_not_return() {
    // The log start lies inside the first batch, so only offset 10 is missing.
    let mut partition = overtaken(15..21);
    assert_eq!(partition.take(&response(15..21, &[])), Ok(None));
    let fetched = response(15..21, &[&batch(11..20, 0), &commit(20, 0)]);
    let deletion = partition.take(&fetched).unwrap().unwrap();
    partition.answer(&deletion, ErrorCode::None).unwrap();
    assert_eq!(partition.take(&fetched), Ok(None));
    assert_eq!(partition.fetch_offset().get(), 21);
    assert!(partition.failure.is_some());

    let append = partition
        .take(&response(15..22, &[&commit(21, 2)]))
        .unwrap()
        .unwrap();
    let markers = split_batches(&append.batches)
        .flatten()
        .map(|it| (it.base_offset().get(), it.producer_id()));
    assert_eq!(Vec::from_iter(markers), [(10, Some(ProducerId::new(1)))]);
    assert_eq!(append.skipped.unwrap().end_offset.get(), 11);
    partition.answer(&append, ErrorCode::None).unwrap();
    assert_eq!(partition.fetch_offset().get(), 15);
    let append = partition.take(&fetched).unwrap().unwrap();
    assert_eq!((append.batches, append.skipped), (fetched.records, None));
}

/// Offset 10 may have aborted the transaction of producer 0, whose next one commits.
#[test]
fn no_marker_follows_a_short_gap_until_the_records_before_it_are_deleted() {
    let mut partition = overtaken(11..13);
    let fetched = response(11..13, &[&commit(11, 0), &commit(12, 1)]);
    // The target responds before a slow deletion has ended.
    for log_start in [0, 0, 10] {
        let mut deletion = partition.take(&fetched).unwrap().unwrap();
        assert_eq!(
            (deletion.source.start.get(), deletion.batches.len()),
            (10, 0)
        );
        deletion.source.start = Offset::new(log_start);
        partition.answer(&deletion, ErrorCode::None).unwrap();
    }
    let markers = partition.take(&fetched).unwrap().unwrap();
    assert_eq!(split_batches(&markers.batches).count(), 1);
}

#[test]
fn copying_waits_only_at_a_gap_with_fewer_offsets_than_open_transactions() {
    for (source, records, waits) in [
        (13..20, batch(13..20, 0), false),
        (13..20, batch(12..20, 0), true),
        (13..20, batch(10..20, 0), false),
        (13..13, Vec::new(), false),
        (12..12, Vec::new(), true),
    ] {
        let mut partition = overtaken(source.clone());
        partition.take(&response(source, &[&records])).unwrap();
        partition.follow_start();
        assert_eq!(partition.next.get() == 10, waits);
    }
}

#[test]
fn a_gap_that_opens_or_grows_suspends_the_partition() {
    for mut partition in [located(0..10, 0..20), overtaken(11..20)] {
        assert_eq!(
            partition.take(&response(12..20, &[])),
            Err(Fault::Retry(None))
        );
    }
}

#[test]
fn each_sign_of_a_lost_tail_stops_the_topic() {
    let diverged = Some(Fault::Stop(Stop::Diverged(Offset::new(8))));
    let by_epoch = FetchedPartition {
        diverging_offset: Some(Offset::new(8)),
        ..response(0..20, &[])
    };
    for fetched in [by_epoch, response(0..20, &[&batch(8..20, 0)])] {
        assert_eq!(located(0..10, 0..20).take(&fetched).err(), diverged);
    }
    let mut partition = located(0..10, 0..8);
    let refused = FetchedPartition {
        error: Some(ErrorCode::OffsetOutOfRange),
        ..response(0..8, &[])
    };
    assert!(matches!(partition.take(&refused), Err(Fault::Retry(_))));
    assert_eq!(partition.locate(log(0..10), log(0..8)).err(), diverged);
}

#[test]
fn compacted_batches_stop_only_a_copier_that_may_have_missed_a_tombstone() {
    let mut emptied = Vec::new();
    empty_batch(
        &BatchView::parse(&batch(10..20, 0)).unwrap().0,
        &mut emptied,
    );
    for (mirror, now, records, stops) in [
        (0..10, 1001, batch(11..20, 0), true),
        (0..10, 1001, emptied, true),
        (0..10, 1000, batch(11..20, 0), false),
        (0..10, 9000, batch(10..20, 0), false),
        (0..0, 9000, batch(11..20, 0), false),
    ] {
        let context = FetchContext {
            now,
            delete_retention: Some(1000),
            ..FetchContext::default()
        };
        let fault = located(mirror, 0..20)
            .accept(&response(0..20, &[&records]), context)
            .err();
        assert_eq!(
            fault,
            stops.then_some(Fault::Stop(Stop::Compacted(Offset::new(10))))
        );
    }
}

#[test]
fn a_steady_lag_does_not_add_up_to_being_behind() {
    let mut partition = located(0..1, 0..1);
    for now in 1..100 {
        let fetched = response(0..now + 5, &[&batch(now..now + 1, 0)]);
        let append = partition.accept(
            &fetched,
            FetchContext {
                now,
                ..FetchContext::default()
            },
        );
        partition
            .answer(&append.unwrap().unwrap(), ErrorCode::None)
            .unwrap();
        assert!(
            (now - 10..=(now - 4).max(0)).contains(&partition.caught_up_at),
            "{now}"
        );
    }
}

#[test]
fn a_corrupt_batch_stops_the_topic_at_the_third_attempt_and_after_the_intact_ones() {
    let (intact, mut corrupt) = (batch(0..5, 0), batch(5..9, 0));
    corrupt[BATCH_HEADER_BYTES] ^= 1;
    let mut partition = located(0..0, 0..9);
    let (both, last) = (
        response(0..9, &[&intact, &corrupt]),
        response(0..9, &[&corrupt]),
    );
    for (fetched, error) in [
        (&both, ErrorCode::CorruptMessage),
        (&both, ErrorCode::None),
        (&last, ErrorCode::CorruptMessage),
    ] {
        let append = partition.take(fetched).unwrap().unwrap();
        assert!(!matches!(
            partition.answer(&append, error),
            Err(Fault::Stop(_))
        ));
    }
    assert_eq!(partition.mirror, log(0..5));
    assert!(matches!(partition.take(&last), Err(Fault::Retry(_))));
    assert!(matches!(
        partition.take(&last),
        Err(Fault::Stop(Stop::Corrupt(..)))
    ));
}

#[test]
fn only_a_single_batch_is_too_large() {
    let mut partition = located(0..0, 0..2);
    for stops in [false, true] {
        let append = partition.take(&response(0..2, &[&batch(0..1, 0), &batch(1..2, 0)]));
        let fault = partition.answer(&append.unwrap().unwrap(), ErrorCode::RecordListTooLarge);
        assert_eq!(matches!(fault, Err(Fault::Stop(Stop::TooLarge(..)))), stops);
    }
}

#[test]
fn an_old_message_is_not_taken_for_a_cut_batch() {
    let mut message = [0; 34];
    message[MAGIC_POSITION] = 1;
    let fault = located(0..0, 0..1).take(&response(0..1, &[&message]));
    assert_eq!(fault, Err(Fault::Stop(Stop::OldFormat(Offset::ZERO))));
}

#[test]
fn a_full_target_stays_a_failure_although_fetches_succeed() {
    let (mut partition, instant) = (located(0..0, 0..1), Instant::now());
    for now in 0..20 {
        let append = partition
            .take(&response(0..1, &[&batch(0..1, 0)]))
            .unwrap()
            .unwrap();
        let Err(Fault::Retry(error)) = partition.answer(&append, ErrorCode::KafkaStorageError)
        else {
            panic!("it is retried");
        };
        partition.suspend(error, now, instant);
    }
    assert_eq!(partition.failure.unwrap().since, 0);
    assert_eq!(partition.retry_at, Some(instant + MAX_BACKOFF));
}
