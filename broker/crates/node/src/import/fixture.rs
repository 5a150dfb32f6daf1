//! The metadata log of `broker/fixtures/kafka_metadata`, and records to extend it with.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::path::Path;

use corelog_protocol::record::{BatchBuilder, patch_base_offset};
use corelog_protocol::{Compression, LeaderEpoch, Offset, Timestamp};
use corelog_runtime::sim::SimulatedDisk;

pub(super) const DIR: &str = "import/__cluster_metadata-0";
pub(super) const SEGMENT: &str = "00000000000000000000.log";
pub(super) const SNAPSHOT: &str = "00000000000000000025-0000000001.checkpoint";
const LOG_END_OFFSET: i64 = 33;

pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// Kafka's files, and a further segment if there are `values`.
pub(super) fn kafkas_log(values: &[&[u8]]) -> Files {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fixtures/kafka_metadata");
    let entries = dir.read_dir().unwrap().map(Result::unwrap);
    let mut files: Files = entries
        .map(|it| {
            (
                it.file_name().into_string().unwrap(),
                std::fs::read(it.path()).unwrap(),
            )
        })
        .collect();
    if !values.is_empty() {
        files.extend([segment(LOG_END_OFFSET, values)]);
    }
    files
}

pub(super) fn segment(base_offset: i64, values: &[&[u8]]) -> (String, Vec<u8>) {
    let mut batch = BatchBuilder::new(Compression::None, 1024);
    for value in values {
        batch
            .append(Timestamp::new(1), None, Some(value), &[])
            .unwrap();
    }
    let mut bytes = batch.finish(None).to_vec();
    patch_base_offset(&mut bytes, Offset::new(base_offset), LeaderEpoch::new(1));
    (format!("{base_offset:020}.log"), bytes)
}

pub(super) fn put_log(disk: &SimulatedDisk, files: &Files) {
    for (name, bytes) in files {
        disk.put(&Path::new(DIR).join(name), bytes).unwrap();
    }
}

pub(super) fn text(text: &str) -> Vec<u8> {
    [&[text.len() as u8 + 1], text.as_bytes()].concat()
}

/// An `AccessControlEntryRecord` that denies an operation on `orders` to `eve`.
pub(super) fn denial(operation: u8, host: &str) -> Vec<u8> {
    let resource = [&[2][..], &text("orders"), &[3]].concat();
    let client = [text("User:eve"), text(host)].concat();
    [
        &[1, 18, 0][..],
        &[7; 16],
        &resource,
        &client,
        &[operation, 2, 0],
    ]
    .concat()
}
