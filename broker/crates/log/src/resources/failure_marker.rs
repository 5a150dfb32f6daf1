//! A marker file that records a failed write or fsync. It tells recovery not to trust unsynced
//! writes, even if the machine has not rebooted.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelog_runtime::{Storage, TrailingBytes};

use super::Resources;

pub const PATH: &str = "journal/disk.failed";

pub async fn exists(storage: &Storage) -> io::Result<bool> {
    storage.exists(Path::new(PATH)).await
}

/// Writes the marker. It needs no fsync, because unsynced writes are not trusted after a reboot
/// anyway. If it cannot be written, the file system needs a remount, which recovery also detects.
pub async fn leave(storage: &Storage) {
    let mark = vec![(PathBuf::from(PATH), vec![])];
    if let Err(error) = storage.write_files(mark, TrailingBytes::Kept).await {
        tracing::warn!("cannot write the disk failure marker: {error}");
    }
}

pub async fn remove(storage: &Storage) -> io::Result<()> {
    match storage.remove_file(Path::new(PATH)).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Writes the marker if the logs stop because of a disk failure.
pub(crate) async fn leave_at_failure(resources: Rc<Resources>) {
    let lifecycle = &resources.lifecycle;
    lifecycle.wait_stopped().await;
    if lifecycle.failure().is_some() && !lifecycle.gave_up() {
        leave(&resources.storage).await;
    }
}
