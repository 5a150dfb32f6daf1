//! The page cache ring: keeps appends at `written` through a process crash until a group has them.
//!
//! The end of a turn copies the new appends of all logs to a buffered file, which is never fsynced, and they
//! are acknowledged. The file has [`PARTS`] parts. The lowest free one is filled next, so a light
//! load dirties few pages. A part is free once all its copies are in written groups. See "The page
//! cache ring" in `broker/docs/journal.md`.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::{BLOCK, CachedFile, Instant, TurnHook, now, turn_time};

use super::bypass::epoch_at;
use super::copy_builder::{CopyBuilder, copy_bytes};
use super::format::{ENTRY_HEADER_BYTES, EntryCrcSeed, EntryHeader, EntryKind};
use super::group::GroupMetadata;
use super::progress_file::ProgressFile;
use crate::ShardFile;
use crate::canary::{Canary, is_planted};
use crate::partition::{LogState, PartitionLog};
use crate::resources::{Resources, RingPin};

const PARTS: usize = 16;
/// A copy takes no more logs beyond this size, which bounds its buffer.
const COPY_BYTES: usize = 256 << 10;
/// A copy that takes this long is slow. Some file systems block it behind their own writes, which
/// stalls the shard.
const SLOW: Duration = Duration::from_millis(1);
/// Slow copies may take this fraction of the time, and this much in a row.
const SLOW_TIME_DIVISOR: u32 = 4;
const SLOW_BURST: Duration = Duration::from_millis(100);

pub(crate) struct CacheRing {
    resources: Rc<Resources>,
    progress: Rc<ProgressFile>,
    /// `None` if it could not be created, as on a full disk, or after a failed write.
    file: Option<CachedFile>,
    part_bytes: usize,
    /// The current part, and the bytes used in it.
    part: usize,
    used: usize,
    /// The sequence of the last copy in each part, or 0.
    last_copies: [u64; PARTS],
    /// The sequence of the last copy.
    sequence: u64,
    /// Ascending. The first one that a log or a group still holds keeps all later copies.
    pins: VecDeque<RingPin>,
    /// When slow copies are within their fraction of the time again.
    slow_until: Instant,
    builder: CopyBuilder,
    /// The logs in `builder`.
    logs: Vec<Rc<PartitionLog>>,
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
        self.ring.borrow_mut().copy_appends();
    }
}

impl CacheRing {
    pub(crate) async fn open(resources: &Rc<Resources>, progress: &Rc<ProgressFile>) -> CacheRing {
        let part_bytes = resources.options.journal.ring_bytes() / PARTS / BLOCK * BLOCK;
        let (storage, path) = (
            &resources.storage,
            ShardFile::CACHE_RING.path(resources.shard),
        );
        let opened = async {
            let file = storage.open_cached(&path, part_bytes * PARTS).await?;
            storage.sync_dir(path.parent().unwrap_or(&path)).await?;
            Ok(file)
        };
        let opened = opened.await.inspect_err(|error| report(resources, error));
        CacheRing {
            resources: Rc::clone(resources),
            progress: Rc::clone(progress),
            file: opened.ok(),
            part_bytes,
            part: 0,
            used: 0,
            last_copies: [0; PARTS],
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
        let lifecycle = Rc::clone(&resources.lifecycle);
        resources.tasks.spawn(async move {
            lifecycle.wait_stopped().await;
            drop(hook);
        });
    }

    fn copy_appends(&mut self) {
        if self.resources.lifecycle.is_stopped() {
            return;
        }
        while !self.resources.copies.is_empty() && self.collect() {
            self.write_collected();
        }
        // A ring that is full stays so until some deferred log is journaled.
        let Resources {
            copies,
            commit_queue,
            ..
        } = &*self.resources;
        if !copies.is_empty() && !commit_queue.has_work() {
            commit_queue.release_oldest();
        }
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
            && self.slow_until - turn_time() <= SLOW_BURST * SLOW_TIME_DIVISOR
            && !state.is_deleted()
            && !state.has_unjournaled_roll()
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
        let Some(free) = (0..PARTS).find(is_free).filter(|_| self.logs.is_empty()) else {
            return false;
        };
        // An empty copy says that the free part is redundant, before a crash can tear it.
        self.write();
        (self.part, self.used) = (free, 0);
        true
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
        let header = EntryHeader {
            leader_epoch: epoch_at(state.epochs(), base_offset),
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

    fn write_collected(&mut self) {
        let is_written = self.write();
        let (sequence, mut pin) = (self.sequence, None);
        for log in self.logs.drain(..) {
            if is_written {
                let pin = || Rc::clone(pin.get_or_insert_with(|| Rc::new(sequence)));
                log.state_mut().mark_copied(pin);
                log.notify_changed();
            } else {
                log.end_deferral();
            }
        }
        self.pins.extend(pin);
    }

    /// Writes the builder's entries as the next copy. Returns whether that succeeded.
    fn write(&mut self) -> bool {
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
        let bytes = self.builder.finish(&metadata, padded_end - self.used);
        let Some(file) = &self.file else {
            return false;
        };
        let began = now();
        let position = self.part * self.part_bytes + self.used;
        if let Err(error) = file.write_at(bytes, position as u64) {
            report(&self.resources, &error);
            self.file = None;
            return false;
        }
        let took = began.elapsed();
        if took >= SLOW {
            self.slow_until = self.slow_until.max(began) + took * SLOW_TIME_DIVISOR;
        }
        self.progress.copied();
        (self.sequence, self.used) = (metadata.sequence, end);
        self.last_copies[self.part] = self.sequence;
        true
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

/// The space for a copy, and for the empty one that may end its part.
fn space_for(body_length: usize) -> usize {
    copy_bytes(body_length) + copy_bytes(0)
}

fn report(resources: &Resources, error: &io::Error) {
    tracing::warn!(
        shard = resources.shard.get(),
        "records of topics at `written` are acknowledged later, after the disk's write: {error}"
    );
}
