//! An input is an object of records or a producer snapshot, as `broker/docs/on_disk_format.md` shows them.

use bytes::Buf;
use corelog_protocol::{LeaderEpoch, Offset, Timestamp};
use corelog_remote::{ObjectName, ProducerSnapshot, RemoteObject, Trailer};
use crc32c::crc32c;
use log::formats::{example_producers_in_transactions, is_coherent};

use crate::fixture::Fixture;
use crate::{field, set_field};

// Distances from the end of an object.
const NAME_FROM_END: usize = 50;
const LENGTH_FROM_END: usize = 14;
const CRC_FROM_END: usize = 8;

const PIECE_ENTRY_BYTES: usize = 28;

pub fn check(input: &[u8]) {
    if input.ends_with(b"CLRO") {
        records(input.to_vec());
    } else if input.starts_with(b"CLRP") {
        let bytes = [input, &crc32c(input).to_be_bytes()].concat().into();
        if let Ok(snapshot) = ProducerSnapshot::parse(&bytes) {
            assert_eq!(snapshot.encode(), bytes);
            is_coherent(&snapshot.producers);
        }
    }
}

fn records(mut bytes: Vec<u8>) -> Option<()> {
    let mut summary = bytes
        .last_chunk::<NAME_FROM_END>()
        .map_or(&[0; NAME_FROM_END][..], |it| it);
    let name = ObjectName {
        base_offset: Offset::from_sentinel(summary.get_i64())?,
        end_offset: Offset::from_sentinel(summary.get_i64())?,
        leader_epoch: LeaderEpoch::from_sentinel(summary.get_i32())?,
        max_timestamp: Timestamp::new(summary.get_i64()),
    };
    let object = RemoteObject {
        name,
        size: bytes.len() as u64,
    };
    seal_trailer(&mut bytes);
    let _ = Trailer::parse(&bytes[bytes.len() / 2..], &object);
    let trailer = Trailer::parse(&bytes, &object).ok()?;
    let start = bytes.len() - trailer.size();
    for (at, piece) in trailer.pieces().iter().enumerate() {
        assert_eq!(
            trailer.piece_containing(piece.offsets.start),
            Some(at),
            "pieces ascend"
        );
        let crc = crc32c(&bytes[piece.bytes.start as usize..piece.bytes.end as usize]);
        set_field(
            &mut bytes,
            start + (at + 1) * PIECE_ENTRY_BYTES - 4,
            crc.to_be_bytes(),
        );
    }
    seal_trailer(&mut bytes);
    Trailer::verify_object(&bytes, name).expect("all checksums were recomputed");
    Some(())
}

fn seal_trailer(bytes: &mut [u8]) -> Option<()> {
    let end = bytes.len();
    let length = u32::from_be_bytes(field(bytes, end.checked_sub(LENGTH_FROM_END)?));
    let crc = crc32c(bytes.get(end.checked_sub(length as usize)?..end - CRC_FROM_END)?);
    set_field(bytes, end - CRC_FROM_END, crc.to_be_bytes());
    Some(())
}

pub fn seeds(fixtures: &[Fixture]) -> Vec<Vec<u8>> {
    let snapshot =
        ProducerSnapshot::new(Offset::ZERO, example_producers_in_transactions()).encode();
    let mut seeds = vec![snapshot[..snapshot.len() - 4].to_vec()];
    let objects = fixtures.iter().filter(|it| it.bytes.ends_with(b"CLRO"));
    seeds.extend(objects.map(|it| it.bytes.clone()));
    seeds
}
