//! The first step in repairing a partition that startup could not recover: writes its bytes from
//! the journals that startup set aside to its segments.
//!
//! No intact batch is overwritten, so this loses nothing, and can be repeated. Bytes that form no
//! intact batch afterwards are taken out like any other corruption.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::Context;
use corelog_collections::InsertAll;
use corelog_log::inspect::startup::{EntryHeader, log_file_name};
use corelog_protocol::Offset;
use corelog_protocol::record::{BATCH_PREFIX_BYTES, split_batches};

use super::quarantine::Quarantine;
use super::set_aside::{Entry, SetAside, end_of, start_of};
use super::{Step, UNREADABLE_REMEDY};
use crate::log::partial_block;
use crate::log::place::PartitionDirectory;
use crate::log::survey::{SegmentScan, survey};

/// Positions in a segment, with the bytes that belong there.
type Writes<'a> = Vec<(u64, &'a [u8])>;

/// Plans the replay into the partition at `folder`, and performs it if `apply` is set.
pub(super) fn replay(
    journals: &SetAside,
    folder: &Path,
    quarantine: &Quarantine<'_>,
    apply: bool,
) -> anyhow::Result<Vec<Step>> {
    let mut steps = Vec::new();
    if journals.entries.is_empty() && journals.block.is_none() {
        return Ok(steps);
    }
    let mut write = |planned: BTreeMap<Offset, Writes<'_>>, which: &str| -> anyhow::Result<()> {
        for (base, writes) in planned.into_iter().filter(|it| !it.1.is_empty()) {
            let file = folder.join(log_file_name(base));
            let bytes: usize = writes.iter().map(|it| it.1.len()).sum();
            let dir = journals.dir.display();
            let mut what = format!("restore {bytes} bytes from the journals in {dir}{which}");
            match apply {
                true => quarantine.patch(&file, &writes)?,
                false => what.push_str(
                    ". The rest of this plan does not count them. To restore them and change nothing \
                     else, use --apply without --accept",
                ),
            }
            steps.push(Step { file, what });
        }
        Ok(())
    };
    let log = Segments::read(folder)?;
    let is_current = log.reach_checkpoint(folder, journals)?;
    let unbroken = log.unbroken_entries(&journals.entries, is_current.then(|| journals.start()));
    let (unbroken, after_loss) = journals.entries.split_at(unbroken);
    let mut planned = log.plan(unbroken, journals.log_start);
    let (base, position) = journals.start();
    if let (Some(block), Some(own)) = (&journals.block, log.scans.get(&base))
        && is_current
    {
        let missing = outside(&own.parts, partial_block::range(position).start, block);
        planned.entry(base).or_default().extend(missing);
    }
    write(planned, "")?;
    if !after_loss.is_empty() {
        // If an abort marker is lost, the producer's next commit would make its records visible.
        let log = Segments::read(folder)?;
        let batches = after_loss.iter().map(|(_, bytes)| split_batches(bytes));
        let mut batches = batches.flat_map(|it| it.map_while(Result::ok));
        if log.has_transactions || batches.any(|it| it.is_transactional()) {
            let bytes: usize = after_loss.iter().map(|(_, bytes)| bytes.len()).sum();
            steps.push(Step {
                file: journals.dir.clone(),
                what: format!(
                    "leave {bytes} bytes of the partition there: the records before them are lost, \
                     and may have been part of a transaction"
                ),
            });
        } else {
            let planned = log.plan(after_loss, journals.log_start);
            write(planned, ", which follow records that are lost")?;
        }
    }
    Ok(steps)
}

/// The intact batches in a partition's segments.
struct Segments {
    scans: BTreeMap<Offset, SegmentScan>,
    has_transactions: bool,
}

impl Segments {
    fn read(folder: &Path) -> anyhow::Result<Segments> {
        let files = PartitionDirectory::read(folder)?.segments;
        let log = survey(files.iter());
        for (file, scan) in files.iter().zip(&log.segments) {
            if let Some(error) = &scan.unreadable {
                let path = file.path.display();
                anyhow::bail!("cannot read {path}: {error}; {UNREADABLE_REMEDY}");
            }
        }
        let bases = files.iter().map(|it| it.base_offset);
        Ok(Segments {
            scans: bases.zip(log.segments).insert_all(),
            has_transactions: log.has_transactions,
        })
    }

    /// Whether the batches reach the checkpoint's partial block. Those of an older backup do not.
    fn reach_checkpoint(&self, folder: &Path, journals: &SetAside) -> anyhow::Result<bool> {
        let (base, position) = journals.start();
        let Some(own) = self.scans.get(&base) else {
            let follows = self.scans.values().any(|it| it.next_offset >= base);
            return Ok(position == 0 && (follows || base <= journals.log_start));
        };
        let block = partial_block::range(position).start;
        let end = own.parts.last().map_or(0, |it| it.end);
        let lacking = block.saturating_sub(end + BATCH_PREFIX_BYTES as u64);
        if lacking == 0 {
            return Ok(true);
        }
        // A torn block also spoils the batch that ends in it.
        let (path, mut prefix) = (folder.join(log_file_name(base)), [0_u8; BATCH_PREFIX_BYTES]);
        match File::open(&path).and_then(|file| file.read_exact_at(&mut prefix, end)) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(false),
            read => read.with_context(|| format!("cannot read {}", path.display()))?,
        }
        let [.., a, b, c, d] = prefix;
        Ok(u64::from(u32::from_be_bytes([a, b, c, d])) >= lacking)
    }

    /// The number of entries before the first that continues neither the journal nor a segment. The
    /// segments are known to reach `end`.
    fn unbroken_entries(&self, entries: &[Entry], mut end: Option<(Offset, u64)>) -> usize {
        let unbroken = entries.iter().take_while(|(entry, _)| {
            let reaches = |it: &Range<u64>| (it.start..=it.end).contains(&entry.position);
            let own = self.scans.get(&entry.segment_base);
            Some(start_of(entry)) <= end.replace(end_of(entry))
                || own.is_some_and(|it| it.parts.iter().any(reaches))
        });
        unbroken.count()
    }

    fn plan<'a>(&self, entries: &'a [Entry], log_start: Offset) -> BTreeMap<Offset, Writes<'a>> {
        let mut planned: BTreeMap<Offset, Writes<'a>> = BTreeMap::new();
        for (entry, bytes) in entries {
            let own = self.scans.get(&entry.segment_base);
            let is_deleted = own.is_none() && entry.next_offset <= log_start;
            if !is_deleted && !self.hold_elsewhere(entry) {
                let intact = own.map_or(&[][..], |it| &it.parts[..]);
                let writes = planned.entry(entry.segment_base).or_default();
                writes.extend(outside(intact, entry.position, bytes));
            }
        }
        planned
    }

    /// Whether the entry's offsets lie at another place by now: after a compaction, an interrupted
    /// repair, or a restore from another replica.
    fn hold_elsewhere(&self, entry: &EntryHeader) -> bool {
        let mut earlier = self.scans.range(..entry.next_offset).rev();
        let last = earlier.find_map(|(base, it)| Some((*base, it, it.parts.last()?.end)));
        last.is_some_and(|(base, scan, end)| {
            scan.next_offset >= entry.next_offset
                && (base != entry.segment_base || end < end_of(entry).1)
        })
    }
}

/// The pieces of `bytes`, which belong at `position`, that lie in none of the sorted `parts`.
fn outside<'a>(parts: &[Range<u64>], position: u64, bytes: &'a [u8]) -> Writes<'a> {
    let end = position + bytes.len() as u64;
    let index = |at: u64| usize::try_from(at - position).expect("within the bytes");
    let (mut pieces, mut from) = (Vec::new(), position);
    let later = &parts[parts.partition_point(|it| it.end <= position)..];
    for part in later.iter().take_while(|it| it.start < end) {
        if from < part.start {
            pieces.push((from, &bytes[index(from)..index(part.start)]));
        }
        from = part.end;
    }
    if from < end {
        pieces.push((from, &bytes[index(from)..]));
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_byte_of_an_intact_batch_is_written() {
        let parts = [0..12, 14..16, 30..40];
        let expected: Writes<'_> = vec![(12, b"cd"), (16, b"gh")];
        assert_eq!(outside(&parts, 10, b"abcdefgh"), expected);
        assert!(outside(&parts, 32, b"abcdefgh").is_empty());
    }
}
