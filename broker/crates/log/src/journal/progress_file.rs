//! Evidence, outside the journal's files, that they hold groups.
//!
//! A file that was lost, emptied or zeroed looks like one that the journal never reached. So the
//! first group of each file, and the first after each checkpoint, is recorded here before it is
//! acknowledged. The record is never fsynced: it states only what has already happened, so an old or
//! torn one raises no false alarm. A clean shutdown also records here where the journal ends, so that
//! the next startup need not read it. See "The progress file" in `broker/docs/journal.md`.

use std::cell::Cell;
use std::io;
use std::path::Path;

use corelog_protocol::ShardId;
use corelog_runtime::{BLOCK, CachedFile, Storage};

use super::format::{GROUP_HEADER_BYTES, GroupHeader};
use crate::{Generation, ShardFile};

/// What the record has in place of a body's CRC, while the shard runs and after a clean shutdown.
const RUNNING: u32 = 0;
const STOPPED: u32 = u32::from_le_bytes(*b"STOP");

pub(crate) struct ProgressFile {
    /// `None` if the file could not be created, for example on a full disk.
    file: Option<CachedFile>,
    shard: ShardId,
    generation: Generation,
    written: Cell<u64>,
    flushed: Cell<u64>,
    /// Every advance is recorded until it reaches this group.
    wanted: Cell<u64>,
    has_copies: Cell<bool>,
}

impl ProgressFile {
    pub(crate) async fn open(storage: &Storage, shard: ShardId, generation: Generation) -> Self {
        let opened = storage
            .open_cached(&ShardFile::progress_path(shard), BLOCK)
            .await;
        Self {
            file: opened.inspect_err(|error| report(shard, error)).ok(),
            shard,
            generation,
            written: Cell::new(0),
            flushed: Cell::new(0),
            wanted: Cell::new(0),
            has_copies: Cell::new(false),
        }
    }

    /// Reads the record at `path`, if it is intact and of this shard and generation.
    pub(crate) async fn load(
        storage: &Storage,
        path: &Path,
        shard: ShardId,
        generation: Generation,
    ) -> Option<GroupHeader> {
        let part = (path.to_owned(), 0, GROUP_HEADER_BYTES);
        let read = storage.read_parts(vec![part]).await.pop()?;
        let (bytes, _) = read.inspect_err(|error| report(shard, error)).ok()?;
        let expected = (shard.get(), generation.number, generation.salt);
        GroupHeader::decode(&bytes).filter(|it| (it.shard, it.generation, it.salt) == expected)
    }

    /// Asks for the write and the fsync of a group to be recorded. Its write has not begun.
    pub(crate) fn record_through(&self, sequence: u64) {
        self.wanted.set(self.wanted.get().max(sequence));
    }

    pub(super) fn written(&self, sequence: u64) {
        if self.written.replace(sequence) < sequence.min(self.wanted.get()) {
            self.write(RUNNING);
        }
    }

    pub(super) fn flushed(&self, sequence: u64) {
        if self.flushed.replace(sequence) < self.wanted.get() {
            self.write(RUNNING);
        }
    }

    pub(super) fn written_sequence(&self) -> u64 {
        self.written.get()
    }

    /// Records that the page cache ring has a copy, as it will for the rest of the generation.
    pub(super) fn copied(&self) {
        if !self.has_copies.replace(true) {
            self.write(RUNNING);
        }
    }

    /// Whether `record` says that the page cache ring has a copy.
    pub(crate) fn has_copies(record: &GroupHeader) -> bool {
        record.entry_count > 0
    }

    /// Records that the journal ends with the group `last`, if that is fsynced. No task may form
    /// another.
    pub(crate) fn close(&self, last: u64) {
        if self.flushed.get() == last {
            self.write(STOPPED);
        }
    }

    /// The journal's last group, if `record` is that of a clean shutdown.
    pub(crate) fn last_group(record: &GroupHeader) -> Option<u64> {
        (record.body_crc == STOPPED).then_some(record.flushed_sequence)
    }

    #[cold]
    fn write(&self, state: u32) {
        let header = GroupHeader {
            shard: self.shard.get(),
            generation: self.generation.number,
            salt: self.generation.salt,
            sequence: self.written.get() + 1,
            flushed_sequence: self.flushed.get(),
            written_sequence: self.written.get(),
            body_length: 0,
            entry_count: self.has_copies.get().into(),
            body_crc: state,
        };
        // A whole block, which the kernel need not read first.
        let mut block = [0; BLOCK];
        header.encode(&mut block[..GROUP_HEADER_BYTES]);
        if let Some(file) = &self.file
            && let Err(error) = file.write_at(&block, 0)
        {
            report(self.shard, &error);
        }
    }
}

fn report(shard: ShardId, error: &io::Error) {
    tracing::warn!(
        path = %ShardFile::progress_path(shard).display(),
        "without this file, startup may not notice the loss of a journal file: {error}"
    );
}
