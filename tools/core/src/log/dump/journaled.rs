//! Dumps the records that a directory in quarantine lacks, because a crash has left them in
//! journals that were set aside. A batch may lie partly in several entries and partly in its
//! segment, so this reads each segment as a replay would leave it. It changes no file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use corelog_log::inspect::JOURNAL_FOLDER;
use corelog_log::inspect::startup::{EntryKind, QUARANTINE_DIR, log_file_name};
use corelog_protocol::record::{BATCH_HEADER_BYTES, BatchHeader, BatchView};
use zerocopy::FromBytes;

use super::lines::Lines;
use super::segment::{LARGEST_BATCH, print_records};
use crate::log::arguments::DumpArguments;
use crate::log::partial_block;
use crate::log::place::{PartitionDirectory, list_if_there};
use crate::log::repair::{SetAside, owner_of};

/// Does nothing for a directory outside `quarantine`.
pub(super) fn dump(dir: &Path, arguments: &DumpArguments, lines: &mut Lines) -> anyhow::Result<()> {
    let dir = PartitionDirectory::read(&dir.canonicalize()?)?;
    let Some(quarantine) = dir.path.parent().filter(|it| it.ends_with(QUARANTINE_DIR)) else {
        return Ok(());
    };
    let Some(id) = owner_of(&dir)? else {
        return Ok(());
    };
    let runs = list_if_there(&quarantine.with_file_name(JOURNAL_FOLDER))?;
    for run in runs.iter().filter(|it| it.is_dir()) {
        let journals = SetAside::read(run, id)?;
        let (base, position) = journals.start();
        let block = journals.block.iter();
        let block = block.map(|it| (base, partial_block::range(position).start, it));
        let entries = journals
            .entries
            .iter()
            .filter(|(it, _)| it.kind != EntryKind::Roll);
        let entries = entries.map(|(it, bytes)| (it.segment_base, it.position, bytes));
        let mut segments: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (base, position, bytes) in block.chain(entries) {
            segments
                .entry(base)
                .or_default()
                .push((position, &bytes[..]));
        }
        for (base, writes) in segments {
            lines.begin(run)?;
            let path = dir.path.join(log_file_name(base));
            ReplayedSegment { path, writes }.dump(arguments, lines)?;
        }
    }
    Ok(())
}

struct ReplayedSegment<'a> {
    /// The file need not exist.
    path: PathBuf,
    /// The journal's bytes, in the order of their positions. An extent has none.
    writes: Vec<(u64, &'a [u8])>,
}

impl ReplayedSegment<'_> {
    /// Prints the intact batches that the file does not hold by itself.
    fn dump(&self, arguments: &DumpArguments, lines: &mut Lines) -> io::Result<()> {
        let end = self
            .writes
            .last()
            .map_or(0, |(at, it)| at + it.len() as u64);
        let (mut position, mut left) = (0, arguments.max_batches.unwrap_or(u64::MAX));
        while position < end && left > 0 {
            let header = self.replayed(position, &self.stored(position, BATCH_HEADER_BYTES)?);
            let header = BatchHeader::read_from_bytes(&header).ok();
            let size = header.and_then(|it| it.check(LARGEST_BATCH).ok());
            let stored = self.stored(position, size.unwrap_or(0))?;
            let bytes = self.replayed(position, &stored);
            if let Ok((batch, _)) = BatchView::parse(&bytes)
                && batch.verify_crc().is_ok()
            {
                position += bytes.len() as u64;
                let is_stored = bytes == stored && position <= self.path.metadata()?.len();
                if !is_stored && batch.next_offset().get() > arguments.from_offset {
                    left -= 1;
                    print_records(&batch, lines)?;
                }
            } else {
                let path = self.path.display();
                lines.remark(&format!("no intact batch at byte {position} of {path}"))?;
                let next = self.writes.partition_point(|(at, _)| *at <= position);
                position = self.writes.get(next).map_or(end, |(at, _)| *at);
            }
        }
        Ok(())
    }

    /// The file's bytes, with zeros for those that it lacks.
    fn stored(&self, position: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(length);
        if self.path.try_exists()? {
            let mut file = File::open(&self.path)?;
            file.seek(SeekFrom::Start(position))?;
            file.take(length as u64).read_to_end(&mut bytes)?;
        }
        bytes.resize(length, 0);
        Ok(bytes)
    }

    fn replayed(&self, position: u64, stored: &[u8]) -> Vec<u8> {
        let (mut bytes, end) = (stored.to_vec(), position + stored.len() as u64);
        let distance =
            |from, to: u64| usize::try_from(to.saturating_sub(from)).unwrap_or(usize::MAX);
        let first = self
            .writes
            .partition_point(|(at, it)| at + it.len() as u64 <= position);
        for (at, written) in self.writes[first..].iter().take_while(|it| it.0 < end) {
            let written = written.iter().skip(distance(*at, position));
            for (to, from) in bytes[distance(position, *at)..].iter_mut().zip(written) {
                *to = *from;
            }
        }
        bytes
    }
}
