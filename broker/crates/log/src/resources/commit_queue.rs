//! What is to be recorded in the journal, and how far the journal has come.
//!
//! A log that has something stands in line once, however much that is. The commit takes all who stand there
//! into one group, gives it its place in the journal, writes it, and flushes it when someone wants that.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{Durability, Offset};
use corelog_runtime::{BufferSlice, Instant, Notify, WaitFor, now, sleep_until, spawn, timeout};
use corelog_types::TopicPartition;
use futures_util::future::select;

use super::End;
use crate::LogFailure;

/// How often a deletion looks whether the journal waits for room on the disk.
const LOOK_FOR_ROOM: Duration = Duration::from_secs(1);

/// Something that the journal records beside what stands in line.
pub(crate) enum Note {
    /// The partition is gone.
    Deleted(TopicPartition),
    /// Bytes that a block of a segment holds already, so that the block may be rewritten.
    Block {
        log: TopicPartition,
        segment_base: Offset,
        position: u64,
        bytes: BufferSlice,
    },
}

pub(crate) struct Commits {
    end: Rc<End>,
    line: RefCell<VecDeque<TopicPartition>>,
    /// Bytes of those in line. More than there are where a log was deleted meanwhile, until the line is empty.
    bytes_in_line: Cell<usize>,
    /// Someone in line waits until its records are written.
    wants_write: Cell<bool>,
    notes: RefCell<VecDeque<Note>>,
    work: Notify,
    /// The line was looked at: what it held has its place in the journal, or needs none.
    looked: Notify,
    /// A group was formed and waits for its place in the journal.
    placing: Cell<bool>,
    /// The last group that has its place in the journal.
    placed: Cell<u64>,
    flushed: WaitFor<u64>,
    /// Someone waits for a flush up to here, whatever the durability of the topics.
    flush_asked: Cell<u64>,
    /// When a flush is due at the latest. One task waits for it.
    flush_timer: Cell<Option<Instant>>,
    earlier_flush: Notify,
    flush_work: Notify,
}

impl Commits {
    pub(super) fn new(end: &Rc<End>) -> Commits {
        Commits {
            end: Rc::clone(end),
            line: RefCell::default(),
            bytes_in_line: Cell::new(0),
            wants_write: Cell::new(false),
            notes: RefCell::default(),
            work: Notify::new(),
            looked: Notify::new(),
            placing: Cell::new(false),
            placed: Cell::new(0),
            flushed: WaitFor::new(0),
            flush_asked: Cell::new(0),
            flush_timer: Cell::new(None),
            earlier_flush: Notify::new(),
            flush_work: Notify::new(),
        }
    }

    /// A log has `bytes` more to record; `is_in_line` says whether it stands there already.
    pub(crate) fn enter(
        &self,
        log: TopicPartition,
        bytes: usize,
        durability: Durability,
        is_in_line: bool,
    ) {
        self.bytes_in_line.set(self.bytes_in_line.get() + bytes);
        if bytes > 0 && durability == Durability::Written {
            self.wants_write.set(true);
        }
        if !is_in_line {
            self.line.borrow_mut().push_back(log);
        }
        self.work.notify_waiters();
    }

    /// Puts the bytes that a segment's block already holds into the journal, durably.
    ///
    /// # Errors
    /// The logs have ended.
    pub(crate) async fn record_block(&self, block: Note) -> Result<(), LogFailure> {
        self.end.check()?;
        self.add(block);
        while self.has_notes() {
            self.next_look().await?;
        }
        self.flush_placed().await?;
        Ok(())
    }

    /// Records that a partition is gone. While the journal waits for a checkpoint that waits for room on
    /// the disk, as `has_room` tells, the partition's files do not wait for the record: they are that room.
    /// The metadata says that the topic is gone, and the record only warns of metadata that has gone back
    /// in time.
    ///
    /// # Errors
    /// The logs have ended.
    pub(crate) async fn record_deletion(
        &self,
        log: TopicPartition,
        has_room: impl Fn() -> bool,
    ) -> Result<(), LogFailure> {
        self.end.check()?;
        self.add(Note::Deleted(log));
        // A group that is being placed may hold bytes that go straight to the partition's segments.
        while self.placing.get() || (self.has_notes() && has_room()) {
            // The checkpoint tells nobody that it found no room.
            if let Ok(looked) = timeout(LOOK_FOR_ROOM, self.next_look()).await {
                looked?;
            }
        }
        self.flush_placed().await?;
        Ok(())
    }

    fn add(&self, note: Note) {
        self.notes.borrow_mut().push_back(note);
        self.work.notify_waiters();
    }

    /// Some have no place in the journal yet.
    fn has_notes(&self) -> bool {
        !self.notes.borrow().is_empty() || self.placing.get()
    }

    /// Waits until every group that has its place in the journal is flushed, and returns the last of them.
    ///
    /// # Errors
    /// The logs have ended.
    pub(crate) async fn flush_placed(&self) -> Result<u64, LogFailure> {
        let placed = self.placed.get();
        self.flush_through(placed).await?;
        Ok(placed)
    }

    /// Waits until everything appended before is flushed.
    ///
    /// # Errors
    /// The logs have ended.
    pub(crate) async fn flush_all(&self) -> Result<(), LogFailure> {
        while self.has_work() || self.placing.get() {
            self.next_look().await?;
        }
        self.flush_placed().await?;
        Ok(())
    }

    /// Waits until the line was looked at once more. That need not form a group: logs that were deleted
    /// meanwhile bring nothing.
    ///
    /// # Errors
    /// The logs have ended.
    pub(crate) async fn next_look(&self) -> Result<(), LogFailure> {
        self.end.check()?;
        self.looked.notified().await;
        Ok(())
    }

    /// Waits until this group is flushed, and with it all before.
    ///
    /// # Errors
    /// The logs have ended.
    pub(crate) async fn flush_through(&self, group: u64) -> Result<(), LogFailure> {
        self.ask_for_flush_of(group);
        select(self.flushed.reached(group), pin!(self.end.comes())).await;
        match self.end.failure() {
            None if self.flushed.current() >= group => Ok(()),
            failure => Err(failure.unwrap_or_else(LogFailure::closed)),
        }
    }

    /// Asks for a flush of what has been appended so far without waiting for it.
    pub(crate) fn ask_for_flush(&self) {
        let in_line = u64::from(!self.line.borrow().is_empty());
        self.ask_for_flush_of(self.formed() + in_line);
    }

    fn ask_for_flush_of(&self, group: u64) {
        self.flush_asked.set(self.flush_asked.get().max(group));
        self.flush_work.notify_waiters();
    }

    /// Asks for a flush at `deadline` at the latest.
    pub(crate) fn flush_by(self: &Rc<Self>, deadline: Instant) {
        if self.flush_timer.get().is_some_and(|set| set <= deadline) {
            return;
        }
        if self.flush_timer.replace(Some(deadline)).is_some() {
            self.earlier_flush.notify_waiters();
            return;
        }
        let commits = Rc::clone(self);
        spawn(async move {
            while let Some(deadline) = commits.flush_timer.get().filter(|it| *it > now()) {
                let earlier = commits.earlier_flush.notified();
                select(pin!(sleep_until(deadline)), pin!(earlier)).await;
            }
            commits.flush_timer.set(None);
            commits.ask_for_flush();
        })
        .detach();
    }

    /// The last group that has its place in the journal.
    pub(crate) fn placed(&self) -> u64 {
        self.placed.get()
    }

    /// The last group that was formed, whether or not it has its place yet.
    pub(crate) fn formed(&self) -> u64 {
        self.placed.get() + u64::from(self.placing.get())
    }

    pub(crate) fn flushed(&self) -> u64 {
        self.flushed.current()
    }

    pub(super) fn wake_all(&self) {
        self.work.notify_waiters();
        self.looked.notify_waiters();
        self.flush_work.notify_waiters();
    }
}

/// For the commit, which serves the line.
impl Commits {
    pub(crate) fn has_work(&self) -> bool {
        !self.line.borrow().is_empty() || !self.notes.borrow().is_empty()
    }

    pub(crate) fn length_of_line(&self) -> usize {
        self.line.borrow().len()
    }

    pub(crate) fn bytes_in_line(&self) -> usize {
        self.bytes_in_line.get()
    }

    pub(crate) fn wants_write(&self) -> bool {
        self.wants_write.get()
    }

    pub(crate) fn next_note(&self) -> Option<Note> {
        self.notes.borrow_mut().pop_front()
    }

    pub(crate) fn first_in_line(&self) -> Option<TopicPartition> {
        self.line.borrow_mut().pop_front()
    }

    /// A group had no room for all that this log has.
    pub(crate) fn enter_again(&self, log: TopicPartition) {
        self.line.borrow_mut().push_back(log);
    }

    /// A group took so many bytes.
    pub(crate) fn took(&self, bytes: usize) {
        let left = match self.line.borrow().is_empty() {
            true => 0,
            false => self.bytes_in_line.get().saturating_sub(bytes),
        };
        self.bytes_in_line.set(left);
        self.wants_write.set(self.wants_write.get() && left > 0);
    }

    /// What stood in line needs no group.
    pub(crate) fn looked_in_vain(&self) {
        self.looked.notify_waiters();
    }

    /// A group was formed, and waits for its place.
    pub(crate) fn placing(&self) {
        self.placing.set(true);
    }

    /// The group has its place.
    pub(crate) fn is_placed(&self, group: u64) {
        self.placing.set(false);
        self.placed.set(group);
        self.looked.notify_waiters();
    }

    /// Resolves when there may be something to form a group of.
    pub(crate) async fn work(&self) {
        self.work.notified().await;
    }

    /// A group was written: the next may begin, and this one may be flushed.
    pub(crate) fn group_written(&self) {
        self.work.notify_waiters();
        self.flush_work.notify_waiters();
    }

    /// Someone waits for a flush of what was not flushed yet.
    pub(crate) fn flush_is_asked(&self) -> bool {
        self.flush_asked.get() > self.flushed()
    }

    pub(crate) async fn flush_work(&self) {
        self.flush_work.notified().await;
    }

    /// Every group up to this one is flushed.
    pub(crate) fn is_flushed(&self, group: u64) {
        self.flushed.advance(group);
        self.work.notify_waiters();
    }
}
