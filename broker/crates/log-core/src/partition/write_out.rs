//! Write-out: background writes from tails to segments, in large aligned blocks and without fsync.
//! `LogState` plans the writes.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use corelog_log_scheduler::{IoClass, IoKind};
use corelog_runtime::{BLOCK, now, timeout};
use futures_util::future::LocalBoxFuture;

use super::state::{LogSnapshot, NextWrite, Write, WriteOutMode};
use super::{OpenLogs, PartitionLog};
use crate::LogFailure;
use crate::resources::{ControlEntry, Need, Resources};

/// Partitions written out at a time. A saturated disk is shared by bytes in flight, and write-outs
/// need at least the journal's share.
const WRITERS: usize = 8;
/// How often memory is reclaimed from all logs under memory pressure. Reads and truncations keep
/// adding some.
const RELEASE_INTERVAL: Duration = Duration::from_millis(100);

/// Writes out queued logs and reclaims memory, until the logs stop.
pub fn write_out_large_tails(
    resources: Rc<Resources>,
    logs: Rc<OpenLogs>,
) -> LocalBoxFuture<'static, ()> {
    Box::pin(async move {
        let write_outs = &resources.write_outs;
        let running = Rc::new(Cell::new(0));
        let mut released = now();
        while !resources.lifecycle.is_stopped() {
            let is_due = write_outs.has_memory_pressure() && released.elapsed() >= RELEASE_INTERVAL;
            if write_outs.take_new_memory_pressure() || is_due {
                resources.commit_queue.release_all();
                let mut is_dirty = false;
                for log in logs.all() {
                    log.release_memory();
                    is_dirty = is_dirty || log.dirty_bytes() > 0;
                    if log.state().has_unwritten_blocks() {
                        write_outs.request(log.id());
                    }
                }
                released = now();
                make_room_for_waiters(&resources, running.get(), is_due);
                if is_dirty {
                    checkpoint_for_memory(&resources, running.get());
                }
            }
            let may_begin = running.get() < WRITERS;
            let Some(id) = may_begin.then(|| write_outs.next()).flatten() else {
                if write_outs.has_memory_pressure() {
                    let _ = timeout(RELEASE_INTERVAL, write_outs.work()).await;
                } else {
                    write_outs.work().await;
                }
                continue;
            };
            let Some(log) = logs.get(id) else {
                continue;
            };
            running.set(running.get() + 1);
            let (resources, running) = (Rc::clone(&resources), Rc::clone(&running));
            resources.clone().tasks.spawn_unboxed(async move {
                let written = log.write_out(WriteOutMode::WholeBlocks).await;
                running.set(running.get() - 1);
                match written {
                    Ok(_) if resources.write_outs.has_memory_pressure() => log.release_memory(),
                    Ok(_) => log.cache_written(),
                    Err(failure) => resources.fail(failure),
                }
                make_room_for_waiters(&resources, running.get(), false);
                checkpoint_for_memory(&resources, running.get());
                resources.write_outs.wake();
            });
        }
    })
}

/// Evicts for those who wait. What the ISR lacks stays while write-outs may soon free other chunks.
fn make_room_for_waiters(resources: &Resources, running: usize, is_overdue: bool) {
    let need = match is_overdue || running == 0 && resources.write_outs.is_empty() {
        true => Need::Follower,
        false => Need::Consumer,
    };
    resources.memory.make_room_for_waiters(need);
}

/// Requests a checkpoint if memory is still short after all whole blocks were written. The rest is
/// pinned by partial last blocks and the batches that end in them, which only a checkpoint writes.
fn checkpoint_for_memory(resources: &Resources, running: usize) {
    let write_outs = &resources.write_outs;
    if running == 0 && write_outs.is_empty() && resources.memory.tails.has_waiters() {
        resources.checkpoints.request();
    }
}

/// Waits for the turn of a write of `bytes`, unless memory, a checkpoint or the shutdown waits for it.
async fn admit(resources: &Resources, bytes: usize) {
    let Resources {
        memory,
        checkpoints,
        lifecycle,
        ..
    } = resources;
    let is_urgent = || {
        resources.write_outs.has_memory_pressure()
            || checkpoints.is_awaited()
            || lifecycle.is_closing()
            || lifecycle.is_stopped()
    };
    let dirty = memory.tails.in_share().saturating_sub(memory.cache.bytes());
    let backlog = dirty as f64 / memory.tails.budget() as f64;
    let backlog = backlog.max(checkpoints.backlog.get());
    let disk = &resources.disk;
    disk.admit(IoClass::WriteOut, bytes as u64, backlog, is_urgent)
        .await;
}

impl PartitionLog {
    /// Writes journaled data to the segments, without fsync. Returns the snapshot for a checkpoint.
    #[doc(hidden)]
    pub fn write_out(
        self: &Rc<Self>,
        mode: WriteOutMode,
    ) -> LocalBoxFuture<'_, Result<LogSnapshot, LogFailure>> {
        Box::pin(async move {
            let _only_one = self.writing.acquire(1).await;
            let (log_snapshot, until) = self.state_mut().begin_write_out(mode);
            let written = self.write_until(mode, until).await;
            let is_complete = written.is_ok();
            self.state_mut().end_write_out(mode, until, is_complete);
            written.map(|()| log_snapshot)
        })
    }

    async fn write_until(
        self: &Rc<Self>,
        mode: WriteOutMode,
        until: u64,
    ) -> Result<(), LogFailure> {
        assert!(self.writing.available() == 0, "the write lock is held");
        loop {
            self.resources.check_running()?;
            let next = self.state().next_write(mode, until);
            let write = match next {
                NextWrite::Write(write) => write,
                NextWrite::InFlight => {
                    self.bypasses.notified().await;
                    continue;
                }
                NextWrite::Nothing => return Ok(()),
            };
            if write.without_backup > 0 {
                assert_eq!(
                    mode,
                    WriteOutMode::WholeBlocks,
                    "a checkpoint saves partial blocks first"
                );
                self.schedule_block_backup(&write);
                return Ok(());
            }
            admit(&self.resources, write.length).await;
            self.resources.check_running()?;
            self.write(&write).await?;
        }
    }

    /// Journals a backup of a partial block, and requeues the write-out once it is durable. Waiting
    /// here could deadlock: a full journal needs a checkpoint, which may need this log's write
    /// lock.
    fn schedule_block_backup(self: &Rc<Self>, write: &Write) {
        let Some(bytes) = self.state_mut().begin_covering(write) else {
            return;
        };
        let block = ControlEntry::Block {
            log: self.id(),
            segment_base: write.segment.base_offset(),
            position: write.position,
            bytes,
        };
        let truncations = self.state().truncations();
        // Capture only the range, because `write` pins memory.
        let without_backup = write.start..write.start + write.without_backup as u64;
        let log = Rc::clone(self);
        self.resources.tasks.spawn(async move {
            let resources = &log.resources;
            if resources.commit_queue.record_block(block).await.is_err() {
                return; // the logs have stopped
            }
            if log.state_mut().mark_backed_up(&without_backup, truncations) {
                resources.write_outs.request(log.id());
            }
        });
    }

    async fn write(&self, write: &Write) -> Result<(), LogFailure> {
        assert!(
            write.without_backup == 0,
            "a block is backed up before it is rewritten"
        );
        assert!(
            write.position.is_multiple_of(BLOCK as u64),
            "a write begins at a block"
        );
        assert!(
            write.start + write.length as u64 <= self.state().journaled().cursor(),
            "only journaled bytes are written out"
        );
        let (resources, disk_space) = (&self.resources, &self.resources.disk_space);
        let failed = |error| LogFailure::new("write", write.segment.path(), &error);
        let file = write.segment.file(&resources.storage).await;
        let file = file.map_err(failed)?;
        let padded = write.length.next_multiple_of(BLOCK);
        if write.bytes.iter().all(|it| it.len().is_multiple_of(BLOCK)) {
            let io = file.write_slices_at(&write.bytes, write.position);
            let written = resources
                .disk
                .run(IoKind::WriteOut, padded as u64, io)
                .await;
            if let Err(error) = written {
                let again = || file.write_slices_at(&write.bytes, write.position);
                let written = disk_space.retry_overwrite(error, file.path(), padded as u64, again);
                Box::pin(written).await.map_err(failed)?;
            }
        } else {
            let mut buffer = resources.memory.journal.aligned_wait(padded).await;
            let mut at = 0;
            for bytes in &write.bytes {
                buffer[at..at + bytes.len()].copy_from_slice(bytes);
                at += bytes.len();
            }
            buffer[at..].fill(0);
            let io = file.write_buffer_at(&buffer, write.position);
            let written = resources
                .disk
                .run(IoKind::WriteOut, padded as u64, io)
                .await;
            if let Err(error) = written {
                let again = || file.write_buffer_at(&buffer, write.position);
                let written = disk_space.retry_overwrite(error, file.path(), padded as u64, again);
                Box::pin(written).await.map_err(failed)?;
            }
        }
        write.segment.mark_written();
        resources.count(|stats| stats.segment_bytes += padded as u64);
        self.state_mut().written_out(write);
        Ok(())
    }
}
