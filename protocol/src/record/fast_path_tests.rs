//! The fast paths give what the field-by-field paths give.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::records::RecordsInfo;
use super::scan::{scan_uncompressed, summarize};
use super::{BATCH_HEADER_BYTES, BatchBuilder, BatchView, CRC_COVERS_FROM, Header, RecordIter};
use crate::{Compression, Timestamp};

/// Numbers on both sides of each width of a varint.
const EDGES: [usize; 9] = [0, 1, 2, 63, 64, 8_191, 8_192, (1 << 20) - 1, 1 << 20];

/// A batch of `count` records, whose keys and values have one of the first `edges` lengths.
fn random_batch(random: &mut SmallRng, count: usize, edges: usize) -> Vec<u8> {
    let mut fast = BatchBuilder::new(Compression::None, 1 << 20);
    let mut careful = BatchBuilder::new(Compression::None, 0);
    let bytes = vec![2; EDGES[edges - 1]];
    let is_keyed = random.random_bool(0.3);
    for _ in 0..count {
        let mut part = |chance| {
            let length = *EDGES[..edges].choose(random).expect("there are edges");
            random.random_bool(chance).then(|| &bytes[..length])
        };
        let (key, value) = (part(if is_keyed { 1.0 } else { 0.3 }), part(0.9));
        let header = part(0.1).map(|value| Header {
            key: "é",
            value: Some(value),
        });
        let delay = *EDGES.choose(random).expect("there are edges") as i64;
        let time = Timestamp::new(if fast.is_empty() {
            64
        } else {
            delay + 64 * random.random_range(0..2)
        });
        let index = fast.append(time, key, value, header.as_slice());
        let expected = careful.append_any_if(time, key, value, header.as_slice(), |_| true);
        assert_eq!(index.map(Some), expected);
    }
    let batch = fast.finish(None);
    assert!(batch == careful.finish(None), "the encodings differ");
    batch.to_vec()
}

/// Returns whether the batch is valid.
fn assert_paths_agree(bytes: &[u8]) -> bool {
    let Ok((batch, _)) = BatchView::parse(bytes) else {
        return false;
    };
    let mut fast = RecordIter::new(RecordsInfo::of(&batch), batch.records_bytes());
    let mut careful = fast.clone();
    loop {
        let expected;
        (careful, expected) = careful.read_unusual();
        assert_eq!(fast.next(), expected);
        if expected.is_none() {
            break;
        }
    }
    [false, true].map(|utf8_header_keys| {
        let mut records = Vec::new();
        let scanned = scan_uncompressed(&batch, utf8_header_keys, |it| records.push(it));
        let is_valid = batch.validate().is_ok()
            && batch.compression() == Some(Compression::None)
            && scanned.is_ok();
        let times = || records.iter().map(|it| it.timestamp);
        let all_have_keys = records.iter().all(|it| it.has_key);
        let summary = summarize(&batch, utf8_header_keys, crc32c::crc32c_append);
        assert_eq!(
            summary.map(|it| (
                Some(it.min_timestamp),
                Some(it.max_timestamp),
                it.all_have_keys
            )),
            is_valid.then(|| (times().min(), times().max(), all_have_keys)),
        );
        is_valid
    })[1]
}

#[test]
fn numbers_of_every_width_are_written_and_read_alike() {
    let mut random = SmallRng::seed_from_u64(1);
    for (count, edges) in [(1, 5), (9_000, 5), (200, 7), (20, EDGES.len())] {
        let mut bytes = random_batch(&mut random, count, edges);
        assert!(assert_paths_agree(&bytes), "{count} records");
        // Only the CRC can tell.
        bytes[BATCH_HEADER_BYTES - 20] ^= 1;
        assert!(!assert_paths_agree(&bytes), "{count} records");
    }
}

#[test]
fn changed_bytes_with_a_right_crc_are_judged_alike() {
    let (mut random, mut valid) = (SmallRng::seed_from_u64(2), 0);
    for round in 0..300 {
        let batch = random_batch(&mut random, 1 + round % 7, 3 + round % 3);
        for _ in 0..100 {
            let mut bytes = batch.clone();
            for _ in 0..random.random_range(1..3) {
                let at = random.random_range(CRC_COVERS_FROM..bytes.len());
                bytes[at] = match random.random_range(0..3) {
                    0 => bytes[at] ^ (1 << random.random_range(0..8)),
                    1 => *[0, 1, 2, 3, 0x7f, 0x80, 0xff]
                        .choose(&mut random)
                        .expect("not empty"),
                    _ => random.random(),
                };
            }
            let crc = crc32c::crc32c(&bytes[CRC_COVERS_FROM..]);
            bytes[CRC_COVERS_FROM - 4..CRC_COVERS_FROM].copy_from_slice(&crc.to_be_bytes());
            valid += usize::from(assert_paths_agree(&bytes));
        }
    }
    assert!((3_000..27_000).contains(&valid), "{valid} of 30,000");
}
