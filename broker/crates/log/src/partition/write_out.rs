//! Write-out: background writes from in-memory tails to segments, in large aligned blocks and
//! without fsync. `LogState` plans the writes, and `resources::write_pace` decides when they start.

use std::borrow::Cow;
use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_log_scheduler::IoKind;
use corelog_runtime::{BLOCK, BufferSlice, now, timeout, yield_now};
use futures_util::future::{Either, LocalBoxFuture, select};

use super::largest_tails::queue_largest_tails;
use super::state::{LogSnapshot, NextWrite, Write, WriteOutMode};
use super::{OpenLogs, PartitionLog};
use crate::LogFailure;
use crate::resources::{ControlEntry, MAX_WRITE_BYTES, Need, Resources};

/// Partitions written out at a time. A saturated disk is shared by bytes in flight, and write-outs
/// need at least the journal's share.
const WRITERS: usize = 8;
/// How often memory is reclaimed from all logs under memory pressure. Reads and truncations keep
/// adding some.
const RELEASE_INTERVAL: Duration = Duration::from_millis(100);
/// A smaller write-out counts as this much, or hundreds of single blocks would be written at once.
const MIN_PACED_BYTES: usize = 32 << 10;
/// The backup of a block waits this long to share a commit, or for a usual deferral where the
/// device seeks.
const BACKUP_LINGER: Duration = Duration::from_millis(100);

/// Writes out queued logs and reclaims memory, until the logs stop.
pub(crate) fn write_out_large_tails(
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
                    is_dirty = is_dirty || log.state().dirty_bytes() > 0;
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
            if write_outs.is_search_due() {
                queue_largest_tails(&resources, &logs);
            }
            let may_begin = running.get() < WRITERS && !write_outs.is_empty();
            if may_begin {
                let (turn, work) = (
                    pin!(resources.wait_for_write_out()),
                    pin!(write_outs.work()),
                );
                // A checkpoint may have taken the queued logs meanwhile.
                if matches!(select(turn, work).await, Either::Right(_)) || write_outs.is_empty() {
                    continue;
                }
            }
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
            let is_paced = !resources.are_write_outs_urgent();
            running.set(running.get() + 1);
            let (resources, running) = (Rc::clone(&resources), Rc::clone(&running));
            resources.clone().tasks.spawn_unboxed(async move {
                let written = log.write_out(WriteOutMode::WholeBlocks).await;
                running.set(running.get() - 1);
                match written {
                    Ok(_) if resources.write_outs.has_memory_pressure() => log.release_memory(),
                    Ok(_) => {}
                    Err(failure) => resources.fail(failure),
                }
                make_room_for_waiters(&resources, running.get(), false);
                checkpoint_for_memory(&resources, running.get());
                resources.write_outs.wake();
            });
            if is_paced {
                // The task reserves its turn before the next one is considered.
                yield_now().await;
            }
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
        resources.checkpoints.request_urgently();
    }
}

impl PartitionLog {
    /// Writes journaled data to the segments, without fsync. Returns the snapshot for a checkpoint.
    pub(crate) fn write_out(
        self: &Rc<Self>,
        mode: WriteOutMode,
    ) -> LocalBoxFuture<'_, Result<LogSnapshot, LogFailure>> {
        Box::pin(async move {
            let _only_one = self.writing.acquire(1).await;
            let write_outs = &self.resources.write_outs;
            // Those who wait for memory are served when a queued write-out ends.
            if !write_outs.has_memory_pressure() {
                write_outs.cancel(self.id());
            }
            let (log_snapshot, until) = self.state_mut().begin_write_out(mode);
            self.state_mut()
                .postpone_write_out(self.resources.options.write_out_bytes);
            let written = self.write_until(mode, until).await;
            let is_complete = written.is_ok();
            self.state_mut().end_write_out(mode, until, is_complete);
            if is_complete {
                self.cache_written();
            }
            written.map(|()| log_snapshot)
        })
    }

    async fn write_until(
        self: &Rc<Self>,
        mode: WriteOutMode,
        until: u64,
    ) -> Result<(), LogFailure> {
        assert!(self.writing.available() == 0, "the write lock is held");
        // A checkpoint spreads its logs itself.
        let least = MIN_PACED_BYTES * usize::from(mode == WriteOutMode::WholeBlocks);
        let bytes = self.state().write_out_bytes().max(least as u64);
        let mut turn = self.resources.reserve_write_out(bytes);
        // Set once the next write has had its turn.
        let mut most = None;
        loop {
            self.resources.check_running()?;
            let next = self
                .state()
                .next_write(mode, until, most.unwrap_or(MAX_WRITE_BYTES));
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
            if most.take().is_none() {
                drop(write);
                most = Some(turn.next_write(|| self.is_going_away()).await);
                continue;
            }
            turn.wrote(write.length.max(least));
            self.write(&write).await?;
            if mode == WriteOutMode::WholeBlocks && turn.has_small_rest(write.length) {
                return Ok(());
            }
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
            let linger = match resources.disk.seek_time() {
                _ if resources.are_write_outs_urgent() => Duration::ZERO,
                Some(_) => resources.commit_queue.max_deferral(),
                None => BACKUP_LINGER,
            };
            if resources
                .commit_queue
                .record_block(block, linger)
                .await
                .is_err()
            {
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
        let blocks = whole_blocks(resources, &write.bytes).await;
        let io = || file.write_slices_at(&blocks, write.position);
        let written = resources.disk.run(IoKind::WriteOut, padded as u64, io());
        if let Err(error) = written.await {
            let written = disk_space.retry_overwrite(error, file.path(), padded as u64, io);
            Box::pin(written).await.map_err(failed)?;
        }
        write.segment.mark_written();
        resources.count(|stats| stats.segment_bytes += padded as u64);
        self.state_mut().written_out(write);
        Ok(())
    }
}

/// Replaces a partial last block by a copy that is padded with zeros.
async fn whole_blocks<'a>(
    resources: &Resources,
    bytes: &'a [BufferSlice],
) -> Cow<'a, [BufferSlice]> {
    match bytes {
        [others @ .., last] if !last.len().is_multiple_of(BLOCK) => {
            let whole = last.len() - last.len() % BLOCK;
            let mut block = resources.memory.journal.append_buffer_wait(BLOCK).await;
            block.append(&last[whole..]);
            block.pad_to(BLOCK);
            let mut blocks = others.to_vec();
            blocks.extend((whole > 0).then(|| last.slice(0..whole)));
            blocks.push(block.slice(0..BLOCK));
            Cow::Owned(blocks)
        }
        _ => Cow::Borrowed(bytes),
    }
}
