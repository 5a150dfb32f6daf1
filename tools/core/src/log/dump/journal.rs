//! Dumps the writes (groups) and entries of the write-ahead journal's files, including those left
//! by earlier broker runs. It also dumps the page cache ring, which holds appends until they are
//! journaled, and the journal's progress file.

use std::fmt::{self, Display};
use std::io;
use std::path::Path;

use corelog_log::ShardFile;
use corelog_log::inspect::BLOCK;
use corelog_log::inspect::startup::{Entries, EntryHeader, EntryKind, GroupHeader, copies_in};
use corelog_protocol::record::BatchView;
use serde::Serialize;

use super::lines::Lines;
use super::{segment, small};
use crate::log::journal_file::JournalFile;
use crate::log::small_file::LARGEST_RING;

#[derive(Serialize)]
struct GroupLine {
    position: u64,
    shard: u16,
    generation: u64,
    salt: String,
    sequence: u64,
    flushed_sequence: u64,
    entries: u32,
    body_length: u32,
    is_valid: bool,
}

impl Display for GroupLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "group: {} shard: {} generation: {} salt: {} flushedSequence: {} entries: {} position: {} \
             bodyLength: {} isvalid: {}",
            self.sequence,
            self.shard,
            self.generation,
            self.salt,
            self.flushed_sequence,
            self.entries,
            self.position,
            self.body_length,
            self.is_valid
        )
    }
}

#[derive(Serialize)]
struct EntryLine {
    entry: &'static str,
    topic_id: String,
    partition: i32,
    leader_epoch: i32,
    segment_base: i64,
    position: u64,
    length: u32,
    base_offset: i64,
    next_offset: i64,
    log_start: i64,
    data_crc: u32,
    has_gaps: bool,
}

impl EntryLine {
    fn of(entry: &EntryHeader) -> EntryLine {
        EntryLine {
            entry: entry.kind.name(),
            topic_id: entry.topic_partition.topic_id.to_string(),
            partition: entry.topic_partition.partition.get(),
            leader_epoch: entry.leader_epoch.get(),
            segment_base: entry.segment_base.get(),
            position: entry.position,
            length: entry.length,
            base_offset: entry.base_offset.get(),
            next_offset: entry.next_offset.get(),
            log_start: entry.log_start.get(),
            data_crc: entry.data_crc,
            has_gaps: entry.has_gaps,
        }
    }
}

impl Display for EntryLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "| {} partition: {}-{} leaderEpoch: {} segment: {} position: {} length: {} baseOffset: {} \
             nextOffset: {} logStart: {} dataCrc: {:#010x}",
            self.entry,
            self.topic_id,
            self.partition,
            self.leader_epoch,
            self.segment_base,
            self.position,
            self.length,
            self.base_offset,
            self.next_offset,
            self.log_start,
            self.data_crc
        )?;
        if self.has_gaps {
            write!(f, " hasGaps: true")?;
        }
        Ok(())
    }
}

#[derive(Serialize)]
struct ProgressLine {
    shard: u16,
    generation: u64,
    salt: String,
    written_sequence: u64,
    flushed_sequence: u64,
}

impl Display for ProgressLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "shard: {} generation: {} salt: {} writtenSequence: {} flushedSequence: {}",
            self.shard, self.generation, self.salt, self.written_sequence, self.flushed_sequence
        )
    }
}

pub(super) fn progress(path: &Path, lines: &mut Lines) -> anyhow::Result<()> {
    let Some(bytes) = small::read(path, BLOCK as u64, lines)? else {
        return Ok(());
    };
    let Some(next_group) = GroupHeader::decode(&bytes) else {
        // No damage: the file is never fsynced.
        lines.remark("it records no progress")?;
        return Ok(());
    };
    let line = ProgressLine {
        shard: next_group.shard,
        generation: next_group.generation,
        salt: format!("{:016x}", next_group.salt),
        written_sequence: next_group.sequence.saturating_sub(1),
        flushed_sequence: next_group.flushed_sequence,
    };
    lines.item("progress", &line)?;
    Ok(())
}

#[derive(Serialize)]
struct CopyLine {
    position: usize,
    shard: u16,
    generation: u64,
    sequence: u64,
    redundant_sequence: u64,
    entries: u32,
}

impl Display for CopyLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "copy: {} shard: {} generation: {} redundantSequence: {} entries: {} position: {}",
            self.sequence,
            self.shard,
            self.generation,
            self.redundant_sequence,
            self.entries,
            self.position
        )
    }
}

pub(super) fn is_ring(path: &Path) -> bool {
    matches!(ShardFile::of(path), Some((_, ShardFile::CACHE_RING)))
}

pub(super) fn ring(path: &Path, with_records: bool, lines: &mut Lines) -> anyhow::Result<()> {
    let Some(bytes) = small::read(path, LARGEST_RING, lines)? else {
        return Ok(());
    };
    for (position, copy, body) in copies_in(&bytes) {
        let line = CopyLine {
            position,
            shard: copy.shard,
            generation: copy.generation,
            sequence: copy.sequence,
            redundant_sequence: copy.flushed_sequence,
            entries: copy.entry_count,
        };
        lines.item("copy", &line)?;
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
        let header = group.header;
        let line = GroupLine {
            position: group.position,
            shard: header.shard,
            generation: header.generation,
            salt: format!("{:016x}", header.salt),
            sequence: header.sequence,
            flushed_sequence: header.flushed_sequence,
            entries: header.entry_count,
            body_length: header.body_length,
            is_valid: group.is_intact,
        };
        lines.item("group", &line)?;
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
    lines.item("entry", &EntryLine::of(entry))?;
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
