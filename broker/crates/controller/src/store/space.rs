//! The free space check. It runs before an entry is proposed, because a committed entry cannot be
//! rejected.

use std::io;

use corelog_metadata::{MetadataImage, MetadataRecord, RemoteRecord};
use corelog_protocol::BrokerId;
use corelog_runtime::{BLOCK, FreeSpace, Storage};

use super::entry::encode_records;
use super::log_file::{LogFile, RESERVED_BYTES};

/// The minimum for a new partition: its directory and the file with its topic id.
const PARTITION_BYTES: u64 = 2 * BLOCK as u64;
const PARTITION_FILES: u64 = 2;

/// An upper bound on a write's overhead beyond the entry's records.
const FRAME_BYTES: usize = 256;

pub(super) async fn check(
    storage: &Storage,
    log: &mut LogFile,
    image: &MetadataImage,
    broker: BrokerId,
    records: &[MetadataRecord],
) -> io::Result<()> {
    let write_bytes = (encode_records(records).len() + FRAME_BYTES).next_multiple_of(BLOCK) as u64;
    if !records.iter().any(needs_space) {
        let spared = records.iter().map(|it| spared_bytes(it, image)).min();
        return log.reserve_minimum(write_bytes + spared.unwrap_or(0)).await;
    }
    log.hold_space(write_bytes).await?;
    let partitions = records.iter().map(|it| new_partitions(it, broker));
    let partitions = partitions.sum::<usize>() as u64;
    let FreeSpace { bytes, files, .. } = storage.free_space()?;
    let (needed, needed_files) = (partitions * PARTITION_BYTES, partitions * PARTITION_FILES);
    if bytes < needed || files < needed_files {
        return Err(io::Error::new(
            io::ErrorKind::StorageFull,
            format!(
                "no space left on the broker's disk for {partitions} more partitions: they need \
                 {needed} bytes and {needed_files} files, and {bytes} bytes and {files} files are \
                 free"
            ),
        ));
    }
    Ok(())
}

/// How much of the reserve the record must leave. Leaders change remote ranges unasked, and may
/// free nothing on this disk. An operator's commands must fit after them, and DeleteRecords after
/// the uploads.
fn spared_bytes(record: &MetadataRecord, image: &MetadataImage) -> u64 {
    let MetadataRecord::Remote(RemoteRecord::Changed { topic_id, ranges }) = record else {
        return 0;
    };
    let moves_a_start = ranges.iter().any(|(index, range)| {
        let before = image.remote.range(*topic_id, *index);
        before.is_some_and(|it| it.start < range.start)
    });
    RESERVED_BYTES / if moves_a_start { 8 } else { 4 }
}

/// Whether the record leads to more disk usage and frees none.
fn needs_space(record: &MetadataRecord) -> bool {
    matches!(
        record,
        MetadataRecord::TopicCreated { .. }
            | MetadataRecord::PartitionsAdded { .. }
            | MetadataRecord::ProducerIdsAllocated { .. }
    )
}

/// Counts the new partitions with a replica on `broker`.
fn new_partitions(record: &MetadataRecord, broker: BrokerId) -> usize {
    match record {
        MetadataRecord::TopicCreated { partitions, .. }
        | MetadataRecord::PartitionsAdded { partitions, .. } => partitions
            .iter()
            .filter(|it| it.replicas.contains(&broker))
            .count(),
        _ => 0,
    }
}
