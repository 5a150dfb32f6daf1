//! An input is a segment's `.checksums`, its `.txnindex`, or its `.index` and `.timeindex`. The last
//! two follow the segment's base offset, its size and the length of the `.index`.

use corelog_protocol::Offset;
use corelog_types::FieldReader;
use log::formats::checksums::{self, Checksums};
use log::formats::{Aborted, SegmentIndex};

use crate::fixture::{Fixture, ending_with};
use crate::{field, with_crc};

pub fn check(input: &[u8]) {
    if input.starts_with(&checksums::MAGIC) {
        check_checksums(&with_crc(input, 8, u32::to_le_bytes));
    }
    if let Some(entry) = input.first_chunk()
        && let Some(aborted) = Aborted::decode(entry)
    {
        assert_eq!(&aborted.encode(), entry);
    }
    check_indexes(FieldReader::new(input));
}

fn check_indexes(mut fields: FieldReader<'_>) -> Option<()> {
    let (base, size, length) = (fields.offset()?, fields.u32()?.into(), fields.u8()?);
    let (offsets, times) = (fields.bytes(length.into())?, fields.rest());
    let index = SegmentIndex::decode(base, 4096, size, offsets, times)?;
    assert_eq!(index.encode_offsets(), offsets);
    assert_eq!(index.encode_times(), times);
    let mut above = (Offset::MAX, size);
    while let Some((offset, position)) = index.entry_below(above.0) {
        assert!(position < above.1, "positions ascend within the segment");
        assert_eq!(index.position_before(offset), position);
        above = (offset, position);
    }
    Some(())
}

fn check_checksums(bytes: &[u8]) -> Option<()> {
    let base = Offset::from_sentinel(i64::from_le_bytes(field(bytes, 12)))?;
    let checksums = Checksums::decode(bytes, base).ok()?;
    assert!(
        checksums
            .covered_pieces()
            .iter()
            .all(|it| !it.bytes.is_empty())
    );
    assert_eq!(
        Checksums::decode(&checksums.encode(base), base),
        Ok(checksums)
    );
    Some(())
}

pub fn seeds(fixtures: &[Fixture]) -> Vec<Vec<u8>> {
    let (base, size) = (1000_i64.to_le_bytes(), i32::MAX.to_le_bytes());
    let pairs = ending_with(fixtures, &[".index"]).zip(ending_with(fixtures, &[".timeindex"]));
    pairs
        .map(|(offsets, times)| [&base[..], &size, &[offsets.len() as u8], offsets, times].concat())
        .chain(ending_with(fixtures, &[".checksums", ".txnindex"]).map(Vec::from))
        .collect()
}
