//! Records in a separate file that the journal's files hold writes (groups), so that recovery
//! notices if those are lost.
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
use corelog_runtime::{BLOCK, CachedFile, CachedWriter, Notify, Storage};

use super::format::{GROUP_HEADER_BYTES, GroupHeader};
use crate::Generation;
use crate::paths::ShardFile;
use crate::reread::read_evidence;

/// What the record has in place of a body's CRC, while the shard runs and after a clean shutdown.
const RUNNING: u32 = 0;
const STOPPED: u32 = u32::from_le_bytes(*b"STOP");

pub struct ProgressFile {
    /// `None` if the file could not be created, for example on a full disk.
    file: Option<CachedWriter>,
    shard: ShardId,
    generation: Generation,
    written: Cell<u64>,
    flushed: Cell<u64>,
    /// Every advance is recorded until it reaches this group.
    wanted: Cell<u64>,
    has_copies: Cell<bool>,
    /// The state for the next record, if one is due.
    due: Cell<Option<u32>>,
    is_writing: Cell<bool>,
    write_ended: Notify,
}

impl ProgressFile {
    pub(crate) async fn open(storage: &Storage, shard: ShardId, generation: Generation) -> Self {
        let opened = storage
            .open_cached(&ShardFile::progress_path(shard), BLOCK)
            .await
            .and_then(CachedFile::into_writer);
        Self {
            file: opened.inspect_err(|error| report(shard, error)).ok(),
            shard,
            generation,
            written: Cell::new(0),
            flushed: Cell::new(0),
            wanted: Cell::new(0),
            has_copies: Cell::new(false),
            due: Cell::new(None),
            is_writing: Cell::new(false),
            write_ended: Notify::new(),
        }
    }

    /// Reads the record at `path`, if it is intact and of this shard and generation.
    pub(crate) async fn load(
        storage: &Storage,
        path: &Path,
        shard: ShardId,
        generation: Generation,
    ) -> io::Result<Option<GroupHeader>> {
        let bytes = read_evidence(storage, path, GROUP_HEADER_BYTES).await?;
        let expected = (shard.get(), generation.number, generation.salt);
        Ok(GroupHeader::decode(&bytes).filter(|it| (it.shard, it.generation, it.salt) == expected))
    }

    /// Asks for the write and the fsync of a group to be recorded. Its write has not begun.
    pub(crate) fn record_through(&self, sequence: u64) {
        self.wanted.set(self.wanted.get().max(sequence));
    }

    pub(super) async fn written(&self, sequence: u64) {
        assert!(sequence >= self.written.get(), "a group stays written");
        if self.written.replace(sequence) < sequence.min(self.wanted.get()) {
            self.due.set(Some(RUNNING));
        }
        self.write_due().await;
    }

    pub(super) async fn flushed(&self, sequence: u64) {
        assert!(
            sequence <= self.written.get(),
            "a group is written before it is fsynced"
        );
        if self.flushed.replace(sequence) < self.wanted.get() {
            self.due.set(Some(RUNNING));
        }
        self.write_due().await;
    }

    pub(super) fn written_sequence(&self) -> u64 {
        self.written.get()
    }

    /// Records that the page cache ring has a copy, as it will for the rest of the generation.
    pub(super) async fn copied(&self) {
        if !self.has_copies.replace(true) {
            self.due.set(Some(RUNNING));
        }
        self.write_due().await;
    }

    /// Whether `record` says that the page cache ring has a copy.
    pub fn has_copies(record: &GroupHeader) -> bool {
        record.entry_count > 0
    }

    /// Records that the journal ends with the group `last`, if that is fsynced. No task may form
    /// another.
    pub(crate) async fn close(&self, last: u64) {
        if self.flushed.get() == last {
            self.due.set(Some(STOPPED));
        }
        self.write_due().await;
    }

    /// The journal's last group, if `record` is that of a clean shutdown.
    pub fn last_group(record: &GroupHeader) -> Option<u64> {
        (record.body_crc == STOPPED).then_some(record.flushed_sequence)
    }

    /// Resolves when no record is due or being written, whoever has asked for it. It must not be
    /// cancelled, or later calls never resolve.
    async fn write_due(&self) {
        loop {
            if self.is_writing.get() {
                self.write_ended.notified().await;
                continue;
            }
            let Some(state) = self.due.take() else { return };
            self.is_writing.set(true);
            self.write(state).await;
            self.is_writing.set(false);
            self.write_ended.notify_waiters();
        }
    }

    async fn write(&self, state: u32) {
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
        let mut block = vec![0; BLOCK];
        header.encode(&mut block[..GROUP_HEADER_BYTES]);
        if let Some(file) = &self.file
            && let Err(error) = file.write_at(&mut block, BLOCK, 0).result().await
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
