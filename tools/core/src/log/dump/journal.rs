//! Dumps the writes (groups) and entries of the write-ahead journal's files, including those left
//! by earlier broker runs. It also dumps the page cache ring, which holds appends until they are
//! journaled, and the journal's progress file.

use std::fmt::{self, Display};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use corelog_log::ShardFile;
use corelog_log::inspect::{BLOCK, GROUP_HEADER_BYTES, JournalEntry, JournalGroup};
use corelog_protocol::record::BatchView;
use serde::Serialize;

use super::lines::Lines;
use super::{segment, small};
use crate::log::small_file::LARGEST_RING;

/// A body beyond this is not shown.
const LARGEST_BODY: u64 = 256 << 20;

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
    fn of(entry: &JournalEntry, has_gaps: bool) -> EntryLine {
        EntryLine {
            entry: entry.kind,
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
            has_gaps,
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
    let Some(next_group) = JournalGroup::decode(&bytes) else {
        // No damage: the file is never fsynced.
        lines.remark("it records no progress")?;
        return Ok(());
    };
    let line = ProgressLine {
        shard: next_group.shard(),
        generation: next_group.generation(),
        salt: format!("{:016x}", next_group.salt()),
        written_sequence: next_group.sequence().saturating_sub(1),
        flushed_sequence: next_group.flushed_sequence(),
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
    for (position, copy, body) in JournalGroup::copies_in(&bytes) {
        let line = CopyLine {
            position,
            shard: copy.shard(),
            generation: copy.generation(),
            sequence: copy.sequence(),
            redundant_sequence: copy.flushed_sequence(),
            entries: copy.entry_count(),
        };
        lines.item("copy", &line)?;
        let entries = copy.copied_entries(body).zip(copy.entries(body).flatten());
        for (((entry, _), (_, bytes)), has_gaps) in entries.zip(copy.gaps(body)) {
            dump_entry(&entry, has_gaps, with_records.then_some(bytes), lines)?;
        }
    }
    Ok(())
}

pub(super) fn dump(path: &Path, with_records: bool, lines: &mut Lines) -> anyhow::Result<()> {
    const WINDOW_BYTES: usize = 64 << 10;
    lines.begin(path)?;
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let mut window = vec![0; WINDOW_BYTES];
    let mut position = 0;
    while position + GROUP_HEADER_BYTES as u64 <= length {
        let read = file.read_at(&mut window, position)?;
        let group = (0..read).step_by(BLOCK).find_map(|at| {
            let header = window.get(at..read.min(at + GROUP_HEADER_BYTES))?;
            Some((at, JournalGroup::decode(header)?))
        });
        let Some((at, group)) = group else {
            if read == 0 {
                break;
            }
            position += read.next_multiple_of(BLOCK) as u64;
            continue;
        };
        let here = position + at as u64;
        let is_whole = dump_group(&file, here, length, &group, with_records, lines)?;
        // A corrupt group's length is unreliable and may span older groups.
        position = here
            + if is_whole {
                group.padded_bytes()
            } else {
                BLOCK as u64
            };
    }
    Ok(())
}

fn dump_group(
    file: &File,
    position: u64,
    length: u64,
    group: &JournalGroup,
    with_records: bool,
    lines: &mut Lines,
) -> anyhow::Result<bool> {
    let start = position + GROUP_HEADER_BYTES as u64;
    let held = u64::from(group.body_length()).min(length.saturating_sub(start));
    let mut body = Vec::new();
    if held <= LARGEST_BODY {
        body.resize(usize::try_from(held)?, 0);
        file.read_exact_at(&mut body, start)?;
    }
    let line = GroupLine {
        position,
        shard: group.shard(),
        generation: group.generation(),
        salt: format!("{:016x}", group.salt()),
        sequence: group.sequence(),
        flushed_sequence: group.flushed_sequence(),
        entries: group.entry_count(),
        body_length: group.body_length(),
        is_valid: body.len() as u64 == u64::from(group.body_length())
            && crc32c::crc32c(&body) == group.body_crc(),
    };
    lines.item("group", &line)?;
    for (entry, has_gaps) in group.entries(&body).zip(group.gaps(&body)) {
        match entry {
            Some((entry, bytes)) => {
                dump_entry(&entry, has_gaps, with_records.then_some(bytes), lines)?;
            }
            // The group is either partly overwritten or corrupt. `verify` tells which.
            None => lines.remark("its other entries are not whole")?,
        }
    }
    Ok(line.is_valid)
}

/// With `bytes`, it also prints the records of the whole batches that they begin with.
fn dump_entry(
    entry: &JournalEntry,
    has_gaps: bool,
    bytes: Option<&[u8]>,
    lines: &mut Lines,
) -> io::Result<()> {
    lines.item("entry", &EntryLine::of(entry, has_gaps))?;
    let Some(mut bytes) = bytes.filter(|_| ["append", "extent"].contains(&entry.kind)) else {
        return Ok(());
    };
    while let Ok((batch, rest)) = BatchView::parse(bytes)
        && batch.verify_crc().is_ok()
    {
        segment::print_records(&batch, lines)?;
        bytes = rest;
    }
    match bytes.is_empty() && entry.kind == "append" {
        true => Ok(()),
        false => lines.remark(
            "some records are not shown, because this entry does not hold their batches whole: \
             dump the partition's directory in `quarantine`, if it is there",
        ),
    }
}
