//! The files of a partition's replicas, compared batch by batch. Each broker closes its segments when it likes, so only
//! what they hold counts.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use corelog_protocol::record::BatchView;

use crate::verify::faults::{FaultKind, Faults};

/// Stands for every byte of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Batch {
    base_offset: i64,
    next_offset: i64,
    leader_epoch: Option<i32>,
    checksum: u32,
    is_marker: bool,
}

/// Compares the folders that these brokers have of one partition, and returns the batches of each.
pub(super) fn compare(replicas: &[(i32, PathBuf)], faults: &mut Faults) -> Result<u64> {
    let mut first: Option<(i32, Vec<Batch>)> = None;
    for (broker, folder) in replicas {
        let name = folder.file_name().unwrap_or_default().display();
        let batches = match batches_in(folder)? {
            Ok(batches) => batches,
            Err(damage) => {
                let what = || format!("{name} on broker {broker}: {damage}");
                faults.note(FaultKind::ReplicasDiffer, what);
                continue;
            }
        };
        let Some((other, others)) = &first else {
            first = Some((*broker, batches));
            continue;
        };
        let mut places = 0..batches.len().max(others.len());
        if let Some(place) = places.find(|it| batches.get(*it) != others.get(*it)) {
            let (here, there) = (words(batches.get(place)), words(others.get(place)));
            let what = || format!("{name}: broker {broker} has {here}, broker {other} {there}");
            faults.note(FaultKind::ReplicasDiffer, what);
        }
    }
    Ok(first.map_or(0, |(_, batches)| batches.len() as u64))
}

fn words(batch: Option<&Batch>) -> String {
    batch.map_or_else(|| "no more".to_owned(), |batch| format!("{batch:?}"))
}

/// The inner error says what is damaged.
fn batches_in(folder: &Path) -> Result<Result<Vec<Batch>, String>> {
    let Ok(files) = fs::read_dir(folder) else {
        return Ok(Err("it has no folder".to_owned()));
    };
    let mut segments = files
        .map(|file| Ok(file?.path()))
        .collect::<Result<Vec<_>>>()?;
    segments.retain(|path| path.extension().is_some_and(|it| it == "log"));
    segments.sort();
    let mut batches = Vec::new();
    for segment in segments {
        let name = segment.display();
        let bytes = fs::read(&segment).with_context(|| format!("cannot read {name}"))?;
        let mut rest = &bytes[..];
        // The active segment may end in zeros.
        while rest.iter().any(|byte| *byte != 0) {
            let parsed = BatchView::parse(rest);
            let batch = match parsed.and_then(|it| it.0.verify_crc().map(|()| it.0)) {
                Ok(batch) => batch,
                Err(error) => {
                    let position = bytes.len() - rest.len();
                    return Ok(Err(format!("{name}, byte {position}: {error}")));
                }
            };
            batches.push(Batch {
                base_offset: batch.base_offset().get(),
                next_offset: batch.next_offset().get(),
                leader_epoch: batch.partition_leader_epoch().map(|it| it.get()),
                checksum: crc32c::crc32c(batch.bytes()),
                is_marker: batch.is_control(),
            });
            rest = &rest[batch.size_in_bytes()..];
        }
    }
    // A coordinator that takes over while the brokers stop may send its markers again.
    while batches.pop_if(|batch| batch.is_marker).is_some() {}
    Ok(Ok(batches))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const BATCH: &[u8] = include_bytes!("../../../../protocol/tests/fixtures/batch_none.bin");

    /// What is told of two replicas with these segments.
    fn told(one: &[&[u8]], other: &[&[u8]]) -> Vec<String> {
        let folders = [one, other].map(|segments| {
            let folder = tempfile::tempdir().unwrap();
            for (number, bytes) in segments.iter().enumerate() {
                fs::write(folder.path().join(format!("{number:020}.log")), bytes).unwrap();
            }
            folder
        });
        let replicas: Vec<_> = (1..)
            .zip(folders.iter().map(|it| it.path().to_owned()))
            .collect();
        let mut faults = Faults::default();
        compare(&replicas, &mut faults).unwrap();
        faults.told
    }

    #[test]
    fn replicas_are_equal_wherever_their_segments_end() {
        let in_one = [BATCH, BATCH, &[0; 100]].concat();
        assert_eq!(told(&[&in_one], &[BATCH, BATCH]), [""; 0]);
    }

    #[test]
    fn a_missing_batch_another_epoch_and_a_flipped_bit_are_found() {
        assert!(told(&[BATCH, BATCH], &[BATCH])[0].contains("broker 2 has no more"));
        const OF_THE_EPOCH: usize = 15;
        for (byte, words) in [(OF_THE_EPOCH, "leader_epoch"), (BATCH.len() - 1, "byte 0")] {
            let mut changed = BATCH.to_vec();
            changed[byte] ^= 1;
            assert!(told(&[BATCH], &[&changed])[0].contains(words));
        }
    }
}
