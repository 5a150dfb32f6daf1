//! Room on the disk, as far as a shard's logs care.
//!
//! A full disk refuses appends and nothing else. What frees room (a deleted topic, a log start that moves
//! up, a checkpoint that lets segments go) needs a little itself; that is held back all the time, and
//! made whole again before any append gets room. Nobody has to help: appends are taken when there is
//! room again.
//!
//! Says so once when appends begin to be refused and once when there is room, however often that
//! happens in between.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::ShardId;
use corelog_runtime::{BLOCK, FreeSpace, Notify, Storage, sleep};
use futures_util::future::select;

use super::{End, UnderWay};
use crate::LogFailure;
use crate::canary::{Canary, is_planted};

/// Held back for each file that a checkpoint consists of, in a shard with few partitions.
const LEAST_RESERVE: u64 = 64 << 10;
/// What a shard holds back at least: as much for each of the four files that it keeps for a full disk.
pub const LEAST_HELD_BACK: u64 = 4 * LEAST_RESERVE;
/// What a partition may take of the two: a begun block and what names it, and its place.
const RESERVE_PER_PARTITION: [u64; 2] = [BLOCK as u64 + 64, 160];
/// The reserve grows in steps of so much.
const RESERVE_STEP: u64 = 256 << 10;
/// How often a full disk is looked at.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// There is room again when a file of so much finds some: a produce of `max.message.bytes`.
const ENOUGH: u64 = 1 << 20;
/// With less left, what a log let go gives its room back without waiting for anything.
const SCARCE_BYTES: u64 = 64 << 20;
const SCARCE_FILES: u64 = 1000;

/// What a shard knows of the room on the disk.
pub(crate) struct DiskRoom {
    storage: Storage,
    shard: ShardId,
    end: Rc<End>,
    tasks: UnderWay,
    /// The file that an append had no room for, until there is.
    no_room_for_append: RefCell<Option<PathBuf>>,
    /// The file that a checkpoint had no room for, until one succeeds.
    no_room_for_checkpoint: RefCell<Option<PathBuf>>,
    /// Appends refused since the start.
    refused: Cell<u64>,
    /// What is to be held back for the begun blocks and for the checkpoint, in bytes.
    reserve: Cell<[u64; 2]>,
    /// Files that wait for their removal are to go at once.
    is_hurried: Cell<bool>,
    hurried: Notify,
}

impl DiskRoom {
    pub(super) fn new(
        storage: &Storage,
        shard: ShardId,
        end: &Rc<End>,
        tasks: &UnderWay,
    ) -> DiskRoom {
        DiskRoom {
            storage: storage.clone(),
            shard,
            end: Rc::clone(end),
            tasks: tasks.clone(),
            no_room_for_append: RefCell::default(),
            no_room_for_checkpoint: RefCell::default(),
            refused: Cell::default(),
            reserve: Cell::default(),
            is_hurried: Cell::default(),
            hurried: Notify::new(),
        }
    }

    /// Appends were refused, and there is no room yet.
    fn is_short(&self) -> bool {
        self.no_room_for_append.borrow().is_some()
    }

    /// There is no room, or little.
    pub(crate) fn is_scarce(&self) -> bool {
        let is_little = |free: FreeSpace| free.bytes < SCARCE_BYTES || free.files < SCARCE_FILES;
        self.is_short() || self.storage.free_space().is_ok_and(is_little)
    }

    /// The file that there is no room for, while appends are refused for that.
    pub(crate) fn missing_for(&self) -> Option<PathBuf> {
        let for_append = self.no_room_for_append.borrow().clone();
        for_append.or_else(|| self.missing_for_checkpoint())
    }

    /// The file that a checkpoint has no room for. Until one succeeds no append is taken: the journal could
    /// not be recycled.
    pub(crate) fn missing_for_checkpoint(&self) -> Option<PathBuf> {
        self.no_room_for_checkpoint.borrow().clone()
    }

    /// Appends refused since the start because the disk was full.
    pub(crate) fn refused(&self) -> u64 {
        self.refused.get()
    }

    /// A small file would find room, or a segment that begins.
    pub(crate) async fn has_some(&self) -> bool {
        self.storage.has_room(ENOUGH).await.unwrap_or(true)
    }

    /// Holds back what checkpoints need.
    ///
    /// # Errors
    /// Nobody knows what the disk holds back; that a full disk has no room for it is no error.
    pub(crate) async fn hold_reserve(&self) -> Result<(), LogFailure> {
        let bytes = self.reserve.get().map(|bytes| bytes.max(LEAST_RESERVE));
        self.reserve.set(bytes);
        if is_planted(Canary::NothingHeldBack) {
            return Ok(());
        }
        let name = self.shard.to_string();
        let held = self.storage.hold_reserve(&name, bytes).await;
        held.map_err(failed_to_reserve)
    }

    /// The shard has so many logs, and more to write in a checkpoint.
    pub(crate) fn provide_for_logs(self: &Rc<Self>, logs: usize) {
        self.provide_for(RESERVE_PER_PARTITION.map(|bytes| logs as u64 * bytes));
    }

    /// A checkpoint had so many bytes: with their producers, partitions may take more of it. The next may
    /// have a quarter more.
    pub(crate) fn provide_for_checkpoint(self: &Rc<Self>, bytes: u64) {
        self.provide_for([0, bytes + bytes / 4]);
    }

    fn provide_for(self: &Rc<Self>, needed: [u64; 2]) {
        let held = self.reserve.get();
        let grown = |index: usize| match needed[index] > held[index] {
            true => needed[index].next_multiple_of(RESERVE_STEP),
            false => held[index],
        };
        let grown = [grown(0), grown(1)];
        if grown == held {
            return;
        }
        self.reserve.set(grown);
        let room = Rc::clone(self);
        self.tasks.spawn(async move {
            if let Err(failure) = room.hold_reserve().await {
                room.end.fail(failure);
            }
        });
    }

    /// An append needs room. It is refused while something is missing of what is held back.
    pub(crate) async fn may_grow(&self) -> bool {
        let storage = &self.storage;
        // Once in a while is enough: see `watch`.
        storage.has_reserve() || (!self.is_short() && storage.fill_reserve().await.unwrap_or(false))
    }

    /// An append was refused because there is no room for this file.
    pub(crate) fn append_refused(self: &Rc<Self>, path: &Path) {
        self.refused.set(self.refused.get() + 1);
        self.hurry();
        let before = self.no_room_for_append.replace(Some(path.to_owned()));
        if before.is_some() {
            return;
        }
        let shard = self.shard.get();
        match self.storage.free_space() {
            Ok(FreeSpace { bytes, files, .. }) => tracing::warn!(
                shard,
                free_bytes = bytes,
                free_files = files,
                path = %path.display(),
                "no space left on the disk: produces are refused until there is, reads and deletions \
                 go on; delete topics or records, or make room"
            ),
            Err(error) => tracing::warn!(shard, "no space left on the disk: {error}"),
        }
        let room = Rc::clone(self);
        self.tasks.spawn(async move { room.watch().await });
    }

    /// Ends the shortage when nobody was refused for a while and there is room.
    async fn watch(&self) {
        let mut refused = None;
        loop {
            select(pin!(sleep(LOOK_AGAIN)), pin!(self.end.comes())).await;
            if self.end.has_come() {
                return;
            }
            let refused_before = refused.replace(self.refused.get());
            match self.has_enough().await {
                Ok(true) if refused == refused_before => {
                    self.no_room_for_append.take();
                    let shard = self.shard.get();
                    tracing::info!(
                        shard,
                        "there is space on the disk again: produces are taken"
                    );
                    return;
                }
                Ok(_) => {}
                Err(failure) => return self.end.fail(failure),
            }
        }
    }

    async fn has_enough(&self) -> Result<bool, LogFailure> {
        let asked = async {
            let is_whole = self.storage.fill_reserve().await?;
            Ok(is_whole
                && self.no_room_for_checkpoint.borrow().is_none()
                && self.storage.has_room(ENOUGH).await?)
        };
        asked.await.map_err(failed_to_reserve)
    }

    /// A checkpoint found the disk full.
    pub(crate) fn checkpoint_refused(&self, path: PathBuf) {
        let before = self.no_room_for_checkpoint.replace(Some(path.clone()));
        if before.is_none() {
            tracing::error!(
                path = %path.display(),
                "no space left for a checkpoint: appends are refused until there is"
            );
        }
    }

    pub(crate) fn checkpoint_found_room(&self) {
        if self.no_room_for_checkpoint.take().is_some() {
            tracing::info!("there is space for checkpoints again: appends are taken");
        }
    }

    /// Somebody found the disk full: nothing that waits for its removal waits any longer.
    pub(crate) fn hurry(&self) {
        self.is_hurried.set(true);
        self.hurried.notify_waiters();
    }

    /// Files that wait for their removal are to go at once.
    pub(crate) fn is_hurried(&self) -> bool {
        self.is_hurried.get()
    }

    /// None is left that could go.
    pub(crate) fn all_is_given_back(&self) {
        self.is_hurried.set(false);
    }

    /// Resolves when the next somebody finds the disk full.
    pub(crate) async fn hurried(&self) {
        self.hurried.notified().await;
    }
}

fn failed_to_reserve(error: io::Error) -> LogFailure {
    LogFailure::new("allocation", Path::new("the reserve"), &error)
}
