//! openraft's log storage: a write-through cache of the newest entries.
//!
//! Invariant: an entry can be read, and so replicated or applied, only after it is fsynced locally.
//! That adds one fsync to the commit latency, but rules out entries that followers have and their
//! leader has lost. It also blocks openraft, so the timers of `liveness` learn of votes here.
//!
//! The cache is independent of the snapshot on disk. A member that needs older entries is sent the
//! current state.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::rc::Rc;

use corelog_runtime::{BLOCK, now};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, RaftLogReader};

use super::calls::CHUNK_BYTES;
use super::disk::Disk;
use super::liveness::{ElectionTimer, Followers};
use super::types::{RaftEntry, RaftId, RaftVote, Types};
use crate::store::{Entry, EntryId, EntryKind, Members, MetadataStore, Vote};

/// Clones share the same log.
#[derive(Clone)]
pub(super) struct Log {
    disk: Rc<Disk>,
    tail: Rc<Tail>,
}

pub(super) struct Tail {
    vote: Cell<Option<Vote>>,
    /// The last vote that this process has begun to write.
    begun_vote: Cell<Option<Vote>>,
    is_writing: Cell<bool>,
    timer: RefCell<ElectionTimer>,
    followers: RefCell<Followers>,
    /// The last purged entry.
    dropped: Cell<Option<EntryId>>,
    entries: RefCell<VecDeque<Entry>>,
    bytes: Cell<usize>,
    /// The start index of the last read that asked for purged entries.
    missed: Cell<Option<u64>>,
}

impl Tail {
    pub(super) fn of(store: &MetadataStore) -> Self {
        let vote = store.vote().unwrap_or(Vote::for_nobody(0));
        Self {
            vote: Cell::new(store.vote()),
            begun_vote: Cell::new(None),
            is_writing: Cell::new(false),
            timer: RefCell::new(ElectionTimer::new(now())),
            followers: RefCell::new(Followers::new(vote, now())),
            dropped: Cell::new(store.snapshot_id()),
            entries: RefCell::new(store.entries().iter().cloned().collect()),
            bytes: Cell::new(store.entries().iter().map(estimated_bytes).sum()),
            missed: Cell::new(None),
        }
    }
}

impl Log {
    pub(super) fn new(disk: Rc<Disk>, tail: Tail) -> Self {
        let tail = Rc::new(tail);
        Self { disk, tail }
    }

    pub(super) fn last(&self) -> Option<EntryId> {
        let last = self.tail.entries.borrow().back().map(|entry| entry.id);
        last.or(self.tail.dropped.get())
    }

    /// The persisted vote, or an abstention in term 0 if there is none.
    pub(super) fn vote(&self) -> Vote {
        self.tail.vote.get().unwrap_or(Vote::for_nobody(0))
    }

    /// Like [`Log::vote`], but it may not be durable yet.
    pub(super) fn newest_vote(&self) -> Vote {
        self.tail.begun_vote.get().unwrap_or(self.vote())
    }

    pub(super) fn has_voted_since_start(&self) -> bool {
        self.tail.begun_vote.get().is_some()
    }

    /// Whether openraft is waiting for the disk.
    pub(super) fn is_writing(&self) -> bool {
        self.tail.is_writing.get()
    }

    pub(super) fn timer(&self) -> RefMut<'_, ElectionTimer> {
        self.tail.timer.borrow_mut()
    }

    /// Meaningful while the newest vote makes this node the leader.
    pub(super) fn followers(&self) -> RefMut<'_, Followers> {
        self.tail.followers.borrow_mut()
    }

    /// The latest membership in the entries after `id`.
    pub(super) fn members_after(&self, id: Option<EntryId>) -> Option<Members> {
        let entries = self.tail.entries.borrow();
        let mut newer = entries.iter().rev().take_while(|it| Some(it.id) > id);
        newer.find_map(|it| it.kind.members().cloned())
    }

    /// The index to purge through so that `kept_bytes` remain. `None` until the cache exceeds that
    /// by a quarter.
    pub(super) fn purgeable_index(&self, kept_bytes: usize) -> Option<u64> {
        let mut bytes = self.tail.bytes.get();
        if bytes <= kept_bytes + kept_bytes / 4 {
            return None;
        }
        let entries = self.tail.entries.borrow();
        let last = entries.iter().find(|entry| {
            bytes -= estimated_bytes(entry);
            bytes <= kept_bytes
        });
        last.map(|entry| entry.id.index)
    }

    /// Whether a read just asked for the entries following `after` and found them purged. True once
    /// per such read.
    pub(super) fn take_missed_read(&self, after: Option<EntryId>) -> bool {
        let is_missed = self.tail.missed.get() == Some(after.map_or(0, |id| id.index + 1));
        if is_missed {
            self.tail.missed.set(None);
        }
        is_missed
    }

    /// One request's worth of the entries above `id`, and their predecessor. `None` if some are
    /// purged.
    pub(super) fn entries_above(
        &self,
        id: Option<EntryId>,
    ) -> Option<(Option<EntryId>, Vec<Entry>)> {
        let entries = self.tail.entries.borrow();
        let ids = entries.iter().rev().map(|it| Some(it.id));
        let after = ids.chain([self.tail.dropped.get()]).find(|it| *it <= id)?;
        let above = self.read(after.map_or(0, |it| it.index + 1), u64::MAX, CHUNK_BYTES);
        Some((after, above.into_iter().map(Into::into).collect()))
    }

    fn first_index(&self) -> u64 {
        self.tail.dropped.get().map_or(0, |id| id.index + 1)
    }

    /// The cached entries in `start..end`, limited to `bytes` but always including the first.
    fn read(&self, start: u64, end: u64, mut bytes: usize) -> Vec<RaftEntry> {
        let entries = self.tail.entries.borrow();
        let first = entries.partition_point(|entry| entry.id.index < start);
        let mut read = Vec::new();
        for entry in entries.range(first..) {
            if entry.id.index >= end || (estimated_bytes(entry) > bytes && !read.is_empty()) {
                break;
            }
            bytes = bytes.saturating_sub(estimated_bytes(entry));
            read.push(entry.clone().into());
        }
        read
    }

    fn retain(&self, is_kept: impl Fn(u64) -> bool) {
        let mut entries = self.tail.entries.borrow_mut();
        entries.retain(|entry| is_kept(entry.id.index));
        self.tail
            .bytes
            .set(entries.iter().map(estimated_bytes).sum());
    }

    async fn writing(&self, write: impl Future<Output = io::Result<()>>) -> io::Result<()> {
        self.tail.is_writing.set(true);
        let written = write.await;
        self.tail.is_writing.set(false);
        written
    }

    async fn append_flushed(&self, entries: Vec<Entry>) -> io::Result<()> {
        let next = self.last().map_or(0, |id| id.index + 1);
        for (index, entry) in (next..).zip(&entries) {
            assert_eq!(entry.id.index, index, "entries go on where the log ends");
        }
        self.writing(self.disk.write(None, &entries, None)).await?;
        let bytes: usize = entries.iter().map(estimated_bytes).sum();
        self.tail.bytes.set(self.tail.bytes.get() + bytes);
        self.tail.entries.borrow_mut().extend(entries);
        Ok(())
    }
}

/// The entry's approximate size on disk.
fn estimated_bytes(entry: &Entry) -> usize {
    match &entry.kind {
        EntryKind::Records { bytes, .. } => bytes.len().max(BLOCK),
        EntryKind::Blank | EntryKind::Members(_) => BLOCK,
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<RaftEntry>> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        Ok(self.read(start, end, usize::MAX))
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<RaftEntry>> {
        // openraft may purge entries that a just-closed replication stream still reads. Later
        // entries would be sent as if they began at `start`; an empty result is sent as a
        // heartbeat.
        if start < self.first_index() {
            self.tail.missed.set(Some(start));
            return Ok(Vec::new());
        }
        Ok(self.read(start, end, CHUNK_BYTES))
    }

    async fn read_vote(&mut self) -> io::Result<Option<RaftVote>> {
        Ok(self.tail.vote.get().map(Into::into))
    }
}

/// The commit index is not saved here: the state machine persists it, and starts with all committed
/// entries applied.
impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        Ok(LogState {
            last_purged_log_id: self.tail.dropped.get().map(Into::into),
            last_log_id: self.last().map(Into::into),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> io::Result<()> {
        let vote = Vote::from(*vote);
        self.tail.begun_vote.set(Some(vote));
        self.tail.followers.replace(Followers::new(vote, now()));
        self.writing(self.disk.write(Some(vote), &[], None)).await?;
        self.tail.vote.set(Some(vote));
        if !vote.is_committed {
            self.timer().postpone(self.disk.usual_fsync(), now());
        }
        Ok(())
    }

    async fn append<I: IntoIterator<Item = RaftEntry>>(
        &mut self,
        entries: I,
        flushed: IOFlushed<Types>,
    ) -> io::Result<()> {
        let entries = entries.into_iter().map(Into::into).collect();
        self.append_flushed(entries).await?;
        flushed.io_completed(Ok(()));
        Ok(())
    }

    /// The store rejects the truncation of committed entries.
    async fn truncate_after(&mut self, last: Option<RaftId>) -> io::Result<()> {
        self.writing(self.disk.truncate(last.map(Into::into)))
            .await?;
        self.retain(|index| last.is_some_and(|last| index <= last.index));
        Ok(())
    }

    async fn purge(&mut self, last: RaftId) -> io::Result<()> {
        self.retain(|index| index > last.index);
        self.tail.dropped.set(Some(last.into()));
        Ok(())
    }
}
