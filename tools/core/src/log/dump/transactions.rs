//! Dumps transaction indexes and their summaries in checkpoints.

use std::fmt::{self, Display};
use std::io;
use std::path::Path;

use corelog_log::inspect::{PartitionPlace, aborted_entries};
use serde::Serialize;

use super::lines::Lines;
use super::small::{no_rest, read};
use crate::log::small_file::LARGEST_INDEX;

/// As Kafka's tools show an entry.
#[derive(Serialize)]
struct AbortedLine {
    producer_id: i64,
    first_offset: i64,
    last_offset: i64,
    last_stable_offset: i64,
}

impl Display for AbortedLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}",
            self.producer_id, self.first_offset, self.last_offset, self.last_stable_offset
        )
    }
}

pub(super) fn list(path: &Path, lines: &mut Lines) -> anyhow::Result<()> {
    let Some(bytes) = read(path, LARGEST_INDEX, lines)? else {
        return Ok(());
    };
    let (entries, rest) = aborted_entries(&bytes);
    for (number, entry) in entries.enumerate() {
        let Some(entry) = entry else {
            let problem = format!("entry {number} has an unknown version or a negative number");
            lines.damage(&problem)?;
            continue;
        };
        let line = AbortedLine {
            producer_id: entry.producer_id.get(),
            first_offset: entry.first_offset.get(),
            last_offset: entry.last_offset.get(),
            last_stable_offset: entry.last_stable_offset.get(),
        };
        lines.item("aborted_transaction", &line)?;
    }
    no_rest(path, rest, lines)
}

#[derive(Serialize)]
struct ListLine {
    segment_base: i64,
    entries: u32,
    crc: u32,
    since: i64,
    last_offset: i64,
}

impl Display for ListLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "abortedList: {} entries: {} crc: {:#010x} since: {} lastOffset: {}",
            self.segment_base, self.entries, self.crc, self.since, self.last_offset
        )
    }
}

/// Prints a partition's checkpointed transaction index summaries.
pub(super) fn named_lists(place: &PartitionPlace, lines: &mut Lines) -> io::Result<()> {
    for (base, summary) in &place.transactions().lists {
        let line = ListLine {
            segment_base: base.get(),
            entries: summary.entries,
            crc: summary.crc,
            since: summary.since.get(),
            last_offset: summary.last_offset.get(),
        };
        lines.item("aborted_list", &line)?;
    }
    Ok(())
}
