//! Dumps indexes, checkpoints, the backups of segments' partial last blocks, and text files.

use std::io;
use std::path::Path;

use corelog_log::inspect::{
    Checkpoint, PartitionPlace, ReplicaMarks, offset_entries, saved_blocks, time_entries,
};
use corelog_types::TopicPartition;

use super::lines::{Lines, item, labelled};
use super::transactions::named_lists;
use crate::log::place::segment_of;
use crate::log::small_file::{LARGEST_CHECKPOINT, LARGEST_INDEX, LARGEST_TEXT, read_bounded};

/// Reports an unreadable file and returns `None`, so that the dump continues.
pub(super) fn read(
    path: &Path,
    largest: u64,
    lines: &mut Lines,
) -> anyhow::Result<Option<Vec<u8>>> {
    lines.begin(path)?;
    match read_bounded(path, largest) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) => {
            lines.damage(&format!("it cannot be read: {error}"))?;
            Ok(None)
        }
    }
}

/// Offsets in an index are relative to that in its file's name.
fn base_offset(path: &Path) -> i64 {
    let stem = path.file_stem().and_then(|stem| stem.to_str());
    stem.and_then(|stem| stem.parse().ok()).unwrap_or(0)
}

pub(super) fn offset_index(path: &Path, lines: &mut Lines) -> anyhow::Result<()> {
    let Some(bytes) = read(path, LARGEST_INDEX, lines)? else {
        return Ok(());
    };
    let (entries, rest) = offset_entries(&bytes);
    for entry in entries {
        item!(
            lines,
            "offset_entry",
            "offset: {offset} position: {position}",
            offset = base_offset(path).saturating_add(i64::from(entry.relative_offset)),
            position = entry.position,
        )?;
    }
    no_rest(path, rest, lines)
}

pub(super) fn time_index(path: &Path, lines: &mut Lines) -> anyhow::Result<()> {
    let Some(bytes) = read(path, LARGEST_INDEX, lines)? else {
        return Ok(());
    };
    let (entries, rest) = time_entries(&bytes);
    for entry in entries {
        item!(
            lines,
            "time_entry",
            "timestamp: {timestamp} offset: {offset}",
            timestamp = entry.timestamp,
            offset = base_offset(path).saturating_add(i64::from(entry.relative_offset)),
        )?;
    }
    no_rest(path, rest, lines)
}

pub(super) fn no_rest(path: &Path, rest: usize, lines: &mut Lines) -> anyhow::Result<()> {
    if rest > 0 {
        lines.damage(&format!("its last {rest} bytes are no whole entry"))?;
    }
    if segment_of(&path.with_extension("log")).is_ok_and(|segment| segment.is_none()) {
        lines.remark("its segment is not there")?;
    }
    Ok(())
}

pub(super) fn checkpoint(path: &Path, lines: &mut Lines) -> anyhow::Result<()> {
    let Some(bytes) = read(path, LARGEST_CHECKPOINT, lines)? else {
        return Ok(());
    };
    let (checkpoint, marks) = match (Checkpoint::decode(&bytes), ReplicaMarks::decode(&bytes)) {
        (Ok(checkpoint), Ok(marks)) => (checkpoint, marks),
        (Err(problem), _) | (_, Err(problem)) => {
            return Ok(lines.damage(&format!("the checkpoint is {problem}"))?);
        }
    };
    item!(
        lines,
        "checkpoint",
        "generation: {generation} salt: {salt} coveredSequence: {covered_sequence} \
         flushedSequence: {flushed_sequence} partitions: {partitions} suspects: {suspects}",
        generation = checkpoint.generation,
        salt = format!("{:016x}", checkpoint.salt),
        covered_sequence = checkpoint.covered_sequence,
        flushed_sequence = checkpoint.flushed_sequence,
        partitions = checkpoint.partitions.len(),
        suspects = checkpoint.suspects.len(),
    )?;
    for (id, place) in &checkpoint.partitions {
        partition(id, place, marks[id], lines)?;
        producers(place, lines)?;
        named_lists(place, lines)?;
    }
    for suspect in checkpoint.suspects {
        item!(
            lines,
            "suspect",
            "suspect: {topic_id}-{partition}: {reason}",
            topic_id = suspect.topic_partition.topic_id.to_string(),
            partition = suspect.topic_partition.partition.get(),
            reason = suspect.reason,
        )?;
    }
    Ok(())
}

fn partition(
    id: &TopicPartition,
    place: &PartitionPlace,
    marks: ReplicaMarks,
    lines: &mut Lines,
) -> io::Result<()> {
    let epochs = place.epochs.iter();
    item!(
        lines,
        "partition",
        "partition: {topic_id}-{partition} logStart: {log_start} nextOffset: {next_offset} \
         segment: {segment_base} position: {position} appliedSequence: {applied_sequence} \
         blockCrc: {block_crc:#010x} epochs: {epochs:?} producers: {producers} \
         highWatermark: {high_watermark} droppedTombstonesEnd: {dropped_tombstones_end}",
        topic_id = id.topic_id.to_string(),
        partition = id.partition.get(),
        applied_sequence = place.applied_sequence,
        segment_base = place.segment_base.get(),
        position = place.position,
        next_offset = place.next_offset.get(),
        log_start = place.log_start.get(),
        block_crc = place.block_crc,
        epochs = Vec::from_iter(epochs.map(|(epoch, offset)| (epoch.get(), offset.get()))),
        producers = place.producers.list().len(),
        high_watermark = marks.high_watermark.get(),
        dropped_tombstones_end = marks.dropped_tombstones_end.get(),
    )
}

/// Prints the state of a partition's producers as Kafka's tools do.
fn producers(place: &PartitionPlace, lines: &mut Lines) -> io::Result<()> {
    let by_producer = place.producers.transactions_by_producer();
    for producer in place.producers.list() {
        let transactions = by_producer[&producer.id];
        let open_since = transactions.open_since.map(|offset| offset.get());
        let coordinator = labelled("coordinatorEpoch", transactions.coordinator_epoch);
        let open = labelled("currentTxnFirstOffset", open_since);
        let runs = producer.runs.iter();
        let runs = runs.map(|(sequence, first, last)| (sequence.get(), first.get(), last.get()));
        item!(
            lines,
            "producer",
            "producer: {producer_id} epoch: {producer_epoch} lastActive: {last_active_ms} \
             runs: {runs:?}{coordinator}{open}",
            producer_id = producer.id.get(),
            producer_epoch = producer.epoch.get(),
            last_active_ms = producer.last_active_ms,
            runs = Vec::from_iter(runs),
            coordinator_epoch = transactions.coordinator_epoch,
            open_since = open_since,
        )?;
    }
    Ok(())
}

pub(super) fn blocks(path: &Path, lines: &mut Lines) -> anyhow::Result<()> {
    let Some(bytes) = read(path, LARGEST_CHECKPOINT, lines)? else {
        return Ok(());
    };
    let Some((generation, salt, blocks)) = saved_blocks(&bytes) else {
        return Ok(lines.damage("the saved blocks are damaged")?);
    };
    for (id, block) in blocks {
        item!(
            lines,
            "block",
            "partition: {partition} length: {length} crc: {crc:#010x} generation: {generation} \
             salt: {salt}",
            generation = generation,
            salt = format!("{salt:016x}"),
            partition = id.to_string(),
            length = block.len(),
            crc = crc32c::crc32c(&block),
        )?;
    }
    Ok(())
}

pub(super) fn text(path: &Path, lines: &mut Lines) -> anyhow::Result<()> {
    let Some(bytes) = read(path, LARGEST_TEXT, lines)? else {
        return Ok(());
    };
    match std::str::from_utf8(&bytes) {
        Ok(text) => {
            for text in text.lines() {
                item!(lines, "text", "{text}", text = text)?;
            }
        }
        Err(_) => lines.damage("it is no text")?,
    }
    Ok(())
}
