use corelog_protocol::record::{BatchBuilder, patch_base_offset};
use corelog_protocol::{Compression, LeaderEpoch, Offset, ProducerId, Timestamp};

use super::{object, offsets};
use crate::{
    AbortedTransaction, BuildError, Damage, ObjectBuilder, RemoteObject, Trailer, TrailerError,
};

const BATCH_BYTES: usize = 77;

/// Two records.
fn batch(base_offset: i64, timestamp: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None, 0);
    for value in [b"a", b"b"] {
        builder
            .append(Timestamp::new(timestamp), None, Some(value), &[])
            .unwrap();
    }
    let mut bytes = builder.finish(None).to_vec();
    patch_base_offset(&mut bytes, Offset::new(base_offset), LeaderEpoch::new(1));
    bytes
}

fn aborted(first_offset: i64, last_offset: i64) -> AbortedTransaction {
    AbortedTransaction {
        producer_id: ProducerId::new(7),
        first_offset: Offset::new(first_offset),
        last_offset: Offset::new(last_offset),
    }
}

fn builder() -> ObjectBuilder {
    ObjectBuilder::new(Offset::new(11), LeaderEpoch::new(3))
        .with_limits(3 * BATCH_BYTES, 2 * BATCH_BYTES)
}

fn fixture() -> (Vec<u8>, RemoteObject) {
    let digits = include_str!("../../../../fixtures/remote_object_v1.hex").replace('\n', "");
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    let bytes: Vec<_> = (0..digits.len()).step_by(2).map(byte).collect();
    let (name, size) = (object(11..22, 3, 900).name, bytes.len() as u64);
    (bytes, RemoteObject { name, size })
}

#[test]
fn an_object_is_built_as_in_its_fixture() {
    let batches = [
        batch(10, 500),
        batch(12, 400),
        batch(20, 900),
        batch(22, 950),
    ]
    .concat();
    let mut builder = builder();
    assert_eq!(builder.push(&batches).unwrap(), 3 * BATCH_BYTES);
    assert!(builder.is_full());
    let all = [
        aborted(2, 10),
        aborted(5, 11),
        aborted(21, 40),
        aborted(22, 41),
    ];
    let built = builder.finish(all).unwrap();
    assert_eq!((built.chunks.concat(), built.object), fixture());
}

#[test]
fn the_trailer_finds_offsets_times_and_aborted_transactions() {
    let (bytes, object) = fixture();
    let trailer = Trailer::verify_object(&bytes, object.name).unwrap();
    let pieces = trailer
        .pieces()
        .iter()
        .map(|it| (it.offsets.clone(), it.bytes.clone()));
    assert_eq!(
        Vec::from_iter(pieces),
        [(offsets(11..14), 0..154), (offsets(14..22), 154..231)]
    );
    let found = [10, 11, 13, 14, 21, 22].map(|it| trailer.piece_containing(Offset::new(it)));
    assert_eq!(found, [None, Some(0), Some(0), Some(1), Some(1), None]);
    let at =
        |(time, from)| trailer.first_piece_at_or_after(Timestamp::new(time), Offset::new(from));
    assert_eq!(
        [(500, 0), (501, 0), (0, 14), (901, 0)].map(at),
        [Some(0), Some(1), Some(1), None]
    );
    let within = |range| Vec::from_iter(trailer.aborted_within(offsets(range)).copied());
    assert_eq!(within(11..22), [aborted(5, 11), aborted(21, 40)]);
    assert_eq!(within(12..21), []);
}

#[test]
fn a_short_suffix_says_how_much_is_needed() {
    let (bytes, object) = fixture();
    let parse = |length: usize| Trailer::parse(&bytes[bytes.len() - length..], &object);
    assert_eq!(parse(0), Err(TrailerError::Incomplete(object.size)));
    assert_eq!(parse(14), Err(TrailerError::Incomplete(154)));
    assert_eq!(parse(154).unwrap().size(), 154);
}

#[test]
fn every_flipped_bit_cut_and_other_name_is_damage() {
    let (bytes, RemoteObject { name, .. }) = fixture();
    let is_damaged = |it: &[u8]| {
        matches!(
            Trailer::verify_object(it, name),
            Err(TrailerError::Damaged(_))
        )
    };
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(is_damaged(&flipped), "bit {bit}");
    }
    for cut in 1..bytes.len() {
        assert!(
            is_damaged(&bytes[..cut]) && is_damaged(&bytes[cut..]),
            "byte {cut}"
        );
    }
    let renamed = Trailer::verify_object(&bytes, object(11..22, 4, 900).name);
    assert_eq!(renamed, Err(Damage::OtherName.into()));
}

#[test]
fn wrong_lengths_under_a_right_checksum_are_rejected() {
    let (bytes, object) = fixture();
    let end = bytes.len();
    let parse_with = |at: usize, value| {
        let mut bytes = bytes.clone();
        bytes[at] = value;
        let crc = crc32c::crc32c(&bytes[231..end - 8]);
        bytes[end - 8..end - 4].copy_from_slice(&crc.to_be_bytes());
        Trailer::parse(&bytes, &object)
    };
    // The two pieces' offsets and positions, and the counts.
    for at in (231..247).chain(259..275).chain(end - 22..end - 14) {
        assert_eq!(
            parse_with(at, 0xff),
            Err(Damage::Inconsistent.into()),
            "byte {at}"
        );
    }
    assert_eq!(parse_with(end - 9, 2), Err(TrailerError::UnknownVersion(2)));
}

#[test]
fn damaged_and_repeated_batches_are_not_taken() {
    let mut damaged = batch(11, 0);
    damaged[70] ^= 1;
    for batches in [&damaged[..], &batch(11, 0)[..70]] {
        assert!(matches!(
            builder().push(batches),
            Err(BuildError::Corrupt { .. })
        ));
    }
    for batches in [batch(9, 0), [batch(11, 0), batch(12, 0)].concat()] {
        assert!(matches!(
            builder().push(&batches),
            Err(BuildError::OutOfOrder { .. })
        ));
    }
    assert!(matches!(builder().finish([]), Err(BuildError::Empty)));
}

#[test]
fn a_batch_above_the_limits_has_an_object_to_itself() {
    let mut builder = builder().with_limits(1, 1);
    assert_eq!(
        builder
            .push(&[batch(11, 0), batch(13, 0)].concat())
            .unwrap(),
        BATCH_BYTES
    );
    let built = builder.finish([]).unwrap();
    Trailer::verify_object(&built.chunks.concat(), built.object.name).unwrap();
}
