//! An input is a checkpoint, the partial blocks that go with one, or a list of lost offsets. What
//! decodes must survive a round trip.

use corelog_protocol::Offset;
use log::formats::checkpoint::{self as format, Checkpoint};
use log::formats::{is_coherent, partial_blocks};
use log::{OffsetRanges, Producers};

use crate::fixture::{Fixture, ending_with};
use crate::{field, with_crc};

pub fn check(input: &[u8]) {
    match field(input, 0) {
        format::MAGIC => checkpoint(&with_crc(input, 8, u32::to_le_bytes)),
        partial_blocks::MAGIC => {
            if let Some(read) = partial_blocks::read(&with_crc(input, 4, u32::to_le_bytes)) {
                let encoded = partial_blocks::encode(read.0, &read.1);
                assert_eq!(partial_blocks::read(&encoded), Some(read));
            }
        }
        _ => drop(OffsetRanges::decode(input)),
    }
}

fn checkpoint(bytes: &[u8]) {
    if format::other_format(bytes).is_some() {
        format::has_wrong_format_number(bytes);
    }
    let Ok(checkpoint) = Checkpoint::decode(bytes) else {
        return;
    };
    let again = Checkpoint::decode(&checkpoint.encode()).expect("it was encoded");
    assert_eq!(again.partitions, checkpoint.partitions);
    // Long reasons are cut.
    assert!(again.suspects.keys().eq(checkpoint.suspects.keys()));
    for start in checkpoint.partitions.values() {
        let producers = Producers::decode(&start.producers, i64::MIN);
        assert!(is_coherent(&producers.encode_at(start.next_offset)));
    }
}

pub fn seeds(fixtures: &[Fixture]) -> Vec<Vec<u8>> {
    let mut lost = OffsetRanges::default();
    lost.insert(Offset::ZERO..Offset::new(7));
    let files = ending_with(fixtures, &[".checkpoint", ".blocks"]);
    files.map(Vec::from).chain([lost.encode().into()]).collect()
}
