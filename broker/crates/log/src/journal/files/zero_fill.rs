//! Writes zeros to the journal's unused space, ahead of small commits and while no producer is active.
//!
//! An fsync is about five times slower after a block's first write than after an overwrite, because
//! the file's metadata has changed. Only speed depends on the zeros. Large groups extend the file
//! themselves, since writing their space twice would cost more than the metadata does.
//!
//! Invariant: zeros never overwrite a group. They are written only behind all assigned slots, and a
//! group that extends a file first waits for the write of zeros that is in flight.

use std::rc::Rc;
use std::time::Duration;

use corelog_log_scheduler::Pacer;
use corelog_runtime::{SpacePriority, is_full, sleep};

use super::{INITIAL_FILE_BYTES, JournalFile, JournalFiles};
use crate::LogFailure;
use crate::resources::Resources;

/// Zeros pay off for groups up to this size.
pub(super) const SMALL_GROUP_BYTES: usize = 64 << 10;
/// One write, and one beside producers.
const WRITE_BYTES: u64 = 1 << 20;
const PACED_WRITE_BYTES: u64 = 256 << 10;
/// The pace of all shards together beside producers.
const BYTES_PER_SECOND: f64 = (32 << 20) as f64;
/// How often a paused fill checks whether the load has changed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl JournalFile {
    /// Whether the zeros have reached the file's end, or groups have extended it and are done.
    fn needs_sync(&self) -> bool {
        (self.length >= self.capacity && self.synced_length < self.length)
            || (self.is_extended_by_groups && self.last_sequence.is_none())
    }
}

impl JournalFiles {
    /// Fills the space that commits use until the background fill is ahead of them.
    pub(super) async fn fill_first_bytes(&self, resources: &Resources) -> Result<(), LogFailure> {
        let (found, wanted) = (self.length(0), self.file_bytes.min(INITIAL_FILE_BYTES));
        while self.length(0) < wanted && self.append_zeros(resources, 0, WRITE_BYTES).await? {}
        self.sync_length(0, found < wanted).await
    }

    /// Fills the rest, until the logs close.
    pub(super) async fn fill_under_load(&self, resources: &Resources) -> Result<(), LogFailure> {
        let Resources {
            disk,
            lifecycle,
            options,
            ..
        } = resources;
        let is_tiny = self.file_bytes * options.journal.files as u64 <= INITIAL_FILE_BYTES;
        let min_lead = self.file_bytes.min(INITIAL_FILE_BYTES) / 2;
        let is_paced = || resources.has_producers() && self.lead() >= min_lead;
        let (pacer, mut has_new_zeros) = (Pacer::default(), false);
        while !lifecycle.is_closing() && !lifecycle.is_stopped() {
            if let Some(index) = self.find(JournalFile::needs_sync) {
                self.sync_length(index, std::mem::take(&mut has_new_zeros))
                    .await?;
                continue;
            }
            let to_fill = self.find(|it| it.length < it.capacity);
            let Some(index) = to_fill.filter(|_| is_tiny || self.has_load()) else {
                self.preparation_due.notified().await;
                continue;
            };
            if !is_tiny && resources.has_producers() && !self.commits_need_zeros(min_lead) {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            // A write as short as a slow disk's seek would waste most of its time.
            let step = match is_paced() && resources.operation_bytes() < PACED_WRITE_BYTES {
                true => PACED_WRITE_BYTES,
                false => WRITE_BYTES,
            };
            let rate = || match is_paced() {
                true => disk.share_of(BYTES_PER_SECOND),
                false => f64::INFINITY,
            };
            pacer.wait(step, rate).await;
            match self.append_zeros(resources, index, step).await? {
                true => has_new_zeros = true,
                false => resources.disk_space.pause().await,
            }
            // Beyond this length, a group that also writes to segments takes one fsync more.
            let synced_length = self.files.borrow()[index].synced_length;
            if index == self.active.get()
                && self.bypassing_commits.get() != 0
                && synced_length < self.position.get() + min_lead / 2
            {
                self.sync_length(index, false).await?;
            }
        }
        Ok(())
    }

    /// Large batches need the disk's bandwidth and little of the journal, so beside them the zeros
    /// stay only `min_lead` ahead.
    fn commits_need_zeros(&self, min_lead: u64) -> bool {
        // A load of large groups has a small one now and then, as at a segment roll.
        let are_most = |groups: u16| groups.count_ones() > u16::BITS / 2;
        are_most(self.small_commits.get())
            && (!are_most(self.bypassing_commits.get()) || self.lead() < min_lead)
    }

    /// Resolves when no write of zeros can reach a slot that is already assigned.
    pub(crate) async fn wait_for_zeros(&self) {
        drop(self.zero_write.acquire(1).await);
    }

    /// Extends file `index` by up to `max_bytes`. Returns `false` if the disk is full.
    pub(super) async fn append_zeros(
        &self,
        resources: &Resources,
        index: usize,
        max_bytes: u64,
    ) -> Result<bool, LogFailure> {
        let unwritten = || {
            self.files.borrow()[index]
                .capacity
                .saturating_sub(self.length(index))
        };
        let bytes = max_bytes.min(unwritten());
        if bytes == 0 {
            return Ok(true);
        }
        // Groups hold memory while they wait for the permit, so the memory comes first.
        let mut zeros = resources.memory.journal.aligned_wait(bytes as usize).await;
        zeros.fill(0);
        let _permit = self.zero_write.acquire(1).await;
        if unwritten() < bytes {
            return Ok(true);
        }
        let (open, position) = (
            Rc::clone(&self.files.borrow()[index].open),
            self.length(index),
        );
        let write = || open.file.write_buffer_at(&zeros, position);
        // These zeros can wait, so they leave the metadata's part of the reserve alone.
        let written = (resources.storage).with_space(SpacePriority::Compaction, bytes, write);
        match written.await {
            Err(error) if is_full(&error) => return Ok(false),
            written => written.map_err(|error| LogFailure::new("write", &open.path, &error))?,
        }
        resources.disk.count(1, bytes);
        let file = &mut self.files.borrow_mut()[index];
        file.length = file.length.max(position + bytes);
        Ok(true)
    }

    /// Makes the length of file `index` durable, so that later writes within it change no metadata.
    async fn sync_length(&self, index: usize, has_new_zeros: bool) -> Result<(), LogFailure> {
        let (open, length) = {
            let file = &mut self.files.borrow_mut()[index];
            file.is_extended_by_groups &= file.last_sequence.is_some();
            (Rc::clone(&file.open), file.length)
        };
        // The previous run may have crashed between its zeros and their fsync. A group that is still
        // being written gets an fsync of its own before its space is used again.
        if has_new_zeros || open.file.flushes().is_some() {
            let synced = open.file.sync_data().await;
            synced.map_err(|error| LogFailure::new("sync", &open.path, &error))?;
        }
        let file = &mut self.files.borrow_mut()[index];
        (file.synced_length, file.flush_device) = (length, open.file.is_saved_by());
        Ok(())
    }

    /// The bytes that groups can use before one extends a file.
    fn lead(&self) -> u64 {
        let (files, active) = (self.files.borrow(), self.active.get());
        let next = match files[active].length >= files[active].capacity {
            true => files[(active + 1) % files.len()].length,
            false => 0,
        };
        files[active].length - self.position.get() + next
    }

    fn length(&self, index: usize) -> u64 {
        self.files.borrow()[index].length
    }

    fn find(&self, matches: fn(&JournalFile) -> bool) -> Option<usize> {
        self.files.borrow().iter().position(matches)
    }
}
