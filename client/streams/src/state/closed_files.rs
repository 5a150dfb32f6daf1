//! The files that were closed in good order, and that nothing has touched since. Opening one of
//! those skips the verification, which reads all of it.
//!
//! The list is on disk only between a close without a failure and the next start. So after a crash,
//! and after any failure that a damaged file might have caused, every file is verified.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tracing::debug;

/// A line for each file: its name, a space, its stamp.
const LIST: &str = "closed-files";

/// More than the resolution of any file system's times.
const BACKDATING: Duration = Duration::from_secs(3);

pub(super) struct ClosedFiles {
    list: PathBuf,
    /// By file name.
    stamps: Mutex<BTreeMap<String, String>>,
    is_kept: AtomicBool,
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
        let lines = text.lines().filter_map(|it| it.rsplit_once(' '));
        let stamps = lines.map(|(name, stamp)| (name.to_owned(), stamp.to_owned()));
        Ok(Self {
            list,
            stamps: Mutex::new(stamps.collect()),
            is_kept: AtomicBool::new(false),
        })
    }

    /// Takes a file off the list, and returns whether it is as it was closed.
    pub(super) fn remove(&self, path: &Path) -> bool {
        let stamp = self.stamps().remove(&name_of(path));
        stamp.is_some_and(|stamp| fs::metadata(path).is_ok_and(|it| stamp_of(&it) == stamp))
    }

    pub(super) fn add(&self, path: &Path) {
        let backdate = || {
            let file = File::options().write(true).open(path)?;
            // Otherwise a write within the same tick of the clock would not show.
            file.set_modified(SystemTime::now() - BACKDATING)?;
            file.metadata()
        };
        match backdate() {
            Ok(metadata) => drop(self.stamps().insert(name_of(path), stamp_of(&metadata))),
            Err(error) => debug!(file = %path.display(), %error, "a store will be verified"),
        }
    }

    /// Lets the list outlast this instance.
    pub(super) fn keep(&self) {
        self.is_kept.store(true, Ordering::Release);
    }

    fn stamps(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.stamps.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ClosedFiles {
    /// Not fsynced: a lost or torn list costs only a verification.
    fn drop(&mut self) {
        let stamps = std::mem::take(&mut *self.stamps());
        if *self.is_kept.get_mut() && !stamps.is_empty() {
            let lines = stamps
                .iter()
                .map(|(name, stamp)| format!("{name} {stamp}\n"));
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
