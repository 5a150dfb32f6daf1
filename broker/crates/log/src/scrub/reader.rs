//! Reads one segment's file at the pace of the disk scheduler, around sectors that cannot be read.

use std::io;
use std::path::Path;
use std::rc::Rc;

use corelog_log_scheduler::{IoClass, IoKind, Pacer};
use corelog_protocol::Offset;
use corelog_runtime::{BLOCK, ReadBuffer, is_media_error};

use super::RepairError;
use crate::partition::PartitionLog;
use crate::segments::Segment;

/// The part of a segment that the last checkpoint covers.
pub(super) struct PacedReader<'a> {
    pub(super) log: &'a PartitionLog,
    pub(super) segment: Rc<Segment>,
    pub(super) end: u64,
    /// All offsets of that part are below this one.
    pub(super) end_offset: Offset,
    /// The checkpoint is past the segment, so its file no longer changes.
    pub(super) is_closed: bool,
    /// Below `end` once the file has turned out to be short or missing.
    pub(super) file_end: u64,
    /// The pace beside producers, unless the scheduler leaves less.
    pub(super) bytes_per_second: f64,
    pacer: Pacer,
    class: IoClass,
    truncations: u64,
    /// The last read, and its position.
    window: Option<(u64, ReadBuffer)>,
    /// A read that ended here has failed, so single blocks are read up to here.
    single_blocks_end: u64,
}

impl<'a> PacedReader<'a> {
    /// Returns `None` if the log has no such segment, no checkpoint covers any of it, or it only
    /// waits for its deletion.
    pub(super) async fn open(log: &'a PartitionLog, base: Offset, class: IoClass) -> Option<Self> {
        // During a truncation, the checkpoint still describes the longer log.
        let _no_truncation = log.segments_lock.acquire(1).await;
        let state = log.state();
        let (segment, checkpointed) = (state.segments().get(&base)?, state.checkpointed());
        let is_closed = segment.is_sealed() && base < checkpointed.segment_base;
        let (end, end_offset) = match is_closed {
            true => (segment.size(), state.next_segment_base(base)?),
            false if base == checkpointed.segment_base && checkpointed.position > 0 => {
                (checkpointed.position, checkpointed.next_offset)
            }
            false => return None,
        };
        (!is_closed || end_offset > state.log_start()).then(|| Self {
            log,
            segment: Rc::clone(segment),
            end,
            end_offset,
            is_closed,
            file_end: end,
            bytes_per_second: f64::INFINITY,
            pacer: Pacer::default(),
            class,
            truncations: state.truncations(),
            window: None,
            single_blocks_end: 0,
        })
    }

    /// Fails if what was read so far may no longer be the log's, or the log moves to another shard.
    pub(super) fn check_current(&self) -> Result<(), RepairError> {
        let is_truncated = self.log.state().truncations() != self.truncations;
        let is_leaving = self.log.is_going_away() || self.log.compaction.is_interrupted.get();
        match is_truncated || self.segment.is_retired() || is_leaving {
            true => Err(RepairError::Interrupted),
            false => Ok(()),
        }
    }

    /// See [`lock_files`].
    pub(super) async fn lock_files(&self) -> Result<impl Sized + use<>, RepairError> {
        let files = lock_files(self.log).await?;
        self.check_current()?;
        Ok(files)
    }

    /// The size of the next read or write.
    pub(super) fn step(&self) -> usize {
        let resources = &self.log.resources;
        resources.disk.step(resources.options.read_bytes)
    }

    /// Waits for the turn of a read or write of `bytes`.
    pub(super) async fn admit(&self, bytes: usize) -> Result<(), RepairError> {
        let is_over = || self.check_current().is_err();
        let disk = &self.log.resources.disk;
        let rate = || match is_over() || !self.log.resources.has_producers() {
            true => f64::INFINITY,
            false => self.bytes_per_second,
        };
        self.pacer.wait(bytes as u64, rate).await;
        disk.admit(self.class, bytes as u64, 0.0, is_over).await;
        self.check_current()
    }

    /// At least `least` bytes from `position` on, or none if the file lacks them or they cannot be
    /// read.
    pub(super) async fn bytes_at(
        &mut self,
        position: u64,
        least: usize,
    ) -> Result<&[u8], RepairError> {
        let holds = |(start, buffer): &(u64, ReadBuffer)| {
            *start <= position && position + least as u64 <= start + buffer.len() as u64
        };
        if !self.window.as_ref().is_some_and(holds) {
            self.release_memory();
            let read = self.read(position, least).await?;
            self.window = read.map(|buffer| (position, buffer)).filter(holds);
        }
        Ok(match &self.window {
            Some((start, buffer)) => &buffer[(position - start) as usize..],
            None => &[],
        })
    }

    pub(super) fn release_memory(&mut self) {
        self.window = None;
    }

    async fn read(
        &mut self,
        position: u64,
        least: usize,
    ) -> Result<Option<ReadBuffer>, RepairError> {
        let resources = &self.log.resources;
        while position + least as u64 <= self.file_end {
            let is_single = position < self.single_blocks_end;
            let wanted = if is_single { least } else { self.step() };
            let end = (position + wanted as u64).next_multiple_of(BLOCK as u64);
            let length = (end.min(self.file_end) - position) as usize;
            self.admit(length).await?;
            let charge = resources.memory.charge_read(length).await;
            let read = async {
                let file = self.segment.file(&resources.storage).await?;
                let read = file.read_at(position, length);
                resources.disk.run(IoKind::Read, length as u64, read).await
            };
            let read = read.await;
            self.check_current()?;
            match read {
                Ok(buffer) => {
                    if buffer.len() < length {
                        self.file_end = position + buffer.len() as u64;
                    }
                    return Ok(Some(buffer.with_charge(charge)));
                }
                Err(error) if is_media_error(&error) && is_single => break,
                Err(error) if is_media_error(&error) => self.single_blocks_end = end,
                Err(error) if error.kind() == io::ErrorKind::NotFound => self.file_end = 0,
                Err(error) => return Err(failed(self.segment.path(), error)),
            }
        }
        Ok(None)
    }
}

/// Keeps compaction, the removal of the directory and the end of a shutdown away while files of the
/// log are replaced.
pub(super) async fn lock_files(log: &PartitionLog) -> Result<impl Sized + use<>, RepairError> {
    let no_compaction = log.compaction.begin().await;
    match log.is_going_away() {
        true => Err(RepairError::Interrupted),
        false => Ok((no_compaction, log.resources.tasks.begin())),
    }
}

pub(super) fn failed(path: &Path, source: io::Error) -> RepairError {
    let path = path.to_owned();
    RepairError::Io { path, source }
}
