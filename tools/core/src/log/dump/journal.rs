//! Dumps the writes (groups) and entries of the write-ahead journal's files, including those left
//! by earlier broker runs. It also dumps the page cache ring, which holds appends until they are
//! journaled, and the journal's progress file.

use std::io;
use std::path::Path;

use corelog_log::ShardFile;
use corelog_log::inspect::BLOCK;
use corelog_log::inspect::startup::{Entries, EntryHeader, EntryKind, GroupHeader, copies_in};
use corelog_protocol::record::BatchView;

use super::lines::{Lines, item, labelled};
use super::{segment, small};
use crate::log::journal_file::JournalFile;
use crate::log::small_file::LARGEST_RING;

pub(super) fn progress(path: &Path, lines: &mut Lines) -> anyhow::Result<()> {
    let Some(bytes) = small::read(path, BLOCK as u64, lines)? else {
        return Ok(());
    };
    let Some(next_group) = GroupHeader::decode(&bytes) else {
        // No damage: the file is never fsynced.
        lines.remark("it records no progress")?;
        return Ok(());
    };
    item!(
        lines,
        "progress",
        "shard: {shard} generation: {generation} salt: {salt} writtenSequence: {written_sequence} \
         flushedSequence: {flushed_sequence}",
        shard = next_group.shard,
        generation = next_group.generation,
        salt = format!("{:016x}", next_group.salt),
        written_sequence = next_group.sequence.saturating_sub(1),
        flushed_sequence = next_group.flushed_sequence,
    )?;
    Ok(())
}

pub(super) fn is_ring(path: &Path) -> bool {
    matches!(ShardFile::of(path), Some((_, ShardFile::CACHE_RING)))
}

pub(super) fn ring(path: &Path, with_records: bool, lines: &mut Lines) -> anyhow::Result<()> {
    let Some(bytes) = small::read(path, LARGEST_RING, lines)? else {
        return Ok(());
    };
    for (position, copy, body) in copies_in(&bytes) {
        item!(
            lines,
            "copy",
            "copy: {sequence} shard: {shard} generation: {generation} \
             redundantSequence: {redundant_sequence} entries: {entries} position: {position}",
            position = position,
            shard = copy.shard,
            generation = copy.generation,
            sequence = copy.sequence,
            redundant_sequence = copy.flushed_sequence,
            entries = copy.entry_count,
        )?;
        for (entry, bytes) in Entries::new(&copy, body).flatten() {
            dump_entry(&entry.out_of_copy().0, with_records.then_some(bytes), lines)?;
        }
    }
    Ok(())
}

pub(super) fn dump(path: &Path, with_records: bool, lines: &mut Lines) -> anyhow::Result<()> {
    lines.begin(path)?;
    let mut file = JournalFile::open(path)?;
    while let Some(group) = file.next(|_| true)? {
        item!(
            lines,
            "group",
            "group: {sequence} shard: {shard} generation: {generation} salt: {salt} \
             flushedSequence: {flushed_sequence} entries: {entries} position: {position} \
             bodyLength: {body_length} isvalid: {is_valid}",
            position = group.position,
            shard = group.header.shard,
            generation = group.header.generation,
            salt = format!("{:016x}", group.header.salt),
            sequence = group.header.sequence,
            flushed_sequence = group.header.flushed_sequence,
            entries = group.header.entry_count,
            body_length = group.header.body_length,
            is_valid = group.is_intact,
        )?;
        for entry in group.entries() {
            match entry {
                Ok((entry, bytes)) => dump_entry(&entry, with_records.then_some(bytes), lines)?,
                // The group is either partly overwritten or corrupt. `verify` tells which.
                Err(_) => lines.remark("its other entries are not whole")?,
            }
        }
    }
    Ok(())
}

/// With `bytes`, it also prints the records of the whole batches that they begin with.
fn dump_entry(entry: &EntryHeader, bytes: Option<&[u8]>, lines: &mut Lines) -> io::Result<()> {
    let gaps = labelled("hasGaps", entry.has_gaps.then_some(true));
    item!(
        lines,
        "entry",
        "| {entry} partition: {topic_id}-{partition} leaderEpoch: {leader_epoch} \
         segment: {segment_base} position: {position} length: {length} baseOffset: {base_offset} \
         nextOffset: {next_offset} logStart: {log_start} dataCrc: {data_crc:#010x}{gaps}",
        entry = entry.kind.name(),
        topic_id = entry.topic_partition.topic_id.to_string(),
        partition = entry.topic_partition.partition.get(),
        leader_epoch = entry.leader_epoch.get(),
        segment_base = entry.segment_base.get(),
        position = entry.position,
        length = entry.length,
        base_offset = entry.base_offset.get(),
        next_offset = entry.next_offset.get(),
        log_start = entry.log_start.get(),
        data_crc = entry.data_crc,
        has_gaps = entry.has_gaps,
    )?;
    let has_batches = matches!(entry.kind, EntryKind::Append | EntryKind::Extent);
    let Some(mut bytes) = bytes.filter(|_| has_batches) else {
        return Ok(());
    };
    while let Ok((batch, rest)) = BatchView::parse(bytes)
        && batch.verify_crc().is_ok()
    {
        segment::print_records(&batch, lines)?;
        bytes = rest;
    }
    match bytes.is_empty() && entry.kind == EntryKind::Append {
        true => Ok(()),
        false => lines.remark(
            "some records are not shown, because this entry does not hold their batches whole: \
             dump the partition's directory in `quarantine`, if it is there",
        ),
    }
}
