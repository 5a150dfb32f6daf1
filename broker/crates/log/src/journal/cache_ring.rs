//! The page cache ring: keeps appends at `durability=written` through a process crash, until a
//! journal write (a group) has them.
//!
//! The end of each event loop iteration copies the new appends of all logs to a buffered file,
//! which is never fsynced, and they are acknowledged. The file starts with [`PARTS`] parts. The
//! lowest free one is filled next, so a light load dirties few pages. A part is free once all its
//! copies are in written groups. See "The page cache ring" in `broker/docs/journal.md`.
//!
//! One copy is written at a time. If the kernel delays it, the shard goes on and a task waits for it.
//!
//! A full ring makes acknowledgements wait for space. An acknowledgement waits for its group's
//! write instead of a copy:
//!
//! - below feature level 6, or if the ring's file cannot be created or written;
//! - if the append is large enough to bypass the journal by itself;
//! - after the log's second roll that no group has taken, or its first below feature level 7;
//! - if the log has 1.5 MiB in the ring that no group has taken, as when the disk stalls;
//! - while the kernel has delayed a copy for over 100 ms;
//! - while copies that take over 1 ms fill a quarter of the time, and for up to 3 s afterwards.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::{
    BLOCK, CachedWrite, CachedWriter, Instant, TurnHook, now, timeout, turn_time,
};

use super::copy_builder::{CopyBuilder, copy_bytes};
use super::format::{COPY_ALIGNMENT, ENTRY_HEADER_BYTES, EntryCrcSeed, EntryHeader, EntryKind};
use super::group::GroupMetadata;
use super::progress_file::ProgressFile;
use super::ring_growth::{allocate_first_parts, grow_when_wanted, initial_bytes};
use crate::canary::{Canary, is_planted};
use crate::options::RING_GROWTH;
use crate::partition::{LogState, PartitionLog};
use crate::paths::ShardFile;
use crate::resources::{Resources, RingPin};

const PARTS: usize = 16;
/// A copy takes no more logs beyond this size, which bounds its buffer.
const COPY_BYTES: usize = 256 << 10;
/// A copy that is delayed this long is slow, and a direct write to the journal may well be faster.
const SLOW: Duration = Duration::from_millis(1);
/// Slow copies may take this fraction of the time, and this much in a row.
const SLOW_TIME_DIVISOR: u32 = 4;
const SLOW_BURST: Duration = Duration::from_millis(100);
/// No copy counts for longer, so that the ring is soon used again after a long freeze.
const SLOW_MAX: Duration = Duration::from_secs(1);

pub(crate) struct CacheRing {
    resources: Rc<Resources>,
    progress: Rc<ProgressFile>,
    /// `None` if it could not be created, as on a full disk, or after a failed write.
    file: Option<CachedWriter>,
    /// The file lacks the space for its first [`PARTS`] parts, and no task allocates it yet.
    needs_space: bool,
    last_write: LastWrite,
    /// A delayed write and since when, until a task takes it.
    delayed: Option<(CachedWrite, Instant)>,
    part_bytes: usize,
    /// The current part, and the bytes used in it.
    part: usize,
    used: usize,
    /// The sequence of the last copy in each part, or 0.
    last_copies: [u64; PARTS * RING_GROWTH],
    /// The sequence of the last copy.
    sequence: u64,
    /// Ascending. The first one that a log or a group still holds keeps all later copies.
    pins: VecDeque<RingPin>,
    /// When slow copies are within their fraction of the time again.
    slow_until: Instant,
    builder: CopyBuilder,
    /// The logs in `builder`, or in `delayed`.
    logs: Vec<Rc<PartitionLog>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LastWrite {
    Ended,
    /// New appends wait for it to end.
    Delayed,
    /// Its appends and all new ones go to the journal.
    Overdue,
}

struct CopyHook {
    ring: RefCell<CacheRing>,
    is_scheduled: Cell<bool>,
}

impl TurnHook for CopyHook {
    fn is_scheduled(&self) -> &Cell<bool> {
        &self.is_scheduled
    }

    fn run(self: Rc<Self>) {
        let mut ring = self.ring.borrow_mut();
        ring.copy_appends();
        if let Some((write, began)) = ring.delayed.take() {
            let logs = std::mem::take(&mut ring.logs);
            let task = Rc::clone(&self).await_delayed(write, began, logs);
            ring.resources.tasks.spawn_unboxed(task);
        }
    }
}

impl CopyHook {
    async fn await_delayed(
        self: Rc<Self>,
        write: CachedWrite,
        began: Instant,
        logs: Vec<Rc<PartitionLog>>,
    ) {
        let resources = Rc::clone(&self.ring.borrow().resources);
        let progress = Rc::clone(&self.ring.borrow().progress);
        let mut recorded = pin!(async {
            write.result().await?;
            progress.copied().await;
            io::Result::Ok(())
        });
        let result = match timeout(SLOW_BURST, &mut recorded).await {
            Ok(result) => result,
            Err(_) => {
                self.ring.borrow_mut().last_write = LastWrite::Overdue;
                logs.iter().for_each(|log| release(log, false));
                resources.copies.wake();
                recorded.await
            }
        };
        let is_written = result.is_ok();
        self.ring.borrow_mut().end_write(result);
        self.ring.borrow_mut().count_delay(began);
        // The first copy is always delayed.
        if is_written && std::mem::take(&mut self.ring.borrow_mut().needs_space) {
            let bytes = self.ring.borrow().part_bytes * PARTS;
            resources
                .tasks
                .spawn(allocate_first_parts(Rc::clone(&resources), bytes as u64));
        }
        if !resources.lifecycle.is_stopped() {
            logs.iter().for_each(|log| release(log, is_written));
            resources.copies.wake();
        }
    }
}

impl CacheRing {
    pub(crate) async fn open(resources: &Rc<Resources>, progress: &Rc<ProgressFile>) -> CacheRing {
        let part_bytes = resources.options.journal.ring_bytes() / PARTS / BLOCK * BLOCK;
        let (storage, path) = (
            &resources.storage,
            ShardFile::CACHE_RING.path(resources.shard),
        );
        let bytes = initial_bytes(storage, &path, part_bytes * PARTS).await;
        let opened = async {
            let file = storage.open_cached(&path, bytes).await?;
            storage.sync_dir(path.parent().unwrap_or(&path)).await?;
            file.into_writer()
        };
        let opened = opened.await.inspect_err(|error| report(resources, error));
        CacheRing {
            resources: Rc::clone(resources),
            progress: Rc::clone(progress),
            file: opened.ok(),
            needs_space: bytes < part_bytes * PARTS,
            last_write: LastWrite::Ended,
            delayed: None,
            part_bytes,
            part: 0,
            used: 0,
            last_copies: [0; PARTS * RING_GROWTH],
            sequence: 0,
            pins: VecDeque::new(),
            slow_until: now(),
            builder: CopyBuilder::default(),
            logs: Vec::new(),
        }
    }

    /// Copies the appends of each turn, until the logs stop.
    pub(crate) fn start(self) {
        let resources = Rc::clone(&self.resources);
        let hook: Rc<dyn TurnHook> = Rc::new(CopyHook {
            ring: RefCell::new(self),
            is_scheduled: Cell::new(false),
        });
        let is_first = resources.copies.ring.set(Rc::downgrade(&hook)).is_ok();
        assert!(is_first, "a shard has one ring");
        let growth = grow_when_wanted(Rc::clone(&resources));
        resources.tasks.spawn(async move {
            growth.await;
            drop(hook);
        });
    }

    fn copy_appends(&mut self) {
        if self.resources.lifecycle.is_stopped() {
            return;
        }
        while !self.is_delayed() && !self.resources.copies.is_empty() && self.collect() {
            self.write_collected();
        }
        // A ring that is full stays so until some deferred log is journaled.
        let Resources {
            copies,
            commit_queue,
            ..
        } = &*self.resources;
        if !copies.is_empty() && !self.is_delayed() && !commit_queue.has_work() {
            commit_queue.release_oldest();
        }
    }

    fn is_delayed(&self) -> bool {
        self.last_write == LastWrite::Delayed
    }

    /// Moves queued logs into the next copy. Returns whether it has any.
    fn collect(&mut self) -> bool {
        let resources = Rc::clone(&self.resources);
        while self.builder.body_length() < COPY_BYTES
            && let Some(queued) = resources.copies.pop()
        {
            let log = queued.upgrade().map(Rc::downcast::<PartitionLog>);
            let Some(log) = log.map(|it| it.expect("only logs are queued")) else {
                continue;
            };
            let uncopied = log.state().uncopied();
            let bytes = usize::try_from(uncopied.end - uncopied.start).unwrap_or(usize::MAX);
            if bytes > 0 && log.is_open() {
                let roll_bytes =
                    ENTRY_HEADER_BYTES * usize::from(log.state().has_unjournaled_roll());
                let bytes = bytes.saturating_add(roll_bytes);
                if !self.may_copy(&log.state(), bytes) {
                    log.end_deferral();
                } else if self.make_room(bytes) {
                    log.state_mut().set_awaits_copy(false);
                    self.push(log);
                    continue;
                } else {
                    resources.copies.unpop(queued);
                    break;
                }
            }
            log.state_mut().set_awaits_copy(false);
        }
        !self.logs.is_empty()
    }

    /// Whether a log's `bytes` without a copy may get one. Otherwise they wait for their group.
    fn may_copy(&self, state: &LogState, bytes: usize) -> bool {
        let limit = self.resources.options.journal.max_copied_bytes() as u64;
        self.file.is_some()
            && self.last_write == LastWrite::Ended
            && self.slow_until - turn_time() <= SLOW_BURST * SLOW_TIME_DIVISOR
            && !state.is_deleted()
            && (!state.has_unjournaled_roll()
                || self.resources.copies.has_level_7.get() && state.may_copy_roll())
            && state.copied_bytes() + bytes as u64 <= limit
            && space_for(ENTRY_HEADER_BYTES + bytes) <= self.part_bytes
    }

    /// Whether the next copy can take `bytes` more. If it is empty, this may begin another part.
    fn make_room(&mut self, bytes: usize) -> bool {
        let body = self.builder.body_length() + ENTRY_HEADER_BYTES + bytes;
        if self.used + space_for(body) <= self.part_bytes {
            return true;
        }
        let redundant = self.last_redundant();
        let is_free = |part: &usize| *part != self.part && self.last_copies[*part] <= redundant;
        let first_bytes = self.resources.options.journal.ring_bytes();
        let parts = self.resources.commit_queue.ring_bytes() / first_bytes * PARTS;
        let Some(free) = (0..parts).find(is_free).filter(|_| self.logs.is_empty()) else {
            return false;
        };
        // An empty copy says that the free part is redundant, before a crash can tear it.
        self.write();
        (self.part, self.used) = (free, 0);
        !self.is_delayed()
    }

    fn push(&mut self, log: Rc<PartitionLog>) {
        let state = log.state();
        let (tail, segment, cursors) = (state.tail(), state.active(), state.uncopied());
        let batches = tail.batches.iter().rev();
        let batches = batches.take_while(|batch| batch.start >= cursors.start);
        let (base_offset, has_gaps) = batches.fold((state.log_end(), false), |(_, gaps), batch| {
            (batch.previous_end_offset(), gaps || batch.gap > 0)
        });
        let length = cursors.end - cursors.start;
        assert!(length <= segment.size(), "a copy lies in one segment");
        assert!(base_offset < state.log_end(), "a copy has batches");
        if length == segment.size() && state.has_unjournaled_roll() {
            self.push_roll(&log, &state);
        }
        let header = EntryHeader {
            leader_epoch: state.epoch_at(base_offset),
            segment_base: segment.base_offset(),
            position: segment.size() - length,
            length: u32::try_from(length).expect("it fits a part"),
            has_gaps: has_gaps && !is_planted(Canary::GapsNotFlagged),
            base_offset,
            next_offset: state.log_end(),
            ..EntryHeader::of(EntryKind::Append, log.id())
        };
        self.builder.push(
            &header.into_copy(state.journaled().group() + 1),
            EntryCrcSeed::of(self.resources.generation, self.sequence + 1),
            tail.slices(cursors.start, cursors.end),
        );
        drop(state);
        self.logs.push(log);
    }

    /// Adds the roll that precedes the first bytes of the log's active segment.
    #[cold]
    fn push_roll(&mut self, log: &PartitionLog, state: &LogState) {
        if is_planted(Canary::CopyAcknowledgedEarly) {
            return;
        }
        let closed = state.journaled().segment();
        let roll = EntryHeader {
            segment_base: closed.base_offset(),
            position: closed.size(),
            next_offset: state.active().base_offset(),
            ..EntryHeader::of(EntryKind::Roll, log.id())
        };
        self.builder.push(
            &roll.into_copy(state.journaled().group() + 1),
            EntryCrcSeed::of(self.resources.generation, self.sequence + 1),
            std::iter::empty::<&[u8]>(),
        );
    }

    fn write_collected(&mut self) {
        self.write();
        let (sequence, mut pin) = (self.sequence, None);
        let (is_delayed, is_written) = (self.is_delayed(), self.file.is_some());
        self.logs.retain(|log| {
            let pin = || Rc::clone(pin.get_or_insert_with(|| Rc::new(sequence)));
            log.state_mut().mark_copied(pin);
            if !is_delayed {
                release(log, is_written);
            }
            is_delayed
        });
        self.pins.extend(pin);
    }

    /// Begins to write the builder's entries as the next copy. Normally that ends at once.
    fn write(&mut self) {
        assert!(
            self.last_write == LastWrite::Ended,
            "one copy is written at a time"
        );
        let metadata = GroupMetadata {
            shard: self.resources.shard.get(),
            generation: self.resources.generation,
            sequence: self.sequence + 1,
            flushed_sequence: self.last_redundant(),
            written_sequence: self.progress.written_sequence(),
        };
        let end = self.used + copy_bytes(self.builder.body_length());
        // A new page is written whole, so that the kernel need not read it first.
        let padded_end = match end > self.used.next_multiple_of(BLOCK) {
            true => end.next_multiple_of(BLOCK),
            false => end,
        };
        assert!(padded_end <= self.part_bytes, "a copy stays in its part");
        let length = padded_end - self.used;
        let buffer = self.builder.finish(&metadata, length);
        let Some(file) = &self.file else { return };
        let position = self.part * self.part_bytes + self.used;
        assert!(position.is_multiple_of(COPY_ALIGNMENT), "a copy is aligned");
        assert!(
            metadata.flushed_sequence < metadata.sequence,
            "a copy calls only earlier ones redundant"
        );
        assert!(
            self.used > 0 || self.last_copies[self.part] <= metadata.flushed_sequence,
            "a part is used again only when written groups have its copies"
        );
        let write = file.write_at(buffer, length, position as u64);
        (self.sequence, self.used) = (metadata.sequence, end);
        self.last_copies[self.part] = self.sequence;
        match write {
            // The first copy also waits for the progress file.
            CachedWrite::Ended(result) if self.sequence > 1 => self.end_write(result),
            write => (self.last_write, self.delayed) = (LastWrite::Delayed, Some((write, now()))),
        }
    }

    fn end_write(&mut self, result: io::Result<()>) {
        self.last_write = LastWrite::Ended;
        if let Err(error) = result {
            report(&self.resources, &error);
            self.file = None;
        }
    }

    /// Only a delayed write counts. Any other was slow because another program had the core.
    fn count_delay(&mut self, began: Instant) {
        let took = began.elapsed();
        if took >= SLOW {
            let counted = took.min(SLOW_MAX);
            let since = self.slow_until.max(began + (took - counted));
            self.slow_until = since + counted * SLOW_TIME_DIVISOR;
        }
    }

    /// All copies up to this one are in written groups.
    fn last_redundant(&mut self) -> u64 {
        let is_released = |pin: &RingPin| Rc::strong_count(pin) == 1;
        while self.pins.front().is_some_and(is_released) {
            self.pins.pop_front();
        }
        self.pins.front().map_or(self.sequence, |pin| **pin - 1)
    }
}

/// Lets the appends in a log's last copy be acknowledged: now if it is written, else after their group.
fn release(log: &PartitionLog, is_written: bool) {
    if !log.is_open() {
        return;
    }
    if is_written {
        log.state_mut().mark_copy_written();
        log.notify_changed();
    } else {
        log.end_deferral();
    }
}

/// The space for a copy, and for the empty one that may end its part.
fn space_for(body_length: usize) -> usize {
    copy_bytes(body_length) + copy_bytes(0)
}

fn report(resources: &Resources, error: &io::Error) {
    tracing::warn!(
        shard = resources.shard.get(),
        "records of topics with `durability=written` are acknowledged later, after the disk's \
         write: {error}"
    );
}
