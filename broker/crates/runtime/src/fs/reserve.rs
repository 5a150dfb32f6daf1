//! Disk space reserved for the small files, mainly checkpoints, that must be written before space
//! can be freed.
//!
//! The reserve consists of files named `.reserve-<name>.<k>` in the root. On a full disk,
//! [`Storage::replace_file`] overwrites one of them and swaps it with the old file, which joins the
//! reserve. This needs no new inode, and exposes only the leftover space to whatever is filling the
//! disk. If there is no old file, one reserve file is consumed.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};

use super::{File, MAX_IO, OpenMode, Storage, after_commit_point, is_full};
use crate::buffer::{BLOCK, BufferPool};
use crate::sync::Semaphore;

const PREFIX: &str = ".reserve-";

/// One reserve file for each file that may not exist yet (a checkpoint's two files, and the blocks
/// saved at startup), plus one to swap.
const FILES: usize = 4;
/// The size of each reserve file after the first two.
const SMALL_FILE_BYTES: u64 = 64 << 10;

/// The name of the owner's first reserve file.
pub fn first_reserve_file(holder: &str) -> String {
    format!("{PREFIX}{holder}.0")
}

/// Parses the owner from a reserve file's name: `3` for `.reserve-3.0`.
pub fn reserve_owner(name: &str) -> Option<&str> {
    let (holder, _) = name.strip_prefix(PREFIX)?.split_once('.')?;
    Some(holder)
}

pub(super) struct Reserve {
    /// The prefix of the file names; `None` before [`Storage::hold_reserve`].
    prefix: RefCell<Option<String>>,
    /// Target sizes of the first two files. They are separate so that using one does not shrink the
    /// other.
    wanted: Cell<[u64; 2]>,
    is_complete: Cell<bool>,
    lock: Semaphore,
}

impl Default for Reserve {
    fn default() -> Self {
        Self {
            prefix: RefCell::new(None),
            wanted: Cell::new([0; 2]),
            is_complete: Cell::new(true),
            lock: Semaphore::new(1),
        }
    }
}

impl Storage {
    /// Reserves two files of at least these sizes, plus a few small ones. Larger files from the
    /// previous run are kept. If space is short, [`Storage::has_reserve`] returns false.
    pub async fn hold_reserve(&self, name: &str, bytes: [u64; 2]) -> io::Result<()> {
        let reserve = &self.reserve;
        *reserve.prefix.borrow_mut() = Some(format!("{PREFIX}{name}."));
        let [first, second] = reserve.wanted.get();
        reserve
            .wanted
            .set([first.max(bytes[0]), second.max(bytes[1])]);
        reserve.is_complete.set(false);
        self.fill_reserve().await.map(drop)
    }

    /// Whether the reserve is fully allocated. Until it is, free space must go to it first.
    pub fn has_reserve(&self) -> bool {
        self.reserve.is_complete.get()
    }

    /// Refills the reserve as far as free space allows, and returns whether it is complete.
    pub async fn fill_reserve(&self) -> io::Result<bool> {
        if !self.has_reserve() {
            let _guard = self.reserve.lock.acquire(1).await;
            self.fill().await?;
        }
        Ok(self.has_reserve())
    }

    async fn fill(&self) -> io::Result<()> {
        assert_eq!(
            self.reserve.lock.available(),
            0,
            "the caller holds the lock"
        );
        let prefix = self.reserve.prefix.borrow().clone();
        let Some(prefix) = prefix.filter(|_| !self.has_reserve()) else {
            return Ok(());
        };
        let wanted = self.reserve.wanted.get();
        let mut is_complete = true;
        for index in 0..FILES {
            let wanted = wanted.get(index).copied().unwrap_or(SMALL_FILE_BYTES);
            let path = PathBuf::from(format!("{prefix}{index}"));
            match self.extend(&path, wanted).await {
                Ok(held) => is_complete &= held >= wanted,
                Err(error) if is_full(&error) => is_complete = false, // not even an inode is left
                Err(error) => return Err(error),
            }
        }
        // The target may have grown meanwhile.
        self.reserve
            .is_complete
            .set(is_complete && wanted == self.reserve.wanted.get());
        Ok(())
    }

    /// Extends a file to `wanted` bytes, or as far as free space allows. Returns the allocated
    /// size.
    async fn extend(&self, path: &Path, wanted: u64) -> io::Result<u64> {
        const LEAST: u64 = BLOCK as u64;
        let file = self.open(path, OpenMode::CreateOrOpen).await?;
        let found = file.len().await?;
        // In a copied data directory the file may be sparse.
        let mut held = match file.has_holes().await? {
            true => 0,
            false => found - found % LEAST,
        };
        let held_before = held;
        let mut step = wanted.saturating_sub(held).next_multiple_of(LEAST);
        while held < wanted && step >= LEAST {
            match file.allocate(held, step).await {
                Ok(()) => held += step,
                // Take whatever is free before another writer does.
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

    /// Replaces a file using the reserve. Returns `false`, having done nothing, if there is no
    /// reserve file.
    pub(super) async fn replace_from_reserve(&self, path: &Path, bytes: &[u8]) -> io::Result<bool> {
        let _guard = self.reserve.lock.acquire(1).await;
        let Some(reserve) = self.find_reserve(bytes.len() as u64).await else {
            return Ok(false);
        };
        self.reserve.is_complete.set(false);
        if let Err(error) = self.write_over(&reserve, bytes).await {
            self.fill().await?;
            return Err(error);
        }
        // The file keeps its reserve name until the swap, so a crash leaks no space.
        if self.exchange(&reserve, path).await.is_err() {
            // The file is new, or the file system cannot exchange two.
            self.rename(&reserve, path).await?;
        }
        // Fsync before the reserve is overwritten again: a power loss must not leave one inode
        // under both names.
        let dir = path.parent().unwrap_or(Path::new(""));
        for changed in [dir, Path::new("")] {
            self.sync_dir(changed).await.map_err(after_commit_point)?;
        }
        self.fill().await?;
        Ok(true)
    }

    /// Picks the smallest reserve file that fits `bytes`, since its excess returns to the file
    /// system, where another program may take it. If none fits, picks the largest. At startup this
    /// storage has no reserve yet, so it may use those of all the previous run's shards, and
    /// empties other files to cover a shortfall.
    async fn find_reserve(&self, bytes: u64) -> Option<PathBuf> {
        assert_eq!(
            self.reserve.lock.available(),
            0,
            "the caller holds the lock"
        );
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
            // A file that cannot be truncated is left for the next startup.
            if self.release_space(Path::new(&other.name)).await.is_ok() {
                missing = missing.saturating_sub(other.len);
            }
        }
        Some(largest.name.into())
    }

    /// Truncates a file to zero bytes, keeping its inode.
    async fn release_space(&self, path: &Path) -> io::Result<()> {
        let file = self.open(path, OpenMode::ReadWrite).await?;
        let emptied = file.truncate(0).await;
        let closed = file.close().await;
        emptied.and(closed)
    }

    /// Overwrites a file in place, truncates it to the new length, and fsyncs it.
    async fn write_over(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let file = self.open(path, OpenMode::ReadWrite).await?;
        let written = write_over(&file, bytes).await;
        let closed = file.close().await;
        written.and(closed)
    }

    /// Whether a new file of this size fits. Tries an allocation, because statvfs(3) ignores
    /// quotas.
    pub async fn has_room(&self, bytes: u64) -> io::Result<bool> {
        // Without the lock, the probe file could be mistaken for a reserve file.
        let _guard = self.reserve.lock.acquire(1).await;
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
