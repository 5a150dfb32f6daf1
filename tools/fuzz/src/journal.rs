//! An input is a series of journal groups without their padding, each beginning at its magic number.
//! They are scanned as journal files on a simulated disk, and as a page cache ring.

use std::path::PathBuf;

use corelog_protocol::ShardId;
use corelog_runtime::{BLOCK, Simulator, Storage};
use crc32c::{crc32c, crc32c_append};
use log::Generation;
use log::formats::{
    ENTRY_HEADER_BYTES, Entries, EntryKind, GROUP_HEADER_BYTES, GroupHeader, ScannedRing,
    copies_in, scan_shard_journals,
};

use crate::fixture::{Fixture, ending_with};
use crate::{field, set_field};

const MAX_GROUPS: usize = 6;

// Positions in the headers of a group and of an entry: see `broker/docs/journal.md`.
const HEADER_CRC_AT: usize = 8;
const BODY_CRC_AT: usize = 12;
const GENERATION_AT: usize = 16;
const SEQUENCE_AT: usize = 24;
const SALT_AT: usize = 40;
const BODY_LENGTH_AT: usize = 48;
const ENTRY_LENGTH_AT: usize = 28;
const ENTRY_CRC_AT: usize = 76;

pub fn check(mut input: &[u8]) {
    let mut groups = Vec::new();
    while input.len() >= GROUP_HEADER_BYTES && groups.len() < MAX_GROUPS {
        let next = (GROUP_HEADER_BYTES..input.len())
            .find(|at| matches!(input[*at..], [b'C', b'L', b'J', ..]));
        let (group, rest) = input.split_at(next.unwrap_or(input.len()));
        groups.push(sealed(group));
        input = rest;
    }
    match groups.first().and_then(|it| GroupHeader::decode(it)) {
        Some(first) => scan_files(&groups, &first),
        None => scan_ring(&groups),
    }
}

fn scan_files(groups: &[Vec<u8>], first: &GroupHeader) {
    let mut simulator = Simulator::new(0);
    let mut paths = Vec::new();
    for groups in groups.chunks(MAX_GROUPS / 2) {
        let path = PathBuf::from(paths.len().to_string());
        simulator
            .disk()
            .put(&path, &aligned(groups, BLOCK))
            .expect("the disk works");
        paths.push(path);
    }
    let storage = Storage::simulated(simulator.disk());
    let generation = Generation {
        number: first.generation,
        salt: first.salt,
    };
    let result = simulator.run(async {
        let journal =
            scan_shard_journals(&storage, &paths, ShardId::new(first.shard), generation).await?;
        assert!(
            journal
                .groups
                .is_sorted_by(|a, b| a.header.sequence < b.header.sequence)
        );
        let mut bodies = journal.bodies(&storage);
        for group in journal.groups.iter().filter(|it| it.is_intact()) {
            for entry in Entries::new(&group.header, bodies.read(group).await?) {
                let (entry, _) = entry.expect("the group is intact");
                assert!(journal.touched.contains(&entry.topic_partition));
            }
        }
        bodies.close().await
    });
    result.expect("the disk works");
}

fn scan_ring(copies: &[Vec<u8>]) {
    let mut ring = ScannedRing::default();
    for copies in copies.chunks(MAX_GROUPS / 2) {
        ring.add(&aligned(copies, 8), |_| true);
    }
    ring.first_missing();
    ring.appends().for_each(drop);
}

fn aligned(groups: &[Vec<u8>], alignment: usize) -> Vec<u8> {
    let mut file = Vec::new();
    for group in groups {
        file.extend_from_slice(&[0; BLOCK][..file.len().next_multiple_of(alignment) - file.len()]);
        file.extend_from_slice(group);
    }
    file
}

/// Corrects the CRCs and the body's length. A body whose CRC begins with a zero is left damaged.
fn sealed(group: &[u8]) -> Vec<u8> {
    let mut group = group.to_vec();
    let (header, body) = group.split_at_mut(GROUP_HEADER_BYTES);
    let seed = crc32c(
        [GENERATION_AT, SALT_AT, SEQUENCE_AT]
            .map(|at| field::<8>(header, at))
            .as_flattened(),
    );
    let mut at = 0;
    while let Some(entry) = body.get_mut(at..at + ENTRY_HEADER_BYTES) {
        let crc = crc32c_append(seed, &entry[..ENTRY_CRC_AT]);
        set_field(entry, ENTRY_CRC_AT, crc.to_le_bytes());
        at += ENTRY_HEADER_BYTES;
        if let Some(EntryKind::Append | EntryKind::Block) = EntryKind::from_byte(entry[0]) {
            at += u32::from_le_bytes(field(entry, ENTRY_LENGTH_AT)) as usize;
        }
    }
    if header[BODY_CRC_AT] != 0 {
        set_field(header, BODY_LENGTH_AT, (body.len() as u32).to_le_bytes());
        set_field(header, BODY_CRC_AT, crc32c(body).to_le_bytes());
    }
    set_field(header, HEADER_CRC_AT, [0; 4]);
    let crc = crc32c(header);
    set_field(header, HEADER_CRC_AT, crc.to_le_bytes());
    group
}

pub fn seeds(fixtures: &[Fixture]) -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for file in ending_with(fixtures, &[".journal"]) {
        let file = &file[..file.len().min(256 << 10)];
        let groups: Vec<_> = (0..file.len())
            .step_by(BLOCK)
            .filter_map(|at| Some((at, GroupHeader::decode(&file[at..])?)))
            .chain(copies_in(file).map(|(at, header, _)| (at, header)))
            .filter_map(|(at, header)| {
                file[at..].get(..GROUP_HEADER_BYTES + header.body_length as usize)
            })
            .map(|group| &group[..group.len().min(600)])
            .collect();
        seeds.extend(groups.chunks(4).map(<[_]>::concat));
    }
    seeds
}
