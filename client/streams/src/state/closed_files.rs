//! The files that were closed in good order, and that nothing has touched since. Opening one of
//! those skips the verification, which reads all of it: the list has its pages' checksums instead.
//!
//! The list is on disk only between a close without a failure and the next start. So after a crash,
//! and after any failure that a damaged file might have caused, every file is verified.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use corelog_collections::InsertAll;
use tracing::debug;

use super::checked_file::PageChecksums;

/// A line for each file: its name, its checksums and its stamp, with spaces between. The stamp is
/// last, so that a torn line matches no file.
const LIST: &str = "closed-files";

/// More than the resolution of any file system's times.
const BACKDATING: Duration = Duration::from_secs(3);

pub(super) struct ClosedFiles {
    list: PathBuf,
    /// By file name.
    files: Mutex<BTreeMap<String, ClosedFile>>,
    is_kept: AtomicBool,
}

struct ClosedFile {
    checksums: Arc<PageChecksums>,
    stamp: String,
}

impl ClosedFiles {
    /// Reads the directory's list, and deletes it.
    pub(super) fn take(directory: &Path) -> io::Result<Self> {
        let list = directory.join(LIST);
        let bytes = match fs::read(&list) {
            Ok(bytes) => fs::remove_file(&list).map(|()| bytes)?,
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error),
        };
        let text = String::from_utf8_lossy(&bytes);
        let files = text.lines().filter_map(|line| {
            let mut words = line.split(' ');
            let name = words.next()?.to_owned();
            let checksums = Arc::new(PageChecksums::parse(words.next()?)?);
            let stamp = words.next()?.to_owned();
            Some((name, ClosedFile { checksums, stamp }))
        });
        Ok(Self {
            list,
            files: Mutex::new(files.insert_all()),
            is_kept: AtomicBool::new(false),
        })
    }

    /// Takes a file off the list, and returns its checksums if it is as it was closed.
    pub(super) fn remove(&self, path: &Path) -> Option<Arc<PageChecksums>> {
        let closed = self.files().remove(&name_of(path))?;
        (stamp_of(&fs::metadata(path).ok()?) == closed.stamp).then_some(closed.checksums)
    }

    pub(super) fn add(&self, path: &Path, checksums: Arc<PageChecksums>) {
        let backdate = || {
            let file = File::options().write(true).open(path)?;
            // Otherwise a write within the same tick of the clock would not show.
            file.set_modified(SystemTime::now() - BACKDATING)?;
            file.metadata()
        };
        match backdate() {
            Ok(metadata) => {
                let stamp = stamp_of(&metadata);
                self.files()
                    .insert(name_of(path), ClosedFile { checksums, stamp });
            }
            Err(error) => debug!(file = %path.display(), %error, "a store will be verified"),
        }
    }

    /// Lets the list outlast this instance.
    pub(super) fn keep(&self) {
        self.is_kept.store(true, Ordering::Release);
    }

    fn files(&self) -> MutexGuard<'_, BTreeMap<String, ClosedFile>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ClosedFiles {
    /// Not fsynced: a lost or torn list costs only a verification.
    fn drop(&mut self) {
        let files = std::mem::take(&mut *self.files());
        if *self.is_kept.get_mut() && !files.is_empty() {
            let lines = files
                .iter()
                .map(|(name, it)| format!("{name} {} {}\n", it.checksums.to_text(), it.stamp));
            if let Err(error) = fs::write(&self.list, String::from_iter(lines)) {
                debug!(%error, "all stores will be verified");
            }
        }
    }
}

fn name_of(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

/// Differs after a write and, on Unix, for a copy that has kept the times.
fn stamp_of(metadata: &Metadata) -> String {
    let modified = metadata.modified().unwrap_or_else(|_| SystemTime::now());
    let modified = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
    let stamp = format!("{},{}", metadata.len(), modified.as_nanos());
    #[cfg(unix)]
    let stamp = {
        use std::os::unix::fs::MetadataExt;
        format!(
            "{stamp},{},{},{}",
            metadata.ino(),
            metadata.ctime(),
            metadata.ctime_nsec()
        )
    };
    stamp
}
