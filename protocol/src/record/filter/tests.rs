#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::record::{BatchBuilder, BatchError, Header, patch_base_offset, patch_log_append_time};
use crate::{LeaderEpoch, Offset};

const LIMIT: usize = 1 << 20;

const CODECS: [Compression; 5] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
    Compression::Zstd,
];

/// Ten records from offset 100 on, with keys `k0` to `k9`; every third has no value.
fn ten_records(codec: Compression) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec, 1024);
    for n in 0..10_i64 {
        let (key, value) = (format!("k{n}"), format!("value {n}"));
        let value = (n % 3 != 0).then_some(value.as_bytes());
        let headers = [Header {
            key: "h",
            value: Some(b"v"),
        }];
        let time = Timestamp::new(5_000 - n * 7);
        builder
            .append(time, Some(key.as_bytes()), value, &headers)
            .unwrap();
    }
    let mut batch = builder.finish(None).to_vec();
    patch_base_offset(&mut batch, Offset::new(100), LeaderEpoch::new(4));
    batch
}

type Read = (i64, i64, Option<Vec<u8>>, Option<Vec<u8>>, usize);

fn read(batch: &BatchView<'_>) -> Vec<Read> {
    let mut scratch = Vec::new();
    let records = batch.records(&mut scratch, LIMIT).unwrap();
    records
        .map(|record| {
            let record = record.unwrap();
            (
                record.offset.get(),
                record.timestamp.get(),
                record.key.map(<[u8]>::to_vec),
                record.value.map(<[u8]>::to_vec),
                record.headers.count(),
            )
        })
        .collect()
}

#[test]
fn what_stays_is_as_it_was_with_every_codec_and_with_a_horizon() {
    for codec in CODECS {
        for horizon in [None, Some(Timestamp::new(1_700_000_000_000))] {
            let bytes = ten_records(codec);
            let (batch, _) = BatchView::parse(&bytes).unwrap();
            let mut filter = Filter::new();
            let keep = |record: &Record<'_>| !matches!(record.offset.get(), 101 | 102 | 109);
            let survivors = filter.select(&batch, LIMIT, keep).unwrap();
            assert_eq!((survivors.kept, survivors.removed), (7, 3));
            assert!(survivors.tombstones);
            let mut out = vec![9];
            filter.write(&batch, horizon, &mut out).unwrap();
            let (less, rest) = BatchView::parse(&out[1..]).unwrap();
            assert!(rest.is_empty());
            less.verify_crc().unwrap();
            let expected: Vec<_> = read(&batch)
                .into_iter()
                .filter(|(offset, ..)| ![101, 102, 109].contains(offset))
                .collect();
            assert_eq!(read(&less), expected, "{codec:?} {horizon:?}");
            assert_eq!(less.base_offset(), batch.base_offset());
            assert_eq!(less.last_offset(), batch.last_offset());
            assert_eq!(less.compression(), Some(codec));
            assert_eq!(less.partition_leader_epoch(), Some(LeaderEpoch::new(4)));
            assert_eq!(less.delete_horizon(), horizon);
            assert_eq!(less.max_timestamp().get(), 5_000);
        }
    }
}

#[test]
fn the_greatest_timestamp_is_that_of_a_record_that_stays() {
    let bytes = ten_records(Compression::None);
    let (batch, _) = BatchView::parse(&bytes).unwrap();
    let mut filter = Filter::new();
    let late = |record: &Record<'_>| record.offset.get() >= 105;
    filter.select(&batch, LIMIT, late).unwrap();
    let mut out = Vec::new();
    filter.write(&batch, None, &mut out).unwrap();
    let (less, _) = BatchView::parse(&out).unwrap();
    assert_eq!(less.max_timestamp().get(), 5_000 - 35);
}

#[test]
fn the_time_of_the_append_stays() {
    for horizon in [None, Some(Timestamp::new(77))] {
        let mut bytes = ten_records(Compression::None);
        patch_log_append_time(&mut bytes, Timestamp::new(123_456));
        let (batch, _) = BatchView::parse(&bytes).unwrap();
        let mut filter = Filter::new();
        let one = |record: &Record<'_>| record.offset.get() == 103;
        filter.select(&batch, LIMIT, one).unwrap();
        let mut out = Vec::new();
        filter.write(&batch, horizon, &mut out).unwrap();
        let (less, _) = BatchView::parse(&out).unwrap();
        assert_eq!(less.max_timestamp().get(), 123_456);
        assert_eq!(less.timestamp_type(), TimestampType::LogAppendTime);
        assert_eq!(read(&less)[0].1, 123_456);
    }
}

#[test]
fn a_horizon_that_is_there_stays_where_it_is() {
    let bytes = ten_records(Compression::None);
    let (batch, _) = BatchView::parse(&bytes).unwrap();
    let mut filter = Filter::new();
    let mut first = Vec::new();
    filter.select(&batch, LIMIT, |_| true).unwrap();
    filter
        .write(&batch, Some(Timestamp::new(99)), &mut first)
        .unwrap();
    let (batch, _) = BatchView::parse(&first).unwrap();
    let mut second = Vec::new();
    filter
        .select(&batch, LIMIT, |record| record.offset.get() > 104)
        .unwrap();
    filter.write(&batch, None, &mut second).unwrap();
    let (less, _) = BatchView::parse(&second).unwrap();
    assert_eq!(less.delete_horizon(), Some(Timestamp::new(99)));
    assert_eq!(read(&less), read(&batch)[5..]);
}

#[test]
fn a_horizon_too_far_from_a_record_is_left_out() {
    let mut builder = BatchBuilder::new(Compression::None, 1024);
    builder
        .append(Timestamp::new(i64::MAX), Some(b"k"), None, &[])
        .unwrap();
    let bytes = builder.finish(None);
    let (batch, _) = BatchView::parse(&bytes).unwrap();
    let mut filter = Filter::new();
    filter.select(&batch, LIMIT, |_| true).unwrap();
    let mut out = Vec::new();
    filter
        .write(&batch, Some(Timestamp::new(-10)), &mut out)
        .unwrap();
    assert_eq!(out, bytes);
}

#[test]
fn an_empty_batch_keeps_its_offsets_and_its_producer() {
    for codec in CODECS {
        let bytes = ten_records(codec);
        let (batch, _) = BatchView::parse(&bytes).unwrap();
        let mut out = Vec::new();
        empty_batch(&batch, &mut out);
        let (empty, rest) = BatchView::parse(&out).unwrap();
        assert!(rest.is_empty());
        empty.verify_crc().unwrap();
        assert_eq!(empty.size_in_bytes(), BATCH_HEADER_BYTES);
        assert_eq!(empty.record_count(), 0);
        assert_eq!(empty.base_offset(), batch.base_offset());
        assert_eq!(empty.next_offset(), batch.next_offset());
        assert_eq!(empty.base_sequence(), batch.base_sequence());
        assert_eq!(empty.max_timestamp(), batch.max_timestamp());
        assert_eq!(read(&empty), []);
        assert_eq!(
            empty.validate(),
            Err(BatchError::Empty),
            "no producer may send one"
        );
    }
}

#[test]
fn records_that_do_not_decode_are_rejected() {
    let mut bytes = ten_records(Compression::Zstd);
    let last = bytes.len() - 1;
    bytes[last - 20] ^= 0x55;
    let (batch, _) = BatchView::parse(&bytes).unwrap();
    assert!(Filter::new().select(&batch, LIMIT, |_| true).is_err());
    let bytes = ten_records(Compression::Gzip);
    let (batch, _) = BatchView::parse(&bytes).unwrap();
    assert!(matches!(
        Filter::new().select(&batch, 10, |_| true),
        Err(FilterError::Batch(ReadBatchError::Compression(_)))
    ));
}

#[test]
fn a_part_of_a_compacted_batch_has_its_records_and_its_header() {
    let offsets = |range: Range<i64>| Offset::new(range.start)..Offset::new(range.end);
    for codec in CODECS {
        let (whole, mut filter, mut compacted) = (ten_records(codec), Filter::new(), Vec::new());
        let (whole, _) = BatchView::parse(&whole).unwrap();
        let stays = |it: &Record<'_>| !matches!(it.offset.get(), 103 | 104 | 109);
        filter.select(&whole, LIMIT, stays).unwrap();
        let horizon = Some(Timestamp::new(9_000));
        filter.write(&whole, horizon, &mut compacted).unwrap();
        let indexed = IndexedBatch::new(&compacted, 1000).unwrap();
        for (wanted, expected) in [
            ([90..101, 102..106], &[0, 2, 5][..]),
            ([101..102, 108..200], &[1, 8]),
            ([103..105, 109..110], &[8]),
        ] {
            let (wanted, mut out) = (wanted.map(offsets), vec![9]);
            let bytes = indexed.write(&wanted, LIMIT, &mut out).unwrap();
            indexed.write(&wanted, bytes - 1, &mut out).unwrap_err();
            let (part, rest) = BatchView::parse(&out[1..]).unwrap();
            assert!(rest.is_empty());
            part.verify_crc().unwrap();
            let expected = expected.iter().map(|it| read(&whole).swap_remove(*it));
            assert_eq!(read(&part), Vec::from_iter(expected));
            // All but the length, the CRC and the count.
            for field in [0..8, 12..17, 21..57] {
                assert_eq!(part.bytes()[field.clone()], compacted[field]);
            }
        }
        let is_within_limit = IndexedBatch::new(&compacted, 50).is_ok();
        assert_eq!(is_within_limit, codec == Compression::None);
        compacted[30] ^= 1;
        assert!(IndexedBatch::new(&compacted, 1000).is_err());
    }
}
