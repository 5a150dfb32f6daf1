//! Fuzzes messages and frames: no decoder may panic, or allocate out of proportion to its input.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use corelog_protocol::native::*;

use crate::counting_allocator::measure;
use crate::damage::{damage, seeded};
use crate::samples::{self, Sample};

/// A table takes at least 8 bytes and decodes to a struct of up to 300. The verifier allows
/// referenced data to be counted up to sixteen times.
const MESSAGE_FACTOR: usize = 64;
/// Error texts and the like.
const MESSAGE_SLACK: usize = 4 * 1024;

fn metadata_of(message: &dyn Sample) -> Vec<u8> {
    message.frame(FrameKind::Request, 1)[FRAME_HEADER_BYTES..].to_vec()
}

/// Decodes a message of the sample's type, and when that works, expects it to survive another round.
fn attempt(sample: &dyn Sample, metadata: &[u8]) {
    let (decoded, taken) = measure(|| sample.decode_alike(metadata));
    assert!(
        taken.peak_bytes <= MESSAGE_FACTOR * metadata.len() + MESSAGE_SLACK,
        "{} took {} bytes for {}",
        sample.type_name(),
        taken.peak_bytes,
        metadata.len()
    );
    match decoded {
        Ok(message) => message.assert_decoded_from(&metadata_of(&*message)),
        Err(error) => assert!(!error.to_string().contains('\n'), "one line: {error}"),
    }
}

fn attempt_produce(metadata: &[u8]) {
    let (view, taken) = measure(|| ProduceRequest::decode(metadata));
    assert!(taken.peak_bytes <= MESSAGE_SLACK, "{taken:?}");
    if let Ok(view) = view {
        assert_eq!(view.partitions().count(), view.partition_count());
        let payload = Bytes::from_static(&[0; 131]);
        if let Ok(parts) = view.split_payload(&payload) {
            assert_eq!(parts.map(|(_, bytes)| bytes.len()).sum::<usize>(), 131);
        }
    }
}

#[test]
fn damaged_metadata_harms_no_decoder() {
    let all = samples::all();
    let decoders = BTreeMap::from_iter(all.iter().map(|(.., it)| (it.type_name(), &**it)));
    let attempt_all = |metadata: &[u8]| {
        drop(ErrorResponse::decode(metadata));
        attempt_produce(metadata);
        decoders.values().for_each(|it| attempt(*it, metadata));
    };
    let partitions = samples::produce_partitions();
    let produce = encode_frame(
        FrameKind::Request,
        1,
        &samples::produce_request(&partitions),
        0,
    );
    let produce = produce.unwrap()[FRAME_HEADER_BYTES..].to_vec();
    let mut random = seeded();
    for metadata in all
        .iter()
        .map(|(.., it)| metadata_of(&**it))
        .chain([produce])
    {
        attempt_all(&metadata);
        for _ in 0..200 {
            attempt_all(&damage(&metadata, &mut random));
        }
    }
}

/// A `MetadataRequest` whose topics are `tables` tables, each `copies` times in the list, all with
/// one name: valid FlatBuffers, 4 bytes a copy, which would expand into a name each.
fn metadata_request_of_shared_parts(tables: usize, copies: usize, name: &str) -> Vec<u8> {
    /// The first field of any table.
    const FIRST_SLOT: flatbuffers::VOffsetT = 4;
    let mut builder = flatbuffers::FlatBufferBuilder::new();
    let name = builder.create_string(name);
    let mut selectors = Vec::new();
    for _ in 0..tables {
        let table = builder.start_table();
        builder.push_slot_always(FIRST_SLOT, name);
        let table = builder.end_table(table);
        selectors.extend(std::iter::repeat_n(table, copies));
    }
    let selectors = builder.create_vector(&selectors);
    let table = builder.start_table();
    builder.push_slot_always(FIRST_SLOT, selectors);
    let table = builder.end_table(table);
    builder.finish_minimal(table);
    builder.finished_data().to_vec()
}

#[test]
fn shared_tables_and_strings_do_not_expand() {
    use flatbuffers::InvalidFlatbuffer;
    let honest = metadata_request_of_shared_parts(1, 1, "topic");
    assert!(MetadataRequest::decode(&honest).is_ok());

    let shared_table = metadata_request_of_shared_parts(1, 100_000, "topic");
    attempt(&samples::metadata_request(), &shared_table);
    assert_eq!(
        MetadataRequest::decode(&shared_table),
        Err(DecodeError::Table(InvalidFlatbuffer::TooManyTables))
    );
    let shared_name = metadata_request_of_shared_parts(100_000, 1, &"x".repeat(1_000));
    attempt(&samples::metadata_request(), &shared_name);
    assert_eq!(
        MetadataRequest::decode(&shared_name),
        Err(DecodeError::Table(InvalidFlatbuffer::ApparentSizeTooLarge))
    );
}

/// A list of strings takes 4 bytes for each that it repeats, which would expand into a string each.
#[test]
fn shared_names_of_a_list_do_not_expand() {
    let list_of = |name: &str| {
        let mut builder = flatbuffers::FlatBufferBuilder::new();
        let name = builder.create_string(name);
        let names = builder.create_vector(&vec![name; 50_000]);
        let table = builder.start_table();
        builder.push_slot_always(4, names);
        let table = builder.end_table(table);
        builder.finish_minimal(table);
        builder.finished_data().to_vec()
    };
    attempt(&samples::describe_groups_request(), &list_of(""));
    let long = list_of(&"x".repeat(1_000));
    attempt(&samples::describe_groups_request(), &long);
    assert_eq!(
        DescribeGroupsRequest::decode(&long),
        Err(DecodeError::Table(
            flatbuffers::InvalidFlatbuffer::ApparentSizeTooLarge
        ))
    );
}

#[test]
fn damaged_frames_are_rejected_or_wait_within_bounds() {
    let mut random = seeded();
    let limits = FrameLimits::default();
    let mut out = BytesMut::new();
    Encoder::new(limits)
        .frame(
            FrameKind::Push,
            9,
            &samples::fetch_response(),
            131,
            &mut out,
        )
        .unwrap();
    out.extend_from_slice(&[7; 131]);
    for _ in 0..20_000 {
        let damaged = damage(&out, &mut random);
        let length = damaged.len();
        let mut buffer = BytesMut::from(&damaged[..]);
        let (_, taken) = measure(|| decode_frame(&mut buffer, &limits));
        assert!(taken.peak_bytes <= 2 * length + 128 * 1024, "{taken:?}");
    }
}
