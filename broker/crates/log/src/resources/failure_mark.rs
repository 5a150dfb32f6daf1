//! A file that says that a write or a flush has failed: what the next start finds written may be incomplete,
//! also on a machine that has run ever since.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelog_runtime::{Behind, Storage};

use super::Resources;

const PATH: &str = "journal/disk.failed";

pub async fn exists(storage: &Storage) -> io::Result<bool> {
    storage.exists(Path::new(PATH)).await
}

/// Nothing of it need be durable: another start of the machine trusts nothing that was only written. Where
/// nothing can be written any more, the file system must be mounted anew, which a start notices as well.
pub(crate) async fn leave(storage: &Storage) {
    let mark = vec![(PathBuf::from(PATH), vec![])];
    if let Err(error) = storage.write_files(mark, Behind::Kept).await {
        tracing::warn!("the next start is not told that the disk failed: {error}");
    }
}

pub(crate) async fn remove(storage: &Storage) -> io::Result<()> {
    match storage.remove_file(Path::new(PATH)).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Leaves the mark if the logs end because the disk failed them.
pub(crate) async fn leave_at_failure(resources: Rc<Resources>) {
    let end = &resources.end;
    end.comes().await;
    if end.failure().is_some() && !end.gave_up() {
        leave(&resources.storage).await;
    }
}
