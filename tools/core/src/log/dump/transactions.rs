//! Dumps transaction indexes and their summaries in checkpoints.

use std::io;
use std::path::Path;

use corelog_log::inspect::{PartitionPlace, aborted_entries};

use super::lines::{Lines, item};
use super::small::{no_rest, read};
use crate::log::small_file::LARGEST_INDEX;

/// Prints the entries as Kafka's tools do.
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
        item!(
            lines,
            "aborted_transaction",
            "producerId: {producer_id} firstOffset: {first_offset} lastOffset: {last_offset} \
             lastStableOffset: {last_stable_offset}",
            producer_id = entry.producer_id.get(),
            first_offset = entry.first_offset.get(),
            last_offset = entry.last_offset.get(),
            last_stable_offset = entry.last_stable_offset.get(),
        )?;
    }
    no_rest(path, rest, lines)
}

/// Prints a partition's checkpointed transaction index summaries.
pub(super) fn named_lists(place: &PartitionPlace, lines: &mut Lines) -> io::Result<()> {
    for (base, summary) in &place.transactions().lists {
        item!(
            lines,
            "aborted_list",
            "abortedList: {segment_base} entries: {entries} crc: {crc:#010x} since: {since} \
             lastOffset: {last_offset}",
            segment_base = base.get(),
            entries = summary.entries,
            crc = summary.crc,
            since = summary.since.get(),
            last_offset = summary.last_offset.get(),
        )?;
    }
    Ok(())
}
