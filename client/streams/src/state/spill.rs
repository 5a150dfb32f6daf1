//! Sorts a long restore outside memory. A changelog's keys are in no order, so each checkpoint of
//! a part would rewrite all pages of the store's file. Instead the parts wait in a temporary file,
//! as sorted runs, and one checkpoint merges them.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;

use bytes::{Buf, BufMut, Bytes};

use super::changes::{Changes, Expiry};
use super::tables::TableId;

/// A merge holds one block of each run. Small in unit tests, so that runs have several.
const BLOCK_BYTES: usize = if cfg!(test) { 64 } else { 64 << 10 };
/// Bounds the temporary file, the memory of a merge, and what a crash makes a restore repeat.
const MAX_PARTS: usize = 128;

pub(super) struct Spill {
    file: File,
    length: u64,
    parts: usize,
    pub(super) tables: BTreeMap<TableId, SpilledTable>,
    pub(super) expiry: Expiry,
}

#[derive(Default)]
pub(super) struct SpilledTable {
    /// The oldest first.
    runs: Vec<Vec<Block>>,
    /// A key counts in each run that has it.
    pub(super) entries: usize,
}

/// Entries: the key's length (4), the value's or -1 (4), key, value.
struct Block {
    position: u64,
    length: usize,
    checksum: u32,
}

type Change = (Bytes, Option<Bytes>);

impl Spill {
    /// The file has no name, so a crash leaves nothing behind.
    pub(super) fn create(directory: &Path) -> io::Result<Self> {
        Ok(Self {
            file: tempfile::tempfile_in(directory)?,
            length: 0,
            parts: 0,
            tables: BTreeMap::new(),
            expiry: Expiry::default(),
        })
    }

    pub(super) fn is_full(&self) -> bool {
        self.parts >= MAX_PARTS
    }

    pub(super) fn add(&mut self, changes: &Changes) -> io::Result<()> {
        self.parts += 1;
        self.tables
            .retain(|id, _| id.bucket >= changes.expiry.first_bucket);
        self.expiry = Expiry {
            first_bucket: self.expiry.first_bucket.max(changes.expiry.first_bucket),
            ..changes.expiry
        };
        let mut block = Vec::new();
        for (id, changed) in &changes.tables {
            let mut run = Vec::new();
            let mut sorted = changed.range(&[], None).peekable();
            while let Some((key, value)) = sorted.next() {
                block.put_u32(key.len() as u32);
                block.put_i32(value.map_or(-1, |it| it.len() as i32));
                block.put_slice(key);
                block.put_slice(value.unwrap_or_default());
                if block.len() >= BLOCK_BYTES || sorted.peek().is_none() {
                    run.push(self.write(&block)?);
                    block.clear();
                }
            }
            let table = self.tables.entry(*id).or_default();
            table.runs.push(run);
            table.entries += changed.len();
        }
        Ok(())
    }

    /// The newest change of each key, in key order. They are incomplete if `failure` gets set.
    pub(super) fn merged(
        &self,
        table: &SpilledTable,
        failure: &Cell<Option<io::Error>>,
    ) -> impl Iterator<Item = Change> {
        let read = |block| self.read(block).map_err(|it| failure.set(Some(it))).ok();
        let runs = table.runs.iter();
        let mut runs = Vec::from_iter(runs.map(|it| it.iter().map_while(read).flat_map(entries)));
        // The heap's greatest is the smallest key, and of equal keys the newest.
        let mut next_of = move |run: usize| {
            let (key, value) = runs[run].next()?;
            Some((Reverse(key), run, value))
        };
        let mut heads = BinaryHeap::from_iter((0..table.runs.len()).filter_map(&mut next_of));
        std::iter::from_fn(move || {
            let (key, mut run, value) = heads.pop()?;
            loop {
                if let Some(next) = next_of(run) {
                    heads.push(next);
                }
                if heads.peek().is_none_or(|older| older.0 != key) {
                    return Some((key.0, value));
                }
                run = heads.pop()?.1;
            }
        })
    }

    /// Only Unix has `pread`.
    fn at(&self, position: u64) -> io::Result<&File> {
        (&self.file).seek(SeekFrom::Start(position))?;
        Ok(&self.file)
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<Block> {
        let position = self.length;
        self.at(position)?.write_all(bytes)?;
        self.length += bytes.len() as u64;
        Ok(Block {
            position,
            length: bytes.len(),
            checksum: crc32c::crc32c(bytes),
        })
    }

    fn read(&self, block: &Block) -> io::Result<Bytes> {
        let mut bytes = vec![0; block.length];
        self.at(block.position)?.read_exact(&mut bytes)?;
        if crc32c::crc32c(&bytes) != block.checksum {
            return Err(io::Error::other("the disk has damaged a temporary file"));
        }
        Ok(bytes.into())
    }
}

fn entries(mut block: Bytes) -> impl Iterator<Item = Change> {
    std::iter::from_fn(move || {
        let key_length = block.try_get_u32().ok()? as usize;
        let value_length = usize::try_from(block.get_i32()).ok();
        Some((
            block.split_to(key_length),
            value_length.map(|it| block.split_to(it)),
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tables::TableKind;

    #[test]
    fn a_damaged_block_fails_the_merge() -> io::Result<()> {
        let (mut changes, table) = (Changes::default(), TableKind::Entries.of(0));
        changes.insert(table, b"key", Some(b"value"));
        let mut spill = Spill::create(&std::env::temp_dir())?;
        spill.add(&changes)?;
        spill.at(spill.length - 1)?.write_all(b"?")?;
        let failure = Cell::new(None);
        assert_eq!(spill.merged(&spill.tables[&table], &failure).count(), 0);
        assert!(failure.take().is_some());
        Ok(())
    }
}
