//! An input is a key in the object store, or a digit for the kind of a JSON file and then its content.

use corelog_remote::*;
use crc32c::crc32c;

use crate::fixture::{Fixture, ending_with};

pub fn check(input: &[u8]) {
    let Ok(text) = str::from_utf8(input) else {
        return;
    };
    match text.split_at_checked(1) {
        Some((kind, content)) if content.starts_with('{') => json(kind, content),
        _ => _ = key(text),
    }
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
    let stored = fixtures
        .iter()
        .filter_map(|it| it.path.rsplit_once("/remote/"));
    let mut seeds: Vec<Vec<u8>> = stored.map(|(_, key)| key.into()).collect();
    for file in ending_with(fixtures, &["_v1.json"]).flat_map(str::from_utf8) {
        let content = file
            .split_once("\"content\":")
            .and_then(|it| it.1.strip_suffix("}\n"));
        seeds.extend((0..=6).map(|kind| format!("{kind}{}", content.unwrap_or(file)).into()));
    }
    seeds
}
