//! An input is what an object store may return: an object of records, a producer snapshot, the
//! content of a JSON file, or a key. `broker/docs/on_disk_format.md` shows the bytes.

use bytes::Buf;
use corelog_log_core::producers::{example_producers_in_transactions, is_coherent};
use corelog_protocol::{LeaderEpoch, Offset, Timestamp};
use corelog_remote::*;
use crc32c::crc32c;

use crate::fixture::{Fixture, ending_with};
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
    } else if let Ok(text) = str::from_utf8(input) {
        match text.split_at_checked(1) {
            Some((kind, content)) if content.starts_with('{') => json(kind, content),
            _ => _ = key(text),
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

/// A file is parsed completely before its key is compared.
fn json(kind: &str, content: &str) {
    let crc = crc32c(content.as_bytes());
    let file = format!("{{\"version\":1,\"crc32c\":{crc},\"content\":{content}}}\n").into_bytes();
    match kind {
        "0" => _ = ClusterSnapshot::parse(&file, ""),
        "1" => _ = GroupsFile::parse(&file, ""),
        "2" => _ = SettingsFile::parse(&file, ""),
        "3" => _ = BackupManifest::parse(&file, ""),
        "4" => _ = RestoreReceipt::parse(&file, ""),
        "5" => _ = LeaseFile::parse(&file),
        _ => {
            let log = ClusterPrefix::new("c").parse_log("orders.00000000000000ff");
            _ = TopicFile::parse(content.as_bytes(), &log.expect("the name is valid"));
        }
    }
}

fn key(key: &str) -> Option<()> {
    let mut folders = key.split('/');
    let cluster = ClusterPrefix::parse(folders.next()?)?;
    cluster.parse_snapshot(key);
    cluster.parse_owner_marker(key);
    cluster.parse_groups_marker(key);
    cluster.parse_group_offsets(key);
    let Some(log) = cluster.parse_log(folders.next()?) else {
        return BackupPrefix::parse(&cluster, folders.next()?)?
            .parse_key(key)
            .map(drop);
    };
    log.parse_producer_snapshot(key);
    log.parse_start_marker(key);
    let (partition, object) = log.parse_object(key, 0)?;
    assert_eq!(log.object(partition, &object.name), key);
    Some(())
}

pub fn seeds(fixtures: &[Fixture]) -> Vec<Vec<u8>> {
    let snapshot =
        ProducerSnapshot::new(Offset::ZERO, example_producers_in_transactions()).encode();
    let mut seeds = vec![snapshot[..snapshot.len() - 4].to_vec()];
    for Fixture { path, bytes } in fixtures {
        seeds.extend(path.rsplit_once("/remote/").map(|(_, key)| key.into()));
        seeds.extend(bytes.ends_with(b"CLRO").then(|| bytes.clone()));
    }
    for file in ending_with(fixtures, &["_v1.json"]).flat_map(str::from_utf8) {
        let content = file
            .split_once("\"content\":")
            .and_then(|it| it.1.strip_suffix("}\n"));
        seeds.extend((0..=6).map(|kind| format!("{kind}{}", content.unwrap_or(file)).into()));
    }
    seeds
}
