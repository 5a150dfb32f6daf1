//! A directory of the real file system.
//!
//! Directory operations and small files use ordinary system calls on the executor's blocking
//! thread. None of them is on the per-record path.

mod caches;

use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use corelog_collections::DynSort;
use futures_util::future::LocalBoxFuture;
use rustix::fs::{Access, CWD, FallocateFlags, RenameFlags, access, fallocate, renameat_with};
use rustix::io::Errno;

use super::super::buffer::BLOCK;
use super::super::engine::{self, blocking};
use super::super::fs::{
    DirEntry, FileEnd, FileStamp, FileTimes, FreeSpace, OpenMode, Part, PartRead, SmallFile,
    TrailingBytes, after_commit_point, at, is_out_of_descriptors, temporary, too_long,
};
use super::boot::since;
use super::descriptors::Descriptors;
use super::directory_syncs::DirectorySyncs;
use super::file::DirectFile;
use super::parallel_map::parallel_open;
use super::retry::retry_transient;
use super::syncfs::{SYNCFS_FILES_MIN, read_kernel_version, sync_file_system};
use super::tree_sync::sync_tree;

/// Holds one block of data, which a build with glommio reads before any other.
const POLLING_PROBE: &str = ".polling-probe";

pub(crate) struct Directory {
    root: PathBuf,
    syncs: DirectorySyncs,
    pub(crate) descriptors: Descriptors,
}

impl Directory {
    pub(crate) async fn open(root: PathBuf) -> io::Result<Self> {
        read_kernel_version();
        let opened = async {
            let dir = root.clone();
            blocking(|| fs::create_dir_all(dir)).await?;
            #[cfg(feature = "glommio")]
            engine::probe_iopoll(root.join(POLLING_PROBE)).await?;
            Ok(())
        };
        opened
            .await
            .map_err(|error| at("open storage", &root, &error))?;
        Ok(Self {
            root,
            syncs: DirectorySyncs::default(),
            descriptors: Descriptors::default(),
        })
    }

    fn path(&self, path: &Path) -> PathBuf {
        self.root.join(path)
    }

    pub(crate) async fn open_file(&self, path: &Path, mode: OpenMode) -> io::Result<DirectFile> {
        let full = self.path(path);
        let file = retry_transient(|| engine::File::open(&full, mode)).await;
        let file = file.map_err(|error| at("open", &full, &error))?;
        Ok(DirectFile::new(file, full))
    }

    pub(crate) fn create_dir_all<'a>(
        &'a self,
        path: &'a Path,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let path = self.path(path);
            blocking(move || fs::create_dir_all(path)).await
        })
    }

    pub(crate) async fn make_private(&self, path: &Path) -> io::Result<()> {
        let path = self.path(path);
        blocking(move || fs::set_permissions(path, fs::Permissions::from_mode(0o700))).await
    }

    pub(crate) fn sync_dir<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let path = self.path(path);
            let sync = || {
                let path = path.clone();
                blocking(move || Ok(fs::File::open(path)?.sync_all()))
            };
            self.syncs.sync(&path, sync).await
        })
    }

    pub(crate) async fn sync_together(&self, files: &[&Path]) -> io::Result<bool> {
        let paths: Vec<_> = files.iter().map(|path| self.path(path)).collect();
        blocking(move || sync_file_system(&paths)).await
    }

    /// Makes files and directories durable. Unlike [`Directory::sync_together`], it falls back on
    /// individual fsyncs.
    pub(crate) async fn sync_all(&self, paths: impl IntoIterator<Item = &Path>) -> io::Result<()> {
        let paths: Vec<_> = paths.into_iter().map(|path| self.path(path)).collect();
        blocking(move || {
            if paths.len() >= SYNCFS_FILES_MIN && sync_file_system(&paths)? {
                return Ok(());
            }
            // The file system groups concurrent fsyncs into one commit.
            let synced = parallel_open(&paths, |path| {
                let synced = fs::File::open(path).and_then(|file| file.sync_all());
                synced.map_err(|error| at("sync", path, &error))
            });
            // A descriptor shortage is retried, so it must not mask a failed fsync.
            let failed = synced.into_iter().filter_map(Result::err);
            failed.min_by_key(is_out_of_descriptors).map_or(Ok(()), Err)
        })
        .await
    }

    pub(crate) async fn sync_tree(
        &self,
        dirs: &'static [&'static str],
        local_dirs: &'static [&'static str],
        since_ns: i64,
    ) -> io::Result<()> {
        let root = self.root.clone();
        blocking(move || sync_tree(&root, dirs, local_dirs, since_ns)).await
    }

    pub(crate) async fn write_files(
        &self,
        files: Vec<SmallFile>,
        trailing: TrailingBytes,
    ) -> io::Result<()> {
        let root = self.root.clone();
        blocking(move || {
            for (path, bytes) in files {
                let path = root.join(path);
                let written = write_in_place(&path, bytes, trailing);
                written.map_err(|error| at("write", &path, &error))?;
            }
            Ok(())
        })
        .await
    }

    pub(crate) async fn write_ends(&self, ends: Vec<FileEnd>) -> io::Result<()> {
        let root = self.root.clone();
        blocking(move || {
            for (path, position, bytes) in ends {
                let path = root.join(path);
                let written = write_end(&path, position, &bytes);
                written.map_err(|error| at("write", &path, &error))?;
            }
            Ok(())
        })
        .await
    }

    pub(crate) fn rename<'a>(
        &'a self,
        from: &'a Path,
        to: &'a Path,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let (from, to) = (self.path(from), self.path(to));
            blocking(move || fs::rename(from, to)).await
        })
    }

    pub(crate) async fn exchange(&self, one: &Path, other: &Path) -> io::Result<()> {
        let (one, other) = (self.path(one), self.path(other));
        blocking(move || Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?)).await
    }

    pub(crate) fn remove_file<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let path = self.path(path);
            blocking(move || fs::remove_file(path)).await
        })
    }

    pub(crate) fn remove_dir<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let path = self.path(path);
            blocking(move || fs::remove_dir(path)).await
        })
    }

    pub(crate) fn list<'a>(
        &'a self,
        path: &'a Path,
    ) -> LocalBoxFuture<'a, io::Result<Vec<DirEntry>>> {
        Box::pin(async move {
            let path = self.path(path);
            blocking(move || list_directory(&path)).await
        })
    }

    pub(crate) fn list_folders(
        &self,
        dirs: Vec<PathBuf>,
    ) -> LocalBoxFuture<'_, Vec<io::Result<Vec<DirEntry>>>> {
        Box::pin(async move {
            self.map_blocking(dirs, |root, dir| {
                let dir = root.join(dir);
                list_directory(&dir).map_err(|error| at("list", &dir, &error))
            })
            .await
        })
    }

    pub(crate) async fn check_movable(&self, dirs: Vec<PathBuf>, to: &Path) -> Vec<io::Result<()>> {
        let to = self.path(to);
        self.map_blocking(dirs, move |root, dir| {
            let dir = root.join(dir);
            check_movable(&dir, &to).map_err(|error| at("move", &dir, &error))
        })
        .await
    }

    pub(crate) fn read_parts(&self, parts: Vec<Part>) -> LocalBoxFuture<'_, Vec<PartRead>> {
        Box::pin(async move {
            self.map_blocking(parts, |root, (path, position, len)| {
                let path = root.join(path);
                read_part(&path, *position, *len).map_err(|error| at("read", &path, &error))
            })
            .await
        })
    }

    /// Runs `look` on all items in parallel, off the executor.
    async fn map_blocking<T: Send + Sync + 'static, R: Send + 'static>(
        &self,
        items: Vec<T>,
        look: impl Fn(&Path, &T) -> io::Result<R> + Send + Sync + 'static,
    ) -> Vec<io::Result<R>> {
        let root = self.root.clone();
        let looked = blocking(move || Ok(parallel_open(&items, |item| look(&root, item))));
        looked.await.expect("what went wrong is in the results")
    }

    pub(crate) async fn create_folders(&self, dirs: Vec<PathBuf>) -> io::Result<Vec<bool>> {
        let root = self.root.clone();
        blocking(move || {
            let create = |dir| {
                let dir = root.join(dir);
                match fs::create_dir(&dir) {
                    Ok(()) => Ok(true),
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
                    Err(error) => Err(at("create directory", &dir, &error)),
                }
            };
            dirs.into_iter().map(create).collect()
        })
        .await
    }

    pub(crate) async fn rename_files(&self, names: Vec<(PathBuf, PathBuf)>) -> io::Result<()> {
        let root = self.root.clone();
        blocking(move || {
            names.into_iter().try_for_each(|(from, to)| {
                let renamed = fs::rename(root.join(&from), root.join(to));
                renamed.map_err(|error| at("rename", &from, &error))
            })
        })
        .await
    }

    /// Opens a buffered file of `len` bytes. Its blocks are written up front, so later writes need
    /// no free space.
    pub(crate) async fn open_cached(&self, path: &Path, len: usize) -> io::Result<fs::File> {
        let path = self.path(path);
        blocking(move || {
            let mut options = fs::OpenOptions::new();
            let options = options.read(true).write(true).create(true).truncate(false);
            let file = options.open(path)?;
            let metadata = file.metadata()?;
            let is_filled = metadata.len() == len as u64 && metadata.blocks() * 512 >= len as u64;
            if !is_filled {
                file.set_len(0)?;
                let allocated = match fallocate(&file, FallocateFlags::empty(), 0, len as u64) {
                    Err(Errno::OPNOTSUPP) => file.set_len(len as u64),
                    allocated => allocated.map_err(io::Error::from),
                };
                if allocated.is_err() {
                    // Release a partial allocation.
                    file.set_len(0)?;
                }
                allocated?;
                file.sync_data()?;
            }
            Ok(file)
        })
        .await
    }

    pub(crate) async fn file_times(&self, path: &Path) -> io::Result<FileTimes> {
        let path = self.path(path);
        let metadata = blocking(move || fs::metadata(path)).await?;
        let millis = |time: SystemTime| {
            let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
            i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
        };
        let modified_ms = millis(metadata.modified()?);
        Ok(FileTimes {
            created_ms: metadata.created().map_or(modified_ms, millis),
            modified_ms,
        })
    }

    pub(crate) async fn file_stamp(&self, path: &Path) -> io::Result<FileStamp> {
        let path = self.path(path);
        let found = blocking(move || fs::metadata(path)).await?;
        Ok(FileStamp::of(&found))
    }

    pub(crate) async fn set_modified(&self, path: &Path, modified_ms: i64) -> io::Result<()> {
        let path = self.path(path);
        let time = UNIX_EPOCH + Duration::from_millis(modified_ms.try_into().unwrap_or(0));
        blocking(move || fs::File::open(path)?.set_modified(time)).await
    }

    pub(crate) fn exists<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<bool>> {
        Box::pin(async move {
            let path = self.path(path);
            blocking(move || path.try_exists()).await
        })
    }

    pub(crate) async fn read_file(&self, path: &Path, max_len: u64) -> io::Result<Vec<u8>> {
        let path = self.path(path);
        blocking(move || {
            let file = fs::File::open(path)?;
            let len = file.metadata()?.len();
            if len > max_len {
                return Err(too_long(len, max_len));
            }
            let mut bytes = Vec::new();
            file.take(max_len).read_to_end(&mut bytes)?;
            Ok(bytes)
        })
        .await
    }

    pub(crate) async fn replace_file(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let path = self.path(path);
        let bytes = bytes.to_vec();
        blocking(move || {
            let temporary = temporary(&path);
            let mut file = fs::File::create(&temporary)?;
            file.write_all(&bytes)?;
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            let parent = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
            fs::File::open(parent)?
                .sync_all()
                .map_err(after_commit_point)
        })
        .await
    }

    pub(crate) fn boot(&self) -> Option<u32> {
        since(&self.root)
    }

    pub(crate) fn has_volatile_cache(&self) -> bool {
        let mode = fs::metadata(&self.root).ok().and_then(|found| {
            let device = found.dev();
            let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
            // A partition has no queue of its own.
            ["queue", "../queue"].into_iter().find_map(|queue| {
                let path = format!("/sys/dev/block/{major}:{minor}/{queue}/write_cache");
                fs::read_to_string(path).ok()
            })
        });
        mode.is_none_or(|mode| mode.trim() != "write through")
    }

    pub(crate) fn disk_used_bytes(&self) -> Option<u64> {
        let found = rustix::fs::statvfs(&self.root).ok()?;
        let blocks = found.f_blocks.checked_sub(found.f_bfree)?;
        blocks.checked_mul(found.f_frsize)
    }

    pub(crate) fn free_space(&self) -> io::Result<FreeSpace> {
        let found = rustix::fs::statvfs(&self.root)
            .map_err(|error| at("stat file system of", &self.root, &error.into()))?;
        // Some file systems report no block or inode counts.
        let left = |total: u64, left: u64| if total == 0 { u64::MAX } else { left };
        Ok(FreeSpace {
            bytes: left(
                found.f_blocks,
                found.f_bavail.saturating_mul(found.f_frsize),
            ),
            files: left(found.f_files, found.f_favail),
            total_bytes: left(
                found.f_blocks,
                found.f_blocks.saturating_mul(found.f_frsize),
            ),
        })
    }
}

fn list_directory(path: &Path) -> io::Result<Vec<DirEntry>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let metadata = match entry.metadata() {
            // Another thread has removed it meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            metadata => metadata?,
        };
        let name = entry.file_name().into_string().map_err(|name| {
            let message = format!("a name that is not UTF-8: {}", name.display());
            io::Error::new(io::ErrorKind::InvalidData, message)
        })?;
        entries.push(DirEntry {
            name,
            is_dir: metadata.is_dir(),
            len: if metadata.is_dir() { 0 } else { metadata.len() },
        });
    }
    entries.retain(|entry| entry.name != POLLING_PROBE);
    entries.dyn_sort_by(|one, other| one.name.cmp(&other.name));
    Ok(entries)
}

/// rename(2) rewrites a directory's `..` entry, so the directory itself must be writable.
fn check_movable(dir: &Path, to: &Path) -> io::Result<()> {
    if fs::metadata(dir)?.dev() != fs::metadata(to)?.dev() {
        return Err(io::ErrorKind::CrossesDevices.into());
    }
    let files = Access::READ_OK | Access::WRITE_OK;
    access(dir, files | Access::EXEC_OK)?;
    for entry in fs::read_dir(dir)? {
        access(entry?.path(), files)?;
    }
    Ok(())
}

fn read_part(path: &Path, position: u64, len: usize) -> PartRead {
    let file = fs::File::open(path)?;
    let held = file.metadata()?.len();
    let left = usize::try_from(held.saturating_sub(position)).unwrap_or(usize::MAX);
    let mut bytes = vec![0; len.min(left)];
    file.read_exact_at(&mut bytes, position)?;
    Ok((bytes, held))
}

/// Overwrites a file from position 0, reusing its blocks so that this works on a full disk.
fn write_in_place(path: &Path, mut bytes: Vec<u8>, trailing: TrailingBytes) -> io::Result<()> {
    let mut options = fs::OpenOptions::new();
    let file = options
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    let (length, held) = (bytes.len(), file.metadata()?.len());
    if held > 0 {
        // Pad to whole blocks to avoid a read-modify-write.
        bytes.resize(length.next_multiple_of(BLOCK), 0);
    }
    file.write_all_at(&bytes, 0)?;
    if trailing == TrailingBytes::Cut && held.max(bytes.len() as u64) > length as u64 {
        file.set_len(length as u64)?;
    }
    Ok(())
}

fn write_end(path: &Path, position: u64, bytes: &[u8]) -> io::Result<()> {
    let mut options = fs::OpenOptions::new();
    let file = options
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    file.write_all_at(bytes, position)?;
    file.set_len(position + bytes.len() as u64)
}
