//! Room on the disk that is held back for the small files without which nothing could be freed on
//! it: checkpoints, above all.
//!
//! The reserve consists of files in the root, `.reserve-<name>.<k>`. When the disk is full, [`Storage::replace_file`]
//! writes the new contents into one of them and exchanges it with the old file, which is held back from
//! then on. So no new inode is needed, and what whoever fills the disk can take is only what the new
//! contents leave over. Where there is no old file yet, one of the reserve is used up.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};

use super::{File, MAX_IO, OpenMode, Storage, is_full, too_late};
use crate::buffer::{BLOCK, BufferPool};
use crate::sync::Semaphore;

const PREFIX: &str = ".reserve-";

/// Files that are held back: for each that may be written for the first time, which are the two that a
/// checkpoint consists of and the blocks that a start saves, and one to exchange.
const FILES: usize = 4;
/// What the files behind the first two have.
const OTHERS_BYTES: u64 = 64 << 10;

/// The name of the first file that this holder holds back in the root.
pub fn first_reserve(holder: &str) -> String {
    format!("{PREFIX}{holder}.0")
}

/// Who holds back a file of this name in the root: `3` of `.reserve-3.0`.
pub fn holder_of_reserve(name: &str) -> Option<&str> {
    let (holder, _) = name.strip_prefix(PREFIX)?.split_once('.')?;
    Some(holder)
}

/// What one storage holds back.
pub(super) struct Reserve {
    /// What the names of its files begin with. It has none before [`Storage::hold_reserve`].
    prefix: RefCell<Option<String>>,
    /// Space that the first two are to have: what is written into one is not taken from the other.
    wanted: Cell<[u64; 2]>,
    is_whole: Cell<bool>,
    turn: Semaphore,
}

impl Default for Reserve {
    fn default() -> Self {
        Self {
            prefix: RefCell::new(None),
            wanted: Cell::new([0; 2]),
            is_whole: Cell::new(true),
            turn: Semaphore::new(1),
        }
    }
}

impl Storage {
    /// Holds back two files of at least these sizes from now on, and a few small ones; more if the last run
    /// did. Where the disk has no room for them, [`Storage::has_reserve`] says so.
    pub async fn hold_reserve(&self, name: &str, bytes: [u64; 2]) -> io::Result<()> {
        let reserve = &self.reserve;
        *reserve.prefix.borrow_mut() = Some(format!("{PREFIX}{name}."));
        let [first, second] = reserve.wanted.get();
        reserve
            .wanted
            .set([first.max(bytes[0]), second.max(bytes[1])]);
        reserve.is_whole.set(false);
        self.fill_reserve().await.map(drop)
    }

    /// Everything that is to be held back is. As long as it is not, room must go there first.
    pub fn has_reserve(&self) -> bool {
        self.reserve.is_whole.get()
    }

    /// Takes what is missing of the reserve, as far as there is room. Says whether it is whole.
    pub async fn fill_reserve(&self) -> io::Result<bool> {
        if !self.has_reserve() {
            let _turn = self.reserve.turn.acquire(1).await;
            self.fill().await?;
        }
        Ok(self.has_reserve())
    }

    async fn fill(&self) -> io::Result<()> {
        let prefix = self.reserve.prefix.borrow().clone();
        let Some(prefix) = prefix.filter(|_| !self.has_reserve()) else {
            return Ok(());
        };
        let wanted = self.reserve.wanted.get();
        let mut is_whole = true;
        for index in 0..FILES {
            let wanted = wanted.get(index).copied().unwrap_or(OTHERS_BYTES);
            let path = PathBuf::from(format!("{prefix}{index}"));
            match self.extend(&path, wanted).await {
                Ok(held) => is_whole &= held >= wanted,
                Err(error) if is_full(&error) => is_whole = false, // not even an inode is left
                Err(error) => return Err(error),
            }
        }
        // More may have been asked for meanwhile.
        self.reserve
            .is_whole
            .set(is_whole && wanted == self.reserve.wanted.get());
        Ok(())
    }

    /// Extends a file to `wanted` bytes, or as far as the disk has room; returns how far.
    async fn extend(&self, path: &Path, wanted: u64) -> io::Result<u64> {
        const LEAST: u64 = BLOCK as u64;
        let file = self.open(path, OpenMode::CreateOrOpen).await?;
        let found = file.len().await?;
        // A copy of a data folder may have holes for what nobody wrote.
        let mut held = match file.has_holes().await? {
            true => 0,
            false => found - found % LEAST,
        };
        let held_before = held;
        let mut step = wanted.saturating_sub(held).next_multiple_of(LEAST);
        while held < wanted && step >= LEAST {
            match file.allocate(held, step).await {
                Ok(()) => held += step,
                // What is there is taken all the same: it would be gone a moment later.
                Err(error) if is_full(&error) => step = step / 2 / LEAST * LEAST,
                Err(error) => return Err(error),
            }
        }
        if held > held_before {
            file.sync_data().await?;
            self.sync_dir(Path::new("")).await?;
        }
        file.close().await?;
        Ok(held)
    }

    /// Replaces a file with what is held back. `false`, and nothing is done, when nothing is.
    pub(super) async fn replace_from_reserve(&self, path: &Path, bytes: &[u8]) -> io::Result<bool> {
        let _turn = self.reserve.turn.acquire(1).await;
        let Some(reserve) = self.find_reserve(bytes.len() as u64).await else {
            return Ok(false);
        };
        self.reserve.is_whole.set(false);
        if let Err(error) = self.write_over(&reserve, bytes).await {
            self.fill().await?;
            return Err(error);
        }
        // It keeps its name until it is the new file: what a crash leaves behind is still held back.
        if self.exchange(&reserve, path).await.is_err() {
            // The file is new, or the file system cannot exchange two.
            self.rename(&reserve, path).await?;
        }
        // Durable before the next one is written over: no power cut may leave the new file with both names.
        let folder = path.parent().unwrap_or(Path::new(""));
        for changed in [folder, Path::new("")] {
            self.sync_dir(changed).await.map_err(too_late)?;
        }
        self.fill().await?;
        Ok(true)
    }

    /// A file that this storage holds back: the smallest with room for `bytes`, for what it has beyond them
    /// goes back to the file system, where another program may take it first. At a start it holds none yet,
    /// and those of all shards of the last run may be used; if none has the room, the largest is taken and
    /// others give back what it lacks.
    async fn find_reserve(&self, bytes: u64) -> Option<PathBuf> {
        let holder = self.reserve.prefix.borrow().clone();
        let prefix = holder.as_deref().unwrap_or(PREFIX);
        let mut found = self.list(Path::new("")).await.ok()?;
        found.retain(|entry| !entry.is_dir && entry.name.starts_with(prefix));
        found.sort_by_key(|entry| entry.len);
        if let Some(fitting) = found.iter().find(|entry| entry.len >= bytes) {
            return Some(fitting.name.clone().into());
        }
        let largest = found.pop()?;
        let mut missing = bytes - largest.len;
        for other in found.iter().filter(|_| holder.is_none()) {
            if missing == 0 {
                break;
            }
            // One that cannot be emptied is found by the next start.
            if self.give_back(Path::new(&other.name)).await.is_ok() {
                missing = missing.saturating_sub(other.len);
            }
        }
        Some(largest.name.into())
    }

    /// Gives a file's space to the file system, and keeps the file.
    async fn give_back(&self, path: &Path) -> io::Result<()> {
        let file = self.open(path, OpenMode::ReadWrite).await?;
        let emptied = file.truncate(0).await;
        let closed = file.close().await;
        emptied.and(closed)
    }

    /// Writes a file from its beginning into the room that it has, cuts it behind that, and syncs it.
    async fn write_over(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let file = self.open(path, OpenMode::ReadWrite).await?;
        let written = write_over(&file, bytes).await;
        let closed = file.close().await;
        written.and(closed)
    }

    /// Whether a new file of so many bytes finds room. It is tried: what a file system says of its free
    /// space knows nothing of quotas.
    pub async fn has_room(&self, bytes: u64) -> io::Result<bool> {
        // Its file would pass for one that is held back.
        let _turn = self.reserve.turn.acquire(1).await;
        let prefix = self.reserve.prefix.borrow().clone();
        let path = PathBuf::from(format!("{}probe", prefix.as_deref().unwrap_or(PREFIX)));
        let tried = async {
            let file = self.open(&path, OpenMode::CreateOrOpen).await?;
            let allocated = file.allocate(0, bytes).await;
            file.close().await?;
            self.remove_file(&path).await?;
            allocated
        };
        match tried.await {
            Ok(()) => Ok(true),
            Err(error) if is_full(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

async fn write_over(file: &File, bytes: &[u8]) -> io::Result<()> {
    let pool = BufferPool::new(MAX_IO);
    let mut position = 0;
    for part in bytes.chunks(MAX_IO) {
        let mut buffer = pool.aligned_wait(part.len().next_multiple_of(BLOCK)).await;
        buffer[..part.len()].copy_from_slice(part);
        buffer[part.len()..].fill(0);
        let (written, _) = file.write_at(buffer, position).await;
        written?;
        position += part.len() as u64;
    }
    file.truncate(bytes.len() as u64).await?;
    file.sync_data().await
}
