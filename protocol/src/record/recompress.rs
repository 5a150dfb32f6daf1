//! Recompresses a batch, as a leader does when the topic's `compression.type` requires another
//! codec.

use bytes::BytesMut;

use super::compression::Compressor;
use super::filter::FilterError;
use super::header::{BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES};
use super::patch::seal;
use super::records::{RecordsInfo, check_lengths};
use super::view::BatchView;
use crate::Compression;

/// Appends `batch`, recompressed with `codec` at the codec-specific `level`. Only the header's
/// attributes, length and CRC change. The caller must first check the old CRC with
/// [`BatchView::verify_crc`].
///
/// # Errors
/// Decompression fails or exceeds `max_decompressed_bytes`, the record count or lengths are
/// inconsistent, or the result is too large. `out` is then unchanged.
pub fn recompress(
    batch: &BatchView<'_>,
    codec: Compression,
    level: Option<i32>,
    max_decompressed_bytes: usize,
    out: &mut Vec<u8>,
) -> Result<(), FilterError> {
    let mut decompressed = Vec::new();
    let plain = batch.plain_records(max_decompressed_bytes, &mut decompressed)?;
    // Validate first: a new CRC would mask existing corruption.
    check_lengths(plain, &RecordsInfo::of(batch))?;
    let mut compressed = BytesMut::new();
    let records = match codec {
        Compression::None => plain,
        _ => {
            Compressor::with_level(codec, level).compress(plain, &mut compressed);
            &compressed
        }
    };
    let bytes = BATCH_HEADER_BYTES + records.len();
    let length =
        i32::try_from(bytes - BATCH_PREFIX_BYTES).map_err(|_| FilterError::TooLarge { bytes })?;
    let start = out.len();
    out.resize(start + BATCH_HEADER_BYTES, 0);
    out.extend_from_slice(records);
    let mut header = batch.header().clone();
    header.batch_length.set(length);
    let attributes = batch.attributes().with_codec(codec);
    header.attributes.set(attributes.bits());
    seal(header, &mut out[start..]);
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::record::{BatchBuilder, ProducerStamp};
    use crate::{ProducerEpoch, ProducerId, Sequence, Timestamp};

    const LIMIT: usize = 1 << 20;

    fn batch(codec: Compression) -> Vec<u8> {
        let mut builder = BatchBuilder::new(codec, 1024);
        for number in 0..100 {
            let value = [number; 50];
            let timestamp = Timestamp::new(1000 + i64::from(number));
            builder
                .append(timestamp, Some(b"key"), Some(&value), &[])
                .unwrap();
        }
        let stamp = ProducerStamp {
            id: ProducerId::new(7),
            epoch: ProducerEpoch::new(1),
            base_sequence: Sequence::new(12),
            transactional: false,
        };
        builder.finish(Some(stamp)).to_vec()
    }

    #[test]
    fn a_batch_of_any_codec_becomes_one_of_any_other() {
        for &from in Compression::ALL {
            let bytes = batch(from);
            let (before, _) = BatchView::parse(&bytes).unwrap();
            for &to in Compression::ALL {
                let mut out = b"before".to_vec();
                recompress(&before, to, None, LIMIT, &mut out).unwrap();
                let (after, rest) = BatchView::parse(&out[6..]).unwrap();
                assert!(rest.is_empty());
                after.validate().unwrap();
                assert_eq!(after.compression(), Some(to));
                assert_eq!(after.base_sequence(), before.base_sequence());
                assert_eq!(after.max_timestamp(), before.max_timestamp());
                let (mut one, mut other) = (Vec::new(), Vec::new());
                let one = before.records(&mut one, LIMIT).unwrap();
                let other = after.records(&mut other, LIMIT).unwrap();
                assert!(one.eq(other), "{from} to {to}");
            }
        }
    }

    /// Data on which the level matters: distant, inexact repetitions.
    fn wordy() -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None, 1024);
        for number in 0..2000_u32 {
            let (a, b) = (number.wrapping_mul(2_654_435_761) >> 20, number / 7);
            let value = format!(
                "order {a} of customer {b}: {} pieces, {} on the way",
                b % 13,
                a % 17
            );
            let timestamp = Timestamp::new(1000);
            builder
                .append(timestamp, None, Some(value.as_bytes()), &[])
                .unwrap();
        }
        builder.finish(None).to_vec()
    }

    #[test]
    fn records_that_are_fewer_than_the_batch_says_are_rejected() {
        let bytes = batch(Compression::Lz4);
        let (whole, _) = BatchView::parse(&bytes).unwrap();
        let mut header = whole.header().clone();
        header.records_count.set(101);
        header.last_offset_delta.set(100);
        let mut lying = bytes.clone();
        seal(header, &mut lying);
        let (lying, _) = BatchView::parse(&lying).unwrap();
        lying.validate().unwrap();
        let mut out = Vec::new();
        let rejected = recompress(&lying, Compression::None, None, LIMIT, &mut out);
        assert!(
            matches!(rejected, Err(FilterError::Record(_))),
            "{rejected:?}"
        );
        assert!(out.is_empty());
    }

    #[test]
    fn a_level_is_obeyed_and_one_that_is_none_stands_for_the_default() {
        let bytes = wordy();
        let (plain, _) = BatchView::parse(&bytes).unwrap();
        for codec in [Compression::Gzip, Compression::Zstd] {
            let size = |level| {
                let mut out = Vec::new();
                recompress(&plain, codec, level, LIMIT, &mut out).unwrap();
                let (batch, _) = BatchView::parse(&out).unwrap();
                batch.validate().unwrap();
                out.len()
            };
            assert!(size(Some(1)) > size(Some(9)), "{codec}");
        }
        let default = |level| {
            let mut out = Vec::new();
            recompress(&plain, Compression::Gzip, level, LIMIT, &mut out).unwrap();
            out
        };
        assert_eq!(default(Some(-1)), default(None));
    }

    #[test]
    fn what_cannot_be_decompressed_is_rejected_and_leaves_nothing_behind() {
        let bytes = batch(Compression::Zstd);
        let (batch, _) = BatchView::parse(&bytes).unwrap();
        let mut out = b"before".to_vec();
        assert!(recompress(&batch, Compression::None, None, 100, &mut out).is_err());
        assert_eq!(out, b"before");
    }
}
