//! An input is a record batch. A consumer must be able to read whatever the broker's scan accepts,
//! also after compaction.

use std::io::{self, Read};

use corelog_protocol::record::scan::{
    CompressedScan, DecoderMemory, ScanRules, ScannedRecord, scan_uncompressed, summarize,
};
use corelog_protocol::record::{
    BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchBuilder, BatchView, CRC_COVERS_FROM, EndMarker,
    Filter, Header, split_batches,
};
use corelog_protocol::{Compression, Timestamp};

use crate::fixture::{Fixture, ending_with};
use crate::{set_field, with_crc};

const MAX_BYTES: usize = 256 << 10;
/// The last byte of the leader epoch, which no parser uses, chooses among the target's options.
const OPTIONS_AT: usize = 15;
const CODEC_AT: usize = 22;

/// Each record's offset delta, its timestamp, and whether it has a key.
type Records = Vec<(i64, Timestamp, bool)>;

pub fn check(input: &[u8]) {
    split_batches(input).for_each(drop);
    let bytes = sealed(input.to_vec());
    let Ok((batch, _)) = BatchView::parse(&bytes) else {
        return;
    };
    batch.verify_crc().expect("it was recomputed");
    let _ = (
        batch.validate(),
        batch.next_offset(),
        batch.check_lengths(),
        EndMarker::of(&batch),
    );
    let options = bytes[OPTIONS_AT];
    let (scanned, records) = (scan(&batch, options % 2 == 1), read(&batch));
    if batch.compression() == Some(Compression::None) {
        assert_eq!(scanned, records);
        let summary = summarize(&batch, true, crc32c::crc32c_append);
        assert_eq!(
            summary.map(|it| (it.min_timestamp, it.max_timestamp, it.all_have_keys)),
            batch.validate().ok().and(scanned.as_ref()).map(summary_of)
        );
        let blocks = in_lz4_blocks(&batch, usize::from(options) + 1);
        assert_eq!(scan(&view(&blocks), true), records);
        if let Some(records) = records {
            compact(&batch, records);
        }
    } else if scanned.is_some() && batch.record_count() > 0 {
        assert_eq!(scanned, records);
    }
}

fn scan(batch: &BatchView<'_>, strict_framing: bool) -> Option<Records> {
    let mut records = Vec::new();
    let mut visit =
        |it: ScannedRecord| records.push((it.offset_delta.into(), it.timestamp, it.has_key));
    if batch.compression()? == Compression::None {
        scan_uncompressed(batch, true, visit).ok()?;
    } else {
        let rules = ScanRules {
            max_bytes: MAX_BYTES,
            strict_framing,
            utf8_header_keys: true,
            ..ScanRules::default()
        };
        let mut memory = DecoderMemory::default();
        let mut scan = CompressedScan::new(batch, rules, &mut memory).ok()?;
        while scan.step(&mut visit).ok()?.is_some() {}
    }
    Some(records)
}

fn summary_of(records: &Records) -> (Timestamp, Timestamp, bool) {
    let times = || records.iter().map(|it| it.1);
    let (min, max) = times().min().zip(times().max()).expect("it is not empty");
    (min, max, records.iter().all(|it| it.2))
}

fn read(batch: &BatchView<'_>) -> Option<Records> {
    let mut records = Vec::new();
    for record in batch.records(&mut Vec::new(), MAX_BYTES).ok()? {
        let record = record.ok()?;
        assert_eq!(record.headers.count(), record.headers.len());
        let delta = record.offset.distance_from(batch.base_offset());
        records.push((delta, record.timestamp, record.key.is_some()));
    }
    Some(records)
}

fn compact(batch: &BatchView<'_>, mut records: Records) {
    records.retain(|(_, _, has_key)| *has_key);
    let (mut filter, mut bytes) = (Filter::new(), Vec::new());
    filter
        .select(batch, MAX_BYTES, |it| it.key.is_some())
        .expect("it was read");
    if !records.is_empty() {
        filter
            .write(batch, Some(batch.max_timestamp()), &mut bytes)
            .expect("it is small");
        assert_eq!(read(&view(&bytes)), Some(records));
    }
}

/// The scan gets these blocks one at a time, so they split records at any byte.
fn in_lz4_blocks(batch: &BatchView<'_>, block_bytes: usize) -> Vec<u8> {
    const FRAME_HEADER: &[u8] = b"\x04\x22\x4d\x18\x60\x40\x82";
    const UNCOMPRESSED: u32 = 1 << 31;
    let mut bytes = [&batch.bytes()[..BATCH_HEADER_BYTES], FRAME_HEADER].concat();
    bytes[CODEC_AT] |= Compression::Lz4 as u8;
    for block in batch.records_bytes().chunks(block_bytes) {
        bytes.extend_from_slice(&(block.len() as u32 | UNCOMPRESSED).to_le_bytes());
        bytes.extend_from_slice(block);
    }
    bytes.extend([0; 4]);
    sealed(bytes)
}

/// Corrects gzip's trailer, and the batch's length and CRC. Only strict framing reads LZ4's checksums.
fn sealed(mut bytes: Vec<u8>) -> Vec<u8> {
    let end = bytes.len();
    if let Some(member @ [0x1f, 0x8b, ..]) = bytes.get(BATCH_HEADER_BYTES..) {
        let mut plain = flate2::bufread::GzDecoder::new(member).take(MAX_BYTES as u64);
        let mut sink = flate2::CrcWriter::new(io::sink());
        let _ = io::copy(&mut plain, &mut sink);
        set_field(&mut bytes, end - 8, sink.crc().sum().to_le_bytes());
        set_field(&mut bytes, end - 4, sink.crc().amount().to_le_bytes());
    }
    let length = end.saturating_sub(BATCH_PREFIX_BYTES) as u32;
    set_field(&mut bytes, BATCH_PREFIX_BYTES - 4, length.to_be_bytes());
    with_crc(&bytes, CRC_COVERS_FROM - 4, u32::to_be_bytes)
}

fn view(bytes: &[u8]) -> BatchView<'_> {
    BatchView::parse(bytes).expect("it was just written").0
}

pub fn seeds(fixtures: &[Fixture]) -> Vec<Vec<u8>> {
    let files = ending_with(fixtures, &[".bin", ".log"]);
    let batches = files.flat_map(|it| split_batches(it).flatten().take(4));
    // In a large batch, nearly every mutation hits a value, which no parser reads.
    let small = batches
        .map(|it| it.bytes().to_vec())
        .filter(|it| it.len() < 1024);
    small
        .chain(Compression::ALL.iter().copied().map(with_every_field))
        .chain([with_every_width()])
        .collect()
}

/// Records that the fast path reads, with numbers of one to three bytes.
fn with_every_width() -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None, 1024);
    for (millis, bytes) in [(9_000, 0), (9_001, 3), (8_900, 70), (0, 2), (9_000, 16)] {
        let value = vec![b'v'; bytes];
        for key in [None, Some(&value[..])] {
            builder
                .append(Timestamp::new(millis), key, Some(&value), &[])
                .expect("it is small");
        }
    }
    builder.finish(None).to_vec()
}

fn with_every_field(codec: Compression) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec, 1024);
    for value in [Some(&b"v"[..]), None] {
        let headers = ["header", "größe"].map(|key| Header { key, value });
        builder
            .append(Timestamp::new(1), value, value, &headers)
            .expect("it is small");
    }
    builder.finish(None).to_vec()
}
