//! Scans, checked against the reader that consumers use. `CORELOG_SCAN_SEEDS` fuzzes for longer.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::Write;

use bytes::BytesMut;
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::Compression::{self, Gzip, Lz4, Snappy, Zstd};
use crate::record::compression::Compressor;
use crate::record::patch::seal;
use crate::record::{BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchBuilder, Header};

fn seeds(default: u64) -> Range<u64> {
    0..std::env::var("CORELOG_SCAN_SEEDS").map_or(default, |it| it.parse().unwrap())
}

fn view(batch: &[u8]) -> BatchView<'_> {
    BatchView::parse(batch).unwrap().0
}

fn plain_batch(random: &mut StdRng, value_bytes: Range<usize>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None, 256);
    let headers =
        [("größe €", Some(&b"1"[..])), ("", None)].map(|(key, value)| Header { key, value });
    for _ in 0..random.random_range(2..4) {
        let value = vec![random.random(); random.random_range(value_bytes.clone())];
        let time = Timestamp::new(random.random_range(-1..1 << 40));
        let key = random.random::<bool>().then_some(&b"key"[..]);
        let value = Some(&value[..]).filter(|it| it.len() != 1);
        builder
            .append(time, key, value, &headers[..random.random_range(0..3)])
            .unwrap();
    }
    builder.finish(None).to_vec()
}

/// The header of `plain` before other records.
fn with_records(plain: &[u8], codec: Compression, records: &[u8]) -> Vec<u8> {
    let mut batch = [&plain[..BATCH_HEADER_BYTES], records].concat();
    let mut header = view(plain).header().clone();
    header
        .attributes
        .set(view(plain).attributes().with_codec(codec).bits());
    header
        .batch_length
        .set((batch.len() - BATCH_PREFIX_BYTES).try_into().unwrap());
    seal(header, &mut batch);
    batch
}

fn compress(codec: Compression, bytes: &[u8]) -> Vec<u8> {
    let mut out = BytesMut::new();
    Compressor::new(codec).compress(bytes, &mut out);
    out.to_vec()
}

fn lz4(info: FrameInfo, bytes: &[u8]) -> Vec<u8> {
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// The framings that Kafka reads.
fn framings(bytes: &[u8]) -> Vec<(Compression, Vec<u8>)> {
    let (first, second) = bytes.split_at(bytes.len() / 3);
    let in_two = |codec| [compress(codec, first), compress(codec, second)].concat();
    let named = flate2::GzBuilder::new()
        .filename("a")
        .comment("b")
        .extra([1, 2]);
    let mut named = named.write(Vec::new(), flate2::Compression::fast());
    named.write_all(bytes).unwrap();
    let checked = FrameInfo::new()
        .block_size(BlockSize::Max256KB)
        .block_checksums(true)
        .content_checksum(true)
        .content_size(Some(bytes.len() as u64));
    vec![
        (Gzip, in_two(Gzip)),
        (Gzip, named.finish().unwrap()),
        (Snappy, compress(Snappy, bytes)),
        (
            Snappy,
            snap::raw::Encoder::new().compress_vec(bytes).unwrap(),
        ),
        (Lz4, compress(Lz4, bytes)),
        (Lz4, lz4(checked, bytes)),
        (Zstd, in_two(Zstd)),
        (Zstd, zstd::encode_all(bytes, 3).unwrap()),
    ]
}

fn consumed(batch: &[u8]) -> Option<Vec<ScannedRecord>> {
    let (mut scratch, mut found) = (Vec::new(), Vec::new());
    for (index, record) in (0..).zip(view(batch).records(&mut scratch, 1 << 20).ok()?) {
        let record = record.ok()?;
        found.push(ScannedRecord {
            index,
            offset_delta: record.offset.get().try_into().unwrap(),
            timestamp: record.timestamp,
            has_key: record.key.is_some(),
        });
    }
    Some(found)
}

fn scanned(
    batch: &[u8],
    rules: ScanRules,
    memory: &mut DecoderMemory,
) -> Result<Vec<ScannedRecord>, ScanError> {
    let mut scan = CompressedScan::new(&view(batch), rules, memory)?;
    let mut found = Vec::new();
    while scan.step(|record| found.push(record))?.is_some() {}
    Ok(found)
}

fn strict() -> ScanRules {
    ScanRules {
        strict_framing: true,
        utf8_header_keys: true,
        ..ScanRules::default()
    }
}

fn damaged(random: &mut StdRng, bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    let at = random.random_range(0..bytes.len());
    match random.random_range(0..6) {
        0 => bytes.truncate(at),
        1 => bytes.insert(at + 1, random.random()),
        2 => bytes[at] = random.random(),
        3 => bytes[at..].iter_mut().take(11).for_each(|it| *it |= 0x80),
        _ => bytes[at] ^= 1 << random.random_range(0..8),
    }
    bytes
}

#[test]
fn damaged_records_are_judged_as_a_consumer_does_wherever_the_pieces_end() {
    for seed in seeds(3000) {
        let random = &mut StdRng::seed_from_u64(seed);
        let plain = plain_batch(random, 0..if seed % 4 == 0 { 200 } else { 4 });
        let records = damaged(random, view(&plain).records_bytes());
        let batch = with_records(&plain, Compression::None, &records);
        for piece_bytes in [1, random.random_range(2..60), usize::MAX] {
            let (mut parser, mut found) =
                (Parser::new(&view(&batch), usize::MAX, true), Vec::new());
            let mut pieces = records.chunks(piece_bytes);
            let fed = pieces.try_for_each(|piece| parser.feed(piece, &mut |it| found.push(it)));
            let is_valid = fed.and_then(|()| parser.finish()).is_ok();
            assert_eq!(is_valid.then_some(found), consumed(&batch), "seed {seed}");
        }
    }
}

#[test]
fn damaged_framing_passes_only_if_a_consumer_reads_it_and_harms_no_later_batch() {
    let memory = &mut DecoderMemory::default();
    for seed in seeds(3000).step_by(300) {
        let random = &mut StdRng::seed_from_u64(seed);
        let plain = plain_batch(random, 0..100);
        for (codec, records) in framings(view(&plain).records_bytes()) {
            for _ in 0..40 {
                let batch = with_records(&plain, codec, &damaged(random, &records));
                if let Ok(found) = scanned(&batch, strict(), memory) {
                    assert_eq!(Some(found), consumed(&batch), "seed {seed}, {codec:?}");
                }
            }
            let found = scanned(&with_records(&plain, codec, &records), strict(), memory);
            assert_eq!(found.ok(), consumed(&plain), "seed {seed}, {codec:?}");
        }
    }
}

#[test]
fn records_larger_than_the_buffer_pass_in_every_framing_up_to_the_limits() {
    let plain = plain_batch(&mut StdRng::seed_from_u64(1), 140_000..140_001);
    let bytes = view(&plain).records_bytes();
    let mut memory = DecoderMemory::default();
    for (codec, records) in framings(bytes) {
        let batch = with_records(&plain, codec, &records);
        let mut scan = |max_bytes, max_record_bytes| {
            scanned(
                &batch,
                ScanRules {
                    max_bytes,
                    max_record_bytes,
                    ..strict()
                },
                &mut memory,
            )
        };
        assert_eq!(
            scan(bytes.len(), 141_000).ok(),
            consumed(&plain),
            "{codec:?}"
        );
        assert!(matches!(
            scan(bytes.len() - 1, 141_000),
            Err(ScanError::Compression(CompressionError::TooLarge { .. }))
        ));
        assert!(matches!(
            scan(bytes.len(), 140_000),
            Err(ScanError::RecordTooLarge { index: 0, .. })
        ));
    }
    let bare = snap::raw::Encoder::new().compress_vec(bytes).unwrap();
    for (codec, records) in [(Snappy, bare), (Zstd, compress(Zstd, bytes))] {
        let rules = ScanRules {
            max_window_bytes: 64 << 10,
            ..strict()
        };
        let found = scanned(&with_records(&plain, codec, &records), rules, &mut memory);
        assert!(matches!(found, Err(ScanError::WindowTooLarge { .. })));
    }
}

#[test]
fn strict_framing_rejects_what_kafkas_consumer_cannot_read() {
    let plain = plain_batch(&mut StdRng::seed_from_u64(1), 140_000..140_001);
    let bytes = view(&plain).records_bytes();
    let flipped = |mut bytes: Vec<u8>, at: usize| {
        bytes[at] ^= 1;
        bytes
    };
    let small = || FrameInfo::new().block_size(BlockSize::Max64KB);
    let checked = lz4(small().block_checksums(true), bytes);
    let two = [compress(Lz4, &bytes[..9]), compress(Lz4, &bytes[9..])];
    let memory = &mut DecoderMemory::default();
    for (codec, records, problem) in [
        (
            Lz4,
            lz4(small().block_mode(BlockMode::Linked), bytes),
            "independent",
        ),
        (Lz4, flipped(checked.clone(), 6), "descriptor checksum"),
        (
            Lz4,
            flipped(checked.clone(), checked.len() - 5),
            "block checksum",
        ),
        (Lz4, two.concat(), "follow the frame"),
        (Snappy, flipped(compress(Snappy, bytes), 11), "version"),
    ] {
        let batch = with_records(&plain, codec, &records);
        let error = scanned(&batch, strict(), memory).unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
        let lenient = scanned(&batch, ScanRules::default(), memory);
        assert_eq!(lenient.ok(), consumed(&plain), "{problem}");
    }
}

#[test]
fn legacy_zstd_frames_are_refused_in_every_position() {
    let plain = plain_batch(&mut StdRng::seed_from_u64(0), 0..4);
    let records = view(&plain).records_bytes();
    // A frame of zstd 0.7: its header, one raw block, and the block that ends it.
    let length = u8::try_from(records.len()).unwrap();
    let header = [0x27, 0xB5, 0x2F, 0xFD, 0, 0, 0x40, 0, length];
    let legacy = [&header, records, &[0xC0, 0, 0]].concat();
    // `kafka-protocol` turns on the legacy decoders in tests, as librdkafka does in the package.
    assert_eq!(zstd::decode_all(&legacy[..]).unwrap(), records);

    let skippable = vec![0x5F, 0x2A, 0x4D, 0x18, 1, 0, 0, 0, 7];
    let memory = &mut DecoderMemory::default();
    for before in [Vec::new(), compress(Zstd, &[]), skippable] {
        for (frame, is_read) in [(&legacy, false), (&compress(Zstd, records), true)] {
            let batch = with_records(&plain, Zstd, &[&before[..], frame].concat());
            assert_eq!(consumed(&batch).is_some(), is_read, "after {before:?}");
            let scan = scanned(&batch, ScanRules::default(), memory);
            assert_eq!(scan.is_ok(), is_read, "after {before:?}");
        }
    }
}

#[test]
fn zstd_frames_that_only_a_streaming_decoder_reads_are_refused() {
    let plain = plain_batch(&mut StdRng::seed_from_u64(0), 0..4);
    let records = view(&plain).records_bytes();
    let raw_block = [&(records.len() as u32 * 8).to_le_bytes()[..3], records].concat();
    let (no_size, wrong_size) = (&b"\x00\x58"[..], &b"\x80\x58\x00\x00\x10\x00"[..]);
    let (empty_compressed, empty_last) = (&b"\x04\0\0"[..], &b"\x01\0\0"[..]);
    for (header, extra, is_valid) in [
        (no_size, &[][..], true),
        (no_size, empty_compressed, false),
        (wrong_size, &[][..], false),
    ] {
        let frame = [b"\x28\xB5\x2F\xFD", header, extra, &raw_block, empty_last].concat();
        let batch = with_records(&plain, Zstd, &frame);
        let found = scanned(&batch, strict(), &mut DecoderMemory::default()).ok();
        assert_eq!(found.is_some(), is_valid, "{frame:x?}");
        assert_eq!(found, consumed(&batch), "{frame:x?}");
    }
}
